"""Replicas are killed and paused, and return. All answers that they gave remain true."""

import shutil
import struct
import subprocess
import time

import pytest

import api
import cluster as clusters
import writers

pytestmark = pytest.mark.essential

# Statuses of requests without an effect, and with an unknown outcome.
REFUSED = {503}
UNKNOWN = {504}

STALE = "/api/registry/key?consistency=stale"


@pytest.fixture
def cluster(new_cluster):
    """With the default timeouts, because these tests are about elections."""
    return new_cluster(calm=False).start().wait_ready()


def try_request(replica, method, target, body=None):
    """Returns the answer, or None if there is none."""
    try:
        return replica.ask(method, target, body)
    except (api.NotSent, api.Lost):
        return None


def put_until_done(replica, name, process_id):
    """Registers the name, and repeats the request during an election. Each request is the same, so
    it may be applied more than once."""
    def done():
        answer = try_request(replica, "POST", "/api/registry",
                             {"name": name, "node_id": 1, "process_id": process_id})
        return answer if answer is not None and answer.status in (200, 201) else None
    return clusters.eventually(f"{name} is registered", done)


@pytest.mark.smoke
def test_leader_killed_with_writes_in_flight(cluster):
    with writers.Writers(cluster) as load:
        for _ in range(3):
            leader = cluster.leader()
            load.wait_progress(100)
            leader.kill()
            survivors = cluster.running()
            load.wait_progress(100, survivors)
            assert cluster.leader() is not leader
            leader.start()
            leader.wait_ready()
        load.wait_progress(100)
        load.stop()
        acked, _, _ = load.check(cluster)
        assert acked >= 1500
    cluster.wait_same()


def test_no_replica_waits_for_an_election_timeout(new_cluster):
    """The other replicas notice the end of a leader's process by its connections. A leader that is
    stopped transfers its leadership first."""
    timeout_ms = 10000
    flags = ["--election-timeout-ms", str(timeout_ms), "--heartbeat-ms", "50"]
    cluster = new_cluster(flags=flags).start().wait_ready(clusters.LONG_WAIT_S)
    for end in ("kill", "terminate", "terminate", "kill"):
        leader = cluster.leader()
        with writers.Writers(cluster, per_replica=1) as load:
            load.wait_progress(100)
            began = time.monotonic()
            getattr(leader, end)()
            cluster.leader(among=cluster.running())
            load.wait_progress(10, cluster.running())
            assert time.monotonic() - began < timeout_ms / 1000, end
        leader.start()
        leader.wait_ready()


def test_every_replica_killed_in_turn_under_load(cluster, rng):
    order = list(cluster)
    rng.shuffle(order)
    with writers.Writers(cluster, per_replica=1) as load:
        for victim in order:
            load.wait_progress(50)
            victim.kill()
            load.wait_progress(50, cluster.running())
            victim.start()
            victim.wait_ready()
        load.stop()
        load.check(cluster)
    cluster.wait_same()


def test_all_killed_and_restarted(new_cluster):
    cluster = new_cluster(flags=["--snapshot-threshold", "300", "--snapshot-trailing", "50"],
                          calm=False)
    cluster.start().wait_ready()
    with writers.Writers(cluster) as load:
        for _ in range(3):
            load.wait_progress(150)
            before = max(r.state().get("revision", 0) for r in cluster)
            for replica in cluster:
                replica.kill()
            for replica in cluster:
                replica.start()
            cluster.wait_ready()
            for replica in cluster:
                found = writers.look_up(replica, "none")
                assert found.revision >= before, "the revision went back"
        load.wait_progress(50)
        load.stop()
        load.check(cluster)
    cluster.wait_same()


