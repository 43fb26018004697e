"""callsign run does what the table of signals in docs/run-reference.md says, in each state."""

import contextlib
import os
import pathlib
import re
import select
import signal
import subprocess
import threading
from collections.abc import Callable, Iterator

import pytest

import cluster as clusters
from cluster import Cluster, Replica, eventually
from command import UNAVAILABLE, UNHEALTHY, url
from helpers.run_candidates import Proxy, await_waiters, proxy, tickets
from helpers.run_processes import AS_PROCESS_1, children
from helpers.run_services import await_message, remove
from helpers.run_signals import (
    Run,
    await_paused,
    checker_of,
    health_options,
    occupy,
    own_tickets,
    proc_status,
)
from signal_job import ROLES

pytestmark = pytest.mark.manual

PAGE = pathlib.Path(__file__).parents[3] / "docs/run-reference.md"
RECEIVERS = {"to all": ROLES, "to the group": ROLES[:2], "to the command": ROLES[:1]}
HANGUP = "hangup"
STATES_OF_COLUMN = {
    "while no command runs": ("waiting", "starting", "resting", "waiting again"),
    "while the command runs": ("holding", "checking", "stopping", "unhealthy"),
}
# The note below the table: `run` has sent SIGTERM already.
EXCEPTIONS = {("SIGTERM", "unhealthy"): "no restart"}


def read_cells() -> Iterator[tuple[str, str, str]]:
    table = PAGE.read_text().split("## Signals\n")[1].split("\n\n")[1]
    head, _, *rows = (line.strip("| ").split(" | ") for line in table.splitlines())
    assert head == ["signal", *STATES_OF_COLUMN] and rows
    for title, *effects in rows:
        events = [HANGUP] if "terminal" in title else re.findall(r"SIG\w+", title)
        assert events
        for event in events:
            for states, effect in zip(STATES_OF_COLUMN.values(), effects, strict=True):
                for state in states:
                    yield event, state, EXCEPTIONS.get((event, state), effect)


def make_unhealthy(run: Run) -> None:
    """A check does not count if a busy machine has paused `run`, so one may not be enough."""
    checker = checker_of(run.pid)

    def fail_check() -> bool:
        for check in children(checker):
            with contextlib.suppress(ProcessLookupError):
                os.kill(check, signal.SIGKILL)
        return bool(select.select([run.stdout], [], [], 0.2)[0])

    eventually("the job gets a signal", fail_check)
    run.expect(signal.SIGTERM, ROLES)
    run.expect_no_more()


def enter_state(run: Run, state: str, replica: Replica, name: str) -> Callable[[], None]:
    """Begins with an occupied name. Returns a function that lets a run without a job proceed."""
    await_waiters(replica, name, 1)
    if state == "starting":
        (reaper,) = children(run.pid)
        os.kill(reaper, signal.SIGSTOP)
        await_paused([reaper], True)
        remove(replica, name)
        await_waiters(replica, name, 0)
        return lambda: continue_process(reaper)
    if state != "waiting":
        remove(replica, name)
        run.await_job()
    if state == "stopping":
        run.terminate()
        run.expect(signal.SIGTERM, ROLES)
        run.expect_no_more()  # the SIGCONT that follows would undo a pause
    elif state == "checking":
        checker = checker_of(run.pid)
        eventually("a check runs", lambda: children(checker))
    elif state == "unhealthy":
        make_unhealthy(run)
    elif state == "resting":
        make_unhealthy(run)
        occupy(replica, name)
        run.end_job()
        await_message(run, "resting")
    elif state == "waiting again":
        occupy(replica, name)
        run.expect(signal.SIGTERM, ROLES)
        run.end_job()
        await_waiters(replica, name, 1)
    else:
        assert state in ("waiting", "holding")
    return lambda: remove(replica, name)


def continue_process(pid: int) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, signal.SIGCONT)


def check_survival(run: Run, number: int, effect: str, proceed: Callable[[], None]) -> None:
    if effect in ("nothing", "no restart"):
        run.deliver(number)
    elif effect == "pauses":
        pids = [run.pid, *(pid for role, pid in run.job.items() if role != "daemon")]
        await_paused(pids, True)
        run.send_signal(signal.SIGCONT)
        await_paused(pids, False)
    else:
        run.expect(number, RECEIVERS[effect])
    if not run.job:
        proceed()
        run.await_job()
    run.expect_no_more()


@pytest.mark.parametrize("event, state, effect", list(read_cells()))
def test_cell(shared: Cluster, name: str, event: str, state: str, effect: str) -> None:
    replica = shared[1]
    number = signal.SIGHUP if event == HANGUP else signal.Signals[event]
    occupy(replica, name)
    with Run(url(replica), name, *health_options(state), on_terminal=number == signal.SIGHUP,
             stderr=subprocess.PIPE if state == "resting" else None) as run:
        proceed = enter_state(run, state, replica, name)
        before = [ticket["node_id"] for ticket in own_tickets(replica, name)]
        if event == HANGUP:
            run.terminal.close()
        elif effect != "no restart":  # check_survival() sends it, and a second one would count
            run.send_signal(number)
        if effect in ("withdraws", "dies"):
            if state == "starting":
                proceed()
            assert run.wait(clusters.WAIT_S) == -number
            assert run.stdout.read() == ""  # it ends when no process of the job is left
        else:
            check_survival(run, number, effect, proceed)
        after = [ticket["node_id"] for ticket in own_tickets(replica, name)]
        if effect == "withdraws":
            assert after == []
        elif state != "resting":  # its ticket comes with the end of the rest
            assert after == before
        if effect == "no restart":
            run.end_job()
            assert (run.wait(clusters.WAIT_S), own_tickets(replica, name)) == (UNHEALTHY, [])


