"""A replica that cannot know whether it is up to date says so, and clients leave it."""

import concurrent.futures
import contextlib
import json
import subprocess

import pytest

import cluster as clusters
import links
import lunatic
import watch
from cluster import eventually
from command import DONE, callsign, url
from helpers.data_directories import hanging_disk

CLAIM = {"name": "claimed", "node_id": 1, "ttl_ms": 600000}


@pytest.fixture
def linked(new_cluster):
    """A cluster whose `links` can make a replica deaf."""
    cluster = new_cluster()
    with links.interposed(cluster) as cluster.links:
        yield cluster.start().wait_ready()


@pytest.fixture
def later():
    """Sends a request in another thread, and returns the future of its answer."""
    def ask(replica, *request):
        with replica.api(clusters.LONG_WAIT_S) as a:
            return a.request(*request)
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        yield lambda *arguments: pool.submit(ask, *arguments)


def put(replica, name, process=1):
    with replica.api() as a:
        answer = a.put(name, 1, process)
    assert answer.status in (200, 201), answer
    return answer.revision


def await_watches(replica, count):
    eventually(f"{count} clients wait", lambda: replica.metric("callsign_watches") == count)


def test_a_replica_that_is_cut_off(linked, later):
    deaf, leader = linked.followers()[0], linked.leader()
    revision = put(deaf, "a")
    assert leader.ask("POST", "/api/claims", CLAIM).status == 201
    with (watch.Stream(deaf.http_port) as stream,
          watch.Stream(deaf.http_port, "consistency=stale") as stale):
        stream.until("synced")
        stale.until("synced")
        polls = [later(deaf, "GET", f"/api/registry/{query}")
                 for query in (f"a?after={revision}&wait=30", "b?wait=30")]
        claim = later(deaf, "POST", "/api/claims?wait=30", CLAIM, {"Idempotency-Key": "k"})
        await_watches(deaf, 4)
        eventually("the claim waits", lambda: deaf.metric("callsign_claims") == 2)
        linked.links[deaf.id].cut()
        put(leader, "a", 2)

        assert [(e.kind, e.data["code"]) for e in stream] == [("unavailable", "not_caught_up")]
        assert [poll.result().status for poll in polls] == [503, 503]
        assert claim.result().status == 504
        assert not deaf.is_ready() and deaf.metric("callsign_is_stale") == 1
        with pytest.raises(watch.Refused, match="503"):
            watch.Stream(deaf.http_port, after=revision)
        watch.Stream(deaf.http_port, "consistency=stale", after=revision).close()
        old = deaf.ask("GET", "/api/registry/a?consistency=stale")
        assert old.json()["process_id"] == 1 and int(old.headers["Callsign-Staleness-Ms"]) > 2000

        linked.links[deaf.id].mend()
        assert next(stale).data["process_id"] == 2
    deaf.wait_ready()
    assert deaf.metric("callsign_is_stale") == 0


def test_a_replica_that_is_cut_off_closes_failed_connections(linked):
    deaf = linked.followers()[0]
    put(deaf, "a")
    eventually("the follower has applied the write",
               lambda: deaf.ask("GET", "/api/registry/a?consistency=stale").status == 200)
    linked.links[deaf.id].cut()
    eventually("the replica is stale", lambda: deaf.metric("callsign_is_stale") == 1)

    failed = deaf.ask("GET", "/api/registry/a")
    assert (failed.status, failed.headers["Connection"]) == (503, "close")
    served = deaf.ask("GET", "/api/registry/a?consistency=stale")
    assert (served.status, served.headers.get("Connection")) == (200, None)


def test_no_bookmark_and_no_304_without_proof(linked, later):
    """Both are due before the replica gives up."""
    deaf = linked.followers()[0]
    revision = put(deaf, "a")
    with watch.Stream(deaf.http_port, bookmarks=True) as stream:
        stream.until("synced")
        poll = later(deaf, "GET", f"/api/registry/a?after={revision}&wait=4")
        await_watches(deaf, 2)
        linked.links[deaf.id].cut()
        assert poll.result().status == 503
        assert [event.kind for event in stream] == ["unavailable"]


def test_a_follower_whose_disk_hangs(new_cluster):
    cluster = new_cluster()
    with hanging_disk(cluster[3]) as hang:
        cluster.start().wait_ready().lead(cluster[1])
        put(cluster.wait_ready()[3], "before")
        with watch.Stream(cluster[3].http_port) as stream:
            stream.until("synced")
            with hang():
                put(cluster[1], "a")
                assert [event.kind for event in stream] == ["unavailable"]
                ready = cluster[3].ask("GET", "/readyz")
                report = callsign("doctor", endpoints=[cluster[1]])
        assert (ready.status, ready.code) == (503, "stale")
        assert "replica_stale\treplica 3" in report.stdout, report
        cluster[3].wait_ready()


