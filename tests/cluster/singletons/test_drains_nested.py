"""A run that is part of a job gets its lock during a drain, and counts as a job."""

import os
import subprocess
from typing import Any

import pytest

import cluster as clusters
from cluster import eventually
from command import DONE, REFUSED, callsign, url
from helpers.holders import Runner
from helpers.moves import await_notice, finish, started
from helpers.singletons import SUCCESS, drain, singleton, start

# Each step waits for a line. The innermost one borrows the lock of a service.
STEPS = """
echo began; read -r _
callsign run outer -- callsign run database -- sh -c 'echo nested; read -r _; echo finished'
"""


@pytest.fixture
def replica(new_cluster: Any) -> Any:
    return start(new_cluster)[1]


def begin_job(replica: Any) -> tuple[Runner, str]:
    """Returns the job on host-a, and what its children pass on."""
    job = Runner(replica, 1, "host-a", role="job")
    job.send("acquire", "backup")
    return job, f"1:{singleton(replica, 'backup')['holder']['token']}:backup"


def proceed(job: Any) -> str:
    job.stdin.write("\n")
    job.stdin.flush()
    return str(job.stdout.readline())


def test_a_drain_waits_for_three_nested_runs(replica: Any) -> None:
    service = Runner(replica, 1, "host-b", role="service")
    service.run("database", None)
    env = {"PATH": f"{clusters.COMMAND.resolve().parent}:{os.environ['PATH']}",
           "CALLSIGN_HOLDER_HOST": "host-a"}
    words = ["run", "backup", "--role", "job", "--endpoint", url(replica), "--", "sh", "-c", STEPS]
    with subprocess.Popen([clusters.COMMAND, *words], env=env, text=True, stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as job:
        try:
            assert job.stdout.readline() == "began\n"
            drain(replica, "host-a")
            assert proceed(job) == "nested\n"
            service.send("acquire", "database")
            item = singleton(replica, "database")
            assert item["nested"] and item["kind"] == "service"
            moved = callsign("move", "database", endpoints=[replica])
            assert moved.returncode == REFUSED and "job" in moved.stderr, moved
            with started(replica, "drain", "host-a") as draining:
                await_notice(draining, "database")
                assert singleton(replica, "database")["condition"] == "running"
                assert proceed(job) == "finished\n"
                assert job.wait(clusters.WAIT_S) == DONE
                finish(draining, DONE, replica)
        finally:
            job.terminate()
    item = singleton(replica, "database")
    assert "nested" not in item and item["kind"] == "service"
    assert item["last_end"]["outcome"] == "succeeded"


def test_a_job_that_only_keeps_its_lock_has_no_parts(replica: Any) -> None:
    job, parent = begin_job(replica)
    other = Runner(replica, 2, "host-b")
    other.send("acquire", "x")
    Runner(replica, 3, "host-a", parent=parent).send("acquire", "x")
    drain(replica, "host-a")
    assert singleton(replica, "x")["standbys"][0]["drained"]  # no move may rely on it
    job.report("backup", SUCCESS)
    other.send("release", "x")
    item = singleton(replica, "x")
    assert "holder" not in item and item["standbys"][0]["drained"]


def test_the_leader_wakes_a_waiter_that_becomes_part_of_a_job(replica: Any) -> None:
    _, parent = begin_job(replica)
    drain(replica, "host-a")
    Runner(replica, 2, "host-a").send("acquire", "x")
    assert "holder" not in singleton(replica, "x")
    Runner(replica, 2, "host-a", parent=parent)
    eventually("the grant", lambda: singleton(replica, "x").get("nested"))


def test_the_ticket_of_a_service_is_withheld(replica: Any) -> None:
    _, parent = begin_job(replica)
    drain(replica, "host-a")
    Runner(replica, 2, "host-a", {"Callsign-Role": "service"}, parent=parent).send("acquire", "x")
    assert singleton(replica, "x")["standbys"][0]["drained"]


def test_nested_runs_work_with_released_replicas(released_cluster: Any) -> None:
    replica = released_cluster().start().wait_ready()[1]
    done = callsign("run", "outer", "--endpoint", url(replica), "--",
                    clusters.COMMAND, "run", "inner", "--", "echo", "nested")
    assert (done.returncode, done.stdout) == (DONE, "nested\n")
