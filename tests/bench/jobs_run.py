"""Runs one job of ./bench jobs once: starts the client's program, and follows it."""

import argparse
import contextlib
import itertools
import json
import os
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from typing import IO, NamedTuple

import jobs_systems
import systems

LIMIT_S = 60  # of one run, in addition to its planned time
PYTHON = systems.TOOLS / "python" / "bin" / "python"
# For each key of jobs.LANGUAGES. jobs/main.go describes what such a program takes and prints.
PROGRAMS = {
    "go": [systems.TOOLS / "jobs"],
    "python": [PYTHON, systems.BENCH / "jobs_client.py"],
    "python-lists": [PYTHON, systems.BENCH / "jobs_lists.py"],
    "command": [PYTHON, systems.BENCH / "jobs_command.py"],
    "node": [systems.TOOLS / "node-jobs"],
    "java": [systems.TOOLS / "java-jobs"],
}
BUSY = ("busy-lists", "busy-writes")  # jobs beside which a quiet program is measured
run_numbers = itertools.count(1)
Figures = dict[str, float]


class Failed(Exception):
    """The run has no valid figures."""


class Job(NamedTuple):
    language: str
    name: str
    seconds: float  # for which a rate or a delay is measured, or the shards are held
    shards: int
    through: str = "all"  # the members that the clients know: "all", "leader" or "follower"
    number: int = 0  # among the runs of one cell


def endpoints(system: jobs_systems.System, job: Job) -> list[str]:
    """A client may prefer its first endpoint, so the leader has each position once in three runs.
    A single run has the usual case, in which a follower is first."""
    leader = system.leader()
    if job.through == "leader":
        return [leader.url]
    urls = [member.url for member in system.members if member is not leader]
    if job.through == "follower":
        return urls[:1]
    urls.insert((job.number + 1) % len(system.members), leader.url)
    return urls


def command(options: argparse.Namespace, system: jobs_systems.System, job: Job,
            prefix: str) -> list[str]:
    urls = ",".join(endpoints(system, job))
    credentials = system.neighbour_credentials() if job.name in BUSY else system.credentials()
    line = [*PROGRAMS[job.language], "--endpoint", urls, "--ca", system.members[0].ca,
            *credentials, "--prefix", prefix, "--seconds", job.seconds,
            "--shards", job.shards]
    if options.profile and job.language == "go":
        profile = f"jobs-{system.name}-{job.name}-{job.through}.pprof"
        line += ["--profile", options.results / profile]
    return [str(part) for part in (*line, system.name, job.name)]


@contextlib.contextmanager
def started(line: list[str], errors: IO[str], limit_s: float) -> Iterator[subprocess.Popen[str]]:
    """The program and its children are killed after `limit_s`, or at the end of the block."""
    # Python compiles its modules once, and outside of the source tree.
    env = {"PYTHONPYCACHEPREFIX": str(systems.BUILD / "pycache"), **os.environ,
           "PYTHONDONTWRITEBYTECODE": "", "PYTHONPATH": str(systems.TOP / "client/python/src")}
    with subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors,
                          text=True, env=env, start_new_session=True) as program:
        def kill() -> None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(program.pid, signal.SIGKILL)

        timer = threading.Timer(limit_s, kill)
        timer.start()
        try:
            yield program
        finally:
            timer.cancel()
            kill()


def follow(program: subprocess.Popen[str], system: jobs_systems.System, job: Job,
           prefix: str) -> Figures:
    """Responds to the pauses of the program, and returns its figures with those of the members."""
    figures = {"idle_member_mb": system.rss_mb()}
    for line in program.stdout:
        if line == "waiting\n":
            while program.poll() is None and not system.all_wait(f"{prefix}/0", job.shards):
                time.sleep(0.2)
        elif line == "holding\n":
            time.sleep(job.seconds)
            figures["member_mb"] = system.rss_mb()
        else:
            figures |= json.loads(line)
            continue
        with contextlib.suppress(BrokenPipeError):
            os.write(program.stdin.fileno(), b"\n")
    return figures


def resume(program: subprocess.Popen[str]) -> Figures:
    """Lets a program continue after its last pause. One that has failed has no figures."""
    with contextlib.suppress(BrokenPipeError):
        os.write(program.stdin.fileno(), b"\n")
    return json.loads(program.stdout.readline() or "{}")


def run_neighbours(options: argparse.Namespace, system: jobs_systems.System, job: Job,
                   prefix: str) -> Figures:
    """The quiet program starts first, and the busy one stops last."""
    def follow_both(quiet: subprocess.Popen[str], busy: subprocess.Popen[str]) -> Figures:
        busy.stdout.readline()
        figures = resume(quiet)
        return figures | resume(busy)

    def follow_quiet(quiet: subprocess.Popen[str]) -> Figures:
        quiet.stdout.readline()
        busy_line = command(options, system, job, prefix)
        return run_program(busy_line, system, job, lambda busy: follow_both(quiet, busy))

    line = command(options, system, job._replace(name="quiet"), prefix)
    return run_program(line, system, job, follow_quiet)


def run(options: argparse.Namespace, system: jobs_systems.System, job: Job) -> Figures:
    prefix = f"/run{next(run_numbers)}"
    if job.name in BUSY:
        return run_neighbours(options, system, job, prefix)
    line = command(options, system, job, prefix)
    return run_program(line, system, job, lambda program: follow(program, system, job, prefix))


def run_program(line: list[str], system: systems.System, job: Job,
                read_figures: Callable[[subprocess.Popen[str]], Figures]) -> Figures:
    """Raises Failed unless the program succeeds in time."""
    limit_s = job.seconds + LIMIT_S
    with tempfile.TemporaryFile("w+") as errors, started(line, errors, limit_s) as program:
        figures = read_figures(program)
        status = program.wait()
        errors.seek(0)
        said = errors.read().strip()
    if said:
        print(f"{system.name}, {job.name}: {said[-2000:]}", flush=True)
    if status == -signal.SIGKILL:
        raise Failed(f"did not finish within {limit_s:.0f} s")
    if status != 0:
        raise Failed(said.splitlines()[-1] if said else f"exit status {status}")
    return figures
