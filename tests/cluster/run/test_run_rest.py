"""callsign run and the processes that its command leaves running."""

import concurrent.futures
import contextlib
import os
import re
import shutil
import signal
import sys

import pytest

import cluster as clusters
from command import DONE, REFUSED, USAGE, callsign
from helpers.run import run, start
from helpers.run_processes import AS_PROCESS_1, children
from helpers.run_records import endings
from helpers.run_services import Manager, remove

pytestmark = pytest.mark.manual

UNFINISHED = 124
SUCCESS = [("succeeded", "exit status 0")]
LONG_GRACE = ("--stop-timeout", "1h")
# The last stage of a pipeline. It reports when its command is gone, and ends with a line of input.
STAGE = """stage() {
        cat >/dev/null
        while [ -e /proc/$$ ]; do sleep 0.01; done
        echo alone $BASHPID; read -r line <&3; echo "$line"
    }
    exec 3<&0
"""


def bash(script):
    return "exec bash -c '" + script + "'"


def await_program(program):
    """Returns a script that waits until the last background process has executed this program."""
    return f'until [ "$(cat /proc/$!/comm)" = {program} ]; do sleep 0.01; done'


SERVER = f"sleep 600 >/dev/null & {await_program('sleep')}"
DAEMON = f"setsid {SERVER}"
ASKED = [("succeeded", "exit status 0, then sleep was asked to stop")]
JOB = ("--role", "job")
# It repeats a line of input, and ends.
ECHO = f"exec 3<&0; head -n 1 <&3 & {await_program('head')}"
ECHO_DAEMON = ECHO.replace("head -n", "setsid head -n")
AS_CHILD_OF_INIT = [*AS_PROCESS_1, "sh", "-c", '"$@"; exit', "init"]
# As after a line of cron that ends with &. Process 1 waits for the end of the output of `run`.
ADOPTED = '(while [ -e /proc/$$ ]; do sleep 0.01; done; exec "$@") &'
AS_ADOPTED_BY_INIT = [*AS_PROCESS_1, "sh", "-c", 'setsid sh -c "$0" cron "$@" | cat', ADOPTED]
AS_UNIT_OF_USER = ["sh", "-c", 'SYSTEMD_EXEC_PID=$$ exec "$@"', "systemd"]


@contextlib.contextmanager
def waiting(replica, name, script, *options):
    """Yields a run whose command has exited, and has left STAGE."""
    defaults = ["env", "--default-signal=INT,HUP"]  # tests in the background ignore these
    with (Manager() as manager,
          start(replica, name, bash(STAGE + script), *LONG_GRACE, *options,
                wrapper=defaults + manager.wrapper) as process):
        process.stage = int(process.stdout.readline().removeprefix("alone"))
        manager.await_status("Stopping")  # run learns of the exit after STAGE does
        yield process


def finish(process, status=DONE):
    assert process.communicate("whole\n", timeout=clusters.WAIT_S) == ("whole\n", "")
    assert process.returncode == status


@pytest.mark.parametrize("mode", ["all", "mixed"])
@pytest.mark.parametrize("script", ["seq 100000 > >(cat | stage)", "stage </dev/null &"])
def test_the_rest_may_finish_under_the_lock(shared, name, script, mode):
    with waiting(shared[1], name, script, "--kill-mode", mode) as process:
        assert run(shared[2], name, "--wait", 0, "--", "true").returncode == REFUSED
        finish(process)
    assert endings(shared[2], name) == SUCCESS


def test_the_rest_of_a_failed_job_may_finish(shared, name):
    with waiting(shared[1], name, "stage </dev/null & exit 3", "--role", "job") as process:
        finish(process, 3)
    assert endings(shared[2], name) == [("failed", "exit status 3")]


SLOW_STEP = "sleep 7; echo whole"  # longer than the time of a daemon
LAST_THREAD = """
import ctypes, os, threading, time
if os.fork() == 0:
    threading.Thread(target=lambda: (time.sleep(7), os.write(1, b"whole\\n"), os._exit(0))).start()
    ctypes.CDLL(None).pthread_exit(None)
"""


def run_together(replica, name, jobs):
    """Returns the status, the output and the ending of each job. They mostly sleep. Processes that
    outlive `callsign run` then get a line of input."""
    def run_one(key):
        options, script, *wrapper = jobs[key]
        with start(replica, f"{name}-{key}", script, *options, wrapper=wrapper) as process:
            process.wait(60 + clusters.WAIT_S)
            out, err = process.communicate("outlived\n", timeout=clusters.WAIT_S)
        return key, (process.returncode, out, err, *endings(replica, f"{name}-{key}"))

    with concurrent.futures.ThreadPoolExecutor(len(jobs)) as pool:
        return dict(pool.map(run_one, jobs))


