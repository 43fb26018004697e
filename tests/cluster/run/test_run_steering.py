"""callsign run, when an operator moves or pauses its name."""

import contextlib
import os
import re
import signal
import subprocess
import time

import pytest

import cluster as clusters
from command import DONE, REFUSED, UNAVAILABLE, url
from helpers.run import STARTED, run, start
from helpers.run_candidates import await_waiters, candidate, tickets
from helpers.run_records import holders
from helpers.run_services import SERVICE, SLOW, Manager, await_message, remove, service, steer
from helpers.run_signals import Run


@pytest.mark.parametrize(("verb", "cause"), [("move", "moved"), ("pause", "paused")])
def test_a_service_saves_its_checkpoint_and_queues_again(shared, name, verb, cause):
    # The stop outlasts the default grace period.
    stop = f'sleep 3; "{clusters.COMMAND}" value set "{name}" last --if-held; exit'
    script = f"trap '{stop}' TERM; {STARTED} while :; do sleep 0.05; done"
    successor = f'"{clusters.COMMAND}" value get "{name}"; echo; exec cat'
    with service(shared[1], name, script, "--stop-timeout", "600") as first:
        first.stdout.readline()
        with service(shared[2], name, successor) as second:
            await_waiters(shared[1], name, 1)
            steer(shared[3], verb, name)
            await_message(first, "the name was moved, paused, removed or replaced")
            await_message(first, "start the command again")
            if verb == "pause":
                await_waiters(shared[1], name, 2)
                steer(shared[3], "resume", name)
            assert second.stdout.readline() == "last\n"
            await_waiters(shared[1], name, 1)
    holder = holders(shared[1], name)[0]
    assert (holder["cause"], holder["outcome"]) == (cause, "stopped")
    assert "removed" not in holder["summary"]


def test_a_job_that_ignores_the_stop_is_killed(shared, name):
    with start(shared[1], name, f"trap '' TERM; {SERVICE}", "--stop-timeout", "0.2") as job:
        job.stdout.readline()
        steer(shared[1], "pause", name)
        assert job.wait(clusters.WAIT_S) == UNAVAILABLE
        await_message(job, "the grace period is over")
    assert tickets(shared[1], name) == []


@pytest.mark.parametrize("verb", ["move", "pause"])
@pytest.mark.parametrize("is_removed", [False, True])
def test_only_a_removal_shortens_the_stop_of_a_supervisor(shared, name, verb, is_removed):
    with candidate(url(shared[1]), name, "--stop-timeout", "0", *SLOW) as holder:
        holder.stdout.readline()
        with service(shared[2], name, SERVICE):
            holder.terminate()
            assert holder.stdout.readline() == "stopping\n"
            steer(shared[3], verb, name)
            time.sleep(2)  # the length of the stop
            assert holder.poll() is None
            if is_removed:
                remove(shared[3], name)
                expected = ("", UNAVAILABLE, "failed")
            else:
                holder.send_signal(signal.SIGUSR1)
                expected = ("saved\n", DONE, "stopped")
            status = holder.wait(clusters.WAIT_S)
            outcome = holders(shared[1], name)[0]["outcome"]
            assert (holder.stdout.read(), status, outcome) == expected


@pytest.mark.parametrize("wait", [0, 2])
def test_a_cron_job_is_skipped(shared, name, wait):
    steer(shared[1], "pause", name, reason="new schema")
    done = run(shared[1], name, "--wait", wait, "--skip-status", 0, "--", "echo", "ran")
    assert (done.returncode, done.stdout, done.stderr) == (DONE, "", "")
    done = run(shared[1], name, "--wait", wait, "--", "echo", "ran")
    assert (done.returncode, done.stdout) == (REFUSED, "")
    assert re.search("the name is paused by an operator: new schema", done.stderr)


def test_the_status_shows_the_pause(shared, name):
    with Manager() as manager, Run(url(shared[1]), name, wrapper=manager.wrapper) as job:
        job.await_job()
        steer(shared[1], "pause", name, reason="new schema")
        manager.await_status("Stopping")
        job.end_job()
        status = manager.await_status(f"Waits for the lock {name}, paused by ")
        assert status.endswith(": new schema")
        steer(shared[1], "resume", name)
        manager.await_status("Holds")


@contextlib.contextmanager
def journaled(replica, name, *command):
    """Yields a run whose standard error counts as the journal, and that journal."""
    ours, theirs = os.pipe()
    stream = os.fstat(theirs)
    env = os.environ | {"JOURNAL_STREAM": f"{stream.st_dev}:{stream.st_ino}"}
    words = [clusters.COMMAND, "run", name, "--endpoint", url(replica),
             "--wait", str(clusters.LONG_WAIT_S), "--", *command]
    with open(ours) as journal, subprocess.Popen(words, stderr=theirs, env=env) as job:
        os.close(theirs)
        try:
            yield job, journal
        finally:
            job.kill()


@pytest.mark.parametrize("cause", ["moved", "paused", "removed"])
def test_the_journal_names_the_cause_of_a_loss(shared, name, cause):
    with journaled(shared[1], name, "sleep", "600") as (job, journal):
        assert "got the lock" in journal.readline()
        with service(shared[2], name, SERVICE):
            await_waiters(shared[1], name, 1)
            if cause == "removed":
                remove(shared[3], name)
            else:
                steer(shared[3], cause.removesuffix("d"), name)
            assert job.wait(clusters.WAIT_S) == UNAVAILABLE
            assert re.fullmatch(f"callsign: the name was {cause}( by .+)?\n", list(journal)[-1])


def test_the_journal_shows_the_pause(shared, name):
    steer(shared[1], "pause", name, reason="new schema")
    with journaled(shared[1], name, "true") as (job, journal):
        assert any(re.search("which is paused by .+: new schema$", line) for line in journal)
        steer(shared[1], "resume", name)
        assert job.wait(clusters.WAIT_S) == DONE
