"""--names-max-mib: the leader refuses more names, and everything else continues to work."""

import api
import cluster as clusters
from helpers.filling import BATCH, fill, names

LIMIT = ["--names-max-mib", "1"]


def test_the_leader_refuses_new_names(new_cluster):
    cluster = new_cluster(flags=LIMIT).start().wait_ready()
    count = fill(cluster.followers()[0])
    assert 1 << 20 <= count * 1041 < (1 << 20) + BATCH * 1041
    cluster.wait_same()
    for replica in (cluster.leader(), cluster.followers()[0]):
        with replica.api() as one:
            refused = one.put("new", 1, 1)
            assert (refused.status, refused.code) == (507, "registry_full")
            assert one.metric("callsign_names_max_bytes") == 1 << 20
            assert one.metric("callsign_names_bytes") == count * 1041
            held = names(0)[0]["name"]
            assert one.put(held, 2, 2).status == 200, "a name that exists may move"
    with cluster.leader().api() as one:
        removals = [{"op": "remove", "name": op["name"]} for op in names(0)]
        assert one.request("POST", "/api/batch", {"ops": removals}).status == 200
        assert one.put("new", 1, 1).status == 201
    cluster.wait_same()


def test_a_repeated_write_gets_its_first_answer(folder):
    """Even if the registry has become full meanwhile and the name was removed."""
    replica = clusters.Replica(folder, 1, LIMIT)
    replica.start()
    replica.wait_ready()
    key = {"Idempotency-Key": "first"}
    with replica.api() as one:
        assert one.put("early", 1, 1, key).status == 201
        assert one.remove("early").status == 200
        fill(replica)
        assert one.put("early", 1, 1).code == "registry_full"
        assert one.put("early", 1, 1, key).status == 201
    replica.kill()


def test_a_backup_that_is_too_large_changes_nothing(folder):
    replica = clusters.Replica(folder, 1)
    replica.start()
    replica.wait_ready()
    with replica.api(timeout=60) as one:
        for start in range(0, 60 * BATCH, BATCH):
            assert one.request("POST", "/api/batch", {"ops": names(start)}).status == 200
        backup = one.request("GET", "/api/snapshot").body
        assert len(backup) > 11 << 19, "more than the quota and its reserve"
    replica.flags = LIMIT
    replica.restart()
    replica.wait_ready()
    with replica.api(timeout=60) as one:
        assert one.metric("callsign_names") == 60 * BATCH, "a lower limit removes nothing"
        refused = one.request("PUT", "/api/snapshot?replace=true", backup)
        assert (refused.status, refused.code) == (507, "registry_full")
        assert one.metric("callsign_names") == 60 * BATCH
        assert one.request("GET", "/api/registry/" + api.quote(names(7)[0]["name"])).status == 200
    replica.kill()
