"""POST /api/batch on real daemons: all operations are applied or none, through every replica."""

import threading

import pytest

import cluster as clusters


def put(name, process_id, **more):
    return {"op": "put", "name": name, "node_id": 1, "process_id": process_id, **more}


def batch(a, *ops, headers=None):
    return a.request("POST", "/api/batch", {"ops": list(ops)}, headers)


@pytest.mark.smoke
def test_all_at_one_revision(replica, name):
    with replica.api() as a:
        done = batch(a, put(name, 1), put(name + "x", 2), {"op": "get", "name": name + "y"},
                     {"op": "get", "name": name})
        assert done.status == 200, done
        body = done.json()
        assert [r["status"] for r in body["results"]] == [201, 201, 404, 200]
        assert {r["entry"]["revision"] for r in body["results"] if "entry" in r} == \
            {body["revision"]}
        assert done.revision == body["revision"]
        assert a.get(name).json() == body["results"][0]["entry"]
        moved = batch(a, {"op": "remove", "name": name, "if_revision": body["revision"]},
                      put(name + "y", 1, if_absent=True))
        assert [r["status"] for r in moved.json()["results"]] == [200, 201]
        assert moved.json()["revision"] > body["revision"]
        assert a.get(name).status == 404


def test_a_failed_guard_leaves_everything_as_it_was(replica, name):
    with replica.api() as a:
        held = a.put(name, 7, 7).json()
        before = a.get(name).revision
        refused = batch(a, put(name + "x", 1), {"op": "remove", "name": name},
                        put(name, 1), {"op": "get", "name": name + "z", "if_revision": 5})
        assert refused.status == 409
        problem = refused.json()
        assert (problem["code"], problem["index"], problem["reason"]) == \
            ("batch_refused", 3, "process_not_found")
        assert "current" not in problem
        refused = batch(a, put(name + "x", 1), put(name, 1, if_absent=True))
        assert (refused.json()["index"], refused.json()["current"]) == (1, held)
        assert refused.json()["reason"] == "name_taken"
        assert a.get(name).json() == held
        assert a.get(name).revision == before
        assert a.get(name + "x").status == 404


def test_the_largest(replica, name):
    """128 names of 1024 bytes, each with as many escapes as possible."""
    names = [f"{name}/{i:03}" for i in range(128)]
    names = [n + "\x01" * (1024 - len(n.encode())) for n in names]
    with replica.api() as a:
        done = batch(a, *[put(n, i) for i, n in enumerate(names)])
        assert done.status == 200, done
        results = done.json()["results"]
        assert [r["entry"]["name"] for r in results] == names
        done = batch(a, *[{"op": "remove", "name": n, "node_id": 1, "process_id": i}
                          for i, n in enumerate(names)])
        assert [r["status"] for r in done.json()["results"]] == [200] * 128


def test_what_they_take_in_the_log_is_bounded(new_cluster):
    """The log is also kept in memory. So large entries cause a snapshot by their bytes, long before
    there are 16,384 entries."""
    flags = ["--snapshot-log-mib", "1"]
    cluster = new_cluster(flags=flags).start().wait_ready()
    with cluster.leader().api() as a:
        for turn in range(40):
            ops = [put(f"{i}/".ljust(1000, "x"), turn) for i in range(128)]
            assert batch(a, *ops).status == 200
    for replica in cluster:
        with replica.api() as a:
            clusters.eventually("it took snapshots",
                                lambda a=a: a.metric("callsign_snapshots_taken_total") >= 2)
            assert a.metric("callsign_applied_index") < 1000
    cluster.wait_same()


def test_many_operations_in_few_entries_cause_a_snapshot(new_cluster):
    """Otherwise a restart after an import would apply all of it again."""
    replica = new_cluster(1).start().wait_ready()[1]
    ops = [put(str(i), 1) for i in range(128)]
    with replica.api() as a:
        for _ in range(2100):
            assert batch(a, *ops).status == 200
        clusters.eventually("it took one", lambda: a.metric("callsign_snapshots_taken_total") == 1)


def test_moves_never_lose_or_double(shared, name):
    """Three clients move one process from name to name. A batch that reads all names always finds
    the process exactly once."""
    names = [f"{name}/{i}" for i in range(5)]
    moved = [0]
    stop = threading.Event()
    errors = []

    def move(replica):
        with replica.api() as a:
            while not stop.is_set():
                looks = batch(a, *[{"op": "get", "name": n} for n in names]).json()["results"]
                at = [i for i, r in enumerate(looks) if r["status"] == 200]
                if len(at) != 1:
                    errors.append(looks)
                    return
                entry = looks[at[0]]["entry"]
                to = names[(at[0] + 1) % len(names)]
                done = batch(a, {"op": "remove", "name": entry["name"],
                                 "if_revision": entry["revision"]}, put(to, 1, if_absent=True))
                if done.status == 200:
                    moved[0] += 1
                elif done.status != 409:
                    errors.append(done)
                    return
    with shared[1].api() as a:
        assert a.put(names[0], 1, 1).status == 201
    threads = [threading.Thread(target=move, args=(r,)) for r in shared]
    for t in threads:
        t.start()
    try:
        clusters.eventually("it was moved often", lambda: moved[0] >= 100 or errors)
    finally:
        stop.set()
        for t in threads:
            t.join()
    assert not errors
