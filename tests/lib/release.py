"""The programs of the last release, built from the git history once for all checkouts.

As a program, this builds them and prints the folder with `callsignd` and `callsign`. If that is not
possible, it prints the reason and exits with 77.
"""

import fcntl
import os
import pathlib
import platform
import shutil
import subprocess
import sys

VERSION = "0.12.0"
COMMIT = "bdd23d32918a0f6aa54a500b79b4975f6003f993"
LEVEL = 19  # its highest feature level
TOP = pathlib.Path(__file__).resolve().parents[2]
CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache", "callsign")


def sources(version):
    # The programs need the libraries of the system on which they were built.
    return CACHE / f"release-{version}-{platform.freedesktop_os_release().get('VERSION_ID')}"


SOURCES = sources(VERSION)
BUILD = SOURCES / "build" / "work"
DAEMON = BUILD / "callsignd"
COMMAND = BUILD / "callsign"
_DONE = "build/complete"  # written last: an interrupted build starts again


class Missing(Exception):
    """The release cannot be built on this machine; the text says why."""


def require():
    """For tests, which compile nothing. Raises Missing if the release cannot be built here, and
    fails if it was not built yet."""
    if not (SOURCES / _DONE).exists():
        _find_commit(COMMIT)
        raise AssertionError("build the release first: python3 tests/lib/release.py")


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


def _build(version, commit):
    built = sources(version)
    shutil.rmtree(built, ignore_errors=True)
    (built / "build" / "work").mkdir(parents=True)
    clients = "cluster-programs" if version == VERSION else ""  # tests run only those of the last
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
        make -j{os.cpu_count()} callsignd callsign libcallsign.la {clients}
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
