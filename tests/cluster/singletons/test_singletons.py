"""The records of singletons over HTTP: their list, history, metrics and audit log."""

from datetime import datetime, timedelta

import pytest

import cluster as clusters
from cluster import eventually
from helpers.changes import history, lines
from helpers.lock_metrics import gauges
from helpers.locks import TTL_MS, entry
from helpers.openapi import check_answer
from helpers.singletons import SUCCESS, Job, ask, keys, listed, singleton, start
from helpers.tokens import bearer, new_token
from helpers.upgrades import wait_switched

FAILURE = {"Callsign-Outcome": "failed", "Callsign-Reason": "exit status 9",
           "Callsign-Duration-Ms": "41000"}


def test_the_life_of_a_service(follower, name):
    holder = Job(follower)
    standbys = [Job(follower, f"{name}-{number}"[-40:]) for number in range(10)]
    hosts = [job.attributes["callsign.host"] for job in standbys]
    for job in holder, *standbys:
        job.acquire(name)
    holder.acquire(name + "-longer")
    item = singleton(follower, name)
    assert (item["state"], item["holder"]["host"]) == ("running", "host-a")
    assert item["standby_count"] == 10
    assert [standby["host"] for standby in item["standbys"]] == hosts[:8]
    assert keys(follower, host=hosts[9]) == [(1, name)]
    assert keys(follower, name=name, attention="true") == []
    entry(follower, name, "DELETE")
    assert singleton(follower, name)["state"] == "stopping"
    holder.finish(name, FAILURE)
    item = singleton(follower, name)
    assert (item["last_end"]["cause"], item["last_end"]["reason"]) == ("removed", "exit status 9")
    assert (item["holder"]["host"], item["holder"]["pid"]) == (hosts[0], "77")
    assert keys(follower, name=name, attention="true") == [(1, name)]
    assert keys(follower, name=name, host="host-a") == []
    assert [c["event"] for c in history(follower, name)["changes"]] == ["put", "remove", "put"]
    check_answer("getHistory", "", follower.ask("GET", f"/api/history?name={name}"))


def test_a_gap_begins_when_the_work_ends_and_not_with_a_late_release(follower, name):
    job = Job(follower)
    job.acquire(name)
    since = singleton(follower, name)["since"]
    eventually("time has passed", lambda: ask(follower, name=name).json()["now"] > since)
    job.finish(name, FAILURE | {"Callsign-Duration-Ms": "0"})
    job.acquire(name)
    holder = singleton(follower, name)["holder"]
    idle = datetime.fromisoformat(holder["start"]) - datetime.fromisoformat(since)
    assert timedelta(milliseconds=holder["gap_ms"]) == idle


@pytest.mark.parametrize("removes_name", [False, True])
def test_the_gap_is_unknown_if_an_operator_ends_a_dead_holder(follower, name, removes_name):
    dead = Job(follower)
    dead.acquire(name)
    if removes_name:
        entry(follower, name, "DELETE")
    assert follower.ask("DELETE", f"/api/nodes/{dead.id}").status == 200
    Job(follower).acquire(name)
    assert "gap_ms" not in singleton(follower, name)["holder"]


def test_the_gap_is_unknown_after_a_restore(new_cluster):
    replica = start(new_cluster)[1]
    job = Job(replica)
    job.acquire("a")
    backup = replica.ask("GET", "/api/snapshot").body
    assert replica.ask("PUT", "/api/snapshot?replace=true", backup).status == 200
    job.finish("a", FAILURE)
    Job(replica).acquire("a")
    former, present = history(replica, "a")["holders"]
    assert (former["cause"], former["duration_ms"]) == ("restore", 41000)
    assert "gap_ms" not in present


def test_the_last_failure_outlasts_20_holders(follower, name):
    job = Job(follower)
    job.run(name, FAILURE)
    summary = singleton(follower, name)["last_end"]["summary"]
    assert summary == "failed on host-a after 41s: exit status 9"
    assert gauges(follower, name)["last_success_timestamp_seconds"] == 0
    for _ in range(24):
        job.run(name, SUCCESS)
    found = history(follower, name)
    assert (len(found["holders"]), found["holders_omitted"], len(found["changes"])) == (20, 5, 50)
    times = gauges(follower, name)
    assert times["last_success_timestamp_seconds"] >= times["last_failure_timestamp_seconds"] > 1e9
    assert keys(follower, name=name, host="host-a") == [(1, name)]
    assert "holders" not in history(follower, name, "&values=true")
    assert [ask(follower, "DELETE", name=name).json()["forgotten"] for _ in "ab"] == [True, False]
    assert keys(follower, name=name) == []


