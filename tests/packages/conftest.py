"""Fixtures for tests of the installed product: the Debian packages and the sources. Everything
is installed into root directories under build/packages, which mmdebstrap creates; this needs root.
Nothing is installed on this machine."""

import os
import pathlib
import sys

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import engine as engines  # noqa: E402
import packages  # noqa: E402
import release  # noqa: E402
import roots  # noqa: E402

TOP = pathlib.Path(__file__).resolve().parents[2]
WORK = TOP / "build" / "packages"


def pytest_configure():
    if os.geteuid() != 0:
        pytest.exit("roots of their own can be made by root only", 5)


@pytest.fixture
def new_root():
    """Yields a function that makes roots, which are removed afterwards."""
    made = []

    def make(name, suite="bookworm"):
        made.append(roots.Root(WORK / name, roots.bare(suite)))
        return made[-1]

    yield make
    for root in made:
        root.remove()


@pytest.fixture(scope="session")
def build_root():
    """The first stage of the Dockerfile: a root with the sources and what they were compiled to."""
    with engines.running(WORK / "engine") as engine:
        engine.build(f"docker build --target build --file {engines.DOCKERFILE} "
                     "--output type=tar,dest=/tmp/build.tar .")
        root = roots.Root(WORK / "sources", engine.path("/tmp/build.tar"))
    yield root
    root.remove()


@pytest.fixture(scope="session")
def debs():
    """The Debian packages of this tree: {name: path}, and the .changes file."""
    return packages.of_tree()


@pytest.fixture(scope="session")
def released():
    """The version of the last release, and its packages `callsignd` and `callsign`."""
    return release.VERSION, packages.of_release()
