"""The batch operations check_prefix and unset_prefix on real daemons.

tests/unit/raft_fsm/test_values_range.c compares their results with a model.
"""

import json
import os
import threading

import pytest

import certs
import cluster as clusters
import watch
from helpers.upgrades import wait_switched
from helpers.values import FULL, batch, set_op, start, write

pytestmark = pytest.mark.essential

PREFIX_MAX = 10_000


def check(prefix, count=0, max_revision=0):
    return {"op": "check_prefix", "prefix": prefix, "count": count, "max_revision": max_revision}


def unset(prefix, **more):
    return {"op": "unset_prefix", "prefix": prefix, **more}


def numbered(prefix, count=PREFIX_MAX):
    return [f"{prefix}{number:05}" for number in range(count)]


def fill(replica, keys):
    """Sets the keys, and returns the last revision."""
    with replica.api() as client:
        for at in range(0, len(keys), 120):
            ops = [set_op(key, b"x") for key in keys[at:at + 120]]
            revision = client.request("POST", "/api/batch", {"ops": ops}).json()["revision"]
    return revision


def removed(answer):
    assert answer.status == 200, answer
    return [result.get("removed") for result in answer.json()["results"]]


def refusal(answer):
    assert answer.code == "batch_refused", answer
    return answer.json()["reason"], answer.json()["index"]


def test_operations_see_each_other(shared):
    follower = shared.followers()[0]
    revision = fill(follower, ["t/a", "t/b", "t/b#note", "t/c", "t/d", "t0"])
    for wrong in (check("t/", 4, revision), check("t/", 5, revision - 1)):
        assert refusal(batch(follower, unset("t0"), wrong)) == ("precondition_failed", 1)
    done = batch(follower, check("t/", 5, revision), set_op("t/c#note", b""),
                 unset("t/", keep_linked="#"), unset("t/", limit=2) | {"from": "t/b#"},
                 set_op("t/a", b"") | {"if_absent": True}, unset("none"))
    assert removed(done) == [None, None, 2, 2, None, 0]
    listed = follower.ask("GET", "/api/values?prefix=t").json()["values"]
    assert [value["key"] for value in listed] == ["t/a", "t/b", "t/c#note", "t0"]
    changes = follower.ask("GET", "/api/history?name=t/d&values=true").json()["changes"]
    assert [change["event"] for change in changes] == ["set", "unset"]
    shared.wait_same()


@pytest.mark.parametrize("op", [
    {"op": "unset_prefix"}, {"op": "check_prefix", "prefix": "", "count": 0}, unset(None),
    unset("a\0"), unset("a" * 1025), unset("", key="a"), unset("", count=1), unset("", limit=0),
    unset("", limit=PREFIX_MAX + 1), unset("", keep_linked=""), unset("", keep_linked="a" * 65),
    unset("", if_revision=1), unset("", lock="a"), unset("") | {"from": 1}, check("", -1),
    check("") | {"limit": 1}])
def test_malformed_operations_are_refused(shared, op):
    assert batch(shared[1], op).status == 400


def test_the_longest_strings_are_accepted(shared):
    longest = unset("a" * 1024, keep_linked="b" * 64) | {"from": "c" * 1024}
    assert removed(batch(shared[1], longest)) == [0]
    assert batch(shared[1], *[longest] * 128).status == 413


def test_other_operations_ignore_the_members_of_a_range(shared):
    assert batch(shared[1], set_op("ignores", b"") | {"count": "a", "from": []}).status == 200


