"""callsign run tells the cluster, and its log, how the command ended."""

import os
import pty
import re
import shlex
import signal
import subprocess
import time

import pytest

import cluster as clusters
from command import DONE, NOT_FOUND, callsign, url
from helpers.run import run, start
from helpers.run_records import LOOP, endings, holders
from helpers.run_services import SERVICE, await_message, remove, service

FAILING_CHECK = ("--health-cmd", r"printf 'a\033[1m\377\tb" + "€" * 40 + "'; exit 1",
                 "--health-interval", "0.1", "--health-timeout", "60", "--health-retries", "1")
LOG = (r"callsign: got the lock '.+' with token \d+: starting the command\s+"
       r"callsign: the command failed after \d+\.\d s: exit status 9\s+")


@pytest.mark.parametrize(("script", "outcome", "reason"), [
    ("exit 0", "succeeded", "exit status 0"),
    ("exit 9", "failed", "exit status 9"),
    ("ulimit -c 0; kill -SEGV $$", "failed", "killed by SIGSEGV"),
    ("kill -TERM $$", "failed", "killed by SIGTERM"),
    ("kill -40 $$", "failed", "killed by signal 40")])
def test_a_command_ends_by_itself(shared, name, script, outcome, reason):
    assert run(shared[1], name, "--", "sh", "-c", script).stderr == ""
    assert endings(shared[2], name) == [(outcome, reason)]


@pytest.mark.parametrize(("trap", "suffix"), [
    ("-", ""), ("exit 0", ""), ("exit 143", ""), ("exit 3", ", then exit status 3")])
def test_a_requested_stop_is_no_success(shared, name, trap, suffix):
    with start(shared[1], name, f"trap '{trap}' TERM; {LOOP}") as process:
        process.stdout.readline()
        process.terminate()
        process.wait(clusters.WAIT_S)
    assert endings(shared[2], name) == [("stopped", "stopped by SIGTERM" + suffix)]


@pytest.mark.parametrize(("wrapper", "trap", "outcome", "suffix"), [
    ("exec", "exit 143", "stopped", ""),
    ("exec", "exit 3", "stopped", ", then exit status 3"),
    ("exec", "exit 134", "failed", ", then exit status 134"),
    ("exec", "kill -SEGV $$", "failed", ", then killed by SIGSEGV"),
    ("exec", "kill -KILL $$", "failed", ", then killed by SIGKILL"),
    ("exec", "", "failed", ", then killed before it had finished its stop"),
    ("", "exit", "stopped", ""),
    ("", "", "failed", ", then a remaining process had to be killed"),
    ("", "while [ -e /proc/$PPID ]; do sleep 0.05; done; kill -SEGV $$", "failed",
     ", then a remaining process was killed by SIGSEGV")])
def test_the_last_process_decides_how_a_stop_ended(shared, name, wrapper, trap, outcome, suffix):
    program = shlex.quote(f"trap '{trap}' TERM; {LOOP}")
    script = f"ulimit -c 0; {wrapper} sh -c {program}; exit 1"
    with start(shared[1], name, script, "--stop-timeout", "60" if trap else "2") as process:
        process.stdout.readline()
        assert callsign("pause", name, endpoints=[shared[2]]).returncode == DONE
        assert ("was killed" in process.stderr.read()) == (trap == "")
    reason = "stopped at the request of the cluster" + suffix
    assert suffix.removeprefix(", then ") in holders(shared[2], name)[0]["summary"]
    assert endings(shared[2], name) == [(outcome, reason)]


@pytest.mark.parametrize("mode", ["all", "mixed"])
def test_a_job_whose_background_work_is_killed_has_failed(shared, name, mode):
    done = run(shared[1], name, "--kill-mode", mode, "--stop-leftovers", "--",
               "sh", "-c", "trap '' TERM; sleep 600 &")
    assert done.returncode == DONE and "what the command left running was killed" in done.stderr
    [(outcome, reason)] = endings(shared[2], name)
    assert outcome == "failed" and reason.endswith("then a remaining process had to be killed")


def test_a_helper_that_ends_on_request_is_no_failure(shared, name):
    done = run(shared[1], name, "--kill-mode", "mixed", "--stop-signal", "QUIT", "--stop-leftovers",
               "--", "sh", "-c", "sleep 600 &")
    assert (done.returncode, done.stderr) == (DONE, "")
    assert endings(shared[2], name)[0][0] == "succeeded"