@pytest.mark.parametrize("has_heartbeat", [False, True])
@pytest.mark.parametrize("has_new_leader", [False, True])
def test_only_a_leader_that_heard_the_holder_knows_when_it_lived(new_cluster, has_new_leader,
                                                                 has_heartbeat):
    cluster = start(new_cluster, 3)
    follower = cluster.followers()[0]
    silent = Job(follower, ttl_ms=8000)
    silent.acquire("a")
    Job(follower, "host-b").acquire("a")
    if has_heartbeat:
        assert silent.proof()
    if has_new_leader:
        cluster.lead(follower)
    eventually("the expiry", lambda: "last_end" in singleton(follower, "a"), clusters.LONG_WAIT_S)
    former, present = history(follower, "a")["holders"]
    assert (former["cause"], former["bad"]) == ("lease_expired", True)
    if has_new_leader:
        assert former["summary"] == (
            "host-a was not heard from after an outage or election in the cluster")
        assert "last_alive" not in former and "gap_ms" not in present
    else:
        assert former["summary"].startswith("host-a went silent; up to ")
        assert present["gap_ms"] >= 7900
    silent.ask("DELETE", f"/api/nodes/{silent.id}", None, {"Callsign-Reason": "no quorum"})
    assert "no quorum" in singleton(follower, "a")["last_end"]["summary"]


@pytest.mark.parametrize(("sent", "kept"), [
    (b'<b>"%s\\', '<b>"%s\\'), (b"a\xff\tb\xc3", "a??b?"), ("a\u202e\x9b2J".encode(), "a??2J"),
    (("a" + "ü" * 2000).encode(), "a" + "ü" * 59), (b"", None)], ids=range(5))
def test_bad_headers_do_not_stop_a_release(follower, name, sent, kept):
    job = Job(follower, "\x1b[2J\n\u202e" + '"ü' * 80)
    job.run(name, {"Callsign-Reason": sent, "Callsign-Outcome": "fail",
                   "Callsign-Duration-Ms": "-1"})
    end = singleton(follower, name)["last_end"]
    assert end.get("reason") == kept and not {"outcome", "duration_ms", "bad"} & end.keys()
    assert end["summary"].isprintable()


@pytest.mark.parametrize("query", [
    {"cursor": "0161"}, {"cursor": "0161."}, {"cursor": ".1"}, {"host": ""}, {"attention": "1"},
    {"all_envs": "true", "env_id": 1}, {"name": "a", "prefix": "a"}], ids=str)
def test_a_bad_query_is_refused(follower, query):
    assert ask(follower, **query).code == "bad_query"


def test_pages_of_10000_singletons_and_their_removal(new_cluster):
    replica = start(new_cluster)[1]
    names = [f"job/{number:04}" for number in range(2500)]
    envs = [0, 1, 7, 2**64 - 1]
    for env_id in envs:
        Job(replica, f"host-{env_id}").acquire_all(names, env_id)
    everything = [(env_id, name) for env_id in envs for name in names]
    assert keys(replica, all_envs="true", limit=1000) == everything
    assert keys(replica, env_id=7) == everything[5000:7500]
    assert keys(replica, all_envs="true", host=f"host-{envs[3]}") == everything[7500:]
    assert keys(replica, all_envs="true", name=names[9], limit=1) == everything[9::2500]
    assert len(keys(replica, all_envs="true", prefix="job/12", limit=7)) == 400
    assert keys(replica, all_envs="true", attention="true") == []

    retired = Job(replica)
    retired.acquire_all(names, 8)
    retired.delete()
    eventually("all are free", lambda: all("holder" not in s for s in listed(replica, env_id=8)))
    eventually("the removal",
               lambda: "more" not in replica.ask("DELETE", "/api/environments/8").json())
    assert keys(replica, all_envs="true", limit=1000) == everything


