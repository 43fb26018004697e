"""Event streams on real daemons: applying all events gives the content of the registry."""

import random
import socket
import threading
import time

import pytest

import api
import cluster as clusters
import watch
from helpers.changes import batches

# Snapshots are frequent and keep few entries, so a replica that was away needs a snapshot.
FLAGS = ["--snapshot-threshold", "50", "--snapshot-trailing", "10"]


class Load:
    """Threads that register and remove names, one or several at the same time, and end and change
    nodes."""

    def __init__(self, cluster, rng, threads=2):
        self.cluster = cluster
        self.done = 0
        self.avoided = None  # a replica that gets no requests
        self._stopping = False
        self._threads = [threading.Thread(target=self._run, args=(random.Random(rng.random()),),
                                          daemon=True) for _ in range(threads)]
        for thread in self._threads:
            thread.start()

    def _run(self, rng):
        while not self._stopping:
            replica = rng.choice([r for r in self.cluster if r is not self.avoided])
            try:
                with replica.api(timeout=3) as a:
                    for _ in range(20):
                        if self._stopping or self._one(a, rng) >= 500:
                            break
                        self.done += 1
            except (api.NotSent, api.Lost):
                time.sleep(0.02)

    def _one(self, a, rng):
        name = f"n/{rng.randrange(30)}"
        kind = rng.randrange(60)
        if kind < 4:
            node = f"/api/nodes/{rng.randrange(4)}"
            terms = {"ttl_ms": 600000, "address": f"host:{rng.randrange(3)}",
                     "attributes": {"zone": str(rng.randrange(1000))}}
            ended = a.request("DELETE", node).status if kind == 0 else 200
            return max(ended, a.request("PUT", node, terms).status)
        if kind < 12:
            return a.remove(name).status
        if kind < 24:
            ops = [{"op": "put", "name": f"n/{i}", "node_id": rng.randrange(4),
                    "process_id": rng.randrange(3)} for i in rng.sample(range(30), 5)]
            return a.request("POST", "/api/batch", {"ops": ops}).status
        return a.put(name, rng.randrange(4), rng.randrange(3), env_id=1 + rng.randrange(2)).status

    def wait(self, count):
        wanted = self.done + count
        clusters.eventually(f"{count} writes more", lambda: self.done >= wanted,
                            clusters.LONG_WAIT_S)

    def stop(self):
        self._stopping = True
        for thread in self._threads:
            thread.join(clusters.WAIT_S)
            assert not thread.is_alive()


def table(replica):
    """Returns all names in the environments 1 and 2, and the revision."""
    found = {}
    for env_id in (1, 2):
        answer = replica.ask("GET", f"/api/registry?env_id={env_id}&limit=1000")
        assert answer.status == 200 and "next" not in answer.json()
        for entry in answer.json()["entries"]:
            found[entry["env_id"], entry["name"]] = watch.owner(entry)
    return found, answer.json()["revision"]


def node_of(replica, key):
    node = replica.ask("GET", f"/api/registry/{key[1]}?env_id={key[0]}&node=true").json()["node"]
    if node["state"] == "unleased":
        return None
    return {"address": node["address"], "attributes": node["attributes"]}


def check(followers, cluster):
    """Checks that each follower has exactly the names of its environment, and their nodes."""
    leader = cluster.leader()
    expected, revision = table(leader)
    for follower in followers:
        follower.wait(revision, 30)
        env_id = 2 if "env_id=2" in follower.query else 1
        there = {k: o for k, o in expected.items() if k[0] == env_id}
        assert follower.copy.names == there
        if follower.copy.with_nodes:
            assert follower.copy.nodes_of_names() == {key: node_of(leader, key) for key in there}
        follower.stop()
    for follower in followers:
        follower.join(clusters.LONG_WAIT_S)
        assert follower.error is None, follower.error


