"""Members are added, removed and replaced under load, and the leadership is transferred. Every
acknowledged write has to exist at the end."""

import shutil
import threading
import time
import urllib.parse

import pytest

import api
import certs
import cluster as clusters
from cluster import eventually
from helpers.replicas import held_off
from members import Grown, join, members, put_member, remove_member, voters

LOAD_PER_S = 1000


@pytest.fixture
def three(tmp_path):
    with Grown(tmp_path, calm=False) as cluster:
        yield cluster.start().wait_ready()


def test_a_fourth_joins_and_goes(three):
    follower = three.followers()[0]
    assert follower.ask("PUT", "/api/registry/before",
                        {"node_id": 1, "process_id": 1}).status == 201
    fourth = three.another(4, list(three))
    join(three, fourth, follower)
    assert voters(three[1]) == [1, 2, 3, 4]
    assert fourth.ask("GET", "/api/registry/before").status == 200
    # The same again is no change; other addresses are refused.
    assert put_member(follower, fourth).status == 200
    refused = put_member(follower, fourth, peer="127.0.0.1:1")
    assert (refused.status, refused.code) == (409, "member_exists")
    # Two members must not have the same addresses.
    twin = follower.ask("POST", "/api/cluster/members",
                        {"id": 5, "peer_address": fourth.peer_address,
                         "http_address": f"{api.HOST}:{fourth.http_port}"})
    assert (twin.status, twin.code) == (409, "member_exists")
    assert all(r.running for r in three)
    # After a restart it is still a voter.
    fourth.kill()
    fourth.start()
    fourth.wait_ready()
    gone = follower.ask("DELETE", "/api/cluster/members/4")
    assert (gone.status, gone.json()) == (200, {"id": 4})
    assert fourth.wait_exit(clusters.LONG_WAIT_S) == 4
    assert "event=removed" in fourth.log
    again = follower.ask("DELETE", "/api/cluster/members/4")
    assert (again.status, again.code) == (404, "member_not_found")
    # With its old disk it is not a member any more, and does not disturb the others.
    term = three[1].state()["term"]
    fourth.start()
    assert fourth.wait_exit(clusters.LONG_WAIT_S) == 4
    assert three[1].state()["term"] == term
    # When it is added again, it can use its old data.
    assert put_member(follower, fourth).status == 200
    fourth.start()
    eventually("the fourth votes again", lambda: voters(three[1]) == [1, 2, 3, 4])
    fourth.wait_ready()
    three.wait_same()


def address_refused(through, peer, http, holder):
    refused = through.ask("POST", "/api/cluster/members",
                          {"id": 9, "peer_address": peer, "http_address": http})
    assert (refused.status, refused.code) == (409, "member_exists")
    assert f"replica {holder.id} has the address" in refused.json()["detail"]


def test_no_two_members_have_an_address_in_common(three):
    """The log does not contain the addresses of the first members. Every replica that is asked
    refuses the same addresses."""
    fourth = three.another(4, list(three))
    join(three, fourth, three[1])
    eventually("all are linked", lambda: all(
        m["connected"] for r in three for m in r.state()["members"]))
    free = clusters.free_port()
    for holder in three:
        for through in three:
            address_refused(through, holder.peer_address, f"{api.HOST}:{free}", holder)
            address_refused(through, f"{api.HOST}:{free}", f"{api.HOST}:{holder.http_port}",
                            holder)
        port = holder.peer_address.rpartition(":")[2]
        address_refused(three[2], f"LocalHost.:{port}", f"{api.HOST}:{free}", holder)
        address_refused(three[2], f"{api.HOST}:{free}", f"0.0.0.0:{holder.http_port}", holder)
    assert members(three[1]) == [1, 2, 3, 4]
    # The same port with the other IP version is another address.
    assert three[1].ask("POST", "/api/cluster/members",
                        {"id": 9, "peer_address": f"[::1]:{free}",
                         "http_address": f"[::1]:{three[1].http_port}"}).status == 200
    # The address of a removed member can be used again.
    remove_member(three[1], 9)
    remove_member(three[1], 4)
    assert fourth.wait_exit(clusters.LONG_WAIT_S) == 4
    assert three[1].ask("POST", "/api/cluster/members",
                        {"id": 9, "peer_address": fourth.peer_address,
                         "http_address": f"{api.HOST}:{fourth.http_port}"}).status == 200


