"""The records, services files and exports of released gateways (tests/stored) stay valid."""

import cluster as clusters
import pytest
import stored
from command import DONE, callsign
from gateways import Gateway

pytestmark = pytest.mark.parametrize("version", stored.releases(since="0.6.0"))
INDEXES = ("CreateIndex", "ModifyIndex")


@pytest.fixture
def scene(version, folder):
    return stored.Scene(version, "gateway", folder)


@pytest.fixture
def replica(scene, new_cluster):
    return stored.wait_upgraded(scene.adopt(new_cluster(1)).start())[1]


def output(replica: clusters.Replica, *words) -> str:
    done = callsign(*words, endpoints=[replica])
    assert done.returncode == DONE, done.stderr
    return done.stdout


def statuses(gateway: Gateway) -> dict[str, str]:
    return {name: check["Status"] for name, check in gateway.call("GET", "agent/checks").items()}


def test_another_gateway_reads_the_records(scene, replica, new_gateway):
    gateway = new_gateway([replica], wrapper=replica.wrapper)
    for route, recorded in scene.record["routes"].items():
        assert stored.differences(stored.describe(gateway.ask("GET", route)), recorded, ()) == []
    assert output(replica, "value", "get", "app/large") == "0123456789" * 10_000

    holder, rival = gateway.pair("leader")["Session"], gateway.session()
    assert gateway.put(f"leader?acquire={rival}") is False
    assert gateway.put(f"leader?release={holder}") is True
    assert gateway.put(f"leader?acquire={rival}") is True


def test_a_destroyed_session_delays_its_lock(replica, new_gateway):
    """The session of release 0.6.0 does not say how long its delay is."""
    gateway = new_gateway([replica], wrapper=replica.wrapper)
    assert gateway.call("PUT", f"session/destroy/{gateway.pair('leader')['Session']}") is True
    assert "Session" not in gateway.pair("leader")
    assert gateway.put(f"leader?acquire={gateway.session()}") is False


def test_a_gateway_continues_with_the_services_file(version, scene, replica, new_gateway):
    """Only a check with a TTL keeps its status, and nothing responds to the other one."""
    gateway = new_gateway([replica], "--node-name", "db-17", "--services-file",
                          scene.path / "services", wrapper=replica.wrapper)
    expected = {"ttl": "passing", "http": "critical", "failing": "critical"}
    if version != "0.6.0":
        expected["_service_maintenance:web-2"] = "critical"
    assert statuses(gateway) == expected
    service = gateway.call("GET", "agent/services")["web-1"]
    assert (service["Port"], service["Tags"], service["Meta"]) == (80, ["blue"], {"k": "é"})
    assert gateway.ask("PUT", "agent/service/deregister/web-2").status == 200
    clusters.eventually("the old record is removed", lambda: ["web-1"] == [
        entry["Service"]["ID"] for entry in gateway.call("GET", "health/service/web")])


def test_an_export_is_imported(scene, new_cluster, new_gateway):
    replica = stored.wait_upgraded(new_cluster(1).start())[1]
    output(replica, "value", "import", scene.path / "export")
    recorded = scene.record["routes"]["kv/?recurse"]["body"]
    exported = [pair for pair in recorded if pair["Key"].startswith("app/")]
    imported = new_gateway([replica]).call("GET", "kv/?recurse")
    assert stored.differences(imported, exported, INDEXES) == []
