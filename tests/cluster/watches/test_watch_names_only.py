"""A stream with Callsign-Names-Only has the events that change entries, and no others."""

import pytest

import watch


@pytest.mark.parametrize("query, of_holder", [("", []), ("node=true", ["node_changed"])])
def test_leases_without_names_cause_no_events(new_cluster, query, of_holder):
    replica = new_cluster(1).start().wait_ready()[1]
    lease = {"ttl_ms": 60000, "address": "first:1"}
    with watch.Stream(replica.http_port, query, headers={"Callsign-Names-Only": "1"}) as stream:
        stream.until("synced")
        replica.ask("PUT", "/api/nodes/3", lease)
        replica.ask("PUT", "/api/registry/a", {"node_id": 3, "process_id": 1})
        replica.ask("PUT", "/api/nodes/3", {**lease, "address": "second:1"})
        replica.ask("PUT", "/api/nodes/3?incarnation=new", lease, {"Idempotency-Key": "restart"})
        events = stream.until("node_down")
    assert [event.kind for event in events] == ["put", *of_holder, "node_down"]
    assert all(event.id is not None for event in events)


@pytest.mark.parametrize("query", ["prefix=config/", "prefix=c", "name=config/a"])
@pytest.mark.parametrize("others", [0, 3, 40])
def test_only_the_end_of_a_watched_holder_is_reported(new_cluster, query, others):
    replica = new_cluster(1).start().wait_ready()[1]
    names = {"workers/0": 2, "config/a": 3} | {f"other/{number}": 3 for number in range(others)}
    replica.ask("PUT", "/api/nodes/1", {"ttl_ms": 60000})
    for name, node_id in names.items():
        replica.ask("POST", "/api/registry", {"name": name, "node_id": node_id, "process_id": 1})
    with watch.Stream(replica.http_port, query, headers={"Callsign-Names-Only": "1"}) as stream:
        stream.until("synced")
        for node_id in 1, 2, 3:
            replica.ask("DELETE", f"/api/nodes/{node_id}")
        assert stream.until("node_down")[-1].data["node_id"] == 3