def test_pages_of_the_longest_items(follower):
    names = [f"{number:03}" + "\1" * 1021 for number in range(200)]
    for _ in range(9):
        Job(follower, "\1" * 256).acquire_all(names, 55)
    assert keys(follower, env_id=55, limit=1000, ids="string") == [("55", name) for name in names]


def test_bound_tokens(new_cluster, folder):
    def token(*words):
        return bearer(new_token(folder / "tokens", *words))

    admin, team = token("admin", "admin"), token("team", "write", "env=9,7")
    others = token("reader", "read"), token("node", "write", "node=5")
    replica = new_cluster(1, ["--tokens", str(folder / "tokens")]).start()[1]
    replica.wait_ready()
    eventually("the level", lambda: ask(replica, headers=admin).status == 200)
    terms = {"ttl_ms": TTL_MS, "attributes": {"callsign.lead": "a"}}
    replica.ask("PUT", "/api/nodes/5", terms, admin)
    items = [{"name": "a", "process_id": 1, "env_id": env_id} for env_id in range(6, 11)]
    replica.ask("POST", "/api/locks", {"node_id": 5, "acquire": items}, admin)
    assert keys(replica, headers=team, all_envs="true", limit=1) == [(7, "a"), (9, "a")]
    assert keys(replica, headers=team, all_envs="true", cursor="0130.8") == [(9, "a")]
    assert keys(replica, headers=team, env_id=7, cursor="0130.8") == []
    assert ask(replica, headers=team, env_id=8).status == 403
    assert ask(replica, "DELETE", team, env_id=8, name="a").status == 403
    for other in others:
        assert ask(replica, "DELETE", other, env_id=7, name="a").status == 403
    assert ask(replica, "DELETE", team, env_id=7, name="a").status == 200
    assert listed(replica, headers=team, env_id=7)[0]["state"] == "running"


def test_records_survive_restarts_and_backups(new_cluster, folder):
    cluster = start(new_cluster, 3, "--snapshot-threshold", 8, "--snapshot-trailing", 2)
    job = Job(cluster[1])
    job.run("a", FAILURE)
    job.run("a", SUCCESS)
    job.acquire("a")
    before = history(cluster[1], "a")

    def is_in_snapshots():
        entry(cluster[1], "other", "PUT", {"node_id": 1, "process_id": 1})
        return all(r.metric("callsign_snapshot_index") > applied for r in cluster)

    applied = cluster[1].state()["applied_index"]
    eventually("snapshots", is_in_snapshots)
    for replica in cluster:
        assert replica.terminate() == 0
    for replica in cluster.start().wait_ready():
        after = history(replica, "a")
        assert after["since"]["revision"] >= before["revision"]
        assert (after["holders"], after["changes"]) == (before["holders"], before["changes"])
    last = history(cluster[1], "a", "&limit=2")
    assert (last["changes"], last["omitted"]) == (before["changes"][3:], 3)
    backup = cluster[1].ask("GET", "/api/snapshot").body
    job.finish("a", FAILURE)
    changes = history(cluster[1], "a")["changes"]
    assert (len(changes), changes[5]["host"], changes[5]["outcome"]) == (6, "host-a", "failed")

    (folder / "fresh").mkdir()
    with clusters.Cluster(folder / "fresh", 1) as fresh:
        wait_switched(fresh.start().wait_ready())
        assert fresh[1].ask("PUT", "/api/snapshot", backup).status == 200
        restored = history(fresh[1], "a")["holders"]
    assert (restored[:2], restored[2]["cause"]) == (before["holders"][:2], "restore")


def test_the_audit_log_has_hosts_and_reasons(new_cluster, folder):
    path = folder / "audit.jsonl"
    replica = start(new_cluster, 1, "--audit-log", path)[1]
    first, second = Job(replica), Job(replica, "host-b")
    first.acquire("a")
    second.acquire("a")
    first.finish("a", FAILURE)
    second.ask("DELETE", f"/api/nodes/{second.id}", None, {"Callsign-Reason": "done"})
    eventually("all lines", lambda: len(lines(path)) == 6)
    logged = lines(path)[2:]
    assert [(line["event"], line["host"], line["pid"], line.get("reason")) for line in logged] == [
        ("put", "host-a", "77", None), ("remove", "host-a", "77", "exit status 9"),
        ("put", "host-b", "77", None), ("node_down", "host-b", "77", "done")]