def test_a_hangup_that_a_shell_passes_on(shared: Cluster, name: str) -> None:
    occupy(shared[1], name)
    shell = ["sh", "-c", '"$@" & trap "kill -HUP $!" HUP; wait; wait $!; echo $?', "sh"]
    with Run(url(shared[1]), name, wrapper=shell, on_terminal=True) as run:
        await_waiters(shared[1], name, 1)
        run.terminal.close()
        assert int(run.stdout.read()) == 128 + signal.SIGHUP
    assert own_tickets(shared[1], name) == []


def test_a_reload_while_the_token_is_read(shared: Cluster, name: str,
                                          tmp_path: pathlib.Path) -> None:
    pipe = tmp_path / "token"
    os.mkfifo(pipe)
    with Run(url(shared[1]), name, "--token-file", str(pipe)) as run:
        with pipe.open("w") as token:
            for number in signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2:
                run.send_signal(number)
            token.write("a" * 32 + "\n")
        run.await_job()
        run.expect_no_more()


@pytest.mark.parametrize("request_line", ["PUT /api/nodes/", "POST /api/locks"])
def test_a_stop_while_a_response_is_on_its_way(new_cluster: Callable, request_line: str) -> None:
    replica = new_cluster(1).start().wait_ready()[1]
    carried_out = threading.Event()

    def withhold(request: Proxy) -> bool:
        if not request.requestline.startswith(request_line):
            return False
        carried_out.set()
        request.rfile.read(1)  # until the client leaves
        return True

    with proxy(replica) as way:
        way.drops = withhold
        with Run(way.url, "a", "--fixed-endpoints") as run:
            assert carried_out.wait(clusters.WAIT_S)
            run.terminate()
            assert (run.wait(clusters.WAIT_S), run.stdout.read()) == (-signal.SIGTERM, "")
    assert tickets(replica, "a") == []
    assert all(node["state"] != "up" for node in replica.ask("GET", "/api/nodes").json()["nodes"])


def test_a_stop_does_not_wait_for_a_silent_cluster(new_cluster: Callable) -> None:
    replica = new_cluster(1).start().wait_ready()[1]
    occupy(replica, "a")
    with Run(url(replica), "a", "--timeout", "60") as run:
        await_waiters(replica, "a", 1)
        replica.pause()
        run.terminate()
        assert run.wait(20) == -signal.SIGTERM
        replica.resume()


@pytest.mark.parametrize("depth", [1, 2])
def test_nested_runs_send_one_sigterm(shared: Cluster, name: str, depth: int) -> None:
    outer = []
    for level in range(depth):
        outer += [clusters.COMMAND, "run", f"{name}/{level}", "--endpoint", url(shared[1]), "--"]
    with Run(url(shared[1]), name, wrapper=outer) as run:
        run.await_job()
        run.terminate()
        assert run.expect(signal.SIGTERM, ROLES) == {run.reaper}
        run.expect_no_more()


def test_sigterm_passes_a_nested_run_that_ignores_it(shared: Cluster, name: str) -> None:
    outer = [clusters.COMMAND, "run", f"{name}/outer", "--endpoint", url(shared[1]), "--",
             "env", "--ignore-signal=TERM"]
    with Run(url(shared[1]), name, wrapper=outer) as run:
        run.await_job()
        run.terminate()
        run.expect(signal.SIGTERM, ROLES)
        run.expect_no_more()


@pytest.mark.parametrize("first", ["stop", "lease"])
def test_a_stop_and_the_lease_share_one_sigterm(new_cluster: Callable, first: str) -> None:
    replica = new_cluster(1).start().wait_ready()[1]
    with Run(url(replica), "a", "--ttl", "6", "--timeout", "2") as run:
        run.await_job()
        replica.kill()
        if first == "stop":
            run.terminate()
        run.expect(signal.SIGTERM, ROLES)
        if first == "lease":
            run.terminate()
        assert (run.wait(clusters.WAIT_S), run.stdout.read()) == (UNAVAILABLE, "")


def test_process_1_survives_a_reload_and_withdraws(shared: Cluster, name: str) -> None:
    if clusters.run(*AS_PROCESS_1, "true").returncode != 0:
        pytest.skip("PID namespaces are not allowed here")
    occupy(shared[1], name)
    with Run(url(shared[1]), name, wrapper=AS_PROCESS_1) as container:
        await_waiters(shared[1], name, 1)
        (pid,) = children(container.pid)
        os.kill(pid, signal.SIGHUP)
        eventually("it has the signal", lambda: int(proc_status(pid, "ShdPnd"), 16) == 0)
        os.kill(pid, signal.SIGTERM)
        assert container.wait(clusters.WAIT_S) == 128 + signal.SIGTERM
    assert own_tickets(shared[1], name) == []
