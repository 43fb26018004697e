"""The data directories and backups of all releases (tests/stored) keep their contents."""

import json
import pathlib
import re

import cluster as clusters
import pytest
import release
import stored
import watch
from command import DONE, callsign

REPLAY = clusters.BUILD / "tests" / "lib" / "replay"
ARCHIVES_BYTES_MAX = 3_000_000
JUMP = 500_000_000  # of the revision, by which clients notice a loss of data
# A node has fewer names after a recovery, because it has lost its locks.
RECOVERED = (*stored.RESTORED, "names")

each_release = pytest.mark.parametrize("version", stored.releases())


def replay(scene: pathlib.Path, replica: pathlib.Path) -> None:
    """The state after each write is the one that the release had."""
    done = clusters.run(REPLAY, replica / "raft")
    assert done.returncode == 0, f"{replica}: {done.stderr}"
    replayed = {int(index): rest for index, *rest in map(str.split, done.stdout.splitlines())}
    steps = json.loads((scene / "record.json").read_text())["steps"]
    steps = [step for step in steps if step[0] >= min(replayed)]  # the others are in the snapshot
    assert steps
    previous = min(replayed) - 1
    for index, digest, code in steps:
        assert replayed[index][0] == digest, f"{replica}, entry {index}"
        codes = {replayed[entry][1] for entry in range(previous + 1, index + 1)}
        # The response to a refused batch may have the code of the operation.
        if code is not None and "batch_refused" not in codes:
            assert code in codes, f"{replica}, entry {index}"
        previous = index


def start(scene: stored.Scene, new_cluster, count: int = 1, flags=()) -> clusters.Cluster:
    return stored.wait_upgraded(scene.adopt(new_cluster(count, flags)).start())


def check_contents(scene: stored.Scene, replica: clusters.Replica) -> None:
    """Retried writes get their first responses, and change nothing."""
    stored.check_responses(replica, scene.record["writes"])
    stored.check_responses(replica, scene.record["reads"])
    assert scene.record["identity"] in (None, replica.state()["identity"])


def check_events(scene: stored.Scene, replica: clusters.Replica) -> None:
    watched = scene.record["events"]
    with watch.Stream(replica.http_port, watched["query"], watched["after"],
                      access=replica.access) as stream:
        for recorded in watched["events"]:
            event = next(stream)
            assert [event.kind, event.id] == recorded


def pass_locks_on(scene: stored.Scene, replica: clusters.Replica) -> None:
    """Each waiter gets the lock in its turn, with a higher token."""
    def change(queue: dict, verb: str, node_id: int, query: str = "") -> dict:
        body = {"node_id": node_id, verb: [{"name": queue["name"], "process_id": 1}]}
        response = replica.ask("POST", f"/api/locks?env_id={queue['env_id']}{query}", body)
        assert response.status == 200, response
        return response.json()[verb][0]

    token = replica.state()["revision"]
    for queue in scene.record["queues"]:
        query = f"&incarnation={queue['incarnation']}"
        assert change(queue, "release", queue["node_id"], query)["released"]
        for waiter in queue["waiters"]:
            granted = change(queue, "acquire", waiter, "&wait=5")
            assert granted["state"] == "held" and granted["token"] > token
            token = granted["token"]
            assert change(queue, "release", waiter)["released"]


def confirm_claim(scene: stored.Scene, replica: clusters.Replica) -> None:
    claim_id = next(write["response"]["body"]["claim_id"] for write in scene.record["writes"]
                    if write["request"]["target"].startswith("/api/claims?"))
    confirmed = replica.ask("POST", f"/api/claims/{claim_id}/confirm", {"process_id": 5})
    assert (confirmed.status, confirmed.json()["name"]) == (201, "open")


def test_each_release_has_a_small_archive():
    assert release.VERSION in stored.releases()
    assert stored.releases()[0] == "0.1.0"
    assert sum(stored.archive_of(v).stat().st_size for v in stored.releases()) < ARCHIVES_BYTES_MAX


@each_release
def test_each_log_replays_to_the_digests_of_its_release(version, folder):
    stored.unpack(version, folder)
    logs = sorted(folder.glob("**/raft"))
    assert len(logs) >= 7
    for log in logs:
        replay(next(path for path in log.parents if (path / "record.json").exists()), log.parent)


@each_release
def test_a_snapshot_and_its_tail_start(version, folder, new_cluster):
    scene = stored.Scene(version, "snapshot", folder)
    assert list(scene.path.glob("replica-1/raft/snap-*"))
    replica = start(scene, new_cluster)[1]
    check_contents(scene, replica)
    pass_locks_on(scene, replica)
    confirm_claim(scene, replica)


