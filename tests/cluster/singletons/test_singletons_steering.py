"""Moving, pausing and resuming singletons over HTTP."""

import pytest

import cluster as clusters
from cluster import eventually
from helpers.changes import history, lines
from helpers.lock_metrics import gauges
from helpers.locks import entry, queue
from helpers.openapi import check_answer
from helpers.singletons import SUCCESS, Job, ask, keys, listed, singleton, start, steer
from helpers.tokens import bearer, new_token
from helpers.upgrades import wait_switched


def line_up(replica, name, hosts):
    jobs = [Job(replica, host) for host in hosts]
    for job in jobs:
        job.acquire(name)
    return jobs


def operations(replica, name):
    check_answer("getHistory", "", replica.ask("GET", f"/api/history?name={name}"))
    return [(one["operation"], one.get("to"), one.get("reason"))
            for one in history(replica, name)["operations"]]


def test_a_move_happens_once_and_waits_for_the_holder(shared, follower, name):
    a, b, c = line_up(follower, name, "abc")
    token = entry(follower, name).json()["revision"]
    key = {"Idempotency-Key": "move-once"}
    moved = steer(follower, "move", name, key, to="c").json()
    assert moved == {"moved": True, "token": token, "to": {"node_id": c.id, "process_id": 1}}
    assert not steer(follower, "move", name).json()["moved"]
    item = singleton(follower, name)
    assert (item["state"], item["moving_to"]) == ("stopping", {"node_id": c.id, "host": "c"})
    guarded = f"/api/values/{name}?lock={name}&token={token}"
    assert follower.ask("PUT", guarded, b"checkpoint").status < 300

    a.finish(name, {"Callsign-Outcome": "stopped", "Callsign-Reason": "the name was removed"})
    for replica in shared:
        retry = steer(replica, "move", name, key, to="c")
        assert (retry.json(), retry.headers["Idempotent-Replayed"]) == (moved, "true")
    assert steer(follower, "move", name, key, to="b").status == 422
    assert not steer(follower, "move", name, token=token).json()["moved"]
    assert not steer(follower, "move", name, to="c").json()["moved"]
    assert queue(follower, name) == [(c.id, "held"), (b.id, "waiting")]
    item = singleton(follower, name)
    assert item["last_end"]["summary"] == "moved from a"
    assert item["holder"]["awaited"] and "moving_to" not in item
    assert operations(follower, name) == [("move", "c", None)]


def test_a_move_needs_a_holder_and_a_standby(follower, name):
    assert steer(follower, "move", name).code == "process_not_found"
    line_up(follower, name, "aa")
    assert steer(follower, "move", name, to="b").code == "no_standby"
    assert steer(follower, "move", name, elsewhere=True).code == "no_standby"
    assert singleton(follower, name)["state"] == "running"


def test_a_pause_lasts_until_it_is_resumed(follower, name):
    a, b = line_up(follower, name, "ab")
    key = {"Idempotency-Key": "pause-once"}
    assert keys(follower, name=name, paused="true") == []
    assert steer(follower, "pause", name, key, reason="migration").json() == {"changed": True}
    assert steer(follower, "pause", name).json() == {"changed": False}
    assert steer(follower, "move", name).code == "name_paused"
    assert singleton(follower, name)["state"] == "stopping"
    a.release(name)
    item = singleton(follower, name)
    assert (item["state"], item["pause"]["reason"]) == ("paused", "migration")
    assert item["last_end"]["summary"] == "paused on a (migration)"
    assert keys(follower, name=name, paused="true") == [(1, name)]
    assert gauges(follower, name)["paused"] == 1
    assert a.try_once(name)["code"] == "name_claimed"

    assert [steer(follower, "resume", name).json()["changed"] for _ in "ab"] == [True, False]
    assert steer(follower, "pause", name, key, reason="migration").json() == {"changed": True}
    assert queue(follower, name) == [(b.id, "held")]
    assert gauges(follower, name)["paused"] == 0
    assert operations(follower, name) == [("pause", None, "migration"), ("resume", None, None)]