def test_replayed_they_are_the_registry(new_cluster, rng):
    """Two streams at each replica, and three that change replicas. Meanwhile the leader is killed,
    replicas restart, and one is away for so long that it needs a snapshot."""
    cluster = new_cluster(flags=FLAGS).start().wait_ready()
    followers = [watch.Follower([r]) for r in cluster]
    followers += [watch.Follower(cluster), watch.Follower(cluster, "env_id=2")]
    followers += [watch.Follower([r], "node=true") for r in cluster]
    followers += [watch.Follower(cluster, "node=true")]
    for follower in followers:
        follower.start()
    load = Load(cluster, rng)
    load.wait(50)
    for _ in range(2):
        leader = cluster.leader()
        load.avoided = leader
        leader.kill()
        load.wait(40)
        leader.start()
        leader.wait_ready()
        load.avoided = None
        load.wait(20)
    away = rng.choice(cluster.followers())
    load.avoided = away
    away.kill()
    leader = cluster.leader()
    taken = metric(leader, "callsign_snapshots_taken_total")
    while metric(leader, "callsign_snapshots_taken_total") < taken + 2:
        load.wait(50)
    away.start()
    # First from its own disk, and then from the leader.
    clusters.eventually("a snapshot was installed",
                        lambda: metric(away, "callsign_snapshots_restored_total") >= 2)
    load.avoided = None
    load.wait(50)
    load.stop()
    cluster.wait_ready()
    check(followers, cluster)
    cluster.wait_same()
    assert all(f.copy.changes > 50 for f in followers)
    # three replicas were killed, and the streams had to reconnect
    assert sum(f.streams for f in followers) >= len(followers) + 3
    # The stream that stayed with the replica that was away got a reset.
    assert followers[away.id - 1].copy.resets > 0


def metric(replica, name):
    try:
        with replica.api() as a:
            return a.metric(name)
    except (api.NotSent, api.Lost):
        return -1


@pytest.mark.smoke
def test_resumed_anywhere(cluster):
    """A stream that began at one replica can continue at any other, also without a quorum."""
    for i in range(10):
        assert cluster[1].ask("PUT", f"/api/registry/n{i}",
                              {"node_id": 1, "process_id": i}).status == 201
    with watch.Stream(cluster[1].http_port) as stream:
        place = stream.until("synced")[-1].id
    assert place == 10
    for replica in cluster:
        with watch.Stream(replica.http_port, after=7) as stream:
            assert [next(stream).id for _ in range(3)] == [8, 9, 10]
    for replica in cluster:
        clusters.eventually("all is applied", lambda r=replica: r.state()["revision"] == 10)
    cluster[2].kill()
    cluster[3].kill()
    with watch.Stream(cluster[1].http_port, after=7) as stream:
        assert [next(stream).id for _ in range(3)] == [8, 9, 10]
    with watch.Stream(cluster[1].http_port, "consistency=stale") as stream:
        assert stream.until("synced")[-1].id == 10
    with pytest.raises(watch.Refused, match="no_leader"):
        watch.Stream(cluster[1].http_port)


def test_events_of_all_sizes(new_cluster):
    replica = new_cluster(count=1).start().wait_ready()[1]
    with watch.Stream(replica.http_port) as stream, replica.api() as a:
        watch.check_sizes(stream, a)


def test_a_slow_client_begins_again(new_cluster):
    """The view with which a watch begins is kept only while the history has all later changes."""
    replica = new_cluster(count=1).start().wait_ready()[1]
    # 6 KiB in an event: 24 MiB in total, more than the socket buffers can hold
    name = "{}/{}/" + "\x01" * 1000
    assert {a.status for a in api.pipeline(replica.http_port, [*batches(32, name)], 4)} == {200}
    with watch.Stream(replica.http_port, timeout=60) as stream:
        assert next(stream).kind == "put"
        elsewhere = [*batches(1000, "{1}", env_id=2)]
        assert {a.status for a in api.pipeline(replica.http_port, elsewhere, 8)} == {200}
        kinds = [event.kind for event in stream.until("synced")]
    assert kinds.count("reset") == 1
    assert kinds.index("reset") < 32 * 128 - 1, "it was let read to the end of the old one first"
    assert kinds[kinds.index("reset") + 1:] == ["put"] * 32 * 128 + ["synced"]


