"""callsign drain and undrain. Most holders are leases that the test ends when it chooses."""

import itertools
import json
import os
import signal
import subprocess
from collections import Counter
from datetime import datetime
from typing import Any

import pytest

import cluster as clusters
from cluster import eventually
from command import DONE, NOT_FOUND, REFUSED, UNAVAILABLE, UNKNOWN, USAGE, callsign, url
from helpers import doctor
from helpers.holders import Runner, acquire, lease, piped
from helpers.moves import await_notice, finish, started
from helpers.run_services import steer
from helpers.tokens import new_token
from helpers.upgrades import wait_switched

FAILED = {"Callsign-Outcome": "failed"}
SUCCEEDED = {"Callsign-Outcome": "succeeded"}
HOUR_S = 3600
NODES = itertools.count(100)


@pytest.fixture
def cluster(new_cluster: Any) -> Any:
    cluster = new_cluster(1).start().wait_ready()
    wait_switched(cluster)
    return cluster


@pytest.fixture
def replica(cluster: Any) -> Any:
    return cluster[1]


def service(replica: Any, name: str, hosts: Any) -> list[Runner]:
    """It works on the first host, and has a standby on each other one."""
    runners = [Runner(replica, next(NODES), host, role="service", start="checked")
               for host in hosts]
    for runner in runners:
        runner.send("acquire", name)
    runners[0].report(name)
    return runners


def job(replica: Any, name: str, host: str) -> Runner:
    runner = Runner(replica, next(NODES), host, role="job")
    runner.send("acquire", name)
    return runner


def item(replica: Any, name: str) -> Any:
    return replica.ask("GET", f"/api/singletons?name={name}").json()["singletons"][0]


def hand_over(replica: Any, name: str, holder: Runner) -> str:
    """The holder stops when it is asked to, and queues again. Returns the successor's host."""
    eventually("the request", lambda: item(replica, name)["state"] == "stopping")
    holder.send("release", name, outcome={"Callsign-Outcome": "stopped"})
    holder.send("acquire", name)
    return str(item(replica, name)["holder"]["host"])


def drains(replica: Any) -> dict[Any, float]:
    """The seconds that each drain has left, by its host and reason."""
    page = replica.ask("GET", "/api/drains").json()
    now = datetime.fromisoformat(page["now"])
    return {(one["host"], one.get("reason")):
            (datetime.fromisoformat(one["until"]) - now).total_seconds() for one in page["drains"]}


def make_drain(replica: Any, host: str, ttl_s: int = HOUR_S, **more: str) -> None:
    body = {"host": host, "ttl_ms": 1000 * ttl_s, **more}
    assert replica.ask("POST", "/api/drains", body).status == 200


def call(replica: Any, status: int, *words: Any) -> Any:
    done = callsign(*words, endpoints=[replica])
    assert done.returncode == status, (done.stdout, done.stderr)
    return done


def test_a_drain_begins_before_the_move_and_ends_after_the_exit(replica: Any) -> None:
    a, b = service(replica, "web", "ab")
    with started(replica, "drain", "a", "--reason", "kernel", "--json") as drain:
        assert hand_over(replica, "web", a) == "b"
        assert list(drains(replica)) == [("a", "kernel")]
        await_notice(drain, "b has the lock, but has not reported the start of its work yet")
        before = replica.ask("GET", "/api/drains").json()["drains"][0]["until"]
        b.report("web")
        moved, last = map(json.loads, finish(drain, DONE)[0].splitlines())
    until = replica.ask("GET", "/api/drains").json()["drains"][0]["until"]
    assert moved.items() >= {"name": "web", "outcome": "moved", "to": "b"}.items()
    assert last == {"outcome": "drained", "host": "a", "reason": "kernel", "until": until}
    assert until > before and HOUR_S / 2 < drains(replica)["a", "kernel"] <= HOUR_S

    assert "stays drained until" in piped(replica, "drain", "a", "--reason", "kernel", "--for",
                                          "2d")[0]
    assert drains(replica)["a", "kernel"] > 47 * HOUR_S


