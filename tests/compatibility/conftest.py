"""The last release's own tests run against the clients of this version.

The build needs `make all cluster-programs`, client/erlang/compile and tests/conformance/build.
"""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import fixtures  # noqa: E402

pytest_configure = fixtures.pytest_configure
pytest_runtest_makereport = fixtures.pytest_runtest_makereport
folder = fixtures.folder
released = fixtures.released
