"""Whole drills of real programs. Run tests/drill/build BUILDDIR first.

CALLSIGN_DRILL_RUNS is the number of runs for each program.
"""

import os
import pathlib
import sys

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import fixtures  # noqa: E402

pytest_configure = fixtures.pytest_configure
pytest_runtest_makereport = fixtures.pytest_runtest_makereport
folder = fixtures.folder


@pytest.fixture(autouse=True, params=range(int(os.environ.get("CALLSIGN_DRILL_RUNS", "1"))))
def run_number(request):
    return request.param