@pytest.mark.parametrize("words, expected", [((), {"b": 1, "c": 3}), (("--to", "b"), {"b": 4})])
def test_each_service_goes_to_the_host_with_the_fewest(replica: Any, words: Any,
                                                       expected: Any) -> None:
    for name in "old1", "old2":
        service(replica, name, "b")
    for name in "job1", "job2", "job3":
        job(replica, name, "c")
    services = {name: service(replica, name, "abc") for name in ("s1", "s2", "s3", "s4")}
    with started(replica, "drain", "a", *words) as drain:
        hosts = {name: hand_over(replica, name, runners[0]) for name, runners in services.items()}
        for name, host in hosts.items():
            services[name]["abc".index(host)].report(name)
        finish(drain, DONE)
    assert Counter(hosts.values()) == expected


@pytest.mark.parametrize("hosts, words", [("a", ()), ("aa", ()), ("ac", ()), ("ab", ("--to", "c"))])
def test_a_service_without_a_standby_elsewhere_changes_nothing(replica: Any, hosts: str,
                                                               words: Any) -> None:
    make_drain(replica, "c")
    service(replica, "covered", "abc")
    service(replica, "lonely", hosts)
    done = call(replica, REFUSED, "drain", "a", *words)
    assert "lonely: remains" in done.stdout
    assert "nothing was changed; a is not drained" in done.stderr
    assert "callsign pause" in done.stderr
    assert list(drains(replica)) == [("c", None)]
    assert item(replica, "covered")["state"] == "running"


def test_a_holder_without_a_kind_of_its_own_is_a_service(replica: Any) -> None:
    job(replica, "heir", "b").send("release", "heir", outcome=SUCCEEDED)
    Runner(replica, 1, "a").send("acquire", "heir", "plain")
    lines = call(replica, REFUSED, "drain", "a").stdout.splitlines()
    assert [line.split(":")[0] for line in lines] == ["heir", "plain"]


def test_a_job_and_its_hold_are_awaited(replica: Any) -> None:
    runner = job(replica, "report", "a")
    job(replica, "shared", "b").send("release", "shared", outcome=SUCCEEDED)
    job(replica, "shared", "a").send("release", "shared", outcome=SUCCEEDED)
    done = call(replica, UNKNOWN, "drain", "a", "--wait", 0)
    assert "the job report is recorded only on a" in done.stderr and "shared" not in done.stderr
    assert "the job is still running; a stays drained until" in done.stderr
    assert item(replica, "report")["state"] == "running"
    runner.report("report", SUCCEEDED)
    with started(replica, "drain", "a") as drain:
        await_notice(drain, "waiting for report: the job has ended, but its hold has not")
        runner.send("release", "report")
        finish(drain, DONE)


@pytest.mark.parametrize("reason", ["r" * 120, '"\u00e4\\' * 30], ids=["plain", "escaped"])
def test_long_reasons_and_hosts_are_recognized(replica: Any, reason: str) -> None:
    host = "h" * 100
    job(replica, "report", host).send("release", "report", outcome=SUCCEEDED)
    done = call(replica, DONE, "drain", host, "--reason", reason)
    assert "the job report is recorded only on" in done.stderr
    assert list(drains(replica)) == [(host, reason)]
    assert call(replica, DONE, "undrain", host, "--reason", reason).stderr == ""


def test_a_waiting_drain_is_renewed_but_not_shortened(replica: Any) -> None:
    runner = job(replica, "report", "a")
    make_drain(replica, "a", 5 * HOUR_S)
    with started(replica, "drain", "a", "--for", "2") as drain:
        await_notice(drain, "waiting for report")
        assert drains(replica)["a", None] > 4 * HOUR_S
        make_drain(replica, "a", 50)
        eventually("the renewal", lambda: drains(replica)["a", None] > 60)
        runner.send("release", "report", outcome=SUCCEEDED)
        finish(drain, DONE)
    eventually("the expiry", lambda: not drains(replica))


def test_a_drain_that_is_ended_meanwhile_is_refused(replica: Any) -> None:
    job(replica, "report", "a")
    with started(replica, "drain", "a") as drain:
        await_notice(drain, "waiting for report")
        piped(replica, "undrain", "a")
        await_notice(drain, "ended meanwhile, or has expired; a is not drained")
        finish(drain, REFUSED)
    assert not drains(replica)