@pytest.mark.parametrize("version, name", [
    *((version, "log") for version in stored.releases()),
    *((version, "upgraded") for version in stored.releases()[1:])])
def test_a_log_starts_and_becomes_a_snapshot(version, name, folder, new_cluster):
    scene = stored.Scene(version, name, folder)
    assert not list(scene.path.glob("replica-1/raft/snap-*"))
    cluster = start(scene, new_cluster, flags=["--snapshot-threshold", "10"])
    replica = cluster[1]
    check_events(scene, replica)
    check_contents(scene, replica)
    clusters.eventually("a snapshot", lambda: replica.metric("callsign_snapshots_taken_total") > 0)
    replica.restart()
    cluster.wait_ready()
    check_contents(scene, replica)


@each_release
def test_three_replicas_start_together(version, folder, new_cluster):
    scene = stored.Scene(version, "three", folder)
    cluster = start(scene, new_cluster, 3)
    for replica in cluster:
        check_contents(scene, replica)
    follower = cluster.followers()[0]
    pass_locks_on(scene, follower)
    confirm_claim(scene, follower)
    cluster.wait_same()


@each_release
def test_a_backup_is_restored(version, folder, new_cluster):
    """The cluster keeps its own identity and level, whether the backup has others or none."""
    scene = stored.Scene(version, "backup", folder)
    file = scene.path / "backup"
    inspected = json.loads(callsign("snapshot", "inspect", file, "--json").stdout)
    assert stored.differences(inspected, scene.record["inspected"], ("file",)) == []
    assert inspected["level"] == scene.record["level"]
    assert (inspected["identity"] is None) == (version == "0.1.0")

    cluster = new_cluster(1)
    replica = cluster[1]
    replica.wrapper = scene.clock()
    before = stored.wait_upgraded(cluster.start())[1].state()
    done = callsign("snapshot", "restore", file, endpoints=cluster)
    assert done.returncode == DONE, done.stderr
    after = replica.state()
    assert (after["identity"], after["level"]) == (before["identity"], before["level"])
    assert after["revision"] > inspected["revision"] + JUMP
    # The restore ends the holders of singletons, at another time than in the release.
    stored.check_responses(replica, scene.record["reads"], (*stored.RESTORED, "since", "end"))


def recover(replica: clusters.Replica) -> str:
    daemon = len(replica.wrapper) + 1
    done = clusters.run(*replica.command()[:daemon], "recover", *replica.command()[daemon:])
    assert done.returncode == 0, done.stderr
    return done.stdout


def plain_reads(scene: stored.Scene) -> list[dict]:
    """The lists of nodes, of values, and of names in environments without locks."""
    targets = [read["request"]["target"] for read in scene.record["reads"]]
    locked = set(re.findall(r"/api/locks\?(env_id=\d+)", " ".join(targets)))
    lists = [(read, re.match(r"/api/(nodes|values|registry)\?([^&]*)", read["request"]["target"]))
             for read in scene.record["reads"]]
    return [read for read, found in lists
            if found and (found[1] != "registry" or found[2] not in locked)]


@each_release
def test_one_of_three_is_recovered(version, folder, new_cluster):
    """Names and values get a new revision, and no lock stays held."""
    scene = stored.Scene(version, "three", folder)
    cluster = scene.adopt(new_cluster(3))
    survivor = cluster[2]
    assert "this is a recovery" in recover(survivor)
    survivor.start()
    stored.wait_upgraded(cluster)
    assert scene.record["identity"] in (None, survivor.state()["identity"])
    reads = plain_reads(scene)
    stored.check_responses(survivor, reads, RECOVERED)
    for read in reads:
        page = survivor.ask("GET", read["request"]["target"]).json()
        for item in page.get("entries", []) + page.get("values", []):
            assert item["revision"] > read["response"]["body"]["revision"] + JUMP
    for queue in scene.record["queues"]:
        listed = survivor.ask("GET", f"/api/locks?env_id={queue['env_id']}&name={queue['name']}")
        assert "held" not in [ticket["state"] for ticket in listed.json()["locks"]]
    pass_locks_on(scene, survivor)


@pytest.mark.parametrize("version", ["0.2.0", stored.releases()[-1]])
def test_a_copy_is_recognized_while_the_original_runs(version, folder, new_cluster):
    scene = stored.Scene(version, "three", folder)
    cluster = scene.adopt(new_cluster(3))
    cluster[1].start()
    cluster[2].start()
    cluster.wait_ready()
    copy = cluster[3]
    assert "this is a separate cluster" in recover(copy)
    copy.start()
    copy.wait_ready()
    assert copy.state()["identity"] != scene.record["identity"]
    assert copy.ask("GET", f"/api/registry/a?cluster={scene.record['identity']}").status == 421
    stored.check_responses(copy, plain_reads(scene), RECOVERED)
