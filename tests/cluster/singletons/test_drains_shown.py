"""`ps`, `get`, `health --lock` and `run` show drains."""

import contextlib
import json
import os
import re
import subprocess

import pytest

import cluster as clusters
from cluster import eventually
from command import DONE, NOT_FOUND, REFUSED, callsign, url
from helpers.holders import Runner, shown
from helpers.singletons import drain, serve
from helpers.upgrades import wait_switched

DRAIN_LINE = r"host-b is drained by an operator until \d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC: kernel"
NOTICE = "callsign: the lock 'report' is free, but this host is drained"


@pytest.fixture
def replica(new_cluster):
    cluster = new_cluster(1).start().wait_ready()
    wait_switched(cluster)
    return cluster[1]


def undrain(replica, host):
    assert replica.ask("DELETE", f"/api/drains?host={host}&reason=kernel").json()["ended"]


def run(replica, *options, host="host-b"):
    return callsign("run", "report", "--endpoint", url(replica), *options, "--", "echo", "ran",
                    env={"CALLSIGN_HOLDER_HOST": host})


def test_ps_shows_drains_but_keeps_its_lines_for_scripts(replica):
    serve(replica)
    drain(replica, "host-b")
    _, row, empty, line = shown(replica, "ps")
    assert "host-b (drained)" in row and empty == ""
    assert re.fullmatch(DRAIN_LINE, line)
    assert not any("is drained" in line for line in shown(replica, "ps", "--host", "host-a"))

    piped = callsign("ps", endpoints=[replica])
    row, = piped.stdout.splitlines()
    assert row.split("\t")[5:6] == ["host-b (drained)"]
    assert re.fullmatch(DRAIN_LINE + "\n", piped.stderr)
    as_json = callsign("ps", "--json", endpoints=[replica])
    assert json.loads(as_json.stdout)["standbys"][0]["drained"]
    assert as_json.stderr == piped.stderr

    undrain(replica, "host-b")
    after = callsign("ps", endpoints=[replica])
    assert "drained" not in after.stdout + after.stderr


def test_ps_shows_many_drains_once_with_full_pages(replica):
    names = [f"service-{i}" for i in range(130)]
    for node in range(1, 11):
        Runner(replica, node, f"host-{node}").send("acquire", *names)
    for i in range(1, 34):
        drain(replica, f"host-{i}")
    done = callsign("ps", endpoints=[replica])
    assert (done.returncode, len(done.stdout.splitlines())) == (DONE, len(names))
    *lines, more = done.stderr.splitlines()
    assert len(lines) == 32 and "there are more drains" in more
    assert "host-9 is drained" in callsign("ps", "--host", "host-9", endpoints=[replica]).stderr


def test_the_densest_pages_fit_in_the_parser_of_a_released_command(replica, released):
    """Short names and ids, and many drained standbys, give the most JSON nodes for each byte."""
    names = [str(i) for i in range(130)]
    runners = [Runner(replica, node, host, role="service")
               for node, host in enumerate("abcdefghij", 1)]
    for runner in runners:
        runner.send("acquire", *names)
    runners[0].send("release", *names, outcome={"Callsign-Outcome": "failed"})
    for host in "abcdefghij":
        for reason in "wxyz":
            drain(replica, host, reason)
    assert len(replica.ask("GET", "/api/singletons?limit=64").json()["singletons"]) < 64
    for program in clusters.COMMAND, released.COMMAND:
        done = callsign("ps", endpoints=[replica], program=program)
        assert (done.returncode, len(done.stdout.splitlines())) == (DONE, len(names))


def test_a_drained_standby_is_no_cover(replica):
    def health():
        done = callsign("health", "--lock", "mailer", endpoints=[replica])
        return done.returncode, done.stdout

    holder, _ = serve(replica)
    assert health()[0] == DONE
    drain(replica, "host-b")
    status, text = health()
    assert status == REFUSED and re.match("no_standby.*drained", text)
    holder.send("release", "mailer")
    status, text = health()
    assert status == NOT_FOUND and re.match("no_holder.*drained", text)
    explained = "\n".join(shown(replica, "get", "mailer", status=NOT_FOUND))
    assert "That ends with the drain" in explained and "host-b (drained)" in explained


@pytest.mark.parametrize("wait", ["0", "1"])
def test_a_skipped_job_mentions_the_drain_once(replica, wait):
    drain(replica, "host-b")
    done = run(replica, "--wait", wait, "--skip-status", "42")
    assert (done.returncode, done.stdout) == (42, "")
    line, = done.stderr.splitlines()
    assert line.startswith(NOTICE)
    assert wait != "0" or line == f"{NOTICE} by an operator: kernel"

    done = run(replica, "--wait", wait)
    assert done.returncode == REFUSED
    assert "the name is free, but this host is drained by an operator: kernel" in done.stderr
    done = run(replica, "--wait", wait, "--skip-status", "42", host="host-a")
    assert (done.returncode, done.stdout, done.stderr) == (DONE, "ran\n", "")


@pytest.mark.parametrize("wait", ["0", "1"])
def test_a_job_that_runs_elsewhere_is_skipped_quietly(replica, wait):
    drain(replica, "host-b")
    Runner(replica, 1, "host-a").send("acquire", "report")
    done = run(replica, "--wait", wait, "--skip-status", "0")
    assert (done.returncode, done.stdout, done.stderr) == (DONE, "", "")


@contextlib.contextmanager
def standby(replica):
    """Gives the process, and its journal."""
    ours, theirs = os.pipe()
    stream = os.fstat(theirs)
    env = os.environ | {"JOURNAL_STREAM": f"{stream.st_dev}:{stream.st_ino}",
                        "CALLSIGN_HOLDER_HOST": "host-b"}
    words = [clusters.COMMAND, "run", "report", "--endpoint", url(replica),
             "--wait", str(clusters.LONG_WAIT_S), "--", "true"]
    with open(ours) as journal, subprocess.Popen(words, stderr=theirs, env=env) as process:
        os.close(theirs)
        try:
            yield process, journal
        finally:
            process.kill()


@pytest.mark.parametrize("was_held", [False, True])
def test_a_standby_mentions_the_drain_once_and_starts_after_it(replica, was_held):
    holder = Runner(replica, 1, "host-a")
    if was_held:
        holder.send("acquire", "report")
    drain(replica, "host-b")
    with standby(replica) as (process, journal):
        if was_held:
            eventually("it waits", lambda: "host-b" in callsign("ps", endpoints=[replica]).stdout)
            holder.send("release", "report")
        assert any(line.startswith(NOTICE) for line in journal)
        undrain(replica, "host-b")
        assert process.wait(clusters.WAIT_S) == DONE
        assert not re.search("drained|paused", journal.read())