@pytest.mark.parametrize("is_own", [True, False])
def test_a_failed_successor_ends_only_the_drain_of_this_call(replica: Any, is_own: bool) -> None:
    """Neither a job nor a slow start before it hides the failure."""
    job(replica, "report", "a")
    slow, _ = service(replica, "slow", "ab")
    a, b = service(replica, "web", "ab")
    if not is_own:
        make_drain(replica, "a", 60)
    with started(replica, "drain", "a") as drain:
        hand_over(replica, "slow", slow)
        hand_over(replica, "web", a)
        b.send("release", "web", outcome=FAILED)
        out, err = finish(drain, REFUSED)
    assert "web: the successor does not work" in out and "slow: its move continues" in out
    assert ("a is not drained" if is_own else "a stays drained until") in err
    assert bool(drains(replica)) != is_own
    if is_own:
        eventually("the return", lambda: item(replica, "web").get("holder", {}).get("host") == "a")
    else:
        assert "web: runs nowhere" in call(replica, REFUSED, "drain", "a").stdout


def test_a_standby_that_leaves_during_the_move_ends_the_drain(replica: Any) -> None:
    a, b, _ = service(replica, "web", "aba")
    with started(replica, "drain", "a") as drain:
        eventually("the request", lambda: item(replica, "web")["state"] == "stopping")
        b.send("release", "web")
        a.send("release", "web")
        assert "runs nowhere" in finish(drain, REFUSED)[0]
    assert not drains(replica)


def test_a_slow_start_leaves_the_host_drained_and_a_retry_awaits_it(replica: Any) -> None:
    a, b = service(replica, "web", "ab")
    with started(replica, "drain", "a", "--start-wait", "0.2", "--json") as drain:
        hand_over(replica, "web", a)
        one, last = map(json.loads, finish(drain, UNKNOWN)[0].splitlines())
    assert (one["outcome"], last["code"]) == ("unknown", "not_finished")
    assert "a stays drained until" in last["message"]
    with started(replica, "drain", "a") as retry:
        await_notice(retry, "b has the lock, but has not reported")
        b.report("web")
        assert "web moved from a to b" in finish(retry, DONE)[0]


def test_starting_and_stopping_holders_are_awaited(replica: Any) -> None:
    first, a, b = service(replica, "web", "cab")
    first.send("release", "web")
    paused, = service(replica, "paused", "a")
    call(replica, UNKNOWN, "pause", "paused", "--wait", 0)
    with started(replica, "drain", "a") as drain:
        await_notice(drain, "waiting for paused: its holder is stopping")
        await_notice(drain, "waiting for web: its holder is starting")
        a.report("web")
        hand_over(replica, "web", a)
        b.report("web")
        paused.send("release", "paused")
        finish(drain, DONE)


def test_a_lock_that_arrives_later_is_moved_too(replica: Any) -> None:
    """No drain withholds a lock without a role, whose lease is not that of an election."""
    runner = job(replica, "report", "a")
    lease(replica, 1, "a")
    lease(replica, 2, "b")
    with started(replica, "drain", "a", "--start-wait", "0") as drain:
        await_notice(drain, "waiting for report")
        for node in 1, 2:
            acquire(replica, "mutex", node)
        eventually("the request", lambda: item(replica, "mutex")["state"] == "stopping")
        piped(replica, "node", "down", "--force", 1)
        runner.send("release", "report", outcome=SUCCEEDED)
        assert "mutex moved from a to b" in finish(drain, DONE)[0]


def test_a_drain_waits_through_an_outage(cluster: Any, replica: Any) -> None:
    runner = job(replica, "report", "a")
    with started(replica, "drain", "a") as drain:
        await_notice(drain, "waiting for report")
        replica.kill()
        await_notice(drain, "waiting for the cluster")
        cluster.start().wait_ready()
        runner.send("release", "report", outcome=SUCCEEDED)
        finish(drain, DONE)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_leaves_the_host_drained(replica: Any, number: int) -> None:
    job(replica, "report", "a")
    words = ["env", "--default-signal=INT", clusters.COMMAND, "drain", "a", "--endpoint",
             url(replica)]
    with subprocess.Popen(words, text=True, stderr=subprocess.PIPE) as drain:
        await_notice(drain, "waiting for report")
        drain.send_signal(number)
        await_notice(drain, "interrupted; a stays drained until")
        finish(drain, -number)
    assert drains(replica)