def test_results_are_kept_in_snapshots(new_cluster):
    cluster = start(new_cluster, 3, ["--snapshot-threshold", "32", "--snapshot-trailing", "4"])
    behind, follower = cluster.followers()

    def send(replica, key, op):
        return replica.ask("POST", "/api/batch", {"ops": [op]}, {"Idempotency-Key": key})
    behind.kill()
    fill(follower, numbered("a/", PREFIX_MAX + 1))
    assert refusal(send(follower, "all", unset(""))) == ("prefix_too_large", 0)
    assert removed(send(follower, "some", unset("", limit=PREFIX_MAX))) == [PREFIX_MAX]
    for number in range(100):
        write(follower, number, b"later")
    behind.start()
    cluster.wait_ready().wait_same()
    cluster.lead(behind)
    assert refusal(send(behind, "all", unset(""))) == ("prefix_too_large", 0)
    assert removed(send(behind, "some", unset("", limit=PREFIX_MAX))) == [PREFIX_MAX]
    assert send(behind, "some", unset("", limit=1)).status == 422
    assert removed(batch(behind, unset(""))) == [101]


def test_the_quota_counts_the_net_result(new_cluster):
    replica = start(new_cluster, flags=["--values-max-mib", "1"])[1]
    for key in numbered("", 31):
        write(replica, key, FULL)
    two = [set_op("a", FULL), set_op("b", FULL)]
    assert refusal(batch(replica, *two, unset("0", limit=1))) == ("values_full", 0)
    assert removed(batch(replica, *two, unset("0", limit=2))) == [None, None, 2]


def test_bindings_and_guards_apply(new_cluster, folder):
    def bearer(*words):
        token = certs.new_token(clusters.DAEMON, folder / "tokens", *words)
        return {"Authorization": f"Bearer {token}"}

    def send(token, *ops):
        return replica.ask("POST", "/api/batch", {"ops": ops}, token)
    reader = bearer("reader", "read")
    tenant = bearer("tenant", "write", "env=7")
    holder = bearer("holder", "write", "node=1")
    rival = bearer("rival", "write", "node=2")
    replica = new_cluster(1, ["--tokens", str(folder / "tokens")]).start()[1]
    replica.wait_ready()
    assert write(replica, "a?env_id=7", b"x", tenant).status == 201
    for token in (reader, tenant, holder):
        assert send(token, unset("")).status == 403
    assert send(tenant, check("")).status == 403
    assert send(holder, check("")).status == 200
    assert replica.ask("PUT", "/api/nodes/1", {"ttl_ms": 600_000}, holder).status == 200
    wanted = {"node_id": 1, "acquire": [{"name": "job", "process_id": 1}]}
    granted = replica.ask("POST", "/api/locks", wanted, holder).json()["acquire"][0]
    guard = {"op": "guard", "name": "job", "token": granted["token"]}
    assert send(holder, guard, set_op("job", b"")).status == 200
    assert refusal(send(rival, unset(""), guard)) == ("lock_not_held", 1)
    assert removed(send(holder, unset(""), guard)) == [1, None]
    assert removed(send(tenant, unset("", env_id=7))) == [1]


def test_streams_and_the_audit_log_get_every_unset(new_cluster, folder):
    replica = start(new_cluster, flags=["--audit-log", str(folder / "audit")])[1]
    keys = numbered("a/" + "k" * 1000)
    before = fill(replica, keys + numbered("b/", 100))

    def follow():
        return watch.Stream(replica.http_port, "prefix=a/&values=true", after=before)
    with follow() as live:
        revision = batch(replica, unset("a/"), unset("b/")).json()["revision"]
        write(replica, "a/last", b"x")
        with follow() as resumed:
            for stream in (live, resumed):
                *events, _ = stream.until("set")
                assert [event.data["key"] for event in events] == keys
                assert {(e.kind, e.data["revision"]) for e in events} == {("unset", revision)}
                assert [event.id for event in events] == [None] * (PREFIX_MAX - 1) + [revision]
    assert read_audited_unsets(folder / "audit") == keys + numbered("b/", 100)


def read_audited_unsets(path):
    """Returns the keys that were removed before a/last was set."""
    clusters.eventually("the audit log is complete", lambda: b"a/last" in path.read_bytes())
    lines = map(json.loads, path.read_text().splitlines()[:-1])
    return [line["key"] for line in lines if line["event"] == "unset"]


