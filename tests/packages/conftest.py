"""Fixtures for tests of the installed product: Debian packages and the container image. Everything
is installed into root directories under build/packages, which mmdebstrap creates; this needs root.
Nothing is installed on this machine."""

import os
import pathlib
import shutil
import subprocess
import sys

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import image as images  # noqa: E402
import release  # noqa: E402
import roots  # noqa: E402

TOP = pathlib.Path(__file__).resolve().parents[2]
WORK = TOP / "build" / "packages"


def pytest_configure():
    if os.geteuid() != 0:
        pytest.exit("roots of their own can be made by root only", 5)


def make_roots():
    """Yields a function that makes roots, which are removed afterwards."""
    made = []

    def make(name, suite="bookworm"):
        made.append(roots.Root(WORK / name, roots.bare(suite)))
        return made[-1]

    yield make
    for root in made:
        root.remove()


@pytest.fixture
def new_root():
    yield from make_roots()


@pytest.fixture(scope="session")
def stages():
    """The stages of the Dockerfile: one with the sources and what they were compiled to, and the
    image."""
    for new in make_roots():
        yield images.build(new)


@pytest.fixture(scope="session")
def debs():
    """The Debian packages of this tree: {name: path}, and the .changes file."""
    folder = WORK / "debs"
    shutil.rmtree(folder, ignore_errors=True)
    built = subprocess.run([TOP / "deploy" / "build-deb", folder], capture_output=True, text=True,
                           stdin=subprocess.DEVNULL, check=False)
    assert built.returncode == 0, (built.stdout + built.stderr)[-3000:]
    found = {p.name.split("_")[0]: p for p in folder.glob("*.deb")}
    found["changes"] = next(folder.glob("*.changes"))
    return found


# Since 0.2.0, deploy/build-deb writes this file.
CHANGELOG = """callsign ({}-1) unstable; urgency=medium

  * See CHANGELOG.md.

 -- callsign maintainers <maintainers@callsign.invalid>  Thu, 17 Dec 2026 00:00:00 +0000
"""
# The programs of the releases are there already: other tests use them too.
BUILT = """
override_dh_autoreconf override_dh_auto_configure override_dh_auto_build override_dh_auto_test:
\t@true
override_dh_auto_install:
\t$(MAKE) -C build/work prefix=/usr DESTDIR=$(CURDIR)/debian/tmp \\
\t    install-binPROGRAMS install-sbinPROGRAMS install-data
override_dh_missing:
\t@true
override_dh_builddeb:
\tdh_builddeb --destdir=debian
"""


@pytest.fixture(scope="session", params=release.COMMITS)
def released(request):
    """The version of a release, and its packages `callsignd` and `callsign`."""
    try:
        release.require(request.param)
    except release.Missing as missing:
        pytest.skip(str(missing))
    sources = release.sources(request.param)
    folder = sources / "debian"
    shutil.rmtree(folder, ignore_errors=True)
    shutil.copytree(sources / "deploy/debian", folder)
    if not (folder / "changelog").exists():
        (folder / "changelog").write_text(CHANGELOG.format(request.param))
    with open(folder / "rules", "a", encoding="utf-8") as rules:
        rules.write(BUILT)
    built = subprocess.run([folder / "rules", "binary"], cwd=sources, capture_output=True,
                           text=True, stdin=subprocess.DEVNULL, check=False,
                           env={**os.environ, "DH_OPTIONS": "-pcallsignd -pcallsign"})
    assert built.returncode == 0, (built.stdout + built.stderr)[-3000:]
    return request.param, [path for path in folder.glob("*.deb") if "dbgsym" not in path.name]