def test_a_script_under_run_does_not_wait_for_itself(replica: Any) -> None:
    done = subprocess.run(
        [clusters.COMMAND, "run", "upkeep", "--endpoint", url(replica), "--", clusters.COMMAND,
         "drain", "a"], env=os.environ | {"CALLSIGN_HOLDER_HOST": "a"}, capture_output=True,
        text=True, timeout=clusters.WAIT_S, check=False)
    assert done.returncode == DONE and "no singleton runs or waits there" not in done.stderr
    assert drains(replica)


def test_a_dry_run_changes_nothing(replica: Any) -> None:
    job(replica, "report", "a")
    service(replica, "web", "ab")
    lines = piped(replica, "drain", "a", "--dry-run", "--json")
    assert [json.loads(line)["outcome"] for line in lines] == [
        "would_wait", "would_move", "would_drain"]
    assert not drains(replica) and item(replica, "web")["state"] == "running"


def test_undrain_ends_only_its_own_drain(replica: Any) -> None:
    make_drain(replica, "a", reason="kernel")
    make_drain(replica, "a", reason="disk & fan")
    for words in ["a"], ["A", "--reason", "kernel"], ["a.example.com", "--all"]:
        done = call(replica, NOT_FOUND, "undrain", *words)
        assert "a is still drained by" in done.stderr and len(drains(replica)) == 2
    done = call(replica, DONE, "undrain", "a", "--reason", "disk & fan", "--json")
    assert [one["reason"] for one in json.loads(done.stdout)["remaining"]] == ["kernel"]
    assert "a is still drained by" in done.stderr and "kernel" in done.stderr
    assert call(replica, DONE, "undrain", "a", "--reason", "kernel").stderr == ""
    assert "a was not drained" in call(replica, DONE, "undrain", "a").stderr


def test_undrain_all_ends_the_drains_of_one_host(replica: Any) -> None:
    for host, reason in ("a", "kernel"), ("a", "disk"), ("b", "disk"):
        make_drain(replica, host, reason=reason)
    call(replica, USAGE, "undrain", "a", "--all", "--reason", "disk")
    assert call(replica, DONE, "undrain", "a", "--all").stderr == ""
    assert list(drains(replica)) == [("b", "disk")]


def test_an_unknown_host_is_an_error(replica: Any) -> None:
    service(replica, "web", ["host-a", "host-b"])
    for words in ["hots-a"], ["hots-a", "--force"], ["hots-a", "--when-safe"], ["HOST-A"]:
        done = call(replica, NOT_FOUND, "drain", *words)
        assert "host-a, host-b" in done.stderr and "--any-host" in done.stderr
    assert "did you mean host-a?" in done.stderr and not drains(replica)
    assert "no singleton runs or waits" in call(replica, DONE, "drain", "new", "--any-host").stderr
    assert call(replica, DONE, "drain", "new").stderr == ""  # it has a drain


def test_a_host_that_has_asked_in_vain_is_known(replica: Any) -> None:
    job(replica, "report", "a")
    skipped = callsign("run", "report", "--endpoint", url(replica), "--wait", 0, "--", "true",
                       env={"CALLSIGN_HOLDER_HOST": "b"})
    assert skipped.returncode == REFUSED
    assert call(replica, DONE, "drain", "b").stderr == ""


def test_a_service_that_is_moving_to_the_host_needs_another_standby(replica: Any) -> None:
    service(replica, "web", "ab")
    with started(replica, "drain", "a"):
        eventually("the request", lambda: item(replica, "web")["state"] == "stopping")
        assert "web: is moving here" in call(replica, REFUSED, "drain", "b").stdout
        assert replica.ask("POST", "/api/singletons/pause", {"name": "web"}).status == 200
        call(replica, DONE, "drain", "b", "--dry-run")
    assert list(drains(replica)) == [("a", None)]


