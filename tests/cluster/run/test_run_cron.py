"""callsign run for cron: --hold, --skip-status, and standard output."""

import json
import select
import shlex
import signal
import time

import pytest

import cluster as clusters
from command import DONE, NOT_FOUND, REFUSED, UNAVAILABLE, USAGE, callsign
from helpers.run import STARTED, run, start
from helpers.run_candidates import await_waiters
from helpers.run_records import endings
from helpers.tutorial import manual_line

pytestmark = pytest.mark.manual

OVERRUN = 124


def test_the_crontab_line_outlasts_an_outage(new_cluster):
    replica = new_cluster(1).start().wait_ready()[1]
    options, _ = manual_line("/usr/local/bin/report")
    replica.kill()
    with (start(replica, "a", "echo ran", *options) as first,
          start(replica, "a", "echo ran", *options) as second):
        try:
            time.sleep(7)  # the outage, which is longer than the timeout of a request
            replica.start()
            replica.wait_ready()
            await_waiters(replica, "a", 1)
            clusters.eventually("one runs", lambda: select.select(
                [first.stdout, second.stdout], [], [], 0)[0])
        finally:
            first.kill()
            second.kill()
        assert first.stdout.read() + second.stdout.read() == "ran\n"


def test_the_crontab_line_ends_a_job_that_hangs(shared, name):
    options, _ = manual_line("/usr/local/bin/report")
    options[options.index("--max-time") + 1] = "0.5"
    with start(shared[1], name, "exec sleep 600", *options) as process:
        assert "the time limit of 0.5 s was reached" in process.stderr.readline()
        process.stdout.read()  # until the hold begins
        process.terminate()
        assert process.wait(clusters.WAIT_S) == OVERRUN
    assert endings(shared[1], name) == [("failed", "the time limit of 0.5 s was reached")]


def test_the_time_limit_sends_one_stop_signal_and_gives_the_grace_period(shared, name):
    script = "trap 'echo asked' USR1; until read -r line; do :; done"
    with start(shared[1], name, script, "--max-time", "3", "--stop-signal", "USR1",
               "--stop-timeout", "1h") as process:
        assert process.stdout.readline() == "asked\n"
        assert process.communicate("\n", timeout=clusters.WAIT_S)[0] == ""
        assert process.returncode == OVERRUN
    assert endings(shared[1], name) == [("failed", "the time limit of 3 s was reached")]


@pytest.mark.parametrize("stop", ["limit", "signal", "pause"])
def test_a_stopped_job_stores_no_incomplete_output(shared, name, tmp_path, stop):
    """If each process were signalled in turn, those between the ends of the pipe would give the
    reader the time to finish."""
    script = f"""
        cd {shlex.quote(str(tmp_path))}
        mkfifo pipe
        sleep 600 3<>pipe &
        for i in $(seq 200); do sleep 600 & done
        (echo reading; read -r line; echo stored) <pipe
    """
    limit = ("--max-time", "5") if stop == "limit" else ()
    with start(shared[1], name, script, *limit, "--stop-timeout", "1h") as process:
        if stop != "limit":
            assert process.stdout.readline() == "reading\n"
        if stop == "signal":
            process.terminate()
        if stop == "pause":
            assert callsign("pause", name, endpoints=[shared[1]]).returncode == DONE
        assert "stored" not in process.stdout.read()


@pytest.mark.parametrize("reader", ["timeout 1h sh -c \"$store\" <&3",
                                    "setsid sh -c \"exec </dev/fd/3; $store\""])
def test_a_reader_in_another_group_stores_no_incomplete_output(shared, name, reader):
    """The processes between the two ends of the pipe delay the reader's signal."""
    script = f"""
        store='echo reading; read -r line; echo stored'
        sleep 600 | {{
            for i in $(seq 200); do setsid sleep 600 & done
            exec 3<&0 </dev/null
            {reader}
            exit
        }}
    """
    with start(shared[1], name, script, "--stop-timeout", "1h") as process:
        assert process.stdout.readline() == "reading\n"
        process.terminate()
        assert process.stdout.read() == ""


