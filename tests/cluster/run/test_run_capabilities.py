"""callsign run as root without CAP_KILL, with a service that changes its user."""

import contextlib
import os
import pathlib
import signal
import subprocess

import pytest

import cluster as clusters
from command import DONE, REFUSED, UNAVAILABLE, url
from helpers.run import run
from helpers.run_processes import children
from helpers.run_records import endings
from helpers.run_services import await_message, linked, remove

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can change its user")

CONTAINER = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc")
# It locks the file in $0 for as long as it lives, and ends with its input.
SERVICE = """exec 9>"$0"; flock 9
    exec setpriv --reuid=65534 --regid=65534 --clear-groups sh -c 'echo started; exec cat'"""


@contextlib.contextmanager
def hardened(wrapper, endpoint, name, file, script=SERVICE, options=()):
    words = [*wrapper, "setpriv", "--bounding-set=-kill", "--inh-caps=-all", clusters.COMMAND,
             "run", name, "--endpoint", endpoint, "--ttl", "8", "--stop-timeout", "2", *options,
             "--", "sh", "-c", script, file]
    with subprocess.Popen(words, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE) as process:
        try:
            assert process.stdout.readline() == "started\n"
            yield process
        finally:
            process.kill()


@pytest.mark.parametrize(("dropped", "warns"), [("-kill", True), ("-kill,-setuid", False),
                                                ("-setuid", False)])
def test_it_warns_if_the_command_could_escape(shared, name, dropped, warns):
    done = clusters.run("setpriv", f"--bounding-set={dropped}", "--inh-caps=-all", clusters.COMMAND,
                        "run", name, "--endpoint", url(shared[1]), "--", "true")
    assert (done.returncode, "CAP_KILL" in done.stderr) == (DONE, warns)


@pytest.mark.parametrize("cause", ["outage", "removal"])
def test_process_1_ends_its_container_before_the_successor_begins(shared, name, folder, cause):
    file = folder / "lock"
    with linked(shared[1]) as link, hardened(CONTAINER, link.url, name, file) as container:
        if cause == "outage":
            link.cut()
        else:
            remove(shared[2], name)
        assert run(shared[2], name, "--", "flock", "--nonblock", file, "true").returncode == DONE
        assert container.wait(clusters.WAIT_S) == UNAVAILABLE
        log = container.stderr.read()
    assert "exiting to end the container" in log and "was killed" not in log


def test_process_1_ends_its_container_if_the_reaper_is_killed(shared, name, folder):
    with hardened(CONTAINER, url(shared[1]), name, folder / "lock") as container:
        [first] = children(container.pid)
        [reaper] = children(first)
        os.kill(reaper, signal.SIGKILL)
        assert container.wait(clusters.WAIT_S) == UNAVAILABLE
        assert "exiting to end the container" in container.stderr.read()


@pytest.mark.parametrize("options", [(), ("--health-cmd", "true")])
@pytest.mark.parametrize("leaves_group", [False, True])
def test_a_killed_reaper_leaves_no_hidden_worker_beside_a_successor(shared, name, folder,
                                                                    leaves_group, options):
    """The worker locks the file, and ends with its input. An empty /proc hides it."""
    file = folder / "lock"
    worker = f"{'setsid' if leaves_group else ''} sh -c 'echo started; exec cat'"
    script = f'exec 9>"$0" 3<&0; flock 9; mount -t tmpfs none /proc; {worker} <&3 & wait'
    wrapper = ("unshare", "--mount", "env", "ASAN_OPTIONS=detect_leaks=0")
    with hardened(wrapper, url(shared[1]), name, file, script, options) as holder:
        [reaper] = (pid for pid in children(holder.pid)
                    if pathlib.Path(f"/proc/{pid}/comm").read_text() == "run-reaper\n")
        os.kill(reaper, signal.SIGKILL)
        if leaves_group:
            await_message(holder, "waiting for it to exit")
            assert run(shared[2], name, "--wait", 0, "--", "true").returncode == REFUSED
            holder.stdin.close()
        assert run(shared[2], name, "--", "flock", "--nonblock", file, "true").returncode == DONE


def test_another_process_keeps_the_lock_and_claims_no_kill(shared, name, folder):
    with hardened((), url(shared[1]), name, folder / "lock") as holder:
        remove(shared[2], name)
        for line in holder.stderr:
            assert "was killed" not in line
            if "waiting for it to exit" in line:
                break
        assert run(shared[2], name, "--wait", 0, "--", "true").returncode == REFUSED
        holder.stdin.close()
        assert "was killed" not in holder.stderr.read()
    [(outcome, reason)] = endings(shared[2], name)
    assert outcome == "failed" and "could not be killed" in reason


@pytest.mark.parametrize("is_cut_off", [False, True])
def test_process_1_waits_for_the_rest_of_a_job_while_it_may(shared, name, folder, is_cut_off):
    file = folder / "lock"
    script = f"trap '' TERM; exec 3<&0; ({SERVICE}) <&3 &"
    with (linked(shared[1]) as link,
          hardened(CONTAINER, link.url, name, file, script, ("--stop-leftovers",)) as container):
        await_message(container, "cannot be killed")
        if is_cut_off:
            link.cut()
        else:
            container.stdin.close()
        assert run(shared[2], name, "--", "flock", "--nonblock", file, "true").returncode == DONE
        assert container.wait(clusters.WAIT_S) == (UNAVAILABLE if is_cut_off else DONE)


@pytest.mark.parametrize(("other", "outcome"), [("", "succeeded"), ("sleep 600 &", "failed")])
def test_a_success_fails_only_if_a_process_is_killed(shared, name, folder, other, outcome):
    """The command exits with a line of input, when the service has changed its user."""
    os.mkfifo(folder / "lock.input")
    script = f"trap '' TERM; {other} ({SERVICE}) 0<>\"$0.input\" & read -r line"
    script = script.replace("exec cat", "read -r line")
    with hardened((), url(shared[1]), name, folder / "lock", script,
                  ("--stop-leftovers",)) as holder:
        print(file=holder.stdin, flush=True)
        await_message(holder, "cannot be killed")
        (folder / "lock.input").write_text("\n")
        assert holder.wait(clusters.WAIT_S) == DONE
    assert endings(shared[2], name)[0][0] == outcome
