"""The programs of a release, built from the git history once for all checkouts.

CALLSIGN_RELEASE selects the release; the default is the last one. As a program, this builds it and
prints the folder with `callsignd` and `callsign`. If that is not possible, it prints the reason and
exits with 77.
"""

import fcntl
import os
import pathlib
import platform
import shutil
import subprocess
import sys

# One on each line: ./check reads them too.
COMMITS = {"0.1.0": "7c9d336798976a2467054ec3695a43d8c972ca32",
           "0.2.0": "71e0c16215e9e474b5554fcedbb6e407d55e29e9",
           "0.3.0": "099deb9e70adf63efe0479f70b566dc48ab4da75",
           "0.4.0": "a3f50015a4652ca0950ba881ea42c95a7e68c35e",
           "0.5.0": "4115e458977056a184ecf361e73b2897d238d5b7",
           "0.6.0": "3c0902d1354c121443d481bc5d29b07529dd161b",
           "0.7.0": "a82723a27400828d3a6770bd95a5cbdf850e3f53",
           "0.8.0": "8833012c85e6e6aa7b6501812ad7621fac367e29",
           "0.9.0": "7a29f9662aacd410e1d417b6b371d0e48e717bae",
           "0.10.0": "3279e24a96572473885c43b7470723ef072d1666",
           "0.11.0": "4964173076f9f26be6cde312613ae56955215a7b"}
LAST = list(COMMITS)[-1]
VERSION = os.environ.get("CALLSIGN_RELEASE", LAST)
COMMIT = COMMITS[VERSION]
# The highest feature level of each.
LEVELS = {"0.1.0": 1, "0.2.0": 6, "0.3.0": 7, "0.4.0": 9, "0.5.0": 11, "0.6.0": 13, "0.7.0": 14,
          "0.8.0": 15, "0.9.0": 16, "0.10.0": 17, "0.11.0": 18}
LEVEL = LEVELS[VERSION]
TOP = pathlib.Path(__file__).resolve().parents[2]
CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache", "callsign")


def is_before(version):
    """Whether the selected release is older than `version`, which may be a coming one."""
    return list(map(int, VERSION.split("."))) < list(map(int, version.split(".")))


def sources(version):
    # The programs need the libraries of the system on which they were built.
    return CACHE / f"release-{version}-{platform.freedesktop_os_release().get('VERSION_ID')}"


class Release:
    """The constants of one release."""

    def __init__(self, version: str) -> None:
        self.VERSION = version
        self.LEVEL = LEVELS[version]
        self.SOURCES = sources(version)
        self.BUILD = self.SOURCES / "build" / "work"
        self.DAEMON = self.BUILD / "callsignd"
        self.COMMAND = self.BUILD / "callsign"


SELECTED = Release(VERSION)
SOURCES = SELECTED.SOURCES
BUILD = SELECTED.BUILD
_DONE = "build/complete"  # written last: an interrupted build starts again


class Missing(Exception):
    """The release cannot be built on this machine; the text says why."""


def require(version=VERSION):
    """For tests, which compile nothing. Raises Missing if the release cannot be built here, and
    fails if it was not built yet."""
    if not (sources(version) / _DONE).exists():
        _find_commit(COMMITS[version])
        raise AssertionError(f"build the release first: CALLSIGN_RELEASE={version} "
                             "python3 tests/lib/release.py")


def build(version=VERSION, commit=COMMIT):
    """Returns when the programs exist. If several processes call this at the same time, one builds
    and the others wait. Raises Missing if git does not have the commit, as in a release archive or
    a shallow clone."""
    built = sources(version)
    if (built / _DONE).exists():
        return
    _find_commit(commit)
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(f"{built}.lock", "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (built / _DONE).exists():
            _build(version, commit)


def _find_commit(commit):
    try:
        found = subprocess.run(["git", "-C", TOP, "cat-file", "-e", f"{commit}^{{commit}}"],
                               capture_output=True, text=True, check=False)
    except FileNotFoundError:
        raise Missing("git is missing, and releases are built from its history") from None
    if found.returncode != 0:
        why = (found.stderr.strip().splitlines() or ["no such commit"])[0]
        raise Missing(f"releases are built from the git history: {why}")


def _clients(version):
    """The targets of the programs that use its libcallsign, if tests run them."""
    if version not in COMMITS:
        return ""
    if version == "0.1.0":
        return ("client/examples/follow client/examples/lookup client/examples/singleton "
                "client/examples/spawn tests/client/compare tests/client/hammer")
    return "cluster-programs"


def _build(version, commit):
    built = sources(version)
    shutil.rmtree(built, ignore_errors=True)
    (built / "build" / "work").mkdir(parents=True)
    # The make that runs the tests must not share its job server with this one.
    env = {k: v for k, v in os.environ.items() if k not in ("MAKEFLAGS", "MFLAGS", "MAKELEVEL")}
    # The releases accept any libraft that pkg-config finds, but work only with 0.15.
    steps = f"""
        git -C '{TOP}' archive --output='{built}/release.tar' {commit}
        tar --extract --file=release.tar
        if ! pkg-config --exists 'raft >= 0.15' 'raft < 0.16'; then
            cp -R "${{RAFT_DIR:-$('{TOP}/tools/get-libraft')}}" build/libraft
            export PKG_CONFIG_PATH="$PWD/build/libraft/lib/pkgconfig"
        fi
        ./autogen.sh
        cd build/work
        ../../configure --disable-tests --disable-static CFLAGS=-O1  # compiles faster
        make -j{os.cpu_count()} callsignd callsign libcallsign.la {_clients(version)}
    """
    with open(built / "build" / "log", "w", encoding="utf-8") as log:
        done = subprocess.run(["sh", "-ex"], input=steps, text=True, cwd=built, env=env,
                              stdout=log, stderr=log, check=False)
    assert done.returncode == 0, f"release {version} does not build: {log.name}"
    (built / _DONE).touch()


if __name__ == "__main__":
    try:
        build()
    except Missing as missing:
        print(missing, file=sys.stderr)
        sys.exit(77)
    print(BUILD)