def test_an_election_ends_no_stream(cluster):
    follower = cluster.followers()[0]
    with watch.Stream(follower.http_port) as stream:
        stream.until("synced")
        cluster.leader().kill()
        put(cluster.wait_ready().leader(), "a")
        assert next(stream).kind == "put"


def test_pings(shared):
    with watch.Stream(shared[2].http_port, "name=idle", bookmarks=True,
                      headers={"Callsign-Ping": "1"}) as stream:
        assert stream.response.headers["Callsign-Ping"] == "1"
        stream.until("bookmark")
        assert stream.comments > 0


@contextlib.contextmanager
def struck(cluster, replica, fault):
    link = cluster.links[replica.id]
    strike, heal = {"deaf": (link.cut, link.mend), "frozen": (replica.pause, replica.resume)}[fault]
    strike()
    yield
    heal()


@pytest.mark.parametrize("fault", ["deaf", "frozen"])
def test_watches_and_waits_leave(linked, fault):
    bad, good = linked.followers()

    def start(*words):
        return subprocess.Popen([clusters.COMMAND, *words, "--json", "--endpoint",
                                 f"{url(bad)},{url(good)}"], text=True, stdout=subprocess.PIPE)
    with start("watch", "a") as watcher, start("get", "a", "--wait", "600") as waiter:
        try:
            assert json.loads(watcher.stdout.readline())["event"] == "synced"
            await_watches(bad, 2)
            with struck(linked, bad, fault):
                revision = put(good, "a")
                assert waiter.wait(clusters.WAIT_S) == DONE
                events = (json.loads(line) for line in watcher.stdout)
                assert next(e for e in events if e["event"] == "put")["revision"] == revision
        finally:
            watcher.kill()
            waiter.kill()


def test_a_silent_endpoint_is_not_waited_for(cluster):
    """Its share of the timeout would be five minutes."""
    silent, good = cluster.followers()
    silent.pause()
    for words in (("put", "a", 1, 2, "--if-absent"), ("get", "a"), ("node", "up", 7)):
        assert callsign(*words, "--timeout", 600, endpoints=[silent, good]).returncode == DONE
    revision = good.ask("GET", "/api/registry/a").revision
    silent.resume()
    cluster.wait_ready()
    assert silent.ask("GET", "/api/registry/a").revision == revision


@pytest.mark.parametrize("key", [{}, {"Idempotency-Key": "k"}])
def test_a_replica_that_stops_does_not_refuse_a_claim(cluster, later, key):
    stops, other = cluster.followers()
    first = other.ask("POST", "/api/claims", CLAIM).json()["claim_id"]
    claim = later(stops, "POST", "/api/claims?wait=30", CLAIM, key)
    eventually("the claim waits", lambda: stops.metric("callsign_claims") == 2)
    assert stops.terminate() == 0
    assert claim.result().status == 504
    again = later(other, "POST", "/api/claims?wait=30", CLAIM, key)
    assert other.ask("POST", f"/api/claims/{first}/abort").status == 200
    assert again.result().status == 201


def test_a_new_cluster_is_ready_with_its_features(new_cluster):
    cluster = new_cluster().start()
    for replica in cluster:
        replica.wait_ready()
        answer = replica.ask("PUT", f"/api/nodes/{replica.id}?incarnation=new", {"ttl_ms": 60000},
                             {"Idempotency-Key": "first"})
        assert answer.status == 200, answer


def test_the_stream_of_a_removed_node_ends(shared, folder):
    node = lunatic.Node(shared[1], lunatic.new_registration(folder)).start(shared[1])
    with watch.Stream(shared[1].http_port, "env_id=9", headers=node.headers) as stream:
        stream.until("synced")
        assert shared[2].ask("DELETE", f"/api/nodes/{node.id}").status == 200
        assert {event.kind for event in stream} <= {"node_down"}


def test_a_new_address_is_an_event(shared):
    def register(address):
        return shared[1].ask("PUT", "/api/nodes/77", {"ttl_ms": 600000, "address": address})
    register("old:1")
    with watch.Stream(shared[2].http_port, "node_id=77") as stream:
        stream.until("synced")
        register("old:1")
        revision = register("new:1").revision
        event = next(stream)
    assert (event.kind, event.data["address"], event.id) == ("node_changed", "new:1", revision)