def test_one_named_member_is_enough(three):
    """The log does not contain the addresses of the first members. A new replica that knows one of
    them learns the others from it."""
    fourth = three.another(4, [three.followers()[0]])
    join(three, fourth, three[1])
    eventually("it is linked with all",
               lambda: all(m["connected"] for m in fourth.state()["members"]))
    assert {m["peer_address"] for m in fourth.state()["members"]} == {
        r.peer_address for r in three}
    three.wait_same()


def test_with_certificates_and_tokens(tmp_path):
    with Grown(tmp_path, calm=False) as cluster:
        cluster.secure()
        certs.make(cluster.certs, "replica", 4)
        cluster.start().wait_ready()
        fourth = cluster.another(4, list(cluster))
        fourth.flags += [*certs.peer_flags(cluster.certs, 4), *certs.http_flags(cluster.certs),
                         "--tokens", str(cluster.certs / "tokens")]
        fourth.access = cluster[1].access
        join(cluster, fourth, cluster[2])
        remove_member(cluster[2], 4)
        assert fourth.wait_exit(clusters.LONG_WAIT_S) == 4


def test_leadership_is_handed_over(three):
    leader = three.leader()
    to = three.followers()[0]
    three.lead(to)
    assert three.leader() is to
    again = to.ask("POST", "/api/cluster/transfer-leader", {"to": to.id})
    assert (again.status, again.json()) == (200, {"leader": to.id})
    refused = leader.ask("POST", "/api/cluster/transfer-leader", {"to": 99})
    assert (refused.status, refused.code) == (409, "not_a_voter")


@pytest.mark.smoke
def test_a_leader_is_removed(three):
    leader = three.leader()
    other = three.followers()[0]
    remove_member(other, leader.id)
    assert leader.wait_exit(clusters.LONG_WAIT_S) == 4
    left = [r for r in three if r is not leader]
    assert all(eventually("it is gone", lambda r=r: members(r) == sorted(x.id for x in left))
               for r in left)
    assert other.ask("PUT", "/api/registry/after", {"node_id": 1, "process_id": 2}).status == 201


def test_a_leader_removes_itself(three):
    """As a container does before it ends. The answer comes although its links are closed."""
    leader = three.leader()
    removed = leader.ask("DELETE", f"/api/cluster/members/{leader.id}")
    assert removed.status == 200, removed
    assert leader.wait_exit(clusters.LONG_WAIT_S) == 4


def test_what_would_lose_the_quorum_is_refused(three):
    leader = three.leader()
    dead, alive = three.followers()
    dead.kill()
    # The leader notices this when its connections end.
    eventually("it is missed", lambda: f"peer_disconnected peer={dead.id}" in leader.log)
    refused = leader.ask("DELETE", f"/api/cluster/members/{alive.id}")
    assert (refused.status, refused.code) == (409, "would_lose_quorum")
    assert f"bring replica {dead.id} back or remove it first" in refused.json()["detail"]
    # The dead member can be removed, and a new one takes its place.
    remove_member(leader, dead.id)
    fourth = three.another(4, [leader, alive])
    join(three, fourth, alive)
    assert voters(leader) == sorted([leader.id, alive.id, 4])
    three.wait_same()


