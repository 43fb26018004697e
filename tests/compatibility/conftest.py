"""The last release's own tests run against the clients of this version.

The build needs `make all cluster-programs`, client/erlang/compile and tests/conformance/build.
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
released = _fixtures.released
