"""The catalog of `callsign gateway`: dead hosts, nodes, and what wakes a watcher."""

import base64
import concurrent.futures
import json
import time
import urllib.parse

import pytest

import cluster as clusters
from helpers.gateway_keys import fill_quota
from helpers.gateway_services import succeed

PASSING = {"TTL": "1h", "Status": "passing"}
HOUR_MS = 3600 * 1000


@pytest.fixture
def single(new_cluster):
    return new_cluster(1, ["--values-max-mib", "1"]).start().wait_ready()


@pytest.fixture
def pool():
    executor = concurrent.futures.ThreadPoolExecutor(16)
    yield executor
    executor.shutdown(wait=False)


def put(gateway, path: str, body=None) -> None:
    response = gateway.ask("PUT", f"agent/{path}", body)
    assert response.status == 200, response


def register(gateway, service_id: str, **fields) -> None:
    put(gateway, "service/register", {"Name": "web", "ID": service_id, "Check": PASSING, **fields})


def serf_statuses(gateway) -> dict[str, str]:
    entries = gateway.call("GET", "health/service/web")
    return {entry["Service"]["ID"]: entry["Checks"][0]["Status"] for entry in entries}


def wait_for(gateway, expected: dict[str, str]) -> None:
    clusters.eventually(f"the instances are {expected}",
                        lambda: serf_statuses(gateway) == expected, clusters.LONG_WAIT_S)


def checks(gateway, path: str) -> list[tuple[str, str]]:
    return [(check["Node"], check["CheckID"]) for check in gateway.call("GET", f"health/{path}")]


def watch(pool, gateway, path: str) -> concurrent.futures.Future:
    """It may have to outlast hundreds of other requests."""
    separator = "&" if "?" in path else "?"
    target = f"{path}{separator}index={gateway.index(path)}"
    return pool.submit(gateway.call, "GET", target, wait_s=4 * clusters.LONG_WAIT_S)


def leases(cluster, host: str) -> list[int]:
    nodes = cluster[1].ask("GET", "/api/nodes").json()["nodes"]
    return [node["node_id"] for node in nodes
            if node["state"] == "up" and node["attributes"]["callsign.host"] == host]


def expire_leases(cluster, host: str) -> None:
    for node_id in leases(cluster, host):
        assert cluster[1].ask("DELETE", f"/api/nodes/{node_id}").status == 200


def stored(cluster, prefix: str) -> dict[str, bytes]:
    page = cluster[1].ask("GET", f"/api/values?limit=1000&prefix={urllib.parse.quote(prefix)}")
    return {value["key"]: base64.b64decode(value["value"]) for value in page.json()["values"]}


def store(cluster, key: str, value: bytes) -> None:
    response = cluster[1].ask("PUT", f"/api/values/{urllib.parse.quote(key)}", value,
                              {"Content-Type": "application/octet-stream"})
    assert response.status in (200, 201), response


@pytest.mark.essential
def test_a_dead_host_stays_as_critical(single, new_gateway, pool):
    host, reader = (new_gateway(single, "--node-name", name) for name in "ab")
    register(host, "w")
    watchers = [watch(pool, reader, path)
                for path in ("health/service/web?passing", "health/state/critical")]
    host.kill()
    expire_leases(single, "a")
    assert watchers[0].result() == []
    assert [check["CheckID"] for check in watchers[1].result()] == ["serfHealth"]
    assert serf_statuses(reader) == {"w": "critical"}
    assert reader.call("GET", "catalog/services") == {"web": []}
    members = reader.call("GET", "agent/members")
    assert {member["Name"]: member["Status"] for member in members} == {"a": 4, "b": 1}
    assert stored(single, "\x1eservice/") == {}  # the live entries

    services = watch(pool, reader, "catalog/services")
    host.start()
    assert services.result() == {}


def test_passing_instances_are_read_without_the_dead_ones(single, new_gateway, pool):
    # No gateway sweeps, so a damaged copy stays, and fails each read that fetches it.
    taken = single[1].ask("PUT", "/api/registry/%1Esweeper", {"node_id": 1, "process_id": 1})
    assert taken.status == 201
    gateway = new_gateway(single)
    register(gateway, "w")
    store(single, "\x1ekept/service/web/dead/d", b"damaged")
    assert gateway.ask("GET", "health/service/web?passing=false").status == 500
    assert len(gateway.call("GET", "health/service/web?passing&stale")) == 1
    blocked = watch(pool, gateway, "health/service/web?passing")
    register(gateway, "x")
    assert len(blocked.result()) == 2


def test_blocked_reads_with_and_without_passing_keep_their_results(single, new_gateway):
    host, reader = (new_gateway(single, "--node-name", name) for name in "ab")
    register(host, "dead")
    register(reader, "live")
    host.kill()
    expire_leases(single, "a")
    for query, count in [("passing", 1), ("passing=false", 2)] * 2:
        path = f"health/service/web?{query}"
        assert len(reader.call("GET", f"{path}&index={reader.index(path)}&wait=50ms")) == count


def test_a_clean_stop_leaves_nothing(single, new_gateway):
    gateway = new_gateway(single)
    for i in range(60):
        register(gateway, f"w/{i}")
    gateway.stop()
    assert stored(single, "\x1e") == {}