def test_a_lost_majority_is_recovered(three):
    survivor, *lost = list(three)
    for n in range(20):
        assert survivor.ask("PUT", f"/api/registry/kept-{n}",
                            {"node_id": 1, "process_id": n}).status == 201
    three.wait_same()
    old_id = survivor.state()["cluster_id"]
    for replica in three:
        replica.kill()
    command = survivor.command()
    told = clusters.run(command[0], "recover", *command[1:])
    assert "is the only member of its cluster now" in told.stdout
    survivor.start()
    survivor.wait_ready()
    state = survivor.state()
    assert voters(survivor) == [1] and state["cluster_id"] != old_id
    for n in range(20):
        assert survivor.ask("GET", f"/api/registry/kept-{n}").json()["process_id"] == n
    # The revisions of the lost writes are not used again.
    assert survivor.ask("GET", "/api/registry/kept-7").json()["revision"] > 10**9
    assert survivor.ask("PUT", "/api/registry/new", {"node_id": 1, "process_id": 1}).status == 201
    # A replica of the old cluster that returns is refused.
    for replica in lost:
        replica.start()
    eventually("they are refused", lambda: "another cluster" in survivor.log
               and all("another cluster" in r.log for r in lost), 15)
    assert members(survivor) == [1]
    for replica in lost:
        replica.kill()
    # The cluster grows again, with new replicas, and survives restarts.
    fourth = three.another(4, [survivor])
    join(three, fourth, survivor)
    survivor.restart()
    survivor.wait_ready()
    assert survivor.state()["cluster_id"] == state["cluster_id"]
    assert fourth.ask("GET", "/api/registry/kept-7").status == 200


@pytest.fixture(scope="module")
def calm(tmp_path_factory):
    with Grown(tmp_path_factory.mktemp("calm")) as cluster:
        yield cluster.start().wait_ready()


@pytest.mark.parametrize("method,path,body", [
    ("POST", "/api/cluster/members", {"id": 4}),
    ("POST", "/api/cluster/members", {"id": 0, "peer_address": "a:1", "http_address": "a:2"}),
    ("POST", "/api/cluster/members", {"id": 4, "peer_address": "nowhere", "http_address": "a:2"}),
    ("POST", "/api/cluster/members", {"id": 4, "peer_address": "a:1", "http_address": "a" * 300}),
    ("DELETE", "/api/cluster/members/x", None),
    ("DELETE", "/api/cluster/members/0", None),
    ("POST", "/api/cluster/transfer-leader", {}),
    ("POST", "/api/cluster/transfer-leader", {"to": -1}),
])
def test_nonsense_is_refused(calm, method, path, body):
    assert calm[1].ask(method, path, body).status == 400
    assert members(calm[1]) == [1, 2, 3]


class Load:
    """Writes LOAD_PER_S times a second, through the first member that accepts the request, and
    records when each write was acknowledged."""

    def __init__(self, cluster, threads=4):
        self.cluster, self.acked, self.times, self.wrong = cluster, {}, [], []
        self._stop, self._lock = threading.Event(), threading.Lock()
        self._threads = [threading.Thread(target=self._run, args=(i, threads), daemon=True)
                         for i in range(threads)]

    def __enter__(self):
        for t in self._threads:
            t.start()
        return self

    def __exit__(self, *_):
        self._stop.set()
        for t in self._threads:
            t.join(clusters.LONG_WAIT_S)

    def _connect(self, at):
        running = self.cluster.running()
        return running[at % len(running)].api(timeout=5)

    def _write(self, connection, name, process_id):
        """Returns whether the write was acknowledged. Registering the same process again is no
        change, so a write with an unknown outcome is repeated."""
        try:
            answer = connection.put(name, 1, process_id)
        except (api.NotSent, api.Lost):
            return False
        if answer.status in (200, 201):
            with self._lock:
                self.acked[name] = process_id
                self.times.append(time.monotonic())
            return True
        if answer.status not in (503, 504):
            self.wrong.append(answer)
        return False

    def _run(self, i, threads):
        due, serial, at = time.monotonic(), 0, i
        connection = self._connect(at)
        while not self._stop.is_set():
            due += threads / LOAD_PER_S
            time.sleep(max(0, due - time.monotonic()))
            serial += 1
            while not self._stop.is_set() and not self._write(
                    connection, f"load-{i}/{serial}", i << 32 | serial):
                connection.close()
                at += 1
                connection = self._connect(at)
        connection.close()

    def longest_gap(self):
        times = sorted(self.times)
        return max(b - a for a, b in zip(times, times[1:]))

    def check(self):
        """Checks that one member has every acknowledged write, and that all members have the same
        state."""
        assert self.wrong == []
        self.cluster.wait_same()
        found, target = {}, "/api/registry?prefix=load-&limit=1000"
        while target is not None:
            page = self.cluster.running()[0].ask("GET", target).json()
            found.update((e["name"], e["process_id"]) for e in page["entries"])
            target = page.get("next") and ("/api/registry?prefix=load-&limit=1000&cursor=" +
                                           urllib.parse.quote(page["next"]))
        for name, process_id in self.acked.items():
            assert found.get(name) == process_id, name


