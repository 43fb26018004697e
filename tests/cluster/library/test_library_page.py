"""The commands of client/c/README.md build its program, which prints what the page shows."""

import os
import re

import pytest

import api
import cluster as clusters

pytestmark = pytest.mark.manual

PAGE = (clusters.TOP / "client/c/README.md").read_text(encoding="utf-8")
IS_SANITIZED = "-fsanitize" in (clusters.BUILD / "config.log").read_text(errors="replace")


def block_below(heading):
    section = PAGE.split(f"\n## {heading}\n")[1]
    return re.search(r"^```\w+\n(.*?)^```$", section, re.M | re.S)[1]


@pytest.fixture
def follow(folder, new_cluster):
    """Runs the commands below a heading, in a directory that has the program."""
    address = f"{api.HOST}:{new_cluster(1).start().wait_healthy()[1].http_port}"
    program = block_below("Look up a name")
    (folder / "lookup.c").write_text(program.replace("127.0.0.1:8101", address))

    def run(heading, env):
        block = block_below(heading)
        script = ""
        for line in block.splitlines():
            if line.startswith("sudo apt install "):  # tests do not change the system
                continue
            if line.startswith("make "):  # nor do they build the project
                assert (clusters.BUILD / line.split()[-1]).exists()
                continue
            if line.startswith("cc "):
                line += " -Wall -Wextra -Werror"
                line += " -fsanitize=address,undefined" * IS_SANITIZED
            script += line + "\n"
        done = clusters.run("bash", "-ec", script, cwd=folder,
                            env=env | {"HOME": str(folder), "CALLSIGN_ENDPOINTS": address})
        assert done.returncode == 0, done.stderr
        assert [done.stdout] == re.findall(r"^#> (.*\n)", block, re.M)

    return run


def test_in_a_clone(folder, follow):
    (folder / "build").mkdir()
    (folder / "build/quickstart").symlink_to(clusters.BUILD.resolve())
    (folder / "client").symlink_to(clusters.TOP / "client")
    follow("Build it in a clone", {"PATH": os.environ["PATH"]})


def test_with_an_installed_library(folder, follow):
    root = folder / "root"
    done = clusters.run("make", "-C", clusters.BUILD, "install", f"DESTDIR={root}", timeout=120)
    assert done.returncode == 0, done.stderr
    programs = next(root.rglob("bin/callsign")).parent
    libraries = next(root.rglob("libcallsign.so")).parent
    follow("Build it with an installed library",
           {"PATH": f"{programs}:{os.environ['PATH']}", "LD_LIBRARY_PATH": str(libraries),
            "PKG_CONFIG_PATH": str(libraries / "pkgconfig"), "PKG_CONFIG_SYSROOT_DIR": str(root)})