def test_a_service_whose_holder_is_silent_keeps_its_only_standby(replica: Any) -> None:
    holder = Runner(replica, next(NODES), "a", ttl_ms=15000, role="service")
    holder.send("acquire", "web")
    Runner(replica, next(NODES), "b", role="service").send("acquire", "web")
    eventually("the heartbeat is overdue", lambda: replica.ask(
        "GET", f"/api/nodes/{holder.node}").json()["lease_left_ms"] < 9500)
    assert "web: has a silent holder" in call(replica, REFUSED, "drain", "b").stdout
    holder.lease["ttl_ms"] = 600000
    holder.renew()
    call(replica, DONE, "drain", "b")


def test_when_safe_waits_for_a_standby_without_a_drain(replica: Any) -> None:
    a, = service(replica, "web", "a")
    assert "no_standby" in call(replica, REFUSED, "drain", "a", "--when-safe", "--wait", 1).stderr
    with started(replica, "drain", "a", "--when-safe", "--start-wait", "0") as drain:
        await_notice(drain, "web has no standby")
        assert not drains(replica)
        Runner(replica, next(NODES), "b", role="service").send("acquire", "web")
        assert hand_over(replica, "web", a) == "b"
        finish(drain, DONE, replica)


def test_force_does_not_move_a_job(replica: Any) -> None:
    job(replica, "report", "a")
    job(replica, "report", "b")
    done = call(replica, UNKNOWN, "drain", "a", "--force", "--wait", 1)
    assert "the job is still running" in done.stderr


def on_hosts(cluster: Any, hosts: Any) -> Any:
    for replica, host in zip(cluster, hosts, strict=True):
        replica.wrapper = ["env", f"CALLSIGN_HOLDER_HOST={host}"]
    wait_switched(cluster.start().wait_healthy())
    return cluster


def test_a_second_drain_waits_for_the_majority(new_cluster: Any) -> None:
    replica = on_hosts(new_cluster(3), "abc")[1]
    call(replica, DONE, "drain", "b")
    assert "majority_at_risk" in call(replica, REFUSED, "drain", "c").stderr
    call(replica, DONE, "drain", "c", "--force")
    call(replica, DONE, "undrain", "c")
    with started(replica, "drain", "c", "--when-safe") as drain:
        await_notice(drain, "waiting for a safe moment")
        assert list(drains(replica)) == [("b", None)]
        call(replica, DONE, "undrain", "b")
        finish(drain, DONE)


def test_the_majority_is_checked_again_at_the_end(new_cluster: Any) -> None:
    cluster = on_hosts(new_cluster(3), "abc")
    replica = cluster.leader()
    drained, dead = cluster.followers()
    host = "abc"[drained.id - 1]
    runner = job(replica, "report", host)
    with started(replica, "drain", host) as drain:
        eventually("the drain", lambda: drains(replica))
        dead.kill()
        eventually("a refusal", lambda: replica.ask(
            "POST", "/api/drains", {"host": host, "ttl_ms": 600000, "check": True}).status == 409)
        runner.send("release", "report", outcome=SUCCEEDED)
        assert "majority_at_risk" in finish(drain, REFUSED)[1]
    assert not drains(replica)


def test_the_host_of_a_missing_replica_is_not_called_unknown(new_cluster: Any) -> None:
    cluster = on_hosts(new_cluster(3), "abc")
    cluster[3].kill()
    cluster[1].kill()
    cluster[1].start()
    cluster[1].wait_ready()
    assert "a missing replica" in call(cluster[1], UNAVAILABLE, "drain", "c").stderr
    call(cluster[1], DONE, "drain", "c", "--any-host")


def test_a_replica_with_another_spelling_is_not_overlooked(new_cluster: Any) -> None:
    replica = on_hosts(new_cluster(1), "a")[1]
    job(replica, "report", "a.example.com").send("release", "report")
    assert "a replica calls its host a," in call(replica, REFUSED, "drain", "a.example.com").stderr
    call(replica, DONE, "drain", "a.example.com", "--force")


