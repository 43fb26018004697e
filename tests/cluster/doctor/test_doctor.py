"""callsign doctor on clusters with real problems: it names the problem and a command that solves
it. For a healthy cluster it reports nothing."""

import functools
import os
import re
import shutil

import pytest

import api
import certs
import cluster as clusters
from helpers.doctor import BROKEN, HEALTHY, WARNING, ask, url
from members import Grown, members, put_member


def expect(status, codes, *endpoints, **more):
    """Waits until doctor reports exactly these findings, and returns them. Replicas need a moment
    to notice what has happened to the others."""
    def reported():
        got, found, shown = ask(*endpoints, **more)
        if (got, set(found)) == (status, set(codes)):
            return [found]
        print(shown)
        return None
    return clusters.eventually(f"doctor reports {codes}", reported)[0]


def wait_healthy(*endpoints, **more):
    expect(HEALTHY, [], *endpoints, **more)


def test_a_healthy_cluster_gets_a_clean_bill(shared):
    """With one endpoint, doctor finds all replicas."""
    status, found, shown = ask(shared[2])
    assert (status, found) == (HEALTHY, {})
    assert sorted(e["replica"] for e in shown["endpoints"]) == [1, 2, 3]
    plain = clusters.run(clusters.COMMAND, "doctor", "--endpoint", url(shared[1]))
    assert (plain.returncode, plain.stdout, plain.stderr) == (HEALTHY, "", "")


def test_two_of_three_have_lost_their_data(cluster: clusters.Cluster) -> None:
    survivor, emptied = cluster.leader(), cluster.followers()
    cluster.wait_same()
    cluster.stop()
    for replica in emptied:
        shutil.rmtree(replica.data_dir)
    cluster.start()
    clusters.eventually("both say it", lambda: all(
        replica.state().get("code") == "data_lost" for replica in emptied))
    assert emptied[0].state()["details"] == {"recover_on": survivor.id}
    status, found, _ = ask(survivor)
    assert status == BROKEN and "no_leader" not in found
    assert f"replica {survivor.id}: callsignd recover" in found["majority_lost"]["advice"]


@pytest.mark.smoke
def test_one_of_three_is_dead(cluster):
    dead, alive = cluster.followers()
    dead.kill()
    leader = cluster.leader(among=cluster.running())
    clusters.eventually("it is missed", lambda: not next(
        m for m in leader.state()["members"] if m["id"] == dead.id)["connected"])
    found = expect(WARNING, ["replica_unreachable", "no_failure_left"], alive)
    assert f"replica {dead.id} ({url(dead)})" in found["replica_unreachable"]["what"]
    assert "systemctl restart callsignd" in found["replica_unreachable"]["command"]
    assert f"callsign member remove {dead.id}," in found["no_failure_left"]["advice"]
    plain = clusters.run(clusters.COMMAND, "doctor", "--endpoint", url(alive))
    assert plain.returncode == WARNING
    assert [len(line.split("\t")) for line in plain.stdout.splitlines()] == [5, 5]
    dead.start()
    cluster.wait_ready()
    wait_healthy(alive)


def test_the_majority_is_lost(cluster):
    survivor, other = cluster.followers()
    leader = cluster.leader()
    other.kill()
    leader.kill()
    clusters.eventually("it knows no leader", lambda: survivor.state()["leader"] is None)
    found = expect(BROKEN, ["majority_lost", "replica_unreachable"], survivor)
    missing = ", ".join(str(i) for i in sorted((other.id, leader.id)))
    assert f"start replicas {missing}." in found["majority_lost"]["advice"]
    assert "callsignd recover" in found["majority_lost"]["advice"]
    assert "1 of 3 voters answer, 2 are needed" in found["majority_lost"]["what"]


def test_a_wiped_replica_waits_for_a_dead_one(cluster):
    """Two of three replicas answer, but one of them has lost its data and may not vote yet, so
    there is no leader."""
    wiped, dead = cluster.followers()
    dead.kill()
    wiped.kill()
    shutil.rmtree(wiped.data_dir)
    wiped.start()
    clusters.eventually("it waits for that one", lambda: wiped.state().get("why", "").endswith(
        f"waiting once for replica {dead.id}"))
    alive = next(r for r in cluster if r.id not in (wiped.id, dead.id))
    clusters.eventually("it has stepped back", lambda: alive.state()["leader"] is None)
    found = expect(BROKEN, ["no_leader", "replica_unreachable"], alive)
    assert f"replica {wiped.id} " in found["no_leader"]["what"]
    assert found["no_leader"]["advice"].startswith(f"start replica {dead.id}: ")
    dead.start()
    cluster.wait_ready()
    wait_healthy(alive)


def test_no_replica_answers(folder):
    expect(BROKEN, ["replica_unreachable"], clusters.Replica(folder, 1))


def test_endpoints_of_two_clusters(shared, new_cluster):
    other = new_cluster(count=1, flags=["--cluster-name", "other"]).start().wait_ready()
    found = expect(BROKEN, ["two_clusters", "single_voter"], shared[1], other[1])
    assert url(shared[1]) in found["two_clusters"]["command"]
    assert url(other[1]) in found["two_clusters"]["command"]