def test_a_poll_is_answered_by_any_replica(cluster):
    revision = cluster[1].ask("PUT", "/api/registry/a", {"node_id": 1, "process_id": 1}).revision
    answers = {}

    def poll(replica):
        answers[replica.id] = replica.ask("GET", f"/api/registry/a?after={revision}&wait=30")
    threads = [threading.Thread(target=poll, args=(r,)) for r in cluster]
    for thread in threads:
        thread.start()
    for replica in cluster:
        clusters.eventually("the poll waits", lambda r=replica: metric(r, "callsign_watches") == 1)
    assert cluster[1].ask("PUT", "/api/registry/a", {"node_id": 2, "process_id": 1}).status == 200
    for thread in threads:
        thread.join(clusters.WAIT_S)
    for replica in cluster:
        assert answers[replica.id].status == 200
        assert answers[replica.id].json()["node_id"] == 2
        assert answers[replica.id].revision == revision + 1


def test_a_poll_waits_for_a_registration(cluster):
    """Also if the name was registered and removed before."""
    assert cluster[1].ask("PUT", "/api/registry/b", {"node_id": 1, "process_id": 1}).status == 201
    assert cluster[1].ask("DELETE", "/api/registry/b").status == 200
    answers = {}

    def poll(replica):
        answers[replica.id] = replica.ask("GET", "/api/registry/b?wait=30")
    threads = [threading.Thread(target=poll, args=(r,)) for r in cluster]
    for thread in threads:
        thread.start()
    for replica in cluster:
        clusters.eventually("the poll waits", lambda r=replica: metric(r, "callsign_watches") == 1)
    put = cluster[2].ask("PUT", "/api/registry/b", {"node_id": 2, "process_id": 1})
    for thread in threads:
        thread.join(clusters.WAIT_S)
    for replica in cluster:
        assert (answers[replica.id].status, answers[replica.id].revision) == (200, put.revision)
    assert cluster[3].ask("GET", "/api/registry/none?wait=1").status == 404


def test_a_poll_knows_that_nothing_is_new(cluster):
    """A replica that cannot know the latest state must not answer 304."""
    revision = cluster[1].ask("PUT", "/api/registry/a", {"node_id": 1, "process_id": 1}).revision
    poll = f"/api/registry/a?after={revision}&wait=0"
    for replica in cluster:
        assert replica.ask("GET", poll).status == 304
    cluster[2].pause()
    cluster[3].pause()
    answer = cluster[1].ask("GET", poll)
    assert (answer.status, answer.code) == (503, "no_leader")
    cluster[2].resume()
    cluster[3].resume()
    cluster.wait_ready()
    assert cluster[1].ask("GET", poll).status == 304


def test_a_poll_outlives_a_snapshot(new_cluster, rng):
    """The replica restores a snapshot from the leader, so the history that the poll reads ends."""
    cluster = new_cluster(flags=FLAGS).start().wait_ready()
    leader, away, answers = cluster.leader(), cluster.followers()[0], {}
    for name in ("moves", "stays"):
        put = cluster[1].ask("PUT", f"/api/registry/{name}", {"node_id": 901, "process_id": 1})

    def poll(name):
        with away.api(timeout=40) as client:
            answers[name] = client.request(
                "GET", f"/api/registry/{name}?after={put.revision}&wait=30")
    threads = {name: threading.Thread(target=poll, args=[name]) for name in ("moves", "stays")}
    for thread in threads.values():
        thread.start()
    clusters.eventually("the polls wait", lambda: metric(away, "callsign_watches") == 2)
    away.pause()
    # So that later data is not in the buffers of the connection.
    clusters.eventually("it is given up", lambda: "why=\"silent for too long\"" in leader.log)
    load = Load(cluster, rng)
    load.avoided = away
    taken = metric(leader, "callsign_snapshots_taken_total")
    while metric(leader, "callsign_snapshots_taken_total") < taken + 2:
        load.wait(50)
    load.stop()
    moved = leader.ask("PUT", "/api/registry/moves", {"node_id": 902, "process_id": 1})
    away.resume()
    threads["moves"].join()
    assert metric(away, "callsign_snapshots_restored_total") == 1
    assert answers["moves"].json()["revision"] == moved.json()["revision"]
    assert "stays" not in answers
    moved = leader.ask("PUT", "/api/registry/stays", {"node_id": 902, "process_id": 1})
    threads["stays"].join()
    assert answers["stays"].json()["revision"] == moved.json()["revision"]