def test_a_live_host_recovers_from_the_loss_of_its_session(single, new_gateway):
    gateway = new_gateway(single, "--node-name", "a")
    register(gateway, "w")
    register(gateway, "gone")
    expire_leases(single, "a")
    put(gateway, "check/warn/service:w")
    put(gateway, "service/deregister/gone")
    wait_for(gateway, {"w": "passing"})
    assert checks(gateway, "state/warning") == [("a", "service:w")]


def test_removed_records_are_written_again(single, new_gateway):
    gateway = new_gateway(single, "--node-name", "a")
    for service_id in "123":
        register(gateway, service_id)
    before = stored(single, "\x1e")
    for key in ("service/web/a/1", "service/web/a/2%1F", "kept/service/web/a/3"):
        assert single[1].ask("DELETE", f"/api/values/%1E{key}").status == 200
    assert list(serf_statuses(gateway)) == ["1", "2", "3"]
    clusters.eventually("they are back", lambda: stored(single, "\x1e") == before,
                        clusters.LONG_WAIT_S)


def test_many_services_are_repaired_after_a_restore_and_a_removal(single, new_gateway, folder):
    gateway = new_gateway(single, "--node-name", "a")
    for number in range(60):
        register(gateway, str(number))
    succeed(single, "snapshot", "save", folder / "backup")
    register(gateway, "new")
    succeed(single, "snapshot", "restore", folder / "backup", "--replace")
    key = "\x1ekept/service/web/a/new"
    clusters.eventually("the restore is repaired", lambda: stored(single, key))

    assert single[1].ask("DELETE", f"/api/values/{urllib.parse.quote(key)}").status == 200
    clusters.eventually("it is back", lambda: stored(single, key), 60 + clusters.WAIT_S)


def test_a_quick_restart_replaces_the_old_entries_without_an_alarm(single, new_gateway):
    gateway = new_gateway(single, "--node-name", "a")
    register(gateway, "again")
    register(gateway, "gone")
    gateway.kill()
    old = set(leases(single, "a"))
    register(gateway.start(), "again", Check={"TTL": "1h"})
    assert checks(gateway, "state/critical") == [("a", "service:again")]
    wait_for(gateway, {"again": "passing"})
    assert old & set(leases(single, "a"))
    clusters.eventually("the old session ends", lambda: not old & set(leases(single, "a")),
                        clusters.LONG_WAIT_S)
    assert "same --node-name" not in gateway.log


def test_two_gateways_with_one_name_warn_and_keep_their_instances(single, new_gateway):
    older = new_gateway(single, "--node-name", "a")
    register(older, "1")
    newer = new_gateway(single, "--node-name", "a")
    register(newer, "2")
    clusters.eventually("both warn",
                        lambda: all("same --node-name" in one.log for one in (older, newer)),
                        clusters.LONG_WAIT_S)
    assert serf_statuses(newer) == {"1": "passing", "2": "passing"}


def test_only_dead_entries_expire(single, new_gateway):
    host, reader = (new_gateway(single, "--node-name", name) for name in "ab")
    hours = {"young": 71, "old": 73, "future": -73, "limited": 2, "within": 0}
    for name in hours:
        limit = "1h" if name in ("limited", "within") else ""
        register(host, name, Check={**PASSING, "DeregisterCriticalServiceAfter": limit})
    register(reader, "live")
    host.kill()
    expire_leases(single, "a")
    prefix = "\x1ekept/service/web/"
    clusters.eventually("the deaths are recorded", lambda: all(
        b"Died" in value for value in stored(single, f"{prefix}a/").values()), clusters.LONG_WAIT_S)

    for key, value in reversed(stored(single, prefix).items()):
        entry = json.loads(value)
        assert abs(entry.pop("Died", time.time() * 1000) - time.time() * 1000) < HOUR_MS
        died_ms = int(time.time() * 1000) - hours.get(entry["Service"]["ID"], 100) * HOUR_MS
        store(single, key, json.dumps({"Died": died_ms, **entry}).encode())
    wait_for(reader, {"young": "critical", "within": "critical", "live": "passing"})

    for i in range(32):
        assert reader.put(f"filler/{i}", bytes(30000))
    wait_for(reader, {"live": "passing"})
    clusters.eventually("the log has the reason", lambda: "why=quota" in reader.log)


def test_a_full_quota_costs_the_copy_before_the_instance(single, new_gateway):
    gateway = new_gateway(single, "--node-name", "a")
    register(gateway, "w")
    fill_quota(single, "rest/filler/")
    register(gateway, "w", Tags=["x" * 200])
    assert gateway.call("GET", "catalog/services") == {"web": ["x" * 200]}
    assert stored(single, "\x1ekept/service/") == {}
    gateway.call("DELETE", "kv/rest/?recurse")
    clusters.eventually("the copy is back", lambda: stored(single, "\x1ekept/service/"))