def test_rolling_restart(folder):
    """Writes continue without waiting for an election timeout. `./bench gap` measures the pause."""
    timeout_s = 10
    flags = ["--election-timeout-ms", str(timeout_s * 1000), "--heartbeat-ms", "50"]
    with Grown(folder, flags=flags) as three:
        three.start().wait_ready(clusters.LONG_WAIT_S)
        with Load(three) as load:
            def wait_progress():
                before = len(load.acked)
                eventually("writes continue", lambda: len(load.acked) >= before + 200)

            for replica in list(three):
                wait_progress()
                assert replica.terminate() == 0
                wait_progress()
                replica.start()
                three.wait_ready()
            wait_progress()
        load.check()
        assert load.longest_gap() < timeout_s / 2


def move(cluster, replica):
    """Changes the address in the flags of all replicas, and restarts only the one that moves."""
    spare = clusters.Replica(cluster.folder, replica.id + 10)  # reserves a port
    assert replica.terminate() == 0
    for each in cluster:
        each.members = each.members.replace(replica.peer_address, spare.peer_address)
    replica.peer_port = spare.peer_port
    replica.start()


def test_a_replica_moves_to_another_address(three):
    """The other replicas learn the new address from it."""
    with Load(three) as load:
        for moved in [three.leader(), three.followers()[0]]:
            move(three, moved)
            three.wait_ready()
            for other in three:
                eventually("all are linked",
                           lambda r=other: all(m["connected"] for m in r.state()["members"]))
                assert moved.peer_address in {m["peer_address"] for m in other.state()["members"]}
    load.check()
    three.wait_same()


def test_rolling_replacement(three):
    with Load(three) as load:
        for old in list(three):
            new = three.another(old.id + 10, [r for r in three.running()])
            through = next(r for r in three.running() if r is not old)
            join(three, new, through)
            remove_member(through, old.id)
            assert old.wait_exit(clusters.LONG_WAIT_S) == 4
    print(f"rolling replacement: {len(load.acked)} writes, longest gap "
          f"{load.longest_gap() * 1000:.0f} ms")
    assert voters(three[11]) == [11, 12, 13]
    load.check()


@pytest.mark.parametrize("beyond_loopback", [False, True])
def test_an_initial_member_that_lost_its_disk(tmp_path, beyond_loopback):
    """The replica founded its cluster alone and is started with the same flags, which name no other
    replica. So it founds another cluster, until the members of the first one contact it. If it
    listens on more than loopback, it waits for them first."""
    with Grown(tmp_path, count=1, calm=False) as cluster:
        founder = cluster[1]
        cluster.start().wait_ready()
        others = [cluster.another(i, [founder]) for i in (2, 3)]
        for other in others:
            join(cluster, other, founder)
        with founder.api() as a:
            assert a.put("n", 1, 1).status == 201
        founder.kill()
        shutil.rmtree(founder.data_dir)
        if beyond_loopback:
            founder.flags += ["--peer", f"0.0.0.0:{founder.peer_port}", "--insecure"]
        for _ in range(2):  # it remembers this at its next start
            founder.start()
            held = eventually("it holds off", lambda: held_off(founder))
            assert "belongs to another cluster" in held
            assert founder.ask("GET", "/api/registry/n").status == 503
            assert founder.ask("GET", "/api/registry/n?consistency=stale").status == 503
            assert founder.ask("PUT", "/api/registry/n", {"node_id": 2, "process_id": 2}
                               ).status == 503
            assert not founder.is_ready() and founder.terminate() == 0
        with others[0].api() as a:
            assert a.get("n").status == 200
        # Follows the advice in the message.
        founder.data_dir = founder.folder / "another"
        founder.members = None
        founder.flags = ["--cluster-id", others[0].state()["cluster_id"], "--join",
                         ",".join(f"{r.id}={r.peer_address}" for r in others)]
        founder.start()
        founder.wait_ready(clusters.WAIT_S)
        eventually("it votes again", lambda: "event=votes" in founder.log.split("joining")[-1])
        with founder.api() as a:
            assert a.get("n").status == 200


