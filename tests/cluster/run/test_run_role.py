"""What ps, move and drain make of the role of `callsign run`."""

import contextlib

import pytest

import cluster as clusters
from cluster import eventually
from command import DONE, REFUSED, UNKNOWN, USAGE, callsign
from helpers.holders import SERVICE, piped
from helpers.run import run, start
from helpers.run_candidates import await_waiters
from helpers.singletons import singleton
from helpers.upgrades import wait_switched

JOBS = [("--role", "job"), ("--max-time", "1h")]
SERVICES = [("--role", "service"), ("--role", "service", "--max-time", "1h"), ()]


@pytest.fixture
def replica(new_cluster):
    cluster = new_cluster(1).start().wait_ready()
    wait_switched(cluster)
    return cluster[1]


@contextlib.contextmanager
def pair(replica, *options):
    """Yields the holder of "work" on host a, and its standby on host b."""
    def on(host):
        return start(replica, "work", SERVICE, "--ttl", "3", *options,
                     wrapper=("env", f"CALLSIGN_HOLDER_HOST={host}"))

    with on("a") as holder:
        holder.stdout.readline()
        with on("b") as standby:
            await_waiters(replica, "work", 1)
            yield holder, standby
            standby.terminate()
        holder.terminate()


def ask(replica, *words):
    return callsign(*words, endpoints=[replica])


def place(replica):
    item = singleton(replica, "work")
    return item["condition"], item["holder"]["host"]


@pytest.mark.parametrize(("options", "kind", "condition"), [
    (("--role", "job"), "job", "free"),
    (("--role", "service"), "service", "down"),
    (("--role", "service", "--restart"), "service", "down"),
    (("--role", "service", "--hold", "0.1", "--max-time", "1h"), "service", "down")])
def test_the_role_wins_over_the_other_options(replica, options, kind, condition):
    assert run(replica, "work", *options, "--", "true").returncode == DONE
    item = singleton(replica, "work")
    assert (item["kind"], item["condition"]) == (kind, condition)
    assert f'"kind":"{kind}"' in piped(replica, "ps", "--json")[0]


@pytest.mark.parametrize("options", [("--role", "job", "--restart"), ("--role", "cron"),
                                     ("--role", "")])
def test_a_wrong_role_is_refused(replica, options):
    done = run(replica, "work", *options, "--", "true")
    assert done.returncode == USAGE and "--role" in done.stderr


@pytest.mark.parametrize("options", JOBS)
def test_a_job_is_neither_moved_nor_drained(replica, options):
    with pair(replica, *options):
        for words in ("work",), ("work", "--to", "b"):
            done = ask(replica, "move", *words)
            assert done.returncode == REFUSED
            assert "(job_running)" in done.stderr and "--force" in done.stderr
        assert ask(replica, "move", "--from", "a").returncode == REFUSED
        assert ask(replica, "drain", "a", "--wait", "0.5").returncode == UNKNOWN
        assert place(replica) == ("running", "a")


@pytest.mark.parametrize("options", SERVICES)
@pytest.mark.parametrize("words", [("move", "work"), ("drain", "a")])
def test_a_service_is_moved_even_on_the_name_of_a_job(replica, options, words):
    run(replica, "work", "--role", "job", "--", "false")
    with pair(replica, *options):
        piped(replica, *words)
        assert place(replica) == ("running", "b")


@pytest.mark.parametrize("words", [("work",), ("--from", "a")])
def test_a_forced_move_runs_the_job_again(replica, words):
    with pair(replica, "--hold", "1h") as (holder, standby):
        piped(replica, "move", *words, "--force")
        assert standby.stdout.readline() == "started\n"
        holder.wait(clusters.WAIT_S)


@pytest.mark.parametrize("force", [(), ("--force",)])
def test_a_finished_job_has_nothing_to_move(replica, force):
    with pair(replica, "--hold", "1h") as (holder, _):
        holder.stdin.close()
        eventually("the hold", lambda: place(replica) == ("holding", "a"))
        done = ask(replica, "move", "work", *force)
        assert done.returncode == REFUSED and "(job_finished)" in done.stderr
        assert ask(replica, "move", "--from", "a", *force).returncode == REFUSED
        assert place(replica) == ("holding", "a")
