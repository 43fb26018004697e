"""Runs the last release's own tests of the API, the command and the C library, without changes."""

import os
import sys

import cluster as clusters

API = ("watch", "restore", "claims", "idempotency", "list", "api", "batch", "names", "nodes")
COMMAND = ("command", "command_batch", "snapshot")
LIBRARY = ("library", "keeper", "keeper_locks", "mirror")
# The programs in tests/client that the modules of LIBRARY run.
PROGRAMS = ("answers", "hammer", "locks", "mirrored")
# These run `make install`, which would install the release and so test nothing of this version.
INSTALLS = ("test_a_documented_program", "test_only_our_names_are_exported", "test_ten_lines")
LIBRARIES = clusters.BUILD.resolve() / ".libs"
TIMEOUT_S = 800  # below the limit of ./check for one test


def find_module(released, subject):
    [path] = (released.SOURCES / "tests/cluster").rglob(f"test_{subject}.py")
    return path


def make_build(released, folder, daemon, command):
    """Fills a build directory in which the release's programs need a shared library."""
    for name, target in (("callsignd", daemon), ("callsign", command), (".libs", LIBRARIES),
                         ("config.log", released.BUILD / "config.log")):
        (folder / name).symlink_to(target.resolve())
    (folder / "client").mkdir()
    (folder / "client/examples").symlink_to(released.BUILD / "client/examples/.libs")
    (folder / "tests/client").mkdir(parents=True)
    for name in PROGRAMS:  # the release has linked them statically
        linked = clusters.run("cc", "-pthread", released.BUILD / f"tests/client/{name}.o",
                              f"-L{released.BUILD}/.libs", "-lcallsign",
                              "-o", folder / "tests/client" / name)
        assert linked.returncode == 0, linked.stderr


def run_tests(released, build, subjects):
    """The programs in C load the library of this version."""
    assert (LIBRARIES / "libcallsign.so.0").exists(), "make has not built libcallsign"
    env = {key: value for key, value in os.environ.items() if not key.startswith("PYTEST_")}
    env |= {"CALLSIGN_BUILDDIR": str(build), "CALLSIGN_HAMMER_SECONDS": "7",
            "LD_LIBRARY_PATH": str(LIBRARIES)}
    done = clusters.run(sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "-q",
                        "-m", "not alone and not released", "-k", f"not ({' or '.join(INSTALLS)})",
                        "-n", os.cpu_count() * 2, "--dist", "loadgroup",
                        *(find_module(released, subject) for subject in subjects),
                        cwd=released.SOURCES, env=env, timeout=TIMEOUT_S)
    print(done.stdout[-20000:], done.stderr)
    assert done.returncode == 0


def test_programs_of_the_release_on_new_replicas(released, tmp_path):
    make_build(released, tmp_path, clusters.DAEMON, released.COMMAND)
    run_tests(released, tmp_path, (*API, *COMMAND, *LIBRARY))


def test_new_programs_on_replicas_of_the_release(released, tmp_path):
    make_build(released, tmp_path, released.DAEMON, clusters.COMMAND)
    run_tests(released, tmp_path, (*COMMAND, "library"))