@pytest.mark.parametrize("lost_id", [1, 2])
def test_one_disk_of_two_voters_is_lost(tmp_path, lost_id):
    """The cluster grows from one replica to three. While there are two voters, one of them loses
    its disk, either one, and the other one is restarted too. The third replica has just been added.
    """
    with Grown(tmp_path, count=1, calm=False) as cluster:
        cluster.start().wait_ready()
        second = cluster.another(2, list(cluster))
        join(cluster, second, cluster[1])
        for n in range(50):
            assert second.ask("PUT", f"/api/registry/kept-{n}",
                              {"node_id": 1, "process_id": n}).status == 201
        third = cluster.another(3, list(cluster))
        assert put_member(second, third).status == 200
        lost, other = cluster[lost_id], cluster[3 - lost_id]
        lost.kill()
        shutil.rmtree(lost.data_dir)
        other.kill()
        other.start()
        eventually("nobody leads", lambda: "no leader" in other.state().get("why", ""))
        # The first replica founded the cluster, and with its flags it would do this again.
        lost.members = None
        lost.flags = ["--cluster-id", other.state()["cluster_id"], "--join",
                      f"{other.id}={other.peer_address}"]
        lost.start()
        eventually("it says whom it waits for", lambda: lost.state().get("why", "").endswith(
            f"waiting once for replica {third.id}"))
        third.start()
        eventually("all three vote", lambda: voters(other) == [1, 2, 3], clusters.LONG_WAIT_S)
        for replica in cluster:
            replica.wait_ready()
            for n in range(50):
                assert replica.ask("GET", f"/api/registry/kept-{n}").json()["process_id"] == n
        cluster.wait_same()
        # Now the cluster continues if one replica is lost.
        lost.kill()
        eventually("writes go on", lambda: third.ask(
            "PUT", "/api/registry/after", {"node_id": 1, "process_id": 1}).status == 201)


def test_of_two_voters_one_is_removed(tmp_path):
    with Grown(tmp_path, count=2, calm=False) as cluster:
        cluster.start().wait_ready()
        leader = cluster.leader()
        other = cluster[3 - leader.id]
        remove_member(leader, other.id)
        assert other.wait_exit(clusters.LONG_WAIT_S) == 4
        assert leader.ask("PUT", "/api/registry/alone",
                          {"node_id": 1, "process_id": 1}).status == 201


def test_two_processes_with_one_id(new_cluster):
    """Replica 2 is started on a second machine while it runs. The second process does not disturb
    the cluster and does not vote."""
    three = new_cluster().start().wait_ready()
    twin = clusters.Replica(three.folder / "twin", 2)
    twin.folder.mkdir()
    twin.members = three[1].members.replace(three[2].peer_address, twin.peer_address)
    term = three[1].state()["term"]
    twin.start()
    try:
        eventually("it is refused", lambda: twin.log.count("another process with your id") >= 2)
        for i in range(50):
            assert three[1].ask("PUT", f"/api/registry/n{i}",
                                {"node_id": 1, "process_id": i}).status == 201
            time.sleep(0.02)
        assert three[1].state()["term"] == term
        assert all(r.is_ready() for r in three) and "event=votes" not in twin.log
    finally:
        twin.kill()