def test_slow_work_is_not_taken_for_a_daemon(shared, name, folder):
    (folder / "thread.py").write_text(LAST_THREAD)
    jobs = {"plain": (("--stop-timeout", "0"), f"({SLOW_STEP}) &"),
            "as-with-su": ((), f"setsid --wait sh -c '({SLOW_STEP}) &'"),
            "thread": ((), f"{sys.executable} {folder}/thread.py"),
            "let-finish": (("--let-finish",), f"setsid --fork sh -c '{SLOW_STEP}'"),
            "after-the-others": ((), f"setsid --fork sh -c '{SLOW_STEP}'; sleep 6 &")}
    assert run_together(shared[1], name, jobs) == dict.fromkeys(
        jobs, (DONE, "whole\n", "", *SUCCESS))


def test_a_job_leaves_its_daemons_without_a_message(shared, name):
    jobs = {"succeeds": (JOB, ECHO_DAEMON),
            "fails": (JOB, f"{ECHO_DAEMON}; exit 3"),
            "fails-with-hold": (("--hold", "1"), f"{ECHO_DAEMON}; exit 3"),
            "below-a-unit": (JOB, ECHO_DAEMON, "env", "SYSTEMD_EXEC_PID=1"),
            "adopted": (JOB, f"{DAEMON} # it ends with its namespace", *AS_ADOPTED_BY_INIT)}
    success = (DONE, "outlived\n", "", ("succeeded", "exit status 0, and left head running"))
    failure = (3, "outlived\n", "", ("failed", "exit status 3, and left head running"))
    early = (*failure[:3], ("failed", "exit status 3, with head still running at that time"))
    assert run_together(shared[1], name, jobs) == {
        "succeeds": success, "fails": failure, "fails-with-hold": early, "below-a-unit": success,
        "adopted": (DONE, "", "", ("succeeded", "exit status 0, and left sleep running"))}


def test_the_lock_passes_on_while_the_daemon_of_a_job_runs(shared, name):
    with start(shared[1], name, f"{ECHO_DAEMON}; echo $!", "--hold", "1h") as job:
        daemon = int(job.stdout.readline())
        clusters.eventually("the reaper has exited", lambda: not children(job.pid))
        job.terminate()
        assert job.wait(clusters.WAIT_S) == DONE
        assert run(shared[2], name, "--wait", 0, "--", "sh", "-c",
                   f"kill -0 {daemon}").returncode == DONE


def test_a_job_stops_its_daemons_where_its_exit_would_kill_them(shared, name):
    slow = "setsid --fork sh -c 'trap \"sleep 3\" TERM; sleep 600 & wait'"
    jobs = {"process-1": (JOB, DAEMON, *AS_PROCESS_1),
            "with-init": (JOB, slow, *AS_CHILD_OF_INIT),
            "unit-of-user": (JOB, DAEMON, *AS_UNIT_OF_USER)}
    assert run_together(shared[1], name, jobs) == dict.fromkeys(jobs, (DONE, "", "", *ASKED))


def test_a_stop_ends_the_daemons_of_a_job(shared, name):
    with start(shared[1], name, f"{ECHO_DAEMON}; echo; exec sleep 600", *JOB) as job:
        job.stdout.readline()
        job.terminate()
        job.wait(clusters.WAIT_S)
        assert job.communicate("outlived\n", timeout=clusters.WAIT_S)[0] == ""


def test_a_command_without_a_role_names_the_daemons_that_it_loses(shared, name):
    script = f"setsid --fork sh -c 'sleep 600 & wait'; {DAEMON}"
    done = run(shared[1], name, *LONG_GRACE, "--", "sh", "-c", script)
    assert done.returncode == DONE
    assert "left sh, sleep running" in done.stderr and "stay in the foreground" in done.stderr
    assert endings(shared[2], name) == ASKED


def test_a_long_list_of_daemons_ends_with_dots(shared, name, folder):
    for number in range(9):
        (folder / f"long-daemon-{number}").symlink_to(shutil.which("sleep"))
    done = run(shared[1], name, "--", "sh", "-c",
               'for daemon in "$0"/long-*; do setsid --fork "$daemon" 600; done', folder)
    assert re.search(r"left (long-daemon-\d, ){5}\.\.\. running", done.stderr)


def test_the_agent_of_gpg_is_a_daemon(shared, name, folder):
    if not shutil.which("gpg-agent"):
        pytest.skip("gpg is not installed")
    done = run(shared[1], name, *LONG_GRACE, "--", "gpg-connect-agent", "--quiet",
               "--homedir", folder, "/bye")
    assert done.returncode == DONE and "left gpg-agent running" in done.stderr
    assert endings(shared[2], name) == [
        ("succeeded", "exit status 0, then gpg-agent was asked to stop")]


