"""Runs the recipes in client/python/examples and client/go/example/service in real servers, against
a managed cluster. tests/services/build must have run for CALLSIGN_BUILDDIR.
"""

import importlib.util
import pathlib

TESTS = pathlib.Path(__file__).resolve().parents[1]

_spec = importlib.util.spec_from_file_location("cluster_fixtures", TESTS / "cluster/conftest.py")
_fixtures = importlib.util.module_from_spec(_spec)
_spec.loader.exec_module(_fixtures)  # also adds tests/lib to the path

pytest_configure = _fixtures.pytest_configure
pytest_runtest_makereport = _fixtures.pytest_runtest_makereport
folder = _fixtures.folder
new_managed = _fixtures.new_managed
