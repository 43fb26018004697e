"""Each stop that callsign run begins is SIGTERM, a grace period, SIGKILL and the release."""

import concurrent.futures
import os
import pathlib
import shutil
import signal
import tempfile
import time

import pytest

import cluster as clusters
from cluster import eventually
from command import DONE, UNAVAILABLE, UNKNOWN, USAGE, callsign, url
from helpers.run import run
from helpers.run_candidates import after, await_waiters, candidate, tickets
from helpers.run_processes import AS_PROCESS_1, children, exists, started
from helpers.run_records import endings
from helpers.run_services import SLOW, await_message, linked, remove, service

PATIENT = ("--stop-timeout", "1h")


@pytest.mark.parametrize("cause", ["remove", "put"])
def test_the_successor_waits_for_a_stop_that_outlasts_the_ttl(shared, name, cause):
    with candidate(url(shared[1]), name, "--ttl", "6", *PATIENT, *SLOW) as holder:
        with candidate(url(shared[2]), name, *after(holder)) as standby:
            await_waiters(shared[2], name, 1)
            if cause == "put":
                assert callsign("put", name, 1, 1, endpoints=[shared[2]]).returncode == DONE
            remove(shared[2], name)
            assert holder.stdout.readline() == "stopping\n"
            time.sleep(7)  # the length of the stop
            holder.send_signal(signal.SIGUSR1)
            assert holder.stdout.read() == "saved\n"
            assert holder.wait(clusters.WAIT_S) == UNAVAILABLE
            assert standby.wait(clusters.WAIT_S) == DONE


@pytest.mark.parametrize("options", [(), ("--ttl", "600", "--stop-timeout", "2")])
def test_the_grace_period_ends(shared, name, options):
    with candidate(url(shared[1]), name, *options, *SLOW) as holder:
        holder.stdout.readline()
        remove(shared[2], name)
        assert holder.wait(30 + clusters.WAIT_S) == UNAVAILABLE
        assert holder.stdout.read() == "stopping\n"
    assert tickets(shared[2], name) == []


@pytest.mark.parametrize("mode", ["all", "mixed"])
@pytest.mark.parametrize("cause", ["pause", "remove", "SIGTERM"])
def test_a_planned_stop_outlasts_the_time_for_a_fault(shared, name, cause, mode):
    """The script ends at the signal, and leaves its program."""
    script = ("sh", "-c", '"$@" & wait', "sh", *SLOW[1:])
    with candidate(url(shared[1]), name, "--kill-mode", mode, "--", *script) as holder:
        program = int(holder.stdout.readline())
        if cause == "SIGTERM":
            holder.terminate()
        else:
            assert callsign(cause, name, *(("--wait", 0) if cause == "pause" else ()),
                            endpoints=[shared[2]]).returncode in (DONE, UNKNOWN)
        assert holder.stdout.readline() == "stopping\n"
        time.sleep(3)  # the length of the stop
        os.kill(program, signal.SIGUSR1)
        assert holder.stdout.read() == "saved\n"
        holder.wait(clusters.WAIT_S)
    assert [outcome for outcome, _ in endings(shared[2], name)] == ["stopped"]


@pytest.mark.parametrize("is_removed", [False, True])
def test_the_stop_timeout_never_passes_the_lease(shared, name, is_removed):
    options = ("--ttl", "6", *PATIENT, *SLOW)
    with linked(shared[1]) as link, candidate(link.url, name, *options) as holder:
        ended = after(holder)
        if is_removed:
            remove(shared[2], name)
            assert holder.stdout.readline() == "stopping\n"
        link.cut()
        assert run(shared[2], name, *ended).returncode == DONE


@pytest.mark.parametrize("is_removed", [False, True])
def test_node_down_leaves_no_grace(shared, name, is_removed):
    with candidate(url(shared[1]), name, "--ttl", "600", *PATIENT, *SLOW) as holder:
        holder.stdout.readline()
        node_id = tickets(shared[2], name)[0]["node_id"]
        if is_removed:
            remove(shared[2], name)
            assert holder.stdout.readline() == "stopping\n"
        done = callsign("node", "down", "--force", node_id, endpoints=[shared[2]])
        assert done.returncode == DONE
        assert holder.wait(clusters.WAIT_S) == UNAVAILABLE
        assert holder.stdout.read() == ""


def test_a_stop_ends_although_the_outage_is_over(shared, name):
    with linked(shared[1]) as link, candidate(link.url, name, *SLOW) as holder:
        holder.stdout.readline()
        link.cut()
        assert holder.stdout.readline() == "stopping\n"
        link.mend()
        assert holder.wait(clusters.WAIT_S) == UNAVAILABLE


def test_outages_of_every_length_end_with_one_working_service(shared, name, folder, rng):
    """A service holds a lock on a file. After SIGTERM it does no work, but does not exit."""
    ttl_s, lengths = 4, 16
    script = """exec 9>"$0/lock"; flock --nonblock 9 || : >"$0/overlap"
        trap 'trap "" TERM; exec sleep 600' TERM
        while :; do : >"$0/step"; sleep 0.5; done"""

    def outlast(number, outage_s, options):
        place = folder / str(number)
        place.mkdir()
        words = (f"{name}-{number}", "--restart", "--ttl", str(ttl_s), *options,
                 "--", "sh", "-c", script, place)
        with linked(shared[1]) as link, candidate(link.url, *words), candidate(link.url, *words):
            eventually("it works", (place / "step").exists)
            link.cut()
            time.sleep(outage_s)
            link.mend()
            for _ in range(3):
                (place / "step").unlink()
                eventually(f"it works after {outage_s:.2f} s", (place / "step").exists)
            assert not (place / "overlap").exists()

    outages = [(n + rng.random()) * 2 * ttl_s / lengths for n in range(lengths)]
    choices = [rng.choice([(), ("--stop-timeout", "5")]) for _ in outages]
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(outlast, range(lengths), outages, choices))


