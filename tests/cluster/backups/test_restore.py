"""Restoring backups: completely or not at all, whichever replica dies meanwhile."""

import json
import socket
import threading
import time

import pytest

import api
import certs
import cluster as clusters
import contents
import lunatic
import watch
from clocks import shifted
from command import DONE, FAILED, REFUSED, callsign
from helpers.upgrades import wait_switched

BATCH = 128
BILLION = 10**9
ANSWER_S = 120  # to restore 100,000 names on a busy machine


def register(replica, count, prefix="saved", process_id=0):
    with replica.api() as one:
        for at in range(0, count, BATCH):
            ops = [{"op": "put", "name": f"{prefix}-{i:07d}", "node_id": 900 + i % 7,
                    "process_id": process_id + i, "env_id": 1 + i % 2}
                   for i in range(at, min(at + BATCH, count))]
            assert one.request("POST", "/api/batch", {"ops": ops}).status == 200


class Lossy:
    """A proxy in front of a replica. It forwards everything, but closes the connection instead of
    delivering the first answer to a restore, which it stores in `lost`."""

    def __init__(self, port):
        self.lost = b""
        self._to = port
        self._listener = socket.create_server((api.HOST, 0))
        self.port = self._listener.getsockname()[1]

    def __enter__(self):
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, *_):
        self._listener.close()

    def _accept(self):
        try:
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._serve, args=[client], daemon=True).start()
        except OSError:
            pass  # the connection was closed

    def _serve(self, client):
        sent = []

        def forward(replica):
            while data := client.recv(1 << 16):
                sent.append(data[:64])
                replica.sendall(data)
        with client, socket.create_connection((api.HOST, self._to)) as replica:
            threading.Thread(target=ignoring_resets, args=[forward, replica], daemon=True).start()
            while data := replica.recv(1 << 16):
                if not self.lost and b"PUT /api/snapshot" in b"".join(sent) and b" 200 " in data:
                    self.lost = data
                    client.shutdown(socket.SHUT_RDWR)
                    return
                client.sendall(data)


def ignoring_resets(function, *arguments):
    try:
        function(*arguments)
    except OSError:
        pass


def restore(replica, backup, query="", headers=None):
    with replica.api(timeout=ANSWER_S) as one:
        return one.request("PUT", f"/api/snapshot{query}", backup, headers)


def test_everything_comes_back_through_any_replica(cluster):
    leader, follower = cluster.leader(), cluster.followers()[0]
    register(leader, 3000)
    backup = leader.ask("GET", "/api/snapshot")
    assert backup.status == 200
    register(leader, 1000, process_id=5000)
    register(leader, 100, "wrong")
    before = leader.state()
    assert restore(follower, backup.body).code == "not_empty"
    assert [leader.state()[k] for k in ("revision", "names")] == [
        before[k] for k in ("revision", "names")]
    answer = restore(follower, backup.body, "?replace=true")
    assert answer.status == 200 and answer.json()["names"] == 3000
    assert answer.json()["revision"] == answer.revision > before["revision"]
    cluster.wait_same()
    for replica in cluster:
        found = contents.names(replica, 1) + contents.names(replica, 2)
        assert len(found) == 3000
        assert {e["revision"] for e in found} == {answer.revision}
        assert {(e["name"], e["process_id"]) for e in found} == {
            (f"saved-{i:07d}", i) for i in range(3000)}
    after = leader.ask("PUT", "/api/registry/next", {"node_id": 1, "process_id": 1})
    assert after.json()["revision"] == answer.revision + 1


@pytest.mark.smoke
def test_into_a_new_cluster_by_the_command(new_cluster, tmp_path):
    old = new_cluster(1).start().wait_ready()
    register(old[1], 2000)
    path = tmp_path / "backup"
    assert callsign("snapshot", "save", path, endpoints=old).returncode == DONE
    revision = old[1].state()["revision"]
    new = new_cluster(3, name="new").start().wait_ready()
    done = callsign("snapshot", "restore", path, "--json", endpoints=new)
    assert done.returncode == DONE, done.stderr
    said = json.loads(done.stdout)
    assert said["names"] == 2000 and said["revision"] > revision
    again = callsign("snapshot", "restore", path, endpoints=new)
    assert again.returncode == REFUSED and "not_empty" in again.stderr
    replaced = callsign("snapshot", "restore", path, "--replace", endpoints=new)
    assert replaced.returncode == DONE and replaced.stdout.startswith("revision\t")
    path.write_bytes(path.read_bytes()[:-1])
    damaged = callsign("snapshot", "restore", path, "--replace", endpoints=new)
    assert damaged.returncode == FAILED and damaged.stderr
    new.wait_same()
    assert new[1].state()["names"] == 2000