def test_the_routes_of_nodes(single, new_gateway, pool):
    first = new_gateway(single, "--node-name", "a", "--advertise", "127.0.0.7")
    assert first.call("GET", "catalog/services") == {}
    assert stored(single, "") == {}  # so the cluster accepts a restore
    assert first.call("GET", "catalog/datacenters") == ["dc1"]
    assert first.call("GET", "catalog/node/A")["Node"]["Address"] == "127.0.0.7"
    assert first.call("GET", "catalog/node/b") is None
    assert checks(first, "node/b") == checks(first, "state/other") == []
    for path in ("catalog/node/", "health/node/", "health/state/"):
        assert first.ask("GET", path).status == 400

    nodes = watch(pool, first, "catalog/nodes")
    second = new_gateway(single, "--node-name", "b")
    assert [node["Node"] for node in nodes.result()] == ["a", "b"]
    node = watch(pool, first, "catalog/node/b")
    register(second, "w")
    listed = first.call("GET", "catalog/node-services/b")["Services"]
    assert listed == [node.result()["Services"]["w"]]
    assert checks(first, "node/b") == [("b", "serfHealth"), ("b", "service:w")]

    put(second, "maintenance?enable=true")
    assert checks(first, "state/critical") == [("b", "_node_maintenance")]
    assert checks(first, "checks/web") == [("b", "service:w")]
    assert first.call("GET", "health/service/web?passing") == []
    second.stop()
    assert checks(first, "state/any") == [("a", "serfHealth")]


def test_a_watcher_wakes_only_for_its_own_result(single, new_gateway, pool):
    host, reader = (new_gateway(single, "--node-name", name) for name in "ab")
    register(host, "w", Check={"TTL": "1h"})
    register(host, "tagged", Tags=["x"])
    register(host, "db", Name="db")
    others = [watch(pool, reader, path) for path in (
        "catalog/nodes", "catalog/services", "catalog/service/web", "catalog/node/a",
        "health/service/db", "health/service/web?tag=x", "health/service/web?passing",
        "health/state/passing")]
    for status in ("warning", "critical") * 150:
        own = watch(pool, reader, "health/checks/web?stale")
        put(host, "check/update/service:w", {"Status": status})
        assert own.result()[1]["Status"] == status
    assert not any(watcher.done() for watcher in others)
    register(host, "tagged", Tags=["y"])
    assert others[1].result() == {"db": [], "web": ["y"]}
    host.stop()
    for watcher in others:
        watcher.result()


def test_a_status_makes_no_watcher_read_other_entries(single, new_gateway, pool):
    """A damaged copy wakes no watcher, but fails each read of the whole service or catalog."""
    host, reader = (new_gateway(single, "--node-name", name) for name in "ab")
    register(host, "w")
    no_sweeper = single[1].ask("PUT", "/api/registry/%1Esweeper", {"node_id": 1, "process_id": 1})
    assert no_sweeper.status in (200, 201)
    others = [watch(pool, reader, path) for path in ("catalog/nodes", "catalog/services")]
    index = reader.index("health/checks/web")
    reader.call("GET", f"health/checks/web?index={index}&wait=2s")
    store(single, "\x1ekept/service/web/c/w", b"damaged")
    assert reader.ask("GET", "health/checks/web").status == 500

    put(host, "check/fail/service:w")
    response = reader.ask("GET", f"health/checks/web?stale&index={index}")
    assert response.json()[0]["Status"] == "critical"
    assert not concurrent.futures.wait(others, 1).done


def test_a_read_with_an_old_index_sees_the_last_write(single, new_gateway):
    host, reader = (new_gateway(single, "--node-name", name) for name in "ab")
    register(host, "w")
    index = reader.index("health/checks/web")
    for status in ("warning", "critical") * 100:
        put(host, "check/update/service:w", {"Status": status})
        assert reader.call("GET", f"health/checks/web?index={index}")[0]["Status"] == status


def test_a_gateway_that_starts_in_an_outage_tells_dead_from_live(cluster, new_gateway, pool):
    dead, live = (new_gateway(cluster, "--node-name", name) for name in "ab")
    register(dead, "dead")
    register(live, "live")
    dead.kill()
    expire_leases(cluster, "a")
    path = "health/service/web"
    index = live.index(path)
    blocked = pool.submit(live.ask, "GET", f"{path}?index={index}")
    patient = watch(pool, live, f"{path}?passing&stale")
    cluster[2].kill()
    cluster[3].kill()
    assert blocked.result().status == 500
    assert live.ask("GET", f"{path}?index={index}&wait=1ms").status == 500

    late = new_gateway(cluster)
    entries = late.call("GET", f"{path}?stale")
    assert [entry["Checks"][0]["Status"] for entry in entries] == ["critical", "passing"]
    assert checks(late, "state/critical?stale") == [("a", "serfHealth")]
    cluster[2].start()
    put(live, "check/fail/service:live")
    assert patient.result() == []


def test_all_leases_of_a_session_name_its_host(single, new_gateway):
    host = "h" * 256
    gateway = new_gateway(single, "--node-name", host)
    session = gateway.session(Name="n" * 256, LockDelay="60s")
    assert len(leases(single, host)) == 2
    new_gateway(single).call("PUT", f"session/destroy/{session}")
    assert len(leases(single, host)) == 1
