"""Who changed a name, when and why: /api/history, the events, and the audit log."""

import json
import os
import signal

import pytest

import cluster as clusters
import watch
from command import DONE, callsign
from helpers.changes import history, lines
from helpers.incarnations import begin, put
from helpers.upgrades import wait_switched
from managed import now


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    with clusters.Cluster(tmp_path_factory.mktemp("history")).secure() as cluster:
        wait_switched(cluster.start().wait_ready())
        yield cluster


def story(cluster, name, query=""):
    """(event, cause, by) of each change. All replicas must agree, also on the times."""
    first, *others = [history(replica, name, query)["changes"] for replica in cluster]
    assert all(other == first for other in others)
    return [(c["event"], c["cause"], c.get("by")) for c in first]


def test_requests(secured):
    began = now()
    with watch.Stream(secured[3].http_port, "name=a", access=secured[3].access) as stream:
        stream.until("synced")
        with secured[1].api() as one, secured[2].api() as two:
            assert [one.put("a", 1, 2).status, two.remove("a").status] == [201, 200]
        events = [next(stream).data, next(stream).data]
    assert story(secured, "a") == [("put", "request", "test"), ("remove", "request", "test")]
    changes = history(secured[1], "a")["changes"]
    assert began <= changes[0]["time"] <= changes[1]["time"] <= now()
    for event, change in zip(events, changes, strict=True):
        assert all(event[member] == change[member] for member in ("time", "cause", "by"))
    last = history(secured[1], "a", "&limit=1")
    assert (last["changes"], last["omitted"], last["since"]["revision"]) == (changes[1:], 1, 0)


def test_an_expired_lease(secured):
    incarnation = begin(secured[1], 700, ttl_ms=60000).json()["incarnation"]
    assert put(secured[2], "leased", 700, incarnation).status == 201
    assert secured[1].ask("PUT", f"/api/nodes/700?incarnation={incarnation}",
                          {"ttl_ms": 1000}).status == 200
    clusters.eventually("the expiry", lambda: len(history(secured[1], "leased")["changes"]) == 2)
    assert story(secured, "leased")[1] == ("remove", "lease_expired", None)


def test_a_new_incarnation(secured):
    assert put(secured[2], "old", 701, begin(secured[1], 701).json()["incarnation"]).status == 201
    begin(secured[3], 701)
    assert story(secured, "old")[1:] == [("remove", "new_incarnation", "test")]


def test_a_removed_environment(secured):
    with secured[1].api() as a:
        assert a.put("a", 1, 2, env_id=9).status == 201
    assert secured[2].ask("DELETE", "/api/environments/9").status == 200
    assert story(secured, "a", "&env_id=9")[1:] == [("remove", "environment_removed", "test")]


def test_a_repeated_request_has_one_change(secured):
    for replica in secured:
        with replica.api() as a:
            assert a.put("keyed", 1, 2, {"Idempotency-Key": "once"}).status == 201
    assert len(story(secured, "keyed")) == 1


def test_a_restore_begins_the_history(managed):
    managed.output("put", "a", "1", "2")
    managed.output("snapshot", "save", managed.folder / "backup")
    managed.output("snapshot", "restore", managed.folder / "backup", "--replace")
    found = managed.json("history", "a")
    assert found["changes"] == [] and found["since"]["revision"] == found["revision"]
    assert (found["since"]["cause"], found["since"]["by"]) == ("restore", "admin")
    assert "restore" in managed.run("history", "a").stderr
    logs = "".join(host.log for host in managed)
    assert all(route in logs for route in ("/api/cluster/invitations", "/api/cluster/join"))


def test_the_end_of_a_node_whose_name_is_older_than_the_history(new_cluster):
    cluster = new_cluster(1, ["--snapshot-threshold", "8", "--snapshot-trailing", "2"])
    replica = cluster.start().wait_ready()[1]
    assert put(replica, "old", 5, begin(replica, 5).json()["incarnation"]).status == 201
    with replica.api() as a:
        for process_id in range(40):
            a.put("other", 1, process_id)
    assert replica.terminate() == 0
    cluster.start().wait_ready()
    assert replica.ask("DELETE", "/api/nodes/5").status == 200
    found = history(replica, "old")
    assert found["since"]["revision"] > 2
    assert [(c["event"], c["node_id"]) for c in found["changes"]] == [("remove", 5)]
    done = callsign("history", "old", endpoints=cluster)
    assert done.returncode == DONE and "\tremove\t5\t1\trequest" in done.stdout
    assert "reaches back" in done.stderr


# --- The audit log ---


def write(replica, first, last):
    with replica.api() as a:
        for process_id in range(first, last + 1):
            assert a.put('a "name"\n', 1, process_id).status in (200, 201)


def wait_logged(path, revision):
    clusters.eventually(f"revision {revision} is logged",
                        lambda: any(line["revision"] == revision for line in lines(path)))


def test_each_change_is_logged_once_across_a_restart_and_a_rename(new_cluster, folder):
    path = folder / "audit"
    cluster = new_cluster(1, ["--audit-log", str(path)]).secure().start().wait_ready()
    wait_switched(cluster)
    write(cluster[1], 1, 20)
    cluster[1].kill()
    write(cluster.start().wait_ready()[1], 21, 40)
    wait_logged(path, 40)
    path.rename(folder / "audit.1")
    cluster[1].signal(signal.SIGHUP)
    clusters.eventually("the new file", path.exists)
    write(cluster[1], 41, 50)
    assert cluster[1].terminate() == 0
    logged = lines(folder / "audit.1") + lines(path)
    assert [line["revision"] for line in logged] == list(range(1, 51))
    assert {(line["event"], line["name"], line["by"]) for line in logged} == {
        ("put", 'a "name"\n', "test")}


def test_a_log_that_is_not_read_gets_a_gap_and_delays_no_write(new_cluster, folder):
    os.mkfifo(folder / "pipe")
    replica = new_cluster(1, ["--audit-log", str(folder / "pipe")]).start().wait_ready()[1]
    with replica.api() as a:
        for process_id in range(1, 1001):  # more than the history keeps for the log
            answer = a.request("POST", "/api/batch", {"ops": [
                {"op": "put", "name": f"{i:0500}", "node_id": 1, "process_id": process_id}
                for i in range(128)]})
            assert answer.status == 200, answer
    revision, gaps = 0, 0
    with open(folder / "pipe", encoding="utf-8") as pipe:
        while revision < 1000:
            line = json.loads(pipe.readline())
            gaps += line["event"] == "gap"
            assert line.get("after", line["revision"] - 1) in (revision - 1, revision)
            revision = line["revision"]
    assert gaps == 1 and "event=audit_log_failed" in replica.log
