"""Runs the recipes in client/python/examples and client/go/example/service in real servers, against
a managed cluster. tests/services/build must have run for CALLSIGN_BUILDDIR.
"""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import fixtures  # noqa: E402

pytest_configure = fixtures.pytest_configure
pytest_runtest_makereport = fixtures.pytest_runtest_makereport
folder = fixtures.folder
new_managed = fixtures.new_managed
