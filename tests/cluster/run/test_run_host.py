"""callsign run with CALLSIGN_HOLDER_HOST. tests/conformance has the rule for all clients."""

import socket

import pytest

from command import script, url


@pytest.fixture
def run_with(shared, name, folder):
    """Returns the lines of a job that prints its host and its variable, after any warnings."""
    def run(**variables):
        job = f'callsign ps "{name}" | cut -f 4; echo "$CALLSIGN_HOLDER_HOST"'
        return script(f"callsign run '{name}' -- sh -c '{job}' 2>&1", folder,
                      CALLSIGN_ENDPOINTS=url(shared[1]), **variables).splitlines()

    return run


def test_the_job_inherits_the_host(run_with):
    assert run_with(CALLSIGN_HOLDER_HOST="host-a") == ["host-a", "host-a"]


def test_an_empty_host_counts_as_unset(run_with):
    assert run_with(CALLSIGN_HOLDER_HOST="") == [socket.gethostname(), ""]


def test_an_invalid_host_causes_a_warning(run_with):
    warning, host, _ = run_with(CALLSIGN_HOLDER_HOST="host a")
    assert "CALLSIGN_HOLDER_HOST is ignored: it must be 1 to 128" in warning
    assert host == socket.gethostname()


def test_a_misspelling_causes_a_warning(run_with):
    assert "did you mean CALLSIGN_HOLDER_HOST?" in run_with(CALLSIGN_HOLDERHOST="host-a")[0]