def test_plain_entries_and_keys_of_the_gateway_are_refused(shared, follower, new_gateway, name):
    Job(follower).run(name, SUCCESS)
    entry(follower, name, "PUT", {"node_id": 987654, "process_id": 1})
    assert singleton(follower, name)["state"] == "registered"
    gateway = new_gateway(shared)
    session = gateway.session()
    for step in "held?acquire", "free?acquire", "free?release":
        assert gateway.put(f"{step}={session}", b"")
    for verb in "move", "pause":
        for refused in name, "held", "free", "\x1esweeper":
            assert steer(follower, verb, refused).code == "not_a_lock", (verb, refused)


@pytest.mark.parametrize(("verb", "more"), [
    ("move", {"to": ""}), ("move", {"to": "x" * 129}), ("move", {"to": "\0"}),
    ("move", {"token": 0}), ("move", {"host": "b"}), ("pause", {"reason": "x" * 121}),
    ("pause", {"reason": "a\n"}), ("pause", {"token": 1}), ("resume", {"env": 2})], ids=range(9))
def test_a_bad_body_is_refused(follower, name, verb, more):
    assert steer(follower, verb, name, **more).code == "bad_json"


def test_the_right_to_remove_the_name_is_needed(new_cluster, folder):
    def token(*words):
        return bearer(new_token(folder / "tokens", *words))

    team = token("team", "write", "env=7")
    others = token("reader", "read"), token("node", "write", "node=0"), token("x", "write", "env=1")
    replica = new_cluster(1, ["--tokens", str(folder / "tokens")]).start()[1]
    replica.wait_ready()
    eventually("the level", lambda: steer(replica, "pause", "a", team, env_id=7).status == 200)
    for verb in "move", "pause", "resume":
        assert [steer(replica, verb, "a", other, env_id=7).status for other in others] == [403] * 3
    assert listed(replica, headers=team, env_id=7)[0]["pause"]["by"] == "team"
    assert keys(replica, headers=others[2], all_envs="true", paused="true") == []


def test_pauses_are_limited_and_listed_without_records(new_cluster):
    replica = start(new_cluster)[1]
    names = [f"{number:04}" for number in range(1025)]
    with replica.api() as connection:
        statuses = [connection.request("POST", "/api/singletons/pause", {"name": name}).status
                    for name in names]
    paused = [(1, name) for name in names[:statuses.index(507)]]
    assert steer(replica, "pause", "more").code == "too_many_locks"
    assert steer(replica, "pause", "a", env_id=2).status == 200
    Job(replica).run("0005-free", SUCCESS)
    for _, name in paused[:3] + paused[5:9] + paused[-2:]:
        assert ask(replica, "DELETE", name=name).status == 200
    assert keys(replica, paused="true", limit=7) == paused
    assert keys(replica, all_envs="true", limit=7) == sorted([*paused, (1, "0005-free"), (2, "a")])
    eventually("the removal",
               lambda: "more" not in replica.ask("DELETE", "/api/environments/1").json())
    assert keys(replica, all_envs="true") == [*paused, (2, "a")]


def test_a_pause_survives_restarts_and_backups(new_cluster, folder):
    cluster = start(new_cluster, 1, "--snapshot-threshold", 8, "--snapshot-trailing", 2)
    replica = cluster[1]
    steer(replica, "pause", "a", reason="migration")
    before = singleton(replica, "a")
    applied = replica.state()["applied_index"]

    def is_in_snapshot():
        entry(replica, "other", "PUT", {"node_id": 1, "process_id": 1})
        return replica.metric("callsign_snapshot_index") > applied

    eventually("a snapshot", is_in_snapshot)
    assert replica.terminate() == 0
    cluster.start().wait_ready()
    assert singleton(replica, "a") == before
    backup = replica.ask("GET", "/api/snapshot").body
    (folder / "fresh").mkdir()
    with clusters.Cluster(folder / "fresh", 1) as fresh:
        wait_switched(fresh.start().wait_ready())
        assert fresh[1].ask("PUT", "/api/snapshot", backup).status == 200
        assert singleton(fresh[1], "a") == before
        assert operations(fresh[1], "a") == [("pause", None, "migration")]
        assert Job(fresh[1]).acquire("a")["state"] == "waiting"


