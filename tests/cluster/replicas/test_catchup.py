"""Replicas that catch up through a slow link, and what the operator sees of it."""

import contextlib
import json
import os
import re
import shutil

import api
import cluster as clusters
import faults
import links
from cluster import LONG_WAIT_S, eventually
from helpers import doctor
from helpers.catchup import FREQUENT_SNAPSHOTS, LARGE, SLOW, VALUE_BYTES, transfer, write_values
from helpers.openapi import validate


def await_progress(replica):
    before = transfer(replica).get("done_bytes", 0)
    eventually("the transfer advances", lambda: transfer(replica).get("done_bytes", 0) > before)


def codes(diagnosis):
    """On a loaded machine, any disk may seem slow."""
    return {finding["code"] for finding in diagnosis["findings"]} - {"disk_slow"}


def await_finding(replica, code):
    eventually(f"doctor reports only {code}", lambda: codes(doctor.ask(replica)[2]) == {code})


def status(replica):
    return clusters.run(clusters.COMMAND, "status", "--headers", "--endpoint",
                        doctor.url(replica)).stdout


def test_an_empty_replica_gets_one_snapshot_and_shows_its_progress(new_scene):
    scene = new_scene(FREQUENT_SNAPSHOTS)
    leader, away = scene.leader, scene.away
    scene.replace_behind_slow_link()
    with scene.writing(10):
        for replica in leader, away:
            scene.await_event(replica, "catchup_began")  # a slow leader may still be preparing
            await_progress(replica)
            validate(replica.state(), {"$ref": "#/components/schemas/Cluster"})
            assert 0 < scene.gauge(replica, "done_bytes") < scene.gauge(replica, "size_bytes")
            assert re.search(rf"replica {away.id} receives a snapshot: \S+ of 16\.\d MB \(\d+%\)",
                             status(replica))
        scene.await_snapshots(3)
        await_finding(leader, "replica_catching_up")
        assert away.ask("GET", "/livez").status == 200
        assert not away.is_ready()
        scene.link.rate = None
        away.wait_ready()
    scene.check_caught_up()
    for replica in leader, away:
        scene.await_event(replica, "catchup_ended", "result=done")
    assert leader.metric("callsign_snapshots_sent_total") == 1
    assert away.metric("callsign_snapshots_restored_total") == 1
    assert scene.link.delivered_bytes < 1.2 * LARGE * VALUE_BYTES


def test_a_short_absence_costs_only_the_missed_bytes(new_scene):
    scene = new_scene()
    write_values(scene.leader, 100)
    scene.cluster.wait_same()
    scene.away.kill()
    write_values(scene.leader, 500, 8000, "missed")
    assert not transfer(scene.leader)
    assert "event=catchup" not in scene.leader.log
    scene.link.rate = 10 * SLOW
    scene.link.delivered_bytes = 0
    scene.away.start()
    with scene.writing(10):
        scene.away.wait_ready()
    scene.check_caught_up()
    assert scene.leader.metric("callsign_snapshots_sent_total") == 0
    assert scene.link.delivered_bytes < 1.25 * 500 * 8000


def test_a_link_that_is_slower_than_the_writes_is_reported(new_scene):
    scene = new_scene(FREQUENT_SNAPSHOTS)
    leader = scene.leader
    scene.replace_behind_slow_link()
    with scene.writing(VALUE_BYTES):
        scene.await_event(leader, "catchup_too_slow")
        scene.await_event(leader, "catchup_progress")
        assert leader.state()["code"] == "member_too_slow"
        assert leader.is_ready()
        assert scene.gauge(leader, "too_slow") == 1
        assert "; it cannot catch up" in status(leader)
        await_finding(leader, "replica_too_slow")
        scene.link.rate = None
        scene.away.wait_ready(LONG_WAIT_S)
    scene.check_caught_up()
    assert leader.metric("callsign_snapshots_sent_total") == 1


def test_a_leader_replaces_its_damaged_snapshot(new_scene):
    """The majority needs the follower, so no commit causes a snapshot."""
    scene = new_scene(FREQUENT_SNAPSHOTS)
    leader, other = scene.leader, scene.cluster.followers()[1]
    scene.away.kill()
    scene.await_snapshots(2)
    scene.await_rest()
    for file in faults.snapshots(leader):
        faults.flip(file, file.stat().st_size // 2)
    scene.away.start()
    eventually("the leader logs it", lambda: faults.events(leader.log, "snapshot_unreadable"))
    assert "snap-" in faults.events(leader.log, "snapshot_unreadable")[0]
    other.kill()
    scene.away.wait_ready()
    write_values(leader, 1, prefix="after")
    other.start()
    scene.check_caught_up()
    leader.kill()
    leader.start()
    scene.cluster.wait_healthy().wait_same()


def test_a_leader_that_cannot_read_any_snapshot_says_so(new_scene):
    scene = new_scene(FREQUENT_SNAPSHOTS)
    leader = scene.leader
    scene.away.kill()
    scene.await_snapshots(2)
    with faults.injected(leader, "pread64", "error=EIO"):
        scene.away.start()
        scene.await_event(leader, "catchup_blocked")
        validate(leader.state(), {"$ref": "#/components/schemas/Cluster"})
        assert transfer(leader)["cause"] == "snapshot_unreadable"
        assert "check the leader's disk" in leader.state()["why"]
        findings = json.dumps(doctor.ask(leader)[2]["findings"])
        assert "the leader cannot read its snapshot" in findings
        assert "faster link" not in findings
    scene.away.wait_ready(LONG_WAIT_S)
    scene.check_caught_up()


def test_a_snapshot_that_does_not_fit_is_logged_and_repeated(new_cluster):
    cluster = new_cluster(1, ["--disk-low-mib", "1", "--snapshot-log-mib", "45"])
    replica = cluster[1]

    def write_until_it_fails():
        answer = replica.ask("PUT", "/api/values/more", os.urandom(VALUE_BYTES))
        assert answer.status in (200, 201) or answer.code == "disk_low"  # during an attempt
        return faults.events(replica.log, "snapshot_failed")

    with faults.disks([replica], mib=240) as disks:
        cluster.start().wait_ready()
        write_values(replica, 1400)
        # The rest has room for two new segments, and for the two without which writes are refused.
        filler = disks[1].folder / "filler"
        with filler.open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(filler).free - (36 << 20))
        eventually("an attempt", write_until_it_fails)
        eventually("two attempts", lambda: len(faults.events(replica.log, "snapshot_failed")) > 1)
        first, second = faults.events(replica.log, "snapshot_failed")[:2]
        assert "No space left on device" in first
        assert "retry_ms=1000" in first
        assert "retry_ms=2000" in second
        assert replica.metric("callsign_snapshots_taken_total") == 0
        assert replica.metric("callsign_snapshot_bytes") == 0
        filler.unlink()
        eventually("a snapshot", lambda: replica.metric("callsign_snapshots_taken_total") == 1)
        assert len(faults.snapshots(replica)) == 1