def take(replica, process_id):
    """Returns the fencing token of a new holder."""
    body = {"node_id": 1, "process_id": process_id}
    return replica.ask("PUT", "/api/registry/leader", body).json()["revision"]


def test_fencing_tokens_rise_through_lost_clusters(new_cluster):
    """The first backup is restored twice, and again after a later one, which is restored twice."""
    replica = new_cluster(1).start().wait_ready()[1]
    tokens = [take(replica, 0)]
    backups = [replica.ask("GET", "/api/snapshot").body]
    for number, which in enumerate([0, 0, 0, 1, 1]):
        replica.kill()
        replica = new_cluster(1, name=f"new{number}").start().wait_ready()[1]
        tokens.append(restore(replica, backups[which]).revision)
        backups[1:] = backups[1:] or [replica.ask("GET", "/api/snapshot").body]
        tokens += [take(replica, process_id) for process_id in (1, 2, 3)]
    assert tokens == sorted(set(tokens)) and tokens[-1] < 2**53


@pytest.mark.parametrize("year", [1970, 2200])
def test_a_wrong_clock_is_reported_and_spoils_nothing(new_cluster, tmp_path, year):
    wrong = new_cluster(1)
    wrong[1].wrapper = shifted(f"@{year}-01-02 00:00:00")
    wrong.start().wait_ready()
    before = take(wrong[1], 1)
    path = tmp_path / "backup"
    assert callsign("snapshot", "save", path, endpoints=wrong).returncode == DONE
    done = callsign("snapshot", "restore", path, "--replace", "--json", endpoints=wrong)
    assert done.returncode == DONE and "clock" in done.stderr and "--above" in done.stderr
    first = json.loads(done.stdout)["revision"]
    assert before + BILLION <= first < 1000 * BILLION
    assert callsign("snapshot", "save", path, endpoints=wrong).returncode == DONE
    right = new_cluster(1, name="right").start().wait_ready()
    began_us = time.time_ns() // 1000
    done = callsign("snapshot", "restore", path, "--json", endpoints=right)
    assert (done.returncode, done.stderr) == (DONE, "")
    assert abs(json.loads(done.stdout)["revision"] - began_us) < BILLION


