"""Whole drills of real programs. Run tests/drill/build BUILDDIR first.

CALLSIGN_DRILL_RUNS is the number of runs for each program.
"""

import fcntl
import os
import pathlib
import sys

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import fixtures  # noqa: E402
from cluster import BUILD  # noqa: E402

pytest_configure = fixtures.pytest_configure
pytest_runtest_makereport = fixtures.pytest_runtest_makereport
folder = fixtures.folder


@pytest.fixture(autouse=True, params=range(int(os.environ.get("CALLSIGN_DRILL_RUNS", "1"))))
def run_number(request):
    return request.param


@pytest.fixture(autouse=True)
def take_machine():
    """Shares the machine with the other drills. Calling the result waits until it is free of them.

    flock does not prefer an exclusive waiter, so a second lock holds new tests back."""
    with (open(BUILD / "drill/entry.lock", "wb") as entry,
          open(BUILD / "drill/machine.lock", "wb") as machine):
        def take(mode=fcntl.LOCK_EX):
            fcntl.flock(machine, fcntl.LOCK_UN)
            fcntl.flock(entry, fcntl.LOCK_EX)
            fcntl.flock(machine, mode)
            fcntl.flock(entry, fcntl.LOCK_UN)

        take(fcntl.LOCK_SH)
        yield take
