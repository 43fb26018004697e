"""tools/get-toolchain uses a current Go or Python, and otherwise unpacks the pinned one."""

import hashlib
import os
import shutil
import zipfile

import pytest

import cluster as clusters
from cluster import TOP

pytestmark = pytest.mark.skipif(os.uname().machine != "x86_64",
                                reason="no packages are pinned for this CPU")

GO_MODULE = "golang.org/toolchain/@v/v0.0.1-go1.27.0.linux-amd64.zip"
FILES = ("check", ".python-version", "tests/lib/release.py", "tests/long-tests",
         "tests/requirements.txt", "tools/check-builds.sh", "tools/check-since.sh",
         "tools/check-soak.sh", "tools/check-stages.sh", "tools/check-steps.sh",
         "tools/get-toolchain", "tools/toolchains")


def write_program(path, script):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)


class Machine:
    """Has an old Go, no current Python, an empty cache, and an empty directory as its mirror."""

    def __init__(self, folder):
        self.top, self.programs, self.mirror = folder / "top", folder / "bin", folder / "mirror"
        self.env = {"PATH": f"{self.programs}:{os.environ['PATH']}", "HOME": str(folder),
                    "GOPROXY": f"file://{self.mirror},direct", "CHECK_HAS_LOCK": "yes",
                    "CONDA_FORGE_MIRROR": f"file://{self.mirror}"}
        for name in FILES:
            (self.top / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(TOP / name, self.top / name)
        write_program(self.top / "tools/install-deps", "true")
        self.install_go("1.19.8")
        for name in "python3", "python3.15":
            write_program(self.programs / name, "exit 1")

    def install_go(self, version):
        write_program(self.programs / "go", f"echo go{version}")

    def publish_go(self):
        """Returns the checksum of the module."""
        path = self.mirror / GO_MODULE
        path.parent.mkdir(parents=True)
        with zipfile.ZipFile(path, "w") as module:
            module.write(self.programs / "go", "golang.org/toolchain@v0.0.1/bin/go")
            module.writestr("golang.org/toolchain@v0.0.1/src/_go.mod", "module std\n")
        return hashlib.sha256(path.read_bytes()).hexdigest()

    def pin_go(self, checksum):
        (self.top / "tools/toolchains").write_text(f"{checksum}  {GO_MODULE}\n")

    def run(self, script, *words):
        return clusters.run(self.top / script, *words, env=self.env)


@pytest.fixture
def machine(folder):
    return Machine(folder)


@pytest.mark.parametrize("version", ["1.27.0", "1.28rc1", "1.100.2"])
def test_a_current_go_is_used(machine, version):
    machine.install_go(version)
    done = machine.run("tools/get-toolchain", "go")
    assert (done.returncode, done.stdout) == (0, f"{machine.programs}\n")


def test_an_old_go_is_replaced_and_downloaded_once(machine):
    machine.pin_go(machine.publish_go())
    first = machine.run("tools/get-toolchain", "go")
    assert first.returncode == 0, first.stderr
    directory = first.stdout.strip()
    assert directory != str(machine.programs) and os.access(f"{directory}/go", os.X_OK)
    assert os.path.exists(f"{directory}/../src/go.mod")
    shutil.rmtree(machine.mirror)
    assert machine.run("tools/get-toolchain", "go").stdout == first.stdout


def test_a_download_with_another_checksum_is_never_used(machine):
    machine.publish_go()
    machine.pin_go("0" * 64)
    for _ in range(2):
        done = machine.run("tools/get-toolchain", "go")
        assert (done.returncode, done.stdout) == (1, "") and "wrong checksum" in done.stderr


@pytest.mark.parametrize("go, missing", [("1.26.9", "Go 1.27"), ("1.27.0", "Python 3.15")])
def test_check_stops_at_once_and_names_the_version(machine, go, missing):
    machine.install_go(go)
    done = machine.run("check")
    assert done.returncode == 3 and f"The tests need {missing} or later" in done.stdout
    assert "generating configure" not in done.stdout