def test_each_start_has_its_own_ending(shared, name):
    with service(shared[1], name, SERVICE) as process:
        process.stdout.readline()
        remove(shared[2], name)
        process.stdout.readline()
        process.communicate(timeout=clusters.WAIT_S)
    assert endings(shared[2], name) == [("stopped", "stopped at the request of the cluster"),
                                        ("succeeded", "exit status 0")]


def test_the_output_of_a_check_is_cut_and_stays_text(shared, name):
    run(shared[1], name, *FAILING_CHECK, "--publish-health-output", "--", "sleep", 600)
    [(outcome, reason)] = endings(shared[2], name)
    assert outcome == "failed" and reason.isprintable() and len(reason.encode()) <= 120
    assert re.fullmatch(r"the health check failed \(1 of 1\): exit status 1: a.+b€+", reason)


def test_a_hold_changes_neither_the_outcome_nor_the_duration(shared, name):
    before = time.monotonic()
    with start(shared[1], name, "sleep 0.2", "--hold", "10m") as process:
        process.stdout.read()  # until the hold begins
        most_ms = (time.monotonic() - before) * 1000
        time.sleep(0.5)  # the time that must not count
        process.terminate()
        assert process.wait(clusters.WAIT_S) == DONE
    [holder] = holders(shared[2], name)
    assert holder["outcome"] == "succeeded" and 199 <= holder["duration_ms"] <= most_ms + 1


def test_the_reason_arrives_after_an_outage(new_cluster):
    replica = new_cluster(1).start().wait_ready()[1]
    with service(replica, "a", SERVICE, "--ttl", "4", "--timeout", "1s") as process:
        process.stdout.readline()
        replica.kill()
        await_message(process, "start the command again")
        replica.start()
        process.stdout.readline()
        clusters.eventually("the reason", lambda: ("failed", "lost contact with the cluster")
                            in endings(replica, "a"))


def test_the_reason_arrives_after_the_expiry(shared, name):
    with start(shared[1], name, SERVICE, "--ttl", "3") as process:
        process.stdout.readline()
        process.send_signal(signal.SIGSTOP)
        try:
            clusters.eventually("the expiry", lambda: "end" in holders(shared[2], name)[-1])
        finally:
            process.send_signal(signal.SIGCONT)
        process.wait(clusters.WAIT_S)
    holder = holders(shared[2], name)[-1]
    assert (holder["cause"], holder["outcome"]) == ("lease_expired", "failed")


def test_the_reason_arrives_if_another_program_uses_the_node(shared, name):
    with start(shared[1], name, SERVICE) as process:
        process.stdout.readline()
        other = {"node_id": holders(shared[1], name)[0]["node_id"],
                 "acquire": [{"name": name + "/other", "process_id": 1}]}
        assert shared[1].ask("POST", "/api/locks", other).status == 200
        remove(shared[1], name)  # run learns of the other ticket no later than of this
        process.wait(clusters.WAIT_S)
    assert callsign("get", name + "/other", endpoints=[shared[1]]).returncode == DONE
    assert endings(shared[2], name) == [("stopped", "stopped at the request of the cluster")]


def fail(replica, name, stderr, **variables):
    subprocess.run([clusters.COMMAND, "run", name, "--endpoint", url(replica), "--", "sh", "-c",
                    "exit 9"], stderr=stderr, env=os.environ | variables, check=False,
                   timeout=clusters.WAIT_S)


def test_a_job_logs_to_a_terminal(shared, name):
    ours, theirs = pty.openpty()
    fail(shared[1], name, theirs)
    os.close(theirs)
    with open(ours) as terminal:
        assert re.fullmatch(LOG, terminal.readline() + terminal.readline())


def test_a_job_logs_to_the_journal_but_not_to_a_cron_that_systemd_started(shared, name, folder):
    journal, mail = folder / "journal", folder / "mail"
    journal.touch()
    stream = f"{journal.stat().st_dev}:{journal.stat().st_ino}"
    for path in journal, mail:
        with path.open("w") as stderr:
            fail(shared[1], name, stderr, JOURNAL_STREAM=stream)
    assert re.fullmatch(LOG, journal.read_text())
    assert mail.read_text() == ""


def test_a_released_replica_accepts_a_release_with_a_reason(new_cluster, released):
    cluster = new_cluster(1)
    cluster[1].daemon = released.DAEMON
    replica = cluster.start().wait_ready()[1]
    assert run(replica, "a", "--ttl", 600, *FAILING_CHECK, "--", "sleep", 600).returncode == 8
    assert callsign("get", "a", endpoints=[replica]).returncode == NOT_FOUND
