"""The Erlang client on real distributed nodes. Run client/erlang/compile BUILDDIR first."""

import importlib.util
import pathlib

TESTS = pathlib.Path(__file__).resolve().parents[1]

_spec = importlib.util.spec_from_file_location("cluster_fixtures", TESTS / "cluster/conftest.py")
_fixtures = importlib.util.module_from_spec(_spec)
_spec.loader.exec_module(_fixtures)  # also adds tests/lib to the path

pytest_configure = _fixtures.pytest_configure
pytest_report_header = _fixtures.pytest_report_header
pytest_runtest_makereport = _fixtures.pytest_runtest_makereport
folder = _fixtures.folder
new_managed = _fixtures.new_managed