def test_one_wrong_clock_of_three_does_not_count(new_cluster):
    cluster = new_cluster(3)
    cluster[3].wrapper = shifted("+3650d")
    cluster.start().wait_ready()
    backup = cluster[1].ask("GET", "/api/snapshot").body
    clusters.eventually("it knows the other clocks", lambda: "clock_differs" in cluster[3].log)
    assert abs(restore(cluster[3], backup).revision - time.time_ns() // 1000) < BILLION


def test_the_operator_gives_a_lower_bound(new_cluster, tmp_path):
    cluster = new_cluster(1).start().wait_ready()
    bound = 5 * 10**15
    path = tmp_path / "backup"
    take(cluster[1], 1)
    assert callsign("snapshot", "save", path, endpoints=cluster).returncode == DONE
    done = callsign("snapshot", "restore", path, "--replace", "--above", bound, "--json",
                    endpoints=cluster)
    assert json.loads(done.stdout)["revision"] == bound + BILLION and "ahead" in done.stderr
    backup, key = path.read_bytes(), {"Idempotency-Key": "bound"}
    first = restore(cluster[1], backup, "?replace=true&above=7", key)
    assert first.revision == bound + 2 * BILLION
    assert restore(cluster[1], backup, "?replace=true&above=7", key).body == first.body
    assert restore(cluster[1], backup, "?replace=true&above=8", key).code == "idempotency_mismatch"
    for bad in 8 * 10**15 + 1, -1, "":
        assert restore(cluster[1], backup, f"?replace=true&above={bad}").code == "bad_query"
    assert cluster[1].state()["revision"] == first.revision


def test_lunatic_nodes_continue_in_a_new_cluster(new_cluster, folder, tmp_path):
    """Nodes never register again. Without the authority in the backup, the new cluster would not
    know them."""
    old = new_cluster(1).start().wait_ready()
    node = lunatic.Node(old[1], lunatic.new_registration(folder)).start(old[1])
    register(old[1], 10)
    for option, status in ([], 200), (["--without-authority"], 401):
        path = tmp_path / f"backup{status}"
        assert callsign("snapshot", "save", path, *option, endpoints=old).returncode == DONE
        new = new_cluster(1, name=f"new{status}").start().wait_ready()
        done = callsign("snapshot", "restore", path, endpoints=new)
        assert done.returncode == DONE, done.stderr
        clusters.eventually("the node is recognised, or not", lambda: node.ask(
            new[1], "GET", "/nodes").status == status)
        assert new[1].state()["names"] == 10
        if status == 200:
            assert node.nodes(new[1]) == [node.id]
            assert lunatic.Node(new[1], lunatic.new_registration(folder)).id > node.id


def test_what_is_no_backup_changes_nothing(shared):
    register(shared[1], 500, "kept")
    whole = shared[1].ask("GET", "/api/snapshot").body
    before = shared[1].state()
    broken = [b"", b"x" * 100, whole[:55], whole[:56], whole[:-1], whole + b"x"]
    broken += [whole[:at] + bytes([whole[at] ^ 1]) + whole[at + 1:]
               for at in range(0, len(whole), len(whole) // 25)]
    for i, body in enumerate(broken):
        answer = restore(shared[1 + i % 3], body, "?replace=true")
        assert (answer.status, answer.code) == (400, "bad_backup"), answer
    assert shared[1].state()["digest"] == before["digest"]
    clusters.eventually("nothing is left of it",
                        lambda: shared[1].metric("callsign_restoring") == 0)


def test_a_client_that_leaves_in_the_middle_of_its_file(shared):
    register(shared[1], 50, "left")
    with api.connect(shared[2].http_port) as sock:
        sock.sendall(b"PUT /api/snapshot?replace=true HTTP/1.1\r\nHost: localhost\r\n"
                     b"Content-Length: 1000000\r\n\r\n" + b"x" * 5000)
        clusters.eventually("the place is taken", lambda: shared[2].ask(
            "GET", "/api/snapshot").status == 503)
    clusters.eventually("the place is free again", lambda: shared[2].ask(
        "GET", "/api/snapshot").status == 200)


def test_a_backup_that_is_too_large_is_refused_before_it_is_sent(shared):
    answer = api.raw(shared[1].http_port, b"PUT /api/snapshot HTTP/1.1\r\nHost: localhost\r\n"
                     b"Content-Length: 1610612737\r\n\r\n")
    assert answer.code == "body_too_large"


def test_a_key_makes_it_safe_to_repeat(shared):
    register(shared[1], 300, "repeated")
    backup = shared[1].ask("GET", "/api/snapshot").body
    key = {"Idempotency-Key": "monday's restore"}
    first = restore(shared[1], backup, "?replace=true", key)
    assert first.status == 200
    shared[2].ask("PUT", "/api/registry/since", {"node_id": 1, "process_id": 1})
    again = restore(shared[3], backup, "?replace=true", key)
    assert again.headers["Idempotent-Replayed"] == "true"
    assert again.json() == first.json()
    assert shared[1].ask("GET", "/api/registry/since").status == 200
    other = shared[1].ask("GET", "/api/snapshot").body
    assert restore(shared[1], other, "?replace=true", key).code == "idempotency_mismatch"


def test_a_refusal_is_its_outcome_too(cluster):
    # With a key from before the restore, the request would get its first answer again.
    wait_switched(cluster)
    register(cluster[1], 1)
    backup = cluster[1].ask("GET", "/api/snapshot").body
    key = {"Idempotency-Key": "into a new cluster"}
    first = restore(cluster[1], backup, headers=key)
    assert first.code == "not_empty" and first.headers["Idempotent-Replayed"] is None
    assert cluster[1].ask("DELETE", "/api/registry/saved-0000000").status == 200
    for replica in cluster:
        again = restore(replica, backup, headers=key)
        assert (again.status, again.body) == (first.status, first.body)
        assert again.headers["Idempotent-Replayed"] == "true"
        assert restore(replica, backup, "?replace=true", key).code == "idempotency_mismatch"
    cluster.wait_same()
    assert cluster[1].state()["names"] == 0
    assert restore(cluster[1], backup).status == 200


def test_one_request_to_all_replicas_at_once(cluster):
    """A client or load balancer may repeat the request at other replicas before the first one has
    answered."""
    register(cluster[1], 20_000)
    backup = cluster[1].ask("GET", "/api/snapshot").body
    for number in range(3):
        answers, key = [], {"Idempotency-Key": f"sent to all {number}"}
        threads = [threading.Thread(target=lambda r=r: answers.append(
            restore(r, backup, "?replace=true", key))) for r in cluster]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert [a.status for a in answers] == [200] * 3, answers
        assert len({a.body for a in answers}) == 1
        assert sum(a.headers["Idempotent-Replayed"] is None for a in answers) == 1
    clusters.eventually("nothing is left of it", lambda: all(
        r.metric("callsign_restoring") == 0 for r in cluster))


def test_the_command_tells_the_truth_after_a_lost_answer(cluster, tmp_path):
    """The command repeats the request. The names that it has restored must not be reported as a
    conflict."""
    register(cluster[1], 50)
    path = tmp_path / "backup"
    path.write_bytes(cluster[1].ask("GET", "/api/snapshot").body)
    for i in range(50):
        cluster[1].ask("DELETE", f"/api/registry/saved-{i:07d}?env_id={1 + i % 2}")
    with Lossy(cluster[2].http_port) as relay:
        done = callsign("snapshot", "restore", path, "--json", "--endpoint",
                        f"http://{api.HOST}:{relay.port}")
    assert relay.lost
    assert done.returncode == DONE, done.stderr
    cluster.wait_same()
    assert json.loads(done.stdout)["revision"] == cluster[2].state()["revision"]
    assert cluster[2].state()["names"] == 50


def test_writes_keep_their_outcomes(cluster):
    """A write that was answered before a restore is not applied again after it."""
    backup = cluster[1].ask("GET", "/api/snapshot").body
    headers = {"Idempotency-Key": "before the restore"}
    put = ("PUT", "/api/registry/a", {"node_id": 1, "process_id": 1}, headers)
    first = cluster[1].ask(*put)
    done = restore(cluster[2], backup, "?replace=true")
    for replica in cluster:
        again = replica.ask(*put)
        assert (again.status, again.body) == (201, first.body)
        assert again.headers["Idempotent-Replayed"] == "true"
        assert again.revision < done.revision
        assert replica.ask("GET", "/api/registry/a").status == 404


def test_watchers_begin_again(shared):
    register(shared[1], 10, "watched")
    backup = shared[1].ask("GET", "/api/snapshot").body
    with watch.Stream(shared[3].http_port, "prefix=watched") as events:
        assert events.until("synced")
        done = restore(shared[1], backup, "?replace=true")
        assert done.status == 200
        assert events.until("reset")
        told = events.until("synced")
        assert {e.data["revision"] for e in told if e.kind == "put"} == {done.revision}, told


def test_polls_report_restored_names(cluster):
    """Polls for a name that is restored, one that is removed, one that never existed, and one that
    was already registered; through each replica."""
    one = cluster[1]
    for name in ("back", "stays"):
        assert one.ask("PUT", f"/api/registry/{name}", {"node_id": 1,
                                                            "process_id": 7}).status == 201
    backup = one.ask("GET", "/api/snapshot").body
    assert one.ask("DELETE", "/api/registry/back").status == 200
    after = one.ask("PUT", "/api/registry/goes", {"node_id": 1, "process_id": 1}).revision
    answers = {}

    def poll(replica, name):
        with replica.api(timeout=40) as client:
            answers[replica.id, name] = client.request(
                "GET", f"/api/registry/{name}?after={after}&wait=30")
    threads = [threading.Thread(target=poll, args=(replica, name))
               for replica in cluster for name in ("back", "stays", "goes", "never")]
    for thread in threads:
        thread.start()
    for replica in cluster:
        with replica.api() as client:
            clusters.eventually("the polls wait",
                                lambda c=client: c.metric("callsign_watches") == 4)
    done = restore(cluster[2], backup, "?replace=true")
    assert done.status == 200
    for thread in threads:
        thread.join()
    for (replica, name), answer in answers.items():
        assert answer.revision == done.revision, (replica, name, answer)
        if name in ("back", "stays"):
            assert answer.status == 200 and answer.json()["process_id"] == 7, (replica, answer)
            assert answer.json()["revision"] == done.revision
        else:
            assert answer.code == "process_not_found", (replica, answer)


def test_readers_see_all_or_nothing(cluster):
    """While a hundred thousand names are restored and other clients write."""
    leader = cluster.leader()
    register(leader, 100_000)
    backup = leader.ask("GET", "/api/snapshot").body
    register(leader, 10, process_id=1_000_000)
    old = [leader.ask("GET", f"/api/registry/saved-{i:07d}?env_id={1 + i % 2}").json()
           for i in (0, 9)]
    assert [e["process_id"] for e in old] == [1_000_000, 1_000_009]
    over, seen, written = threading.Event(), set(), []

    def read(replica):
        ops = [{"op": "get", "name": f"saved-{i:07d}", "env_id": 1 + i % 2} for i in (0, 9)]
        with replica.api() as one:
            while not over.is_set():
                results = one.request("POST", "/api/batch", {"ops": ops}).json()["results"]
                seen.add(tuple(r["entry"]["process_id"] for r in results))

    def write(replica):
        with replica.api() as one:
            while not over.is_set():
                answer = one.put("meanwhile", 1, len(written))
                assert answer.status in (200, 201)
                written.append(answer.json()["revision"])
    threads = [threading.Thread(target=read, args=[r]) for r in cluster]
    threads.append(threading.Thread(target=write, args=[cluster.followers()[0]]))
    for thread in threads:
        thread.start()
    try:
        done = restore(cluster.followers()[1], backup, "?replace=true")
        assert done.status == 200, done
        clusters.eventually("a write comes after it", lambda: written[-1] > done.revision)
    finally:
        over.set()
        for thread in threads:
            thread.join()
    assert seen <= {(1_000_000, 1_000_009), (0, 9)} and (0, 9) in seen
    assert written == sorted(set(written))
    assert any(r < done.revision for r in written)
    cluster.wait_same()
    assert leader.state()["names"] == 100_001


class Restoring(threading.Thread):
    """A restore that has begun, or has ended already, if this process was delayed."""

    def __init__(self, through, backup, seen_by):
        super().__init__()
        self.through, self.backup = through, backup
        self.answer = None
        self.start()
        clusters.eventually("it is under way", lambda: self.answer is not None
                            or seen_by.metric("callsign_restoring") == 1)

    def run(self):
        try:
            self.answer = restore(self.through, self.backup, "?replace=true")
        except api.Lost:
            pass


@pytest.mark.parametrize("who", ["leader", "follower"])
def test_a_replica_dies_in_the_middle(cluster, who):
    """The remaining replicas complete the restore, and the dead one gets the result when it
    returns."""
    register(cluster.leader(), 100_000)
    backup = cluster.leader().ask("GET", "/api/snapshot").body

    def dies_in_the_middle():
        leader, (through, other) = cluster.leader(), cluster.followers()
        victim = leader if who == "leader" else other
        register(leader, 10, "wrong")
        restoring = Restoring(through, backup, victim)
        in_the_middle = restoring.answer is None
        victim.kill()
        victim.start()
        restoring.join()
        assert restoring.answer.status == 200, restoring.answer
        cluster.wait_ready().wait_same()
        for replica in cluster:
            assert replica.state()["names"] == 100_000
            assert replica.ask("GET", "/api/registry/wrong-0000000").status == 404
            assert replica.metric("callsign_restoring") == 0
        return in_the_middle
    clusters.eventually("a replica dies in the middle", dies_in_the_middle, 120)


def test_the_replica_that_restores_dies(cluster):
    """The replica that runs the restore dies. Nothing is changed, and another restore can begin
    immediately."""
    register(cluster.leader(), 100_000)
    backup = cluster.leader().ask("GET", "/api/snapshot").body

    def dies_in_the_middle():
        leader, through = cluster.leader(), cluster.followers()[0]
        register(leader, 10, "wrong")
        before = leader.state()["digest"]
        restoring = Restoring(through, backup, leader)
        through.kill()
        restoring.join()
        # Until then, what it has sent may still arrive.
        clusters.eventually("it is missed", lambda: not next(
            m for m in leader.state()["members"] if m["id"] == through.id)["connected"])
        leader.ask("GET", "/api/registry/none")
        in_the_middle = leader.metric("callsign_restoring") == 1
        assert leader.state()["digest"] == before or not in_the_middle
        assert restore(leader, backup, "?replace=true").status == 200
        through.start()
        cluster.wait_ready().wait_same()
        assert not list(through.data_dir.glob(".backup*"))
        return in_the_middle
    clusters.eventually("it dies in the middle", dies_in_the_middle, 120)


def test_names_go_with_nodes_that_do_not_come_back(shared):
    ttl = {"ttl_ms": 4000}
    assert shared[1].ask("PUT", "/api/nodes/71", ttl).status == 200
    assert shared[1].ask("PUT", "/api/nodes/72", ttl).status == 200
    for node in (71, 72):
        answer = shared[1].ask("PUT", f"/api/registry/of-{node}", {"node_id": node,
                                                                    "process_id": 1})
        assert answer.status == 201
    backup = shared[1].ask("GET", "/api/snapshot").body
    for node in (71, 72):
        assert shared[1].ask("DELETE", f"/api/nodes/{node}").status == 200
    assert restore(shared[2], backup, "?replace=true").status == 200
    beats = []

    def lives():
        beats.append(shared[3].ask("POST", "/api/nodes/71/heartbeat").status)
        return shared[1].ask("GET", "/api/registry/of-72").status == 404
    clusters.eventually("the other one does not come back", lives)
    assert set(beats) == {200}
    assert shared[1].ask("GET", "/api/registry/of-71").status == 200


def test_only_an_admin_may(new_cluster):
    cluster = new_cluster(1).secure().start().wait_ready()
    register(cluster[1], 10)
    backup = cluster[1].ask("GET", "/api/snapshot").body
    admin = cluster[1].access
    text = certs.new_token(clusters.DAEMON, cluster.certs / "tokens", "writer", "write")
    cluster[1].signal(1)
    cluster[1].access = api.Access(admin.context, text)
    clusters.eventually("the token is known", lambda: cluster[1].ask(
        "GET", "/api/registry/none").status == 404)
    assert restore(cluster[1], backup, "?replace=true").status == 403
    cluster[1].access = admin
    assert restore(cluster[1], backup, "?replace=true").status == 200

    def told():
        return [line for line in cluster[1].log.splitlines()
                if "event=audit" in line and "method=PUT" in line and "/api/snapshot" in line]
    clusters.eventually("both are in the audit", lambda: len(told()) == 2)
    assert ["status=403" in told()[0], "status=200" in told()[1]] == [True, True]


def test_the_metrics_know_the_last_backup(shared):
    with shared[1].api() as one:
        backup = one.request("GET", "/api/snapshot").body
        clusters.eventually("it is noted",
                            lambda: one.metric("callsign_backup_bytes") == len(backup))
        assert one.metric("callsign_backup_timestamp_seconds") > 1_600_000_000


def test_the_metrics_know_how_long_a_backup_took(new_cluster):
    replica = new_cluster(1).start().wait_ready()[1]
    register(replica, 20_000, prefix="long" * 50)  # 4 MB, because the metric counts milliseconds
    with replica.api() as one:
        began = time.monotonic()
        assert one.request("GET", "/api/snapshot").status == 200
        took = clusters.eventually("the duration is above 0",
                                   lambda: one.metric("callsign_backup_duration_seconds"))
        assert 0 < took <= time.monotonic() - began


def test_a_replica_stops_while_it_takes_a_file(new_cluster):
    cluster = new_cluster(1).start().wait_ready()
    with socket.create_connection((api.HOST, cluster[1].http_port)) as sock:
        sock.sendall(b"PUT /api/snapshot HTTP/1.1\r\nHost: localhost\r\n"
                     b"Content-Length: 100\r\n\r\nx")
        clusters.eventually("it is there", lambda: cluster[1].ask(
            "GET", "/api/snapshot").status == 503)
        assert cluster[1].terminate() == 0