@pytest.mark.parametrize("cause", ["SIGHUP", "SIGTERM", "removed"])
def test_mixed_leaves_the_workers_to_the_command(shared, name, cause):
    """The worker repeats its input, and any signal would end it."""
    script = "trap 'echo told' HUP TERM; exec 3<&0; cat <&3 & echo $$ $!; while :; do wait; done"

    def repeats():
        print("task", file=holder.stdin, flush=True)
        return holder.stdout.readline() == "task\n"

    with service(shared[1], name, script, "--kill-mode", "mixed", *PATIENT) as holder:
        master, worker = map(int, holder.stdout.readline().split())
        assert repeats()
        if cause == "removed":
            remove(shared[2], name)
        else:
            holder.send_signal(signal.Signals[cause])
        assert holder.stdout.readline() == "told\n"
        assert repeats()
        os.kill(master, signal.SIGKILL)
        eventually("the worker is killed", lambda: not exists(worker))


@pytest.mark.parametrize("mode", ["invisible", "noaccess"])
def test_hidden_processes_are_stopped(shared, name, mode):
    """Like a file capability, PR_SET_DUMPABLE hides them. The last leaves the process group."""
    if os.geteuid() != 0 or clusters.run(*AS_PROCESS_1, "true").returncode != 0:
        pytest.skip("only root can become another user in a PID namespace")
    job = """
import ctypes, os, signal
ctypes.CDLL(None).prctl(4, 0)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
is_master = os.fork() != 0
if not is_master and os.fork() == 0:
    os.setsid()
    os.write(1, b"started\\n")
    signal.pause()
signal.sigwait([signal.SIGTERM])
os.write(1, b"stopped\\n")
if is_master:
    os.wait()
"""
    enter = f"""mount -t proc -o hidepid={mode} proc /proc
        exec setpriv --reuid=65534 --regid=65534 --clear-groups env -i HOME=/nonexistent \\
            ASAN_OPTIONS=detect_leaks=0 "$@" """
    with tempfile.TemporaryDirectory() as public:
        pathlib.Path(public).chmod(0o755)
        with started("unshare", "--mount", "--pid", "--fork", "--kill-child", "sh", "-ec", enter,
                     "sh", shutil.copy(clusters.COMMAND, public), "run", name,
                     "--endpoint", url(shared[1]), "--stop-timeout", "3",
                     "--", "/usr/bin/python3", "-c", job) as outer:
            assert outer.stdout.readline() == "started\n"
            os.kill(children(outer.pid)[0], signal.SIGTERM)
            assert outer.wait(clusters.WAIT_S) == DONE
            assert outer.stdout.read() == "stopped\n" * 2


@pytest.mark.parametrize("words, client", [
    *(([client, "x"], client) for client in ("docker", "podman", "ssh", "kubectl", "systemctl")),
    (["env", "-u", "B", "A=1", "timeout", "60", "docker", "run"], "docker"),
    (["sh", "-c", "cd /&&exec ssh host"], "ssh"),
    (["sh", "-c", "DIRECTORY=/etc/ssh echo backup of docker -C ssh"], None),
    (["echo", "docker"], None),
    (["sh", "-c", "while true; do docker run; break; done"], "docker"),
    (["sh", "-c", "if ! { docker run; }; then :; fi"], "docker"),
    (["stdbuf", "-oL", "setsid", "-w", "ionice", "-t", "-c3", "docker", "run"], "docker"),
    (["flock", "-s", "-w", "60", __file__, "docker", "run"], "docker"),
    (["nice", "-n0", "echo", "/etc/ssh"], None),
    (["nice", "-n0", "echo", "/var/lib/docker"], None),
])
def test_a_client_of_other_processes_gets_a_warning(shared, name, folder, words, client):
    if client:
        (folder / client).symlink_to(shutil.which("true"))
    done = callsign("run", name, "--endpoint", url(shared[1]), "--", *words,
                    env={"PATH": f"{folder}:{os.environ['PATH']}"})
    assert done.returncode == DONE
    assert f"what {client} starts cannot be killed" in done.stderr if client else done.stderr == ""


def test_the_kill_of_such_a_client_claims_no_more(shared, name, folder):
    (folder / "docker").symlink_to(shutil.which("cat"))
    script = f"trap '' TERM; echo; PATH='{folder}' docker"
    with service(shared[1], name, script, "--stop-timeout", "0") as holder:
        holder.stdout.readline()
        remove(shared[2], name)
        await_message(holder, "the work that they started may continue")


def test_a_command_that_leaves_nothing_is_not_reported_as_killed(shared, name):
    done = run(shared[1], name, "--stop-timeout", "0", "--", "true")
    assert (done.returncode, done.stderr) == (DONE, "")


@pytest.mark.parametrize("option", [
    ("--kill-mode", "process"), ("--stop-timeout", "2h"),
    *(("--stop-signal", text) for text in ("KILL", "STOP", "SIG", "0", "65", "RTMIN+99", "SIG3"))])
def test_wrong_options_are_refused(shared, name, option):
    refused = run(shared[1], name, *option, "--", "true")
    assert refused.returncode == USAGE and option[0] in refused.stderr