def test_a_receiver_that_dies_is_reported_as_down(new_scene):
    scene = new_scene(FREQUENT_SNAPSHOTS)
    scene.replace_behind_slow_link()
    scene.await_event(scene.leader, "catchup_began")
    scene.away.kill()
    scene.await_event(scene.leader, "catchup_ended", "result=interrupted")
    assert not transfer(scene.leader)
    assert scene.leader.state()["code"] == "member_unreachable"
    scene.link.rate = None
    scene.away.start()
    scene.check_caught_up()


def test_a_receiver_is_refused_as_the_leader(new_scene):
    scene = new_scene(FREQUENT_SNAPSHOTS)
    other = scene.cluster.followers()[1]
    scene.replace_behind_slow_link()
    scene.await_event(scene.leader, "catchup_began")
    await_progress(scene.leader)
    for replica in scene.leader, other:
        answer = replica.ask("POST", "/api/cluster/transfer-leader", {"to": scene.away.id})
        assert answer.code == "transfer_failed"
        assert b"is receiving a snapshot" in answer.body
    scene.link.rate = None
    scene.check_caught_up()
    scene.cluster.lead(scene.away)


def test_no_removal_makes_the_majority_depend_on_a_receiver(new_scene):
    scene = new_scene(FREQUENT_SNAPSHOTS)
    leader, other = scene.leader, scene.cluster.followers()[1]
    scene.replace_behind_slow_link()
    scene.await_event(leader, "catchup_progress")
    for replica in other, leader:
        answer = leader.ask("DELETE", f"/api/cluster/members/{replica.id}")
        assert answer.code == "would_lose_quorum"
        assert b"is receiving a snapshot" in answer.body
    write_values(leader, 1)
    assert leader.ask("DELETE", f"/api/cluster/members/{scene.away.id}").status == 200


def test_no_change_depends_on_a_receiver_of_entries(new_scene):
    scene = new_scene()
    leader, other = scene.leader, scene.cluster.followers()[1]
    scene.away.kill()
    write_values(leader, LARGE)
    scene.link.rate = SLOW
    scene.away.start()
    await_progress(leader)
    reason = f"replica {scene.away.id} still lacks entries".encode()
    for asked, removed in (leader, other), (other, leader):
        answer = asked.ask("DELETE", f"/api/cluster/members/{removed.id}")
        assert answer.code == "would_lose_quorum"
        assert reason in answer.body
    answer = leader.ask("POST", "/api/cluster/transfer-leader", {"to": scene.away.id})
    assert answer.code == "transfer_failed"
    assert reason in answer.body
    write_values(leader, 1)
    assert leader.metric("callsign_snapshots_sent_total") == 0
    scene.link.rate = None
    scene.check_caught_up()
    with scene.writing(VALUE_BYTES):
        assert leader.ask("DELETE", f"/api/cluster/members/{other.id}").status == 200


def test_a_host_joins_through_a_slow_link(new_managed):
    """Until it has the snapshot, the host knows neither the members nor the tokens."""
    cluster = new_managed(flags=FREQUENT_SNAPSHOTS).init()
    write_values(cluster[1], LARGE)
    invitation, host = cluster.invite(), cluster.new_host()
    assert host.prepare("join", invitation).returncode == 0
    host.flags += ["--peer", f"{links.BEHIND}:{host.peer_port}",
                   "--advertise-peer", host.peer_address]
    link = links.Link((api.HOST, host.peer_port), (links.BEHIND, host.peer_port))
    with contextlib.closing(link):
        link.rate = SLOW
        host.start()
        eventually("the host logs its progress", lambda: host.events("catchup_progress"),
                   LONG_WAIT_S)
        diagnosis = json.loads(cluster.run("doctor", "--json").stdout)
        assert codes(diagnosis) == {"replica_catching_up", "single_voter"}
        link.rate = None
        eventually("the host votes", lambda: cluster.roles().get(host.id) == "voter")
        assert cluster[1].metric("callsign_snapshots_sent_total") == 1