def test_a_replica_that_has_just_started_does_not_ask_for_an_upgrade(new_cluster):
    cluster = start(new_cluster, 3)
    for replica in cluster:
        replica.kill()
    cluster[1].start()
    eventually("the start", cluster[1].state)
    response = cluster[1].ask("POST", "/api/singletons/resume", {"name": "a"})
    assert response.status == 503 and response.code != "upgrade_in_progress"


def test_the_audit_log_has_each_operation_once(new_cluster, folder):
    path = folder / "audit.jsonl"
    cluster = start(new_cluster, 1, "--audit-log", path)
    holder, _ = line_up(cluster[1], "a", "ab")
    steer(cluster[1], "move", "a")
    steer(cluster[1], "pause", "a", reason="migration")
    assert cluster[1].terminate() == 0
    cluster.start().wait_ready()
    holder.release("a")
    steer(cluster[1], "resume", "a")
    eventually("all lines", lambda: len(lines(path)) >= 8)
    assert [(one["event"], one["name"], one.get("to"), one.get("reason"))
            for one in lines(path)[3:]] == [
        ("move", "a", "b", None), ("pause", "a", None, "migration"), ("remove", "a", None, None),
        ("resume", "a", None, None), ("put", "a", None, None)]


@pytest.mark.parametrize("sign", ["poll", "heartbeat"])
def test_a_successor_works_from_its_first_sign_of_life(follower, name, sign):
    a, b = line_up(follower, name, "ab")
    before = b.tickets().json()["after"]
    steer(follower, "move", name)
    b.proof()
    a.finish(name, SUCCESS)
    # A frozen standby may have sent this poll, which only delivers the grant.
    after = b.tickets(f"?after={before}&wait=1").json()["after"]
    item = singleton(follower, name)
    assert item["phase"] == "starting" and "gap_ms" not in item["holder"]
    if sign == "poll":
        assert b.tickets(f"?after={after}&wait=1").status == 200
    else:
        b.proof()
    eventually("it works", lambda: "phase" not in singleton(follower, name))
    assert singleton(follower, name)["holder"].keys() >= {"working_since", "gap_ms"}


def test_an_exclusive_pause_is_refused_unless_it_is_a_retry(follower, name):
    key = {"Idempotency-Key": "pause-exclusively"}
    for _ in range(2):
        assert steer(follower, "pause", name, key, exclusive=True, reason="a").json()["changed"]
    assert steer(follower, "pause", name, exclusive=True, reason="b").code == "name_paused"
    assert singleton(follower, name)["pause"]["reason"] == "a"


def test_the_metric_says_paused_when_the_holder_has_stopped(follower, name):
    (holder,) = line_up(follower, name, "a")
    steer(follower, "pause", name)
    assert gauges(follower, name)["paused"] == 0
    holder.release(name)
    assert gauges(follower, name)["paused"] == 1


def test_the_selected_host_is_among_the_listed_standbys(follower, name):
    line_up(follower, name, "abcdefghijkl")
    (item,) = listed(follower, name=name, host="k")
    assert "".join(standby["host"] for standby in item["standbys"]) == "bcdefghk"


def test_a_full_budget_hides_no_singleton(new_cluster):
    replica = start(new_cluster)[1]
    shards = Job(replica, "shards")
    for first in range(0, 10000, 25):
        shards.acquire_all([f"{number:01000}" for number in range(first, first + 25)], 1)
    name = "m" * 1024  # longer than what is left of the budget
    a, b = line_up(replica, name, "ab")
    (item,) = listed(replica, host="a")
    assert (item["unrecorded"], item["state"], item["standby_count"]) == (True, "running", 1)
    assert len(listed(replica, host="shards", limit=1000)) == 10000
    assert steer(replica, "move", name, token=item["holder"]["token"]).json()["moved"]
    assert singleton(replica, name)["state"] == "stopping"
    assert keys(replica, changing="true") == [(1, name)]
    a.release(name)
    b.proof()
    eventually("it works", lambda: "working_since" in singleton(replica, name)["holder"])
    assert listed(replica, host="a") == []