def test_a_replica_with_the_wrong_cluster_name(cluster):
    stray = cluster.followers()[0]
    stray.kill()
    shutil.rmtree(stray.data_dir)
    stray.flags += ["--cluster-name", "other"]
    stray.start()
    clusters.eventually("it answers", lambda: stray.state().get("health") == "no_quorum")
    found = expect(BROKEN, ["stray_replica"], *cluster)
    what = found["stray_replica"]["what"]
    assert f"replica {stray.id} ({url(stray)}) is not in one cluster" in what
    assert "cluster-name" in found["stray_replica"]["why"]


def test_a_replica_that_stands_still_and_lags(cluster):
    sleeper, _ = cluster.followers()
    leader = cluster.leader()
    sleeper.pause()
    with leader.api() as a:
        for i in range(1100):
            assert a.put(f"n{i}", 1, 1).status == 201
    status, found, _ = ask(leader, timeout_s=4)
    sleeper.resume()
    assert status == WARNING and {"replica_stuck", "replica_lags", "no_failure_left"} <= set(found)
    assert f"replica {sleeper.id} " in found["replica_stuck"]["what"]
    assert "systemctl restart callsignd" in found["replica_stuck"]["command"]
    assert f"replica {sleeper.id} is " in found["replica_lags"]["what"]


@pytest.fixture
def guarded(folder):
    """Three replicas with TLS and tokens, and their files."""
    with clusters.Cluster(folder) as three:
        copy = shutil.copytree(three.secure().certs, folder / "copy")
        for replica in three[2], three[3]:  # only replica 1 follows changes of http.crt
            replica.flags += certs.http_flags(copy)
        three.start().wait_ready()
        yield three, three.certs


def token_file(folder, text):
    path = folder / "token"
    path.write_text(text + "\n")
    os.chmod(path, 0o600)
    return path


def test_tokens_and_certificates(guarded):
    three, folder = guarded
    trust = ["--ca", folder / "ca.crt"]
    look = functools.partial(ask, url(three[1], "https"))
    good = ["--token-file", token_file(folder, three[1].access.token)]
    wait_healthy(url(three[1], "https"), more=[*trust, *good])

    status, found, _ = look(more=trust)
    assert status == BROKEN and set(found) == {"token_refused"}
    assert "callsignd token new" in found["token_refused"]["command"]
    wrong = ["--token-file", token_file(folder, "rubbish")]
    assert "token_refused" in look(more=[*trust, *wrong])[1]

    good = ["--token-file", token_file(folder, three[1].access.token)]
    status, found, _ = look(more=good)  # without the authority
    assert status == BROKEN and "--ca" in found["certificate_refused"]["command"]

    certs.make(folder, "http", "localhost", api.HOST, days=3)
    three[1].signal(1)
    clusters.eventually("it was read", lambda: re.search(
        r"event=http_reloaded tokens=\d+ not_after=\d{4}-\d\d-\d\dT", three[1].log))
    status, found, _ = look(more=[*trust, *good])
    assert status == WARNING and set(found) == {"certificate_ends"}
    assert "replica 1 " in found["certificate_ends"]["what"]
    assert "systemctl reload callsignd" in found["certificate_ends"]["command"]


def test_little_disk_space(folder):
    replica = clusters.Replica(folder, 1, ["--disk-low-mib", "1048576"])
    replica.start()
    clusters.eventually("it is short", lambda: "event=disk_space state=low" in replica.log)
    status, found, _ = ask(replica)
    replica.kill()
    assert status == WARNING and set(found) == {"disk_low", "single_voter"}
    assert "df -h" in found["disk_low"]["command"]


def test_a_member_that_was_added_and_never_started(cluster, folder):
    new = clusters.Replica(folder, 4)
    added = cluster.leader().ask("POST", "/api/cluster/members", {
        "id": 4, "peer_address": new.peer_address, "http_address": f"{api.HOST}:{new.http_port}"})
    assert added.status in (200, 201), added
    clusters.eventually("replica 1 knows the member", lambda: 4 in members(cluster[1]))
    status, found, _ = ask(cluster[1])
    assert status == WARNING and "not_a_voter" in found
    assert "callsign member remove 4" in found["not_a_voter"]["advice"]
    assert f"join = 1={cluster[1].peer_address}," in found["not_a_voter"]["advice"]


def test_a_replica_that_was_started_and_never_added(folder):
    with Grown(folder) as cluster:
        cluster.start().wait_ready()
        new = cluster.another(4, [cluster[1], cluster[2]])
        new.start()
        clusters.eventually("it knows why", lambda: "as a member" in new.state().get("why", ""))
        assert new.state()["details"]["peer_address"] == new.peer_address
        status, found, _ = ask(new)
        assert status == BROKEN and set(found) == {"no_leader"}
        assert found["no_leader"]["command"].startswith("callsign member add 4 ")
        assert put_member(cluster[1], new).status == 200
        clusters.eventually("it is one", new.is_ready)
