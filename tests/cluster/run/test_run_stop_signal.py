"""callsign run --stop-signal."""

import signal

import pytest

import cluster as clusters
from command import DONE, url
from helpers.run_candidates import await_waiters
from helpers.run_processes import children, started
from helpers.run_records import LOOP, endings
from helpers.run_services import linked, remove
from helpers.run_signals import Run, checker_of, health_options, occupy, own_tickets
from signal_job import ROLES

SPELLINGS = {"QUIT": signal.SIGQUIT, "SIGWINCH": signal.SIGWINCH, "hup": signal.SIGHUP,
             "2": signal.SIGINT, "SIGRTMIN+0": signal.SIGRTMIN}


@pytest.mark.parametrize("cause", ["removal", "SIGTERM", "outage"])
def test_each_stop_uses_it(shared, name, cause):
    options = ("--stop-signal", "QUIT", "--ttl", "8")
    with linked(shared[1]) as link, Run(link.url, name, *options) as run:
        run.await_job()
        if cause == "removal":
            remove(shared[2], name)
        elif cause == "SIGTERM":
            run.terminate()
        else:
            link.cut()
        run.expect(signal.SIGQUIT, ROLES)


@pytest.mark.parametrize("text", SPELLINGS)
def test_it_ends_the_checks_and_the_restarts(shared, name, text):
    with Run(url(shared[1]), name, "--stop-signal", text, *health_options("checking")) as run:
        run.await_job()
        checker = checker_of(run.pid)
        clusters.eventually("a check runs", lambda: children(checker))
        run.send_signal(SPELLINGS[text])
        run.expect(SPELLINGS[text], ROLES)
        clusters.eventually("it is cancelled", lambda: not children(checker))
        run.expect_no_more()
        remove(shared[2], name)
        run.end_job()
        run.wait(clusters.WAIT_S)
    assert own_tickets(shared[1], name) == []


@pytest.mark.parametrize("text", SPELLINGS)
def test_a_standby_withdraws(shared, name, text):
    occupy(shared[1], name)
    with Run(url(shared[1]), name, "--stop-signal", text) as run:
        await_waiters(shared[1], name, 1)
        run.send_signal(SPELLINGS[text])
        assert run.wait(clusters.WAIT_S) == -(signal.SIGINT if text == "2" else signal.SIGTERM)
    assert own_tickets(shared[1], name) == []


def test_it_works_in_a_background_job_of_a_script(shared, name):
    """Such a job begins with SIGQUIT ignored, and a shell cannot trap an ignored signal."""
    with started("env", "--ignore-signal=QUIT", clusters.COMMAND, "run", name, "--endpoint",
                 url(shared[1]), "--stop-signal", "QUIT", "--kill-mode", "mixed", "--",
                 "sh", "-c", f"trap 'exit 0' QUIT; {LOOP}") as run:
        run.stdout.readline()
        run.send_signal(signal.SIGQUIT)
        assert run.wait(clusters.WAIT_S) == DONE
    assert endings(shared[1], name) == [("stopped", "stopped by SIGQUIT")]


def test_nested_runs_send_it_once(shared, name):
    option = ("--stop-signal", "USR1")
    outer = [clusters.COMMAND, "run", f"{name}/outer", "--endpoint", url(shared[1]), *option, "--"]
    with Run(url(shared[1]), name, *option, wrapper=outer) as run:
        run.await_job()
        run.terminate()
        assert run.expect(signal.SIGUSR1, ROLES) == {run.reaper}
        run.expect_no_more()
