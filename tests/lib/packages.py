"""The Debian packages of this tree and of the releases."""

import os
import pathlib
import shutil
import subprocess

import pytest

import release

# Otherwise deploy/build-deb writes this file.
CHANGELOG = """callsign ({}-1) unstable; urgency=medium

  * See CHANGELOG.md.

 -- callsign maintainers <maintainers@callsign.invalid>  Thu, 17 Dec 2026 00:00:00 +0000
"""
# The programs of the release are there already: other tests use them too.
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


def of_tree() -> dict[str, pathlib.Path]:
    """Returns the packages that ./check has built, by their names, and the .changes file."""
    folder = release.TOP / "build/check-debs"
    found = {p.name.split("_")[0]: p for p in folder.glob("*.deb")}
    assert found, "build the packages first: deploy/build-deb build/check-debs"
    found["changes"] = next(folder.glob("*.changes"))
    return found


def of_release() -> list[pathlib.Path]:
    """Returns `callsignd` and `callsign`. Skips the test if git does not have the release."""
    try:
        release.require()
    except release.Missing as missing:
        pytest.skip(str(missing))
    sources = release.SOURCES
    folder = sources / "debian"
    shutil.rmtree(folder, ignore_errors=True)
    shutil.copytree(sources / "deploy/debian", folder)
    (folder / "changelog").write_text(CHANGELOG.format(release.VERSION))
    with open(folder / "rules", "a", encoding="utf-8") as rules:
        rules.write(BUILT)
    built = subprocess.run([folder / "rules", "binary"], cwd=sources, capture_output=True,
                           text=True, stdin=subprocess.DEVNULL, check=False,
                           env={**os.environ, "DH_OPTIONS": "-pcallsignd -pcallsign"})
    assert built.returncode == 0, (built.stdout + built.stderr)[-3000:]
    return [path for path in folder.glob("*.deb") if "dbgsym" not in path.name]
