"""With many leases, the replicas give clients time to move."""

import signal

import pytest

import cluster as clusters
import faults


def take_leases(replica, node_ids):
    with replica.api() as connection:
        for node_id in node_ids:
            response = connection.request("PUT", f"/api/nodes/{node_id}", {"ttl_ms": 600000})
            assert response.status == 200


def test_heartbeats_have_a_spread_from_200_leases_on(new_cluster):
    replica = new_cluster(1).start().wait_ready()[1]
    take_leases(replica, range(1, 200))
    assert replica.ask("POST", "/api/nodes/1/heartbeat").json() == {"ttl_ms": 600000}
    take_leases(replica, [200])
    assert replica.ask("POST", "/api/nodes/1/heartbeat").json()["spread_ms"] == 400


@pytest.mark.parametrize("is_impatient", [False, True])
def test_the_second_stop_waits_for_the_clients_of_the_first(new_cluster, is_impatient):
    cluster = new_cluster().start().wait_ready()
    leader = cluster.leader()
    take_leases(leader, range(1, 1001))
    first = cluster.followers()[0]
    assert first.terminate() == 0
    assert not faults.events(first.log, "stop_delayed")
    assert leader.ask("GET", "/api/nodes/1").status == 200
    leader.signal(signal.SIGTERM)
    clusters.eventually("the stop is delayed", lambda: faults.events(leader.log, "stop_delayed"))
    assert leader.ask("POST", "/api/nodes/1/heartbeat").status == 200
    if is_impatient:
        leader.signal(signal.SIGTERM)
    assert leader.wait_exit() == 0
    assert len(faults.events(leader.log, "stop_delayed")) == 1
