"""With the procedures of the manual, a stopping service does not undo a restore or a removal."""

import re

import pytest

import cluster as clusters
import operations
from command import script, url
from helpers.run_services import service
from helpers.upgrades import wait_switched

pytestmark = pytest.mark.manual

# It prints its checkpoint at each start. Its last write is late, and has no guard.
SERVICE = f"""
trap 'sleep 1; "{clusters.COMMAND}" value set offset last --unguarded >/dev/null &&
    echo saved; exit' TERM
echo "starts at $("{clusters.COMMAND}" value get offset)"
while :; do sleep 0.05; done
"""


@pytest.fixture
def replica(new_cluster):
    cluster = new_cluster(1).start().wait_ready()
    wait_switched(cluster)
    return cluster[1]


@pytest.fixture
def operate(replica, folder):
    return lambda commands: script(commands, folder, CALLSIGN_ENDPOINTS=url(replica))


@pytest.fixture
def mailer(replica, operate):
    operate("callsign value set offset first --env 7")
    with service(replica, "the mailer", SERVICE, "--env", "7", "--stop-timeout", "600") as process:
        assert process.stdout.readline() == "starts at first\n"
        yield process


def test_a_restored_value_stays(operate, mailer):
    operate("callsign snapshot save callsign.backup\n"
            "callsign value set offset second --env 7\n"
            "callsign run report -- true\n"
            "callsign pause retired --env 1 --force")
    operate(operations.commands(operations.PAGES)["Restore a backup"])
    assert mailer.stdout.readline() == "saved\n"
    assert mailer.stdout.readline() == "starts at first\n"
    assert operate("callsign ps | cut -f 1,3").splitlines() == [
        "report\tfree", "retired\tpaused", "the mailer\trunning"]


def test_a_removed_value_stays_away(operate, mailer):
    blocks = re.findall(r"^```sh\n(.*?)^```", operations.SHARING_PAGE.read_text(), re.M | re.S)
    (procedure,) = (block for block in blocks if "env remove" in block)
    operate(procedure)
    assert mailer.stdout.readline() == "saved\n"
    assert "the mailer\tpaused" in operate("callsign ps --env 7 | cut -f 1,3")
    operate("callsign resume --env 7 'the mailer'")
    assert mailer.stdout.readline() == "starts at \n"
