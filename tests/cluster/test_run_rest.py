"""callsign run and the processes that a successful command leaves running."""

import contextlib
import signal

import pytest

import cluster as clusters
from command import DONE, REFUSED, callsign
from helpers.run import run, start
from helpers.run_records import endings
from helpers.run_services import Manager, remove

SUCCESS = [("succeeded", "exit status 0")]
LONG_GRACE = ("--stop-timeout", "1h")
# The last stage of a pipeline. It reports when its command is gone, and ends with a line of input.
STAGE = """stage() {
        cat >/dev/null
        while [ -e /proc/$$ ]; do sleep 0.01; done
        echo alone; read -r line <&3; echo "$line"
    }
    exec 3<&0
"""


def bash(script):
    return "exec bash -c '" + script + "'"


def await_program(program):
    """Returns a script that waits until the last background process has executed this program."""
    return f'until [ "$(cat /proc/$!/comm)" = {program} ]; do sleep 0.01; done'


SERVER = f"sleep 600 >/dev/null & {await_program('sleep')}"
ASKED = [("succeeded", "exit status 0, then sleep was asked to stop")]


@contextlib.contextmanager
def waiting(replica, name, script, *options):
    """Yields a run whose command has exited, and has left STAGE."""
    with (Manager() as manager,
          start(replica, name, bash(STAGE + script), *LONG_GRACE, *options,
                wrapper=manager.wrapper) as process):
        assert process.stdout.readline() == "alone\n"
        manager.await_status("Stopping")  # run learns of the exit after STAGE does
        yield process


def finish(process):
    assert process.communicate("whole\n", timeout=clusters.WAIT_S) == ("whole\n", "")
    assert process.returncode == DONE


@pytest.mark.parametrize("mode", ["all", "mixed"])
@pytest.mark.parametrize("script", [
    "seq 100000 > >(stage)",
    "seq 100000 > >(cat | stage)",
    "exec 4> >(stage); seq 100000 > >(cat >&4; exec 4>&-)",
    "mkfifo {folder}/pipe; stage <{folder}/pipe & seq 100000 >{folder}/pipe"])
def test_a_pipeline_may_finish_under_the_lock(shared, name, folder, script, mode):
    with waiting(shared[1], name, script.format(folder=folder), "--kill-mode", mode) as process:
        assert run(shared[2], name, "--wait", 0, "--", "true").returncode == REFUSED
        finish(process)
    assert endings(shared[2], name) == SUCCESS


def test_a_server_is_stopped_when_the_pipeline_has_finished(shared, name):
    with waiting(shared[1], name, f"{SERVER}; seq 100000 > >(stage)") as process:
        finish(process)
    assert endings(shared[2], name) == ASKED


def test_an_option_lets_any_process_finish(shared, name):
    with waiting(shared[1], name, "stage </dev/null &", "--let-finish") as process:
        finish(process)
    assert endings(shared[2], name) == SUCCESS


@pytest.mark.parametrize("script", [
    SERVER,
    f"exec 3<&0; sleep 600 <&3 & {await_program('sleep')}",
    f"sleep 600 | sleep 600 & {await_program('sleep')}"])
def test_a_server_is_stopped_without_a_wait_or_a_message(shared, name, script):
    """After a wait, there would be a message."""
    with start(shared[1], name, script, *LONG_GRACE) as process:
        assert (process.wait(clusters.WAIT_S), process.stderr.read()) == (DONE, "")
    assert endings(shared[2], name) == ASKED


SLOW_STAGE = f"exec 4> >(exec sleep 600); {await_program('sleep')}"


@pytest.mark.parametrize(("script", "options"), [
    (SLOW_STAGE, ("--stop-timeout", "3")),
    (SERVER, ("--stop-timeout", "3", "--let-finish")),
    (SLOW_STAGE, (*LONG_GRACE, "--restart"))])
def test_a_process_that_is_cut_off_is_named(shared, name, script, options):
    done = run(shared[1], name, *options, "--", "bash", "-c", script)
    assert done.returncode == DONE and "left sleep running" in done.stderr
    assert endings(shared[2], name) == ASKED


def test_a_failed_command_gets_no_wait(shared, name):
    done = run(shared[1], name, *LONG_GRACE, "--let-finish", "--", "bash", "-c",
               f"{SLOW_STAGE}; exit 3")
    assert (done.returncode, done.stderr) == (3, "")
    assert endings(shared[2], name) == [("failed", "exit status 3")]


@pytest.mark.parametrize("stop", ["SIGTERM", "SIGINT", "SIGHUP", "pause", "remove"])
def test_a_stop_ends_the_wait_and_keeps_the_status(shared, name, stop):
    with waiting(shared[1], name, "seq 100000 > >(stage)") as process:
        if stop == "pause":
            assert callsign("pause", name, endpoints=[shared[2]]).returncode == DONE
        elif stop == "remove":
            remove(shared[2], name)
        else:
            process.send_signal(getattr(signal, stop))
        assert process.wait(clusters.WAIT_S) == DONE
        assert "left bash running" in process.stderr.read()
    assert endings(shared[2], name) == [("succeeded", "exit status 0, then bash was asked to stop")]


def test_an_outage_ends_the_wait_and_keeps_the_status(new_cluster):
    replica = new_cluster(1).start().wait_ready()[1]
    with waiting(replica, "a", "seq 100000 > >(stage)", "--ttl", "6") as process:
        replica.kill()
        assert process.wait(clusters.WAIT_S) == DONE
        assert "left bash running" in process.stderr.read()


def test_neither_a_check_nor_the_time_limit_applies_to_the_wait(shared, name):
    """The end of the wait comes after both."""
    done = run(shared[1], name, "--stop-timeout", 6, "--max-time", 5, "--health-cmd", "false",
               "--health-interval", 5, "--health-retries", 1, "--", "bash", "-c", SLOW_STAGE)
    assert done.returncode == DONE
    assert endings(shared[2], name) == ASKED


def test_mixed_mode_ends_a_process_that_ignores_the_stop_signal(shared, name):
    script = f"{SERVER}; trap exit QUIT; echo; while :; do sleep 0.01; done"
    with start(shared[1], name, script, *LONG_GRACE, "--stop-signal", "QUIT",
               "--kill-mode", "mixed") as process:
        process.stdout.readline()
        assert callsign("pause", name, endpoints=[shared[2]]).returncode == DONE
        process.wait(clusters.WAIT_S)
    assert endings(shared[2], name)[0][0] == "stopped"


def test_the_logger_of_a_stopping_server_outlives_the_script(shared, name):
    """The server takes its time, as if it finished a task. Its logger ignores the stop signal."""
    server = ('trap "exit 0" USR1; trap "sleep 0.5; read -r line <&3; echo \\$line" EXIT; '
              "echo; while :; do sleep 0.01; done")
    script = f"exec 3<&0; sh -c '{server}' 2>/dev/null | (trap '' USR1; exec cat) & wait"
    with start(shared[1], name, script, *LONG_GRACE, "--stop-signal", "USR1") as process:
        process.stdout.readline()
        process.terminate()
        assert process.communicate("whole\n", timeout=clusters.WAIT_S)[0] == "whole\n"