def remove_more_than_the_history(replica) -> list[str]:
    """Sets values and removes them. Returns their keys."""
    keys = [f"a/{number:06}" for number in range(12 * PREFIX_MAX)]
    fill(replica, keys)
    for _ in range(3):
        assert removed(batch(replica, *[unset("a/", limit=PREFIX_MAX)] * 4)) == [PREFIX_MAX] * 4
    return keys


def test_the_audit_log_of_a_follower_may_fall_behind_a_removal_and_a_restore(new_cluster, folder):
    os.mkfifo(folder / "pipe")
    cluster = new_cluster(3)
    cluster[2].flags += ["--audit-log", str(folder / "pipe")]
    wait_switched(cluster.start().wait_ready())
    cluster.lead(cluster[1])
    backup = cluster[1].ask("GET", "/api/snapshot").body
    keys = remove_more_than_the_history(cluster[1])
    assert cluster[1].ask("PUT", "/api/snapshot", backup).status == 200
    write(cluster[1], "a/last", b"x")
    cluster.wait_same()
    expected = [(event, key) for event in ("set", "unset") for key in keys]
    with open(folder / "pipe", encoding="utf-8") as pipe:
        for change in [*expected, ("restore", None), ("set", "a/last")]:
            line = json.loads(pipe.readline())
            assert (line["event"], line.get("key")) == change


def test_the_audit_log_gets_a_removal_that_a_restart_applies_again(new_cluster, folder):
    cluster = start(new_cluster)
    keys = remove_more_than_the_history(cluster[1])
    cluster[1].kill()
    cluster[1].flags += ["--audit-log", str(folder / "audit")]
    cluster.start().wait_ready()
    write(cluster[1], "a/last", b"x")
    assert cluster[1].terminate() == 0
    assert read_audited_unsets(folder / "audit") == keys


def test_no_reset_follows_a_part_of_a_revision(new_cluster):
    replica = start(new_cluster)[1]
    keys = numbered("a/" + "\x01" * 500, 5000)  # their events are too long for the sockets' buffers
    before = fill(replica, [*keys, "b/old"])

    def follow(prefix: str) -> watch.Stream:
        return watch.Stream(replica.http_port, f"prefix={prefix}&values=true", after=before)
    with follow("a/") as slow:
        for prefix in ("a/", "b/"):
            assert batch(replica, unset(prefix), set_op(f"{prefix}new", b"x")).status == 200
        assert next(slow).kind == "unset"
        for _ in range(1100):  # the replica forgets the contents of the new values
            write(replica, "large", FULL)
        for event in slow:
            assert (event.kind, event.id) == ("unset", None)
    for prefix in ("a/", "b/"):
        with follow(prefix) as resumed:
            assert [event.kind for event in resumed.until("synced")] == ["reset", "set", "synced"]


def test_a_log_entry_has_few_large_operations(new_cluster):
    replica = start(new_cluster)[1]
    revision = fill(replica, numbered("a/"))
    ops = [check("a/", PREFIX_MAX, revision)] * 5
    answers = []

    def send():
        # Large writes of one client wait for each other, and are refused if that takes too long.
        answer = batch(replica, *ops)
        answers.append(answer)
        return answer.code != "overloaded"

    threads = [threading.Thread(target=clusters.eventually,
                                args=("the batch is started", send, clusters.LONG_WAIT_S))
               for _ in range(100)]
    before = replica.state()["commit_index"]
    replica.pause()
    for thread in threads:
        thread.start()
    replica.resume()
    for thread in threads:
        thread.join()
    refusals = [refusal(answer) for answer in answers if answer.code != "overloaded"]
    assert refusals == [("prefix_too_large", 4)] * 100
    assert replica.state()["commit_index"] >= before + 100