def test_five_replicas_give_an_answer_while_one_is_down(new_cluster: Any) -> None:
    cluster = on_hosts(new_cluster(5), "abcde")
    dead, first, second, _ = cluster.followers()
    dead.kill()
    for replica, status in (first, DONE), (second, REFUSED):
        done = callsign("drain", "abcde"[replica.id - 1], endpoints=cluster)
        assert done.returncode == status, done.stderr


def test_a_member_that_never_started_hides_no_typing_error(replica: Any) -> None:
    call(replica, DONE, "member", "add", 2, "127.0.0.1:1", "127.0.0.1:2")
    call(replica, NOT_FOUND, "drain", "hots-a", "--when-safe")


def test_one_of_two_voters_is_needed(new_cluster: Any) -> None:
    replica = on_hosts(new_cluster(2), "ab")[1]
    assert "majority_at_risk" in call(replica, REFUSED, "drain", "a").stderr


def test_the_only_replica_gets_a_warning(new_cluster: Any) -> None:
    replica = on_hosts(new_cluster(1), "a")[1]
    assert "no majority without a" in call(replica, DONE, "drain", "a").stderr


def test_replicas_that_report_no_host_refuse_a_drain(new_cluster: Any) -> None:
    replica = on_hosts(new_cluster(3), ["", "", ""])[1]
    job(replica, "report", "a").send("release", "report")
    assert "CALLSIGN_HOLDER_HOST" in call(replica, REFUSED, "drain", "a").stderr
    assert "CALLSIGN_HOLDER_HOST" in call(replica, UNAVAILABLE, "drain", "b").stderr
    assert not drains(replica)
    call(replica, DONE, "drain", "a", "--force")


def test_doctor_names_the_replica_that_reports_no_host(new_cluster: Any) -> None:
    _, _, shown = doctor.ask(*on_hosts(new_cluster(3), ["a", "", "c"]))
    finding, = (one for one in shown["findings"] if one["code"] == "host_unknown")
    assert finding["what"].startswith("replica 2 ") and "CALLSIGN_HOLDER_HOST" in finding["advice"]


def test_moves_do_not_make_a_service_unstable(replica: Any) -> None:
    def moved() -> str:
        page = replica.ask("GET", "/metrics/locks?name=web").body.decode()
        return next(line for line in page.splitlines() if line.startswith("callsign_lock_moved"))

    runners = {runner.host: runner for runner in service(replica, "web", "ab")}
    host, samples = "a", {moved()}
    for _ in range(25):  # more than the record keeps
        steer(replica, "move", "web")
        host = hand_over(replica, "web", runners[host])
        runners[host].report("web")
        samples.add(moved())
        assert json.loads(call(replica, DONE, "health", "--lock", "web", "--json").stdout)[
            "changes"] == 0
    assert len(samples) == 26


def test_mistakes_change_nothing(replica: Any) -> None:
    service(replica, "web", "ab")
    job(replica, "report", "A").send("release", "report")
    assert "similar_host" in call(replica, REFUSED, "drain", "A").stderr
    for words in ([], [""], ["a", "b"], ["a", "--env", 1], ["a", "--to", "a"], ["a", "--for", 0],
                  ["a", "--for", "31d"], ["a", "--reason", "x" * 121], ["a", "--reason", "\n"]):
        call(replica, USAGE, "drain", *words)
    call(replica, USAGE, "undrain", "a", "--for", "1h")
    assert not drains(replica) and item(replica, "web")["state"] == "running"


def test_a_bound_token_cannot_drain(new_cluster: Any, folder: Any) -> None:
    secret = folder / "team.token"
    secret.touch(0o600)
    secret.write_text(new_token(folder / "tokens", "team", "write", "env=1"))
    replica = new_cluster(1, ["--tokens", str(folder / "tokens")]).start()[1]
    replica.wait_ready()

    def status(word: str) -> Any:
        return callsign(word, "a", "--token-file", secret, endpoints=[replica]).returncode

    eventually("the level", lambda: status("drain") != UNAVAILABLE)
    assert (status("drain"), status("undrain")) == (USAGE, USAGE)