def test_a_job_that_is_killed_after_its_time_limit_is_held(shared, name):
    with start(shared[1], name, "trap '' TERM; exec sleep 600", "--max-time", "1",
               "--stop-timeout", "0.1", "--hold", "1h") as process:
        process.stdout.read()  # until the hold begins
        assert run(shared[2], name, "--wait", 0, "--", "true").returncode == REFUSED
        process.terminate()
        assert process.wait(clusters.WAIT_S) == OVERRUN


def test_a_job_within_its_time_limit_keeps_its_status(shared, name):
    done = run(shared[1], name, "--max-time", "2d", "--", "sh", "-c", "exit 7")
    assert (done.returncode, done.stderr) == (7, "")


@pytest.mark.parametrize("wait", [0, 0.1])
def test_a_run_that_is_skipped(shared, name, wait):
    assert callsign("put", name, 3, 42, endpoints=[shared[1]]).returncode == DONE
    refused = run(shared[1], name, "--wait", wait, "--", "echo", "ran")
    assert (refused.returncode, refused.stdout) == (REFUSED, "")
    assert "name_taken" in refused.stderr and "node 3," in refused.stderr
    quiet = run(shared[1], name, "--wait", wait, "--skip-status", 0, "--", "echo", "ran")
    assert (quiet.returncode, quiet.stdout, quiet.stderr) == (0, "", "")
    told = run(shared[1], name, "--wait", wait, "--skip-status", 75, "--json", "--", "echo", "ran")
    assert (told.returncode, json.loads(told.stdout)["current"]["process_id"]) == (75, 42)


def test_an_outage_is_not_a_skip(name):
    done = callsign("run", name, "--wait", 0, "--skip-status", 0, "--endpoint",
                    f"127.0.0.1:{clusters.free_port()}", "--", "true")
    assert (done.returncode, done.stdout) == (UNAVAILABLE, "") and "unavailable" in done.stderr


@pytest.mark.parametrize("options", [("--skip-status", 0), ("--wait", 0, "--skip-status", 256),
                                     ("--hold", "soon"), ("--hold", "-1"), ("--max-time", 0),
                                     ("--restart", "--max-time", 1), ("--restart", "--let-finish")])
def test_wrong_options(shared, name, options):
    assert run(shared[1], name, *options, "--", "true").returncode == USAGE


def test_a_hold_ends_by_itself(shared, name):
    """It outlasts the lease, and the next command begins only afterwards."""
    clock = "cut -d ' ' -f 1 /proc/uptime"
    before = float(clusters.run("sh", "-c", clock).stdout)
    with start(shared[1], name, STARTED, "--hold", "2.5s", "--ttl", "2") as first:
        first.stdout.readline()
        assert float(run(shared[2], name, "--", "sh", "-c", clock).stdout) >= before + 2.49
        assert (first.wait(clusters.WAIT_S), first.stderr.read()) == (DONE, "")


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_a_failed_command_is_held_until_a_signal(shared, name, number):
    """Its output ends before the hold does."""
    with start(shared[1], name, "echo ran; exit 7", "--hold", "1d") as first:
        assert first.stdout.read() == "ran\n"
        assert run(shared[2], name, "--wait", 0, "--", "true").returncode == REFUSED
        first.send_signal(number)
        assert first.wait(clusters.WAIT_S) == 7
    assert callsign("get", name, endpoints=[shared[2]]).returncode == NOT_FOUND


def test_a_signal_for_the_command_skips_the_hold(shared, name):
    with start(shared[1], name, STARTED + "exec cat", "--hold", "1h") as first:
        first.stdout.readline()
        first.terminate()
        assert first.wait(clusters.WAIT_S) == 128 + signal.SIGTERM


def test_the_loss_of_the_name_ends_the_hold(shared, name):
    with start(shared[1], name, "true", "--hold", "1h") as first:
        first.stdout.read()
        assert callsign("remove", name, endpoints=[shared[2]]).returncode == DONE
        assert first.wait(clusters.WAIT_S) == DONE
        assert "--hold" in first.stderr.read()
