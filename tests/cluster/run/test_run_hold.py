"""A job that has finished does not run again within its --hold, even if its holder is gone."""

import signal
import time

import pytest

import api
import clocks
import cluster as clusters
from cluster import eventually
from command import DONE, REFUSED, UNAVAILABLE, callsign
from helpers.holders import Runner, piped
from helpers.run import STARTED, run, start
from helpers.run_candidates import await_waiters, candidate, proxy, tickets
from helpers.run_records import endings
from helpers.run_services import Manager, linked
from helpers.singletons import keys, singleton
from helpers.tokens import new_token
from helpers.upgrades import wait_switched

HOLD = ("--hold", "1h")
ONCE = (*HOLD, "--wait", "0")
WARNING = "warning: starting the job, although it may have run within --hold"


@pytest.fixture
def replica(shared):
    wait_switched(shared)
    return shared.followers()[0]


def await_hold(replica, name):
    eventually("the grant", lambda: tickets(replica, name))
    eventually("the hold", lambda: singleton(replica, name)["condition"] == "holding")


def finish(replica, name):
    """Leaves a free name, and the record of a hold."""
    with start(replica, name, "true", *HOLD) as job:
        await_hold(replica, name)
        job.terminate()


def runs_again(replica, name, *options, wrapper=()):
    with start(replica, name, "echo ran", *ONCE, *options, wrapper=wrapper) as job:
        if job.stdout.read() == "ran\n":
            piped(replica, "remove", name)
            assert job.wait(clusters.WAIT_S) == DONE
            return True
        assert job.wait(clusters.WAIT_S) == REFUSED
        assert "(name_taken): the job has already run within --hold" in job.stderr.read()
    return False


@pytest.mark.parametrize("script", ["true", "exit 9", "kill -KILL $$"])
@pytest.mark.parametrize("event", ["signal", "crash", "pause"])
def test_the_hold_outlasts_its_holder(replica, name, script, event):
    with start(replica, name, script, *HOLD, "--ttl", "3") as first:
        await_hold(replica, name)
        if event == "pause":
            piped(replica, "pause", name)
            piped(replica, "resume", name)
        else:
            first.send_signal(signal.SIGTERM if event == "signal" else signal.SIGKILL)
    eventually("it is free", lambda: not tickets(replica, name))
    before = singleton(replica, name)
    assert not runs_again(replica, name)
    assert singleton(replica, name) == before and len(endings(replica, name)) == 1
    assert bool(keys(replica, name=name, attention="true")) == (script != "true")


def test_a_waiter_is_skipped_quietly_at_the_end_of_its_wait(replica, name):
    with start(replica, name, "true", *HOLD) as first:
        await_hold(replica, name)
        began = time.monotonic()
        with start(replica, name, "echo ran", *HOLD, "--wait", "4", "--skip-status", "42") as late:
            await_waiters(replica, name, 1)
            first.terminate()
            assert late.communicate(timeout=clusters.WAIT_S) == ("", "")
    assert late.returncode == 42 and time.monotonic() - began >= 4
    assert endings(replica, name) == [("succeeded", "exit status 0")]


@pytest.mark.parametrize("wait", [(), ("--wait", "1h")])
def test_a_waiter_runs_when_the_hold_is_over(replica, name, wait):
    began = time.monotonic()
    finish(replica, name)
    with start(replica, name, "echo ran; exit 5", "--hold", "2", *wait) as job:
        assert job.stdout.read() == "ran\n" and time.monotonic() - began >= 1.99
        assert (job.wait(clusters.WAIT_S), job.stderr.read()) == (5, "")
    assert endings(replica, name) == [("succeeded", "exit status 0"), ("failed", "exit status 5")]


def test_a_signal_ends_the_wait_for_a_hold(replica, name):
    def count_changes():
        return len(replica.ask("GET", f"/api/history?name={api.quote(name)}").json()["changes"])

    finish(replica, name)
    with start(replica, name, "echo ran", *HOLD) as job:
        eventually("the skipped grant", lambda: count_changes() == 4)
        job.terminate()
        assert (job.stdout.read(), job.wait(clusters.WAIT_S)) == ("", -signal.SIGTERM)


def test_many_skipped_grants_do_not_displace_the_run(replica, name):
    finish(replica, name)
    for _ in range(22):
        done = run(replica, name, *ONCE, "--json", "--", "echo", "ran")
        assert done.returncode == REFUSED and "name_taken" in done.stdout


def test_a_removal_ends_the_hold(replica, name):
    assert runs_again(replica, name)
    assert runs_again(replica, name)


def test_a_run_without_a_hold_or_after_forget_starts(replica, name):
    finish(replica, name)
    assert run(replica, name, "--", "echo", "ran").stdout == "ran\n"
    assert not runs_again(replica, name)
    piped(replica, "forget", name)
    assert runs_again(replica, name)


@pytest.mark.parametrize("program", ["true", "false", "./misspelt"])
def test_a_run_without_a_hold_is_another_job(replica, name, program):
    run(replica, name, "--", program)
    assert runs_again(replica, name)


@pytest.mark.parametrize("options", [(), ("--max-time", "1h")])
def test_a_failure_that_leaves_processes_is_no_hold(replica, name, options):
    run(replica, name, *options, "--", "sh", "-c", "sleep 1 & exit 1")
    assert runs_again(replica, name)


