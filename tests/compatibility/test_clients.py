"""Each test runs one suite of the release, in a copy of its tree.

Other stages run the tests that have not changed since the release, so those are left out here.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from types import ModuleType

import left_out
import pytest
from differences import Differences

import cluster as clusters

BUILD = clusters.BUILD.resolve()
JOBS = os.environ.get("CALLSIGN_JOBS", str(4 * os.cpu_count()))  # the tests mostly wait
# This module always runs, and uses the old drivers for C, Go and Python.
DRIVER_TESTS = "tests/conformance/test_sessions.py"
DRIVER_SOURCES = ("client/callsign.h", "tests/client/driver.c", "client/go/internal/driver/*.go",
                  "client/python/tests/driver.py")


class Tree:
    """The sources of the release. Its build directory has the daemon, the command and the library
    of this version."""

    def __init__(self, released: ModuleType, top: Path) -> None:
        self.top = top
        self.build = top / "build"
        self.run("tar", "--extract", "--file", released.SOURCES / "release.tar")
        for directory in "drivers", "tests/client", "client":
            (self.build / directory).mkdir(parents=True)
        for name in "callsignd", "callsign", ".libs", "config.log", "erlang", *left_out.PROGRAMS:
            (self.build / name).symlink_to(BUILD / name)
        # These were linked with the library of the release, and now load that of this version.
        (self.build / "client/examples").symlink_to(released.BUILD / "client/examples/.libs")

    def run(self, *words: str | Path, cwd: str = ".") -> None:
        env = {k: v for k, v in os.environ.items() if not k.startswith("PYTEST_")}
        env |= {"CALLSIGN_BUILDDIR": str(self.build), "CALLSIGN_BIN": str(BUILD / "callsign"),
                "LD_LIBRARY_PATH": str(BUILD / ".libs"), "PATH": f"{BUILD}:{env['PATH']}",
                "ERL_FLAGS": "+sbwt none +sbwtdcpu none +sbwtdio none",
                "GOFLAGS": "-buildvcs=false", "SSL_CERT_FILE": os.devnull}
        done = subprocess.run(words, cwd=self.top / cwd, env=env, check=False)
        assert done.returncode == 0

    def run_pytest(self, python: str, *words: str, cwd: str = ".") -> None:
        report = self.top / "report.xml"
        self.run(python, "-m", "pytest", "-q", "-rfEs", "--tb=short", "-n", JOBS,
                 f"--junitxml={report}", *words, cwd=cwd)
        # A skip of the inner run would otherwise be hidden from ./check.
        skips = re.findall(r'<skipped type="pytest.skip" message="([^"]*)"', report.read_text())
        if skips:
            pytest.skip(f"the release has skipped {len(skips)} tests: {skips[0]}")

    def replace_go_packages(self) -> None:
        """The tests, the examples and the driver remain those of the release."""
        def sources(top: Path) -> list[Path]:
            module = top / "client/go"
            programs = module / "example", module / "internal/driver"
            return [path for path in module.rglob("*.go") if not path.name.endswith("_test.go")
                    and not any(map(path.is_relative_to, programs))]

        for path in sources(self.top):
            path.unlink()
        for path in sources(clusters.TOP):
            target = self.top / path.relative_to(clusters.TOP)
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(path, target)
        # It has no tests, and gives the others access to private fields.
        shutil.copy(clusters.TOP / "client/go/export_test.go", self.top / "client/go")
        shutil.copy(clusters.TOP / "client/go/go.mod", self.top / "client/go")

    def compile_c(self, name: str, output: str) -> None:
        """With the header of the release, so a change of the ABI shows."""
        self.run("cc", "-D_GNU_SOURCE", "-pthread", "-I.", f"tests/client/{name}.c",
                 f"-L{BUILD}/.libs", f"-Wl,-rpath,{BUILD}/.libs", "-lcallsign",
                 "-o", self.build / output)


@pytest.fixture
def tree(released: ModuleType, folder: Path) -> Tree:
    return Tree(released, folder)


@pytest.fixture
def differences(tree: Tree) -> Differences:
    """Use it before the tree is modified."""
    return Differences(tree.top, clusters.TOP)


@pytest.fixture
def python() -> str:
    """An interpreter that has the package of this version."""
    script = clusters.TOP / "client/python/check"
    return subprocess.check_output([script, "--python"], text=True).strip()


def deselect(directory: str, tests: Iterable[str]) -> list[str]:
    return [f"--deselect={directory}/{test}" for test in tests]


def delete_matches(path: Path, pattern: str) -> None:
    path.write_text(re.sub(pattern, "", path.read_text(), flags=re.MULTILINE))


def test_go(tree: Tree, differences: Differences) -> None:
    # The files of a package share their helpers, so one difference selects all of them.
    files = differences.files("client/go/**/*_test.go", "client/go/example/**/*.go",
                              "client/go/internal/driver/*.go")
    files -= {f"client/go/{name}" for name in left_out.GO}
    if not differences.changed(files):
        print("The stages go and clients run the same tests.")
        return
    tree.replace_go_packages()
    for name in left_out.GO:
        (tree.top / "client/go" / name).unlink()
    tree.run("go", "test", "-count=1", "-parallel", JOBS, "-skip", "|".join(left_out.GO_TESTS),
             "./...", cwd="client/go")


def test_python(tree: Tree, differences: Differences, python: str) -> None:
    helpers = "client/python/example.py", "deploy/make-certificates"
    modules = differences.modules("client/python/tests", helpers, common=[])
    modules -= {f"client/python/tests/{name}" for name in left_out.PYTHON}
    if not modules:
        print("The stage python runs the same tests.")
        return
    paths = sorted(name.removeprefix("client/python/") for name in modules)
    shutil.rmtree(tree.top / "client/python/src")
    tree.run_pytest(python, *paths, *deselect("tests", left_out.PYTHON), cwd="client/python")


def test_erlang(tree: Tree, differences: Differences) -> None:
    files = differences.files("client/erlang/test/*.erl", "client/erlang/check")
    if not differences.changed(files):
        print("The stage erlang runs the same tests.")
        return
    tests = tree.top / "client/erlang/test"
    modules = [path for path in tests.glob("*_tests.erl")
               if path.stem not in left_out.ERLANG_MODULES]
    for path in modules:
        for function in left_out.ERLANG_FUNCTIONS:
            delete_matches(path, rf"fun {function}/0,|,\s*fun {function}/0(?!,)")
    helpers = [tests / f"callsign_{name}.erl" for name in ("burst", "fixture", "test_epmd")]
    tree.run("erlc", "-W0", "-o", tests, *modules, *helpers)
    names = ", ".join(path.stem for path in modules)
    tree.run("callsign", "sandbox", "run", "--replicas", "1", "--",
             "erl", "-noshell", "-pa", BUILD / "erlang/ebin", tests, "-eval",
             f"case eunit:test([{names}], [verbose]) of ok -> halt(0); _ -> halt(1) end.")


def test_c(tree: Tree) -> None:
    for name in "answers", "hammer", "locks", "mirrored":
        tree.compile_c(name, f"tests/client/{name}")
    modules = [f"tests/cluster/test_{name}.py"
               for name in ("keeper", "keeper_locks", "library", "mirror")]
    tree.run_pytest(sys.executable, "--dist", "loadgroup", *modules,
                    *deselect("tests/cluster", left_out.C))


def test_conformance(tree: Tree, differences: Differences, python: str) -> None:
    helpers = "tests/lib/*", "docs/locks.md"
    modules = differences.modules("tests/conformance", helpers, common=DRIVER_SOURCES)
    modules.add(DRIVER_TESTS)
    modules -= {f"tests/conformance/{name}" for name in left_out.CONFORMANCE}
    tree.compile_c("driver", "drivers/c")
    tree.replace_go_packages()
    tree.run("go", "build", "-o", tree.build / "drivers/go", "./internal/driver", cwd="client/go")
    command = shlex.join([python, str(tree.top / "client/python/tests/driver.py")])
    driver = tree.build / "drivers/python"
    driver.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    driver.chmod(0o755)
    # Without loadgroup, one worker gets all of the slowest tests. These tests wait for leases, so
    # the usual number of workers leaves most of the CPU idle.
    tree.run_pytest(sys.executable, *sorted(modules), "--dist=loadgroup", f"-n{2 * int(JOBS)}",
                    *deselect("tests/conformance", left_out.CONFORMANCE_TESTS))
