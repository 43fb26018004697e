"""The Erlang client on real distributed nodes. Run client/erlang/compile BUILDDIR first."""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import fixtures  # noqa: E402

pytest_configure = fixtures.pytest_configure
pytest_collection_modifyitems = fixtures.pytest_collection_modifyitems
pytest_report_header = fixtures.pytest_report_header
pytest_runtest_makereport = fixtures.pytest_runtest_makereport
folder = fixtures.folder
new_managed = fixtures.new_managed
new_cluster = fixtures.new_cluster
released, released_cluster = fixtures.released, fixtures.released_cluster