def test_a_poll_reads_up_before_it_ends(new_cluster):
    """Polls whose time is over are ended twice a second. This must not end a poll without `wait`
    before it has read the whole history."""
    cluster = new_cluster(1).start().wait_ready()
    revision = cluster[1].ask("PUT", "/api/registry/a", {"node_id": 1, "process_id": 1}).revision
    assert cluster[1].ask("DELETE", "/api/registry/a").status == 200
    poll = b"GET /api/registry/a?after=%d HTTP/1.1\r\nHost: localhost\r\n\r\n" % revision
    until = time.monotonic() + 2
    while time.monotonic() < until:
        assert {a.status for a in api.pipeline(cluster[1].http_port, [poll] * 1000, 100)} == {404}


def test_the_end_of_a_node_is_one_event(cluster):
    for i in range(100):
        assert cluster[1].ask("PUT", f"/api/registry/n{i}",
                              {"node_id": 1 + i % 2, "process_id": i}).status == 201
    followers = [watch.Follower([r]) for r in cluster]
    with watch.Stream(cluster[2].http_port, "node_id=2") as other:
        other.until("synced")
        for follower in followers:
            follower.start()
            follower.wait(100, 20)
            assert len(follower.copy.names) == 100
        answer = cluster[3].ask("DELETE", "/api/nodes/1")
        assert answer.status == 200 and answer.json()["removed"] == 50
        assert cluster[1].ask("PUT", "/api/registry/n1",
                              {"node_id": 3, "process_id": 1}).status == 200
        assert next(other).data["node_id"] == 3
    check(followers, cluster)
    assert all(f.copy.changes == 2 and len(f.copy.names) == 50 for f in followers)


def test_idle_streams_are_small(new_cluster):
    """With 10,000 streams, each takes at most 20 KiB. This test uses fewer streams with the same
    limit."""
    count = 1000
    replica = new_cluster(count=1).start().wait_ready()[1]

    def open_streams(number):
        return [watch.Stream(replica.http_port, f"name=quiet{i}") for i in range(number)]
    warm = open_streams(50)
    before = replica.memory_kib()
    streams = open_streams(count)
    clusters.eventually("all watch", lambda: metric(replica, "callsign_watches") == count + 50)
    assert (replica.memory_kib() - before) / count <= 20
    streams[7].until("synced")
    with replica.api() as a:
        assert a.put("quiet7", 1, 1).status == 201
    assert next(streams[7]).data["name"] == "quiet7"
    for stream in warm + streams:
        stream.close()


def test_a_replica_that_stops_ends_its_streams(new_cluster):
    cluster = new_cluster(count=1).start().wait_ready()
    with watch.Stream(cluster[1].http_port) as stream:
        stream.until("synced")
        cluster[1].signal(15)
        assert next(stream, None) is None
    assert cluster[1].wait_exit() == 0


def test_a_client_that_never_reads_does_not_disturb_others(new_cluster):
    """A client that reads nothing is disconnected, and the data that waits for it is limited."""
    cluster = new_cluster(count=1).start().wait_ready()
    with socket.socket() as deaf:
        deaf.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        deaf.connect((api.HOST, cluster[1].http_port))
        deaf.sendall(b"GET /api/watch HTTP/1.1\r\nHost: localhost\r\n\r\n")
        with watch.Stream(cluster[1].http_port) as stream, cluster[1].api() as a:
            stream.until("synced")
            name = "\x01" * 1000  # six bytes each in JSON
            for i in range(3000):
                assert a.put(name, 1, i).status in (200, 201)
                assert next(stream).id == i + 1
                if a.metric("callsign_watch_drops_total") == 1:
                    break
            assert a.metric("callsign_watch_drops_total") == 1
            clusters.eventually("it is gone", lambda: a.metric("callsign_watches") == 1)
            assert a.put("after", 1, 1).status == 201
            assert next(stream).data["name"] == "after"
