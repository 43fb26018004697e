"""The unchanged tests of Consul's Go client. Each starts agent/consul, which runs a gateway."""

import re
from pathlib import Path

import pytest
from consul_host import PARTS

# Each gives its agent only seconds to start, which is too little beside Patroni and Vault.
pytestmark = [pytest.mark.calm, pytest.mark.alone]

AGENT = Path(__file__).resolve().parent / "agent"
SOURCE = PARTS["go"].parent / "source"
FILES = ["kv_test.go", "lock_test.go", "semaphore_test.go", "session_test.go", "txn_test.go"]
TESTS = [name for file in FILES
         for name in re.findall(r"^func TestAPI_(\w+)", (SOURCE / file).read_text(), re.MULTILINE)]

# They write to the catalog, or tie a session to a check.
REFUSED = ["ClientTxn", "ClientTxnWrite", "SessionNodeChecks", "SessionServiceChecks"]
SUPPORTED = [name for name in TESTS if name not in REFUSED]

# Of the tests for the agent, health and the catalog, most others need Connect, filters, checks of
# a node, Locality, or the service "consul".
DISCOVERY = [
    "AgentSelf", "AgentMembers", "AgentServices_CheckPassing", "AgentServices_CheckBadStatus",
    "AgentServices_CheckID", "AgentServiceAddress", "AgentEnableTagOverride",
    "AgentServices_MultipleChecks", "AgentSetTTLStatus", "AgentUpdateTTLOpts",
    "ServiceMaintenanceOpts", "NodeMaintenance", "HealthNode", "HealthChecks",
    "HealthService_SingleTag", "HealthService_MultipleTags", "HealthState", "CatalogDatacenters",
    "CatalogService_MultipleTags", "StatusLeader", "StatusLeaderWithQueryOptions", "StatusPeers",
    "StatusPeersWithQueryOptions", "StatusLeader_WrongDC", "StatusPeers_WrongDC",
]


def run(host, name):
    path = f"{AGENT}:{host.env['PATH']}"
    done = host.attempt("api.test", "-test.v", f"-test.run=^TestAPI_{name}$", env={"PATH": path})
    print(done.stdout, done.stderr)
    return done.stdout


def test_all_tests_are_found():
    assert (len(TESTS), len(SUPPORTED)) == (40, 36)


@pytest.mark.parametrize("name", SUPPORTED + DISCOVERY)
def test_passes(host, name):
    assert f"--- PASS: TestAPI_{name} " in run(host, name)


@pytest.mark.parametrize("name", REFUSED)
def test_fails_because_the_gateway_refuses_a_feature(host, name):
    output = run(host, name)
    assert f"--- FAIL: TestAPI_{name} " in output
    assert re.search("unsupported|not support", output, re.IGNORECASE)
