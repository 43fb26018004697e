"""callsign run when its processes get little CPU time."""

import contextlib
import ctypes
import os
import pathlib
import signal

import pytest

import cluster as clusters
from command import DONE, NOT_FOUND, callsign, url
from helpers.run import start
from helpers.run_processes import children, started, words
from helpers.run_services import remove


@pytest.fixture
def limited():
    """Returns a function that makes a cgroup below one with a quota, and returns its path."""
    first = pathlib.Path("/sys/fs/cgroup/cpu")
    outer = (first if first.is_dir() else first.parent) / f"callsign-test-{os.urandom(4).hex()}"

    def make(cpus):
        try:
            (outer / "inner").mkdir(parents=True)
            quota = outer / ("cpu.cfs_quota_us" if first.is_dir() else "cpu.max")
            quota.write_text(str(int(cpus * 100000)))
        except OSError:
            pytest.skip("no cgroup with a CPU limit can be made here")
        return outer / "inner"

    def is_removed():
        for group in outer / "inner", outer:
            with contextlib.suppress(OSError):
                group.rmdir()
        return not outer.exists()

    yield make
    clusters.eventually("the cgroup is removed", is_removed)


@pytest.mark.parametrize(("cpus", "options", "warns"), [
    (0.4, ["--restart"], True), (0.5, ["--restart"], False), (0.4, [], False)])
def test_a_service_warns_of_a_small_limit(shared, name, limited, cpus, options, warns):
    done = clusters.run("sh", "-c", 'echo 0 >"$0"; exec "$@"', limited(cpus) / "cgroup.procs",
                        clusters.COMMAND, "run", name, "--endpoint", url(shared[1]), *options,
                        "--", "true")
    assert (done.returncode, "half a CPU" in done.stderr) == (DONE, warns)


def test_the_group_is_killed_while_the_reaper_does_not_run(shared, name):
    """A tracer holds the reaper, because `callsign run` would continue it after SIGSTOP."""
    seize, interrupt, detach = 0x4206, 0x4207, 17
    ptrace = ctypes.CDLL(None).ptrace
    script = "trap '' TERM; echo $$; exec sleep 600"
    with start(shared[1], name, script, "--stop-timeout", "0.1") as process:
        stat = pathlib.Path(f"/proc/{int(process.stdout.readline())}/stat")
        [reaper] = children(process.pid)
        if ptrace(seize, reaper, None, None) != 0:
            process.kill()
            pytest.skip("ptrace is not allowed here")
        try:
            ptrace(interrupt, reaper, None, None)
            os.waitpid(reaper, 0)
            remove(shared[2], name)
            clusters.eventually("the kill", lambda: ") Z " in stat.read_text())
        finally:
            ptrace(detach, reaper, None, None)
        assert "the command was killed" in process.stderr.read()


def test_only_run_itself_gets_a_short_time_slice(shared, name, limited):
    look = ["grep", "-h", "^se.slice", "/proc/self/sched"]
    usual = clusters.run(*look).stdout
    release = tuple(int(part) for part in os.uname().release.split(".")[:2])
    if not usual or release < (6, 12):
        pytest.skip("this kernel has no time slices to choose")
    script = 'read -r _ _ _ run _ </proc/$PPID/stat; exec "$@" /proc/$run/sched'
    done = clusters.run("sh", "-c", 'echo 0 >"$0"; exec "$@"', limited(1) / "cgroup.procs",
                        "env", "-u", "INVOCATION_ID", clusters.COMMAND, "run", name,
                        "--endpoint", url(shared[1]), "--", "sh", "-c", script, "sh", *look)
    of_command, of_run = (int(line.split()[-1]) for line in done.stdout.splitlines())
    assert of_run < of_command == int(usual.split()[-1])


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount another /proc")
def test_the_reaper_gives_up_a_scan_at_its_deadline(shared, name, folder):
    """In this /proc, the scan blocks at each of two processes. Only the first is released."""
    proc, fifo = folder / "proc", folder / "fifo"
    os.mkfifo(fifo)
    for pid in "12":
        (proc / pid).mkdir(parents=True)
        (proc / pid / "stat").symlink_to(fifo)
    (proc / "self").symlink_to("3")
    script = f"trap '' TERM; mount --bind {proc} /proc; echo $$; exec sleep 600"
    with started("unshare", "--mount", *words(shared[1], name, script, 6)) as process:
        stat = pathlib.Path(f"/proc/{int(process.stdout.readline())}/stat")
        process.terminate()
        try:
            with fifo.open("w"):
                process.send_signal(signal.SIGSTOP)
                clusters.eventually("the expiry", lambda: callsign(
                    "get", name, endpoints=[shared[2]]).returncode == NOT_FOUND)
            clusters.eventually("the kill", lambda: ") Z " in stat.read_text())
        finally:
            with fifo.open("r+b", buffering=0):
                fifo.unlink()