def test_the_end_of_the_wait_for_work(shared, name):
    """This takes the whole minute. Neither a check nor the time limit applies to it."""
    limits = ("--max-time", "20", "--health-cmd", "false", "--health-interval", "20")
    results = run_together(shared[1], name, {
        "job": (limits, ECHO),
        "job-with-daemon": (("--let-finish",), ECHO_DAEMON),
        "no-role": ((), SERVER),
        "container": (limits, SERVER, *AS_CHILD_OF_INIT),
        "longer": (("--stop-timeout", "2m"), "(sleep 62; echo whole) &"),
        "failed": (LONG_GRACE, f"{SERVER}; exit 3")})
    for key in ("job", "job-with-daemon"):
        status, output, message, ending = results[key]
        assert (status, output) == (DONE, "outlived\n")
        assert ending == ("succeeded", "exit status 0, and left head running")
        assert "left head running" in message and "without the lock" in message
    for key in ("no-role", "container"):
        status, _, message, ending = results[key]
        assert status == UNFINISHED
        assert ending == ("failed", "exit status 0, then sleep did not finish in time")
        assert "itself succeeded, but left sleep running" in message
        assert "let the job stop it" in message and "--stop-leftovers" not in message
    assert results["longer"] == (DONE, "whole\n", "", *SUCCESS)
    status, _, message, ending = results["failed"]
    assert (status, ending) == (3, ("failed", "exit status 3, with processes left"))
    assert "left sleep running" in message


def recipe_for_a_server(server):
    page = (clusters.TOP / "docs/jobs.md").read_text(encoding="utf-8")
    recipe, = re.findall(r"^server &\n.*?(?=```)", page, re.M | re.S)
    return f"server() {{ {server}; }}\n{recipe}"


def test_a_job_succeeds_although_its_server_has_already_ended(shared, name):
    done = run(shared[1], name, "--", "bash", "-ec", recipe_for_a_server("true") + "wait")
    assert (done.returncode, done.stderr) == (DONE, "")


def test_a_job_that_stops_its_server_keeps_the_rest_of_its_pipeline(shared, name):
    recipe = recipe_for_a_server("exec sleep 600 >/dev/null")
    with waiting(shared[1], name, recipe + ": > >(stage)") as job:
        finish(job)
    assert endings(shared[2], name) == SUCCESS


@pytest.mark.parametrize("script", [SERVER, DAEMON])
@pytest.mark.parametrize("role", ["job", "service"])
def test_an_option_stops_the_rest_without_a_wait_or_a_message(shared, name, script, role):
    done = run(shared[1], name, *LONG_GRACE, "--role", role, "--stop-leftovers", "--",
               "sh", "-c", script)
    assert (done.returncode, done.stderr) == (DONE, "")
    assert endings(shared[2], name) == ASKED


@pytest.mark.parametrize("option", ["--stop-leftovers", "--role=service"])
def test_let_finish_is_never_ignored(shared, name, option):
    assert run(shared[1], name, option, "--let-finish", "--", "true").returncode == USAGE


@pytest.mark.parametrize("options", [("--restart",), ("--role", "service", "--max-time", "1h")])
def test_a_service_never_waits(shared, name, options):
    done = run(shared[1], name, *LONG_GRACE, *options, "--", "sh", "-c", SERVER)
    assert done.returncode == DONE and "left sleep running" in done.stderr
    assert endings(shared[2], name) == ASKED


@pytest.mark.parametrize("role", [(), JOB], ids=["no-role", "job"])
@pytest.mark.parametrize("stop", ["SIGTERM", "SIGINT", "SIGHUP", "pause", "remove", "systemd"])
def test_an_interrupted_wait_is_no_success(shared, name, stop, role):
    with waiting(shared[1], name, "seq 100000 > >(stage)", *role) as process:
        if stop == "pause":
            assert callsign("pause", name, endpoints=[shared[2]]).returncode == DONE
        elif stop == "remove":
            remove(shared[2], name)
        elif stop == "systemd":  # it signals all processes of a unit, the first one first
            process.terminate()
            with contextlib.suppress(ProcessLookupError):
                os.kill(process.stage, signal.SIGTERM)
        else:
            process.send_signal(getattr(signal, stop))
        assert process.wait(clusters.WAIT_S) == UNFINISHED
        assert "the command itself succeeded" in process.stderr.read()
    [(outcome, reason)] = endings(shared[2], name)
    assert outcome == "stopped" and reason.endswith("was interrupted")


def test_an_outage_ends_the_wait(new_cluster):
    replica = new_cluster(1).start().wait_ready()[1]
    with waiting(replica, "a", "seq 100000 > >(stage)", "--ttl", "6") as process:
        replica.kill()
        assert process.wait(clusters.WAIT_S) == UNFINISHED
        assert "left bash running" in process.stderr.read()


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