def test_follower_comes_back_by_snapshot(new_cluster):
    flags = ["--snapshot-threshold", "200", "--snapshot-trailing", "20"]
    cluster = new_cluster(flags=flags).start().wait_ready()
    victim = cluster.followers()[0]
    put_until_done(victim, "before", 1)
    with victim.api() as a:
        assert a.metric("callsign_snapshots_taken_total") == 0
    victim.kill()

    count = 50000
    answers = writers.bulk(cluster.running(),
                           [api.post_bytes(f"bulk/{i}", 1, i) for i in range(count)])
    assert len(answers) == count
    assert {a.status for a in answers} == {201}

    victim.start()
    victim.wait_ready()
    cluster.wait_same()
    with victim.api() as a:
        assert a.metric("callsign_snapshots_restored_total") >= 1
        assert a.metric("callsign_names") == count + 1
        for i in (0, 1, count // 2, count - 1):
            answer = a.get(f"bulk/{i}", "consistency=stale")
            assert answer.json()["process_id"] == i
        assert a.get("before").status == 200
    # It is a full member again: together with one other replica it has a quorum.
    cluster.leader().kill()
    put_until_done(victim, "after", 2)


@pytest.mark.smoke
def test_two_of_three_dead(cluster):
    survivor = cluster.followers()[0]
    put_until_done(survivor, "known", 7)
    known = writers.look_up(survivor, "known")
    for replica in cluster:
        if replica is not survivor:
            replica.kill()
    clusters.eventually("the survivor knows it has no quorum",
                        lambda: survivor.state().get("health") == "no_quorum")

    tried = []

    def refused():
        tried.append(f"refused/{len(tried)}")
        answer = try_request(survivor, "POST", "/api/registry",
                             {"name": tried[-1], "node_id": 1, "process_id": 1})
        assert answer.status in REFUSED | UNKNOWN, answer
        if answer.status in UNKNOWN:
            tried.pop()  # it was proposed before the survivor noticed that the others are gone
            return False
        assert answer.headers["Retry-After"]
        assert answer.code == "no_leader"
        return len(tried) >= 3
    clusters.eventually("writes are refused", refused, clusters.LONG_WAIT_S)

    with survivor.api() as a:
        stale = a.get("known", "consistency=stale")
        assert stale.status == 200 and stale.body == known.body
        first = int(stale.headers["Callsign-Staleness-Ms"])
        clusters.eventually("staleness grows", lambda: int(
            a.get("known", "consistency=stale").headers["Callsign-Staleness-Ms"]) > first)
        assert a.get("never", "consistency=stale").status == 404
        local = a.get("known", f"at_least={known.json()['revision']}")
        assert local.status == 200
        linearizable = a.get("known")
        assert linearizable.status == 503 and linearizable.code == "no_leader"
        assert a.get("never").status == 503, "nobody can know that it is not registered"
        assert a.request("GET", "/livez").status == 200
        ready = a.request("GET", "/readyz")
        assert ready.status == 503 and ready.json()["ready"] is False
        state = a.request("GET", "/api/cluster").json()
        assert state["health"] == "no_quorum" and state["why"]
        assert a.request("GET", "/metrics").status == 200

    for replica in cluster:
        if not replica.running:
            replica.start()
            break
    put_until_done(survivor, "again", 1)
    for name in tried:
        found = writers.look_up(survivor, name)
        assert found.status == 404, f"{name} was refused with 503, and applied"


@pytest.mark.parametrize("attempt", range(4))
def test_a_paused_leader_returns_no_old_state(cluster, attempt):
    """The leader is paused during an election and a write. Reads that it receives before it
    continues began after the write was answered, so they have to see it."""
    old = cluster.leader()
    put_until_done(old, "key", 100)
    others = [r for r in cluster if r is not old]
    request = b"GET /api/registry/key HTTP/1.1\r\nHost: localhost\r\n\r\n"
    sockets = [api.connect(old.http_port, 30) for _ in range(8)]
    for sock in sockets:
        sock.sendall(request)
        assert api.read_answer(sock.makefile("rb")).json()["process_id"] == 100

    old.pause()
    new = cluster.leader(among=others)
    assert new is not old
    revision = put_until_done(others[attempt % 2], "key", 101).json()["revision"]
    for sock in sockets:
        sock.sendall(request * 3)
    old.resume()

    for sock in sockets:
        with sock, sock.makefile("rb") as stream:
            for _ in range(3):
                answer = api.read_answer(stream)
                if answer is None:
                    break
                assert answer.status in {200} | REFUSED | UNKNOWN, answer
                if answer.status == 200:
                    assert answer.json()["process_id"] == 101, "a stale linearizable read"
                    assert answer.revision >= revision
    assert writers.look_up(old, "key").json()["process_id"] == 101
    cluster.wait_same()


def test_reads_see_all_that_was_answered(cluster):
    """Readers and a writer at all replicas, while leaders are paused and killed."""
    with writers.Register(cluster) as register:
        for fault in ("pause", "kill", "pause", "kill"):
            register.wait_progress(50)
            leader = cluster.leader()
            others = [r for r in cluster if r is not leader]
            leader.pause() if fault == "pause" else leader.kill()
            assert cluster.leader(among=others) is not leader
            register.wait_progress(50)
            leader.resume() if fault == "pause" else leader.start()
            cluster.wait_ready()
        register.wait_progress(50)
    assert register.violations == []
    assert register.reads > 200


def test_a_write_to_a_paused_leader_gets_a_true_outcome(cluster):
    """Writes that the leader receives while it is paused get a correct outcome after it continues.
    """
    old = cluster.leader()
    others = [r for r in cluster if r is not old]
    sockets = [api.connect(old.http_port, 30) for _ in range(8)]
    old.pause()
    for i, sock in enumerate(sockets):
        sock.sendall(api.post_bytes(f"asleep/{i}", 1, i))
    cluster.leader(among=others)
    old.resume()
    outcomes = {}
    for i, sock in enumerate(sockets):
        with sock, sock.makefile("rb") as stream:
            answer = api.read_answer(stream)
            outcomes[i] = answer.status if answer is not None else 504
    for i, status in outcomes.items():
        found = writers.look_up(others[0], f"asleep/{i}").status
        if status in (200, 201):
            assert found == 200, "answered, and lost"
        else:
            assert status in REFUSED | UNKNOWN
            assert status in UNKNOWN or found == 404, "refused, and applied"


@pytest.fixture(params=["process", "machine"])
def suspended(request, folder):
    """Returns two functions. The first prepares a replica. The second is called after a pause, with
    its length in seconds. With "machine", the clocks then change as if the whole machine had been
    suspended."""
    if request.param == "process":
        return lambda replica: None, lambda seconds: None
    library, times = folder / "suspendshim.so", folder / "suspended"
    source = clusters.TOP / "tests/lib/suspendshim.c"
    subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", library, source], check=True)
    times.write_bytes(bytes(8))

    def prepare(replica):
        replica.wrapper = ["env", f"LD_PRELOAD={library}", f"SUSPENDSHIM={times}",
                           # needed if the daemon was built with ASan
                           "ASAN_OPTIONS=verify_asan_link_order=0"]

    def count(seconds):
        with open(times, "r+b") as file:
            file.write(struct.pack("<q", int(seconds * 1000)))
    return prepare, count


def test_a_suspended_replica_does_not_apply_old_writes(new_cluster, suspended):
    """A suspended replica must not apply writes that waited in its sockets for longer than any
    request may take. Some of their clients have gone, others still wait. Meanwhile the names may
    have been registered by others."""
    prepare, count = suspended
    cluster = new_cluster(1, flags=["--request-timeout-ms", "500"])
    prepare(cluster[1])
    alone = cluster.start().wait_ready()[1]
    put_until_done(alone, "name", 1)
    began = time.monotonic()
    alone.pause()
    sockets = [api.connect(alone.http_port, 30) for _ in range(20)]
    for i, sock in enumerate(sockets):
        sock.sendall(api.post_bytes("name", 9, 100 + i))
    for sock in sockets[10:]:
        sock.close()
    clusters.eventually("they have given up", lambda: time.monotonic() - began > 2.5)
    count(2.4)
    alone.resume()
    for sock in sockets[:10]:
        with sock, sock.makefile("rb") as stream:
            answer = api.read_answer(stream)
            assert (answer.status, answer.code) == (503, "overloaded")
    with alone.api() as a:
        assert a.get("name").json()["process_id"] == 1
        assert a.put("name", 1, 2).status == 200


def test_a_paused_follower_returns_no_old_state(cluster):
    for value in range(100, 105):
        leader = cluster.leader()
        sleeper = cluster.followers()[value % 2]
        put_until_done(leader, "key", value)
        writers.read_until(sleeper, "key", value)
        with api.connect(sleeper.http_port, 30) as sock, sock.makefile("rb") as stream:
            sleeper.pause()
            put_until_done(leader, "key", value + 1000)
            sock.sendall(b"GET /api/registry/key HTTP/1.1\r\nHost: localhost\r\n\r\n")
            sleeper.resume()
            answer = api.read_answer(stream)
            assert answer.status in {200} | REFUSED | UNKNOWN
            if answer.status == 200:
                assert answer.json()["process_id"] == value + 1000, "a stale linearizable read"
        cluster.wait_ready()


def test_a_paused_replica_reports_the_age_of_its_answers(cluster):
    """Stale reads that a paused replica receives. Heartbeats that wait in its sockets are as old as
    its state, so they must not make its answers look recent."""
    for sleeper in cluster.followers()[0], cluster.leader():
        put_until_done(cluster.leader(), "key", 1)
        clusters.eventually("it has the name",
                            lambda: sleeper.ask("GET", STALE).json().get("process_id") == 1)
        with api.connect(sleeper.http_port, 30) as sock, sock.makefile("rb") as stream:
            sleeper.pause()
            began = time.monotonic()
            sock.sendall(f"GET {STALE} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode() * 20)
            put_until_done(next(r for r in cluster if r is not sleeper), "key", 2)
            clusters.eventually("a while", lambda: time.monotonic() - began > 1.5)
            slept_ms = (time.monotonic() - began) * 1000
            sleeper.resume()
            for _ in range(20):
                answer = api.read_answer(stream)
                staleness_ms = int(answer.headers["Callsign-Staleness-Ms"])
                assert answer.json()["process_id"] == 2 or staleness_ms > slept_ms - 200
        cluster.wait_ready()


def test_reads_during_a_restart_know_or_say_so(cluster):
    """A replica that has not read its whole log yet must not answer 404."""
    put_until_done(cluster[1], "key", 7)
    for _ in range(3):
        for replica in cluster:
            replica.restart()
            statuses = set()

            def served():
                answer = try_request(replica, "GET", "/api/registry/key")
                statuses.add(answer and answer.status)
                return answer is not None and answer.status == 200
            clusters.eventually("the name is served", served)
            assert statuses <= {None, 200, 503}, statuses
            cluster.wait_ready()


def test_stale_reads_after_a_restart(cluster):
    """Without a leader, a replica does not know how much of its log is committed. It refuses, and
    does not return its last snapshot, or nothing, also as a backup."""
    put_until_done(cluster[1], "key", 7)
    for replica in cluster:
        replica.kill()
    cluster[1].start()
    clusters.eventually("it serves", lambda: cluster[1].state())
    for target in ("registry/key", "registry", "nodes", "environments", "watch", "snapshot"):
        answer = cluster[1].ask("GET", f"/api/{target}?consistency=stale")
        assert (answer.status, answer.code) == (503, "not_caught_up"), target
    cluster[2].start()
    statuses = set()

    def served():
        statuses.add(cluster[1].ask("GET", STALE).status)
        return 200 in statuses
    clusters.eventually("the name is served", served)
    assert statuses <= {200, 503}


@pytest.mark.smoke
def test_a_wiped_replica_joins_again(cluster):
    """A replica that lost its disk does not vote until it has caught up."""
    for i in range(50):
        put_until_done(cluster[1], f"kept/{i}", i)
    victim = cluster.followers()[0]
    victim.kill()
    shutil.rmtree(victim.data_dir)
    victim.start()
    victim.wait_ready()
    cluster.wait_same()
    for i in range(50):
        assert writers.look_up(victim, f"kept/{i}").json()["process_id"] == i
    # It is a full member again: together with one other replica it has a quorum.
    leader = cluster.leader()
    (leader if leader is not victim else cluster.followers()[0]).kill()
    put_until_done(victim, "with a new disk", 1)


def test_five_replicas_survive_two(new_cluster):
    cluster = new_cluster(count=5, calm=False).start().wait_ready()
    for _ in range(2):
        cluster.leader().kill()
        put_until_done(cluster.running()[0], "key", len(cluster.running()))
    for replica in cluster.running():
        writers.read_until(replica, "key", 3)