@pytest.mark.parametrize("event", ["signal", "pause"])
def test_a_job_that_has_only_its_daemon_left_has_finished(replica, name, event):
    script = "setsid sleep 600 & until [ $(cat /proc/$!/comm) = sleep ]; do sleep 0.01; done"
    with Manager() as manager, start(replica, name, script, *HOLD, wrapper=manager.wrapper) as job:
        manager.await_status("Stopping")
        time.sleep(1)  # a part of the daemon's time
        if event == "pause":
            piped(replica, "pause", name)
            piped(replica, "resume", name)
        else:
            job.terminate()
        assert job.wait(clusters.WAIT_S) == DONE
    assert not runs_again(replica, name)


def test_a_job_whose_rest_is_cut_off_has_not_finished(replica, name):
    script = "(trap 'echo stopped' TERM; echo; sleep 600 & wait) &"
    with (linked(replica) as link,
          candidate(link.url, name, *HOLD, "--ttl", "6", "--", "sh", "-c", script) as job):
        job.stdout.readline()
        link.cut()
        assert job.stdout.readline() == "stopped\n"
        link.mend()
        assert job.wait(clusters.WAIT_S) == 124
    eventually("it is free", lambda: not tickets(replica, name))
    assert runs_again(replica, name)


@pytest.mark.parametrize("trap", ["", "trap 'exit 0' TERM; ", "trap 'kill -KILL $$' TERM; "])
def test_a_stopped_run_has_not_finished(replica, name, trap):
    script = trap + STARTED + "while :; do sleep 0.05; done"  # a new child can miss the signal
    with start(replica, name, script, *HOLD) as first:
        first.stdout.readline()
        first.terminate()
        first.wait(clusters.WAIT_S)
    assert runs_again(replica, name)


def test_a_lost_run_has_not_finished(replica, name):
    with start(replica, name, STARTED + "exec cat", *HOLD, "--ttl", "3") as first:
        first.stdout.readline()
        first.kill()
    eventually("the expiry", lambda: not tickets(replica, name))
    assert runs_again(replica, name)
    lost = {"Callsign-Outcome": "failed", "Callsign-Reason": "lost contact with the cluster"}
    Runner(replica, 1, "a").run(name, lost)
    assert runs_again(replica, name)


@pytest.mark.parametrize("offset", ["+3h", "-3h"])
def test_the_clock_of_the_host_does_not_count(replica, name, offset):
    finish(replica, name)
    assert not runs_again(replica, name, wrapper=clocks.shifted(offset))


@pytest.mark.parametrize(("offset", "runs"), [("+10m", False), ("+1y", True), ("-2h", True)])
def test_a_wrong_clock_of_the_cluster_blocks_no_job_for_long(new_cluster, offset, runs):
    cluster = new_cluster(1)
    replica = cluster[1]
    replica.wrapper = clocks.shifted(offset)
    wait_switched(cluster.start().wait_ready())
    finish(replica, "job")
    replica.kill()
    replica.wrapper = []
    cluster.start().wait_ready()
    assert runs_again(replica, "job") == runs


def run_behind(way, name, *options):
    return callsign("run", name, "--endpoint", way.url, "--fixed-endpoints", "--timeout", "0.5",
                    "--wait", "0", *options, "--", "echo", "ran")


def is_read(request):
    return request.path.startswith("/api/history")


def test_the_record_is_read_again_after_an_outage(replica, name):
    finish(replica, name)
    with proxy(replica) as way:
        until = time.monotonic() + 2
        way.drops = lambda request: is_read(request) and time.monotonic() < until
        done = run_behind(way, name, *HOLD, "--ttl", "1m")
    assert (done.returncode, done.stdout) == (REFUSED, "")


def test_a_lasting_outage_starts_no_job_and_is_no_skip(replica, name):
    reads = []

    def drops(request):
        if is_read(request):
            reads.append(request.path)
        return bool(reads)

    with proxy(replica) as way:
        way.drops = drops
        done = run_behind(way, name, *HOLD, "--ttl", "2", "--skip-status", "0")
    assert (done.returncode, done.stdout) == (UNAVAILABLE, "")
    assert "whether the job has already run" in done.stderr


@pytest.mark.parametrize("status", [403, 404, 503])
def test_a_record_that_stays_unreadable_causes_a_warning(replica, name, status):
    def refuse(request):
        if is_read(request):
            request.send_error(status)
        return is_read(request)

    with proxy(replica) as way:
        way.drops = refuse
        done = run_behind(way, name, "--hold", "0.1", "--ttl", "3")
    assert (done.returncode, done.stdout) == (DONE, "ran\n") and WARNING in done.stderr


def test_a_token_for_one_environment_reads_the_record(new_cluster, folder):
    secret = folder / "job.token"
    secret.touch(0o600)
    secret.write_text(new_token(folder / "tokens", "job", "write", "env=7", "own-leases"))
    replica = new_cluster(1, ["--tokens", str(folder / "tokens")]).start()[1]
    replica.wait_ready()
    options = ("--env", "7", "--token-file", secret)
    eventually("a recorded run", lambda: run(replica, "job", *options, "--hold", "1", "--",
                                             "true").stderr == "")
    done = run(replica, "job", *options, *ONCE, "--", "echo", "ran")
    assert (done.returncode, done.stdout) == (REFUSED, "") and "already run" in done.stderr


def test_replicas_of_the_last_release_keep_the_result(released_cluster):
    cluster = released_cluster(1).start().wait_ready()
    replica = cluster[1]
    eventually("its level", lambda: replica.ask("GET", "/api/drains").status == 200)
    finish(replica, "job")
    before = singleton(replica, "job")["last_success"]
    for _ in range(2):
        assert not runs_again(replica, "job")
    after = singleton(replica, "job")
    assert after["last_success"] == before and "last_failure" not in after
