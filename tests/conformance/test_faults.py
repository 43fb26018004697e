"""All clients against a sandbox with faults. CALLSIGN_CONFORMANCE_ROUNDS is the number of seeds."""

import contextlib
import itertools
import os
import subprocess
import time
import urllib.parse

import drivers
import pytest

import cluster as clusters
import fixtures
import sandboxes

ROUNDS = int(os.environ.get("CALLSIGN_CONFORMANCE_ROUNDS", "3"))
ROUND_S = 8  # of faults
TTL_MS = 2000
LONG_TTL_MS = 60000  # outlasts a fault on a busy machine
NAMES = ["a/../b", "x y+z%2F&=#?", "Result<(), [u8; 4]>/ä€\"\\"]
FAULTS = ["kill 1", "pause 1", "isolate 1", "kill leader", "wipe leader", "lose-response"]


@pytest.fixture
def sandbox(folder):
    with sandboxes.Sandbox(folder) as one:
        yield one


def check_names_arrive_unchanged(sandbox, client):
    for name in NAMES:
        assert drivers.call(client, sandbox.env, "get", name) == "not_found"
        assert drivers.call(client, sandbox.env, "put", name, 2**64 - 1, 0).startswith("ok ")
        assert sandbox.callsign("get", name).stdout.startswith(f"{2**64 - 1}\t0\t")
        assert drivers.call(client, sandbox.env, "remove", name) == "ok"
        assert sandbox.callsign("get", name).returncode == 1


@pytest.mark.parametrize("client", drivers.ALL)
def test_names_arrive_unchanged(sandbox, client):
    check_names_arrive_unchanged(sandbox, client)


@pytest.mark.parametrize("client", drivers.COMPLETE)
def test_calls_survive_each_fault_of_one_replica(sandbox, client):
    """Replica 1 is the first endpoint. A write that was carried out twice would be refused."""
    for number, fault in enumerate(FAULTS, 1):
        sandbox(*fault.split())
        name = f"name/{number}"
        first = drivers.call(client, sandbox.env, "put", name, 1, 1, "if-absent")
        second = drivers.call(client, sandbox.env, "put", name, 2, 2, "if-absent")
        assert first.startswith("ok 1 1") and second == "refused name_taken"
        assert drivers.call(client, sandbox.env, "list", "name/") == f"ok {number}"
        sandbox("heal")


@pytest.mark.parametrize("client", drivers.ALL)
def test_an_outage_is_not_taken_for_a_free_name(sandbox, client):
    sandbox("lose-quorum")
    printed = drivers.call(client, sandbox.env, "get", "absent", timeout_ms=4000)
    assert printed == ("failed" if client == "rust" else "unavailable")
    sandbox("heal")
    assert drivers.call(client, sandbox.env, "get", "absent") == "not_found"


@pytest.mark.parametrize("client", drivers.COMPLETE)
def test_tls_and_tokens(folder, client):
    with sandboxes.Sandbox(folder, "--secure") as sandbox:
        assert drivers.call(client, sandbox.env, "put", "a", 1, 2).startswith("ok 1 2")
        del sandbox.env["CALLSIGN_TOKEN_FILE"]
        assert drivers.call(client, sandbox.env, "get", "a") == "refused unauthorized"


def check_that_a_watcher_forgets_a_dead_node(sandbox, folder, client):
    with drivers.Running(client, sandbox.env, folder / "watch", "watch", "w/") as watcher:
        sandbox.callsign("node", "up", 5, "--ttl", 600)
        sandbox.callsign("put", "w/a", 5, 1)
        sandbox.callsign("put", "w/b", 6, 1)
        clusters.eventually("it has both", lambda: len(watcher.names()) == 2)
        sandbox("pause", 1)
        sandbox.callsign("node", "down", 5)
        clusters.eventually("it has one", lambda: watcher.names() == {"w/b": (6, 1)})


@pytest.mark.parametrize("client", drivers.COMPLETE)
def test_a_watcher_forgets_the_names_of_a_dead_node(sandbox, folder, client):
    check_that_a_watcher_forgets_a_dead_node(sandbox, folder, client)


def erlang_session(env, path):
    return drivers.Session("erlang", env, path, LONG_TTL_MS)


def test_erlang_names_arrive_unchanged(sandbox, folder):
    with erlang_session(sandbox.env, folder / "session") as session:
        for name in NAMES:
            word = urllib.parse.quote(name)
            assert session.call("get", word) == "not_found"
            assert session.call("put", word) == "ok"
            process = sandbox.callsign("get", name).stdout.split()[1]
            assert session.call("get", word) == f"ok {process}"
            assert session.call("remove", word) == "ok"
            assert sandbox.callsign("get", name).returncode == 1
            sandbox.callsign("put", name, 2**64 - 1, 0)
            assert session.call("get", word) == f"foreign {2**64 - 1}"


def test_erlang_registrations_survive_each_fault_of_one_replica(sandbox, folder):
    """The leases begin before the faults, so that the lost response is that of a registration."""
    with (erlang_session(sandbox.env, folder / "first") as first,
          erlang_session(sandbox.env, folder / "second") as second):
        assert first.call("put", "first") == second.call("put", "second") == "ok"
        for number, fault in enumerate(FAULTS, 1):
            sandbox(*fault.split())
            assert first.call("put", f"name/{number}") == "ok"
            assert second.call("put", f"name/{number}") == "refused name_taken"
            assert drivers.call("c", sandbox.env, "list", "name/") == f"ok {number}"
            sandbox("heal")
        assert not any("killed" in line for line in first.log())


def test_erlang_takes_an_outage_for_neither_a_free_nor_a_taken_name(sandbox, folder):
    with erlang_session({**sandbox.env, "DRIVER_TIMEOUT_MS": "2000"}, folder / "one") as session:
        def is_free():
            return session.call("get", "absent") == "not_found"
        clusters.eventually("the name is free", is_free)
        sandbox("lose-quorum")
        assert session.call("get", "absent") == "unavailable"
        assert session.call("put", "other") == "unavailable"
        sandbox("heal")
        clusters.eventually("the name is free again", is_free)


def test_erlang_tls_and_tokens(folder):
    with sandboxes.Sandbox(folder, "--secure") as sandbox:
        assert drivers.call("erlang", sandbox.env, "put", "a") == "ok"
        del sandbox.env["CALLSIGN_TOKEN_FILE"]
        with erlang_session(sandbox.env, folder / "session") as session:
            assert session.call("get", "a") == "refused unauthorized"
            assert session.call("put", "b") == "refused unauthorized"


@contextlib.contextmanager
def scheduled_faults(folder, seed):
    """Yields the environment of a sandbox that causes the faults of this seed. Its timeline is
    kept in the directory of the test."""
    env = sandboxes.environment(folder)
    command = [clusters.COMMAND, "sandbox", "run", "--faults", "all", "--seed", str(seed), "--",
               "sh", "-c", 'echo "$CALLSIGN_ENDPOINTS"; read -r nothing']
    with (open(folder / "timeline", "wb") as timeline,
          subprocess.Popen(command, env=env, text=True, stdin=subprocess.PIPE,
                           stdout=subprocess.PIPE, stderr=timeline) as process):
        yield {**env, "CALLSIGN_ENDPOINTS": process.stdout.readline().strip()}


class Election:
    """One candidate in each language. A leader is asked to resign, and is replaced."""

    def __init__(self, stack, env, folder):
        self.numbers, self.candidates = itertools.count(), []
        self.start = lambda client: self.candidates.append(stack.enter_context(drivers.Running(
            client, env, folder / f"elect-{next(self.numbers)}", "elect", "leader", TTL_MS)))
        self.resigned = set()
        for client in drivers.WITH_LEASES:
            self.start(client)

    def turn(self):
        for candidate in list(self.candidates):
            if candidate not in self.resigned and len(candidate.work()) > 25:
                candidate.process.terminate()
                self.resigned.add(candidate)
                self.start(candidate.client)

    def have_all_led(self):
        return {one.client for one in self.candidates if one.work()} == set(drivers.WITH_LEASES)

    def tokens(self):
        """In the order of time."""
        return [token for _, token in sorted(step for c in self.candidates for step in c.work())]


class Changes:
    """The changes that were made, as watchers print them, and the names after each."""

    def __init__(self, env):
        self.env, self.numbers, self.events, self.states = env, itertools.count(), [], [set()]

    def make(self):
        """Registers one name, and removes an earlier one every other time."""
        number = next(self.numbers)
        put = drivers.call("c", self.env, "put", f"w/{number}", 1, number).split()
        assert put[0] == "ok"
        self.events.append(["put", f"w/{number}", *put[1:]])
        self.states.append(self.states[-1] | {f"w/{number}"})
        if number % 2 == 1:
            assert drivers.call("c", self.env, "remove", f"w/{number - 1}") == "ok"
            self.events.append(["remove", f"w/{number - 1}"])
            self.states.append(self.states[-1] - {f"w/{number - 1}"})

    def count_seen(self, watcher):
        """The number of changes that it has reported: each once, and in order. It may depart from
        them only if "synced" follows with a state that has existed. None until then."""
        names, seen, reached = set(), None, 0
        for line in watcher.lines():
            event = line[:2] if line[0] == "remove" else line
            if line[0] == "synced":
                seen = self.states.index(names, reached)
            elif seen is not None and line[0] != "node_down":  # the nodes of candidates
                seen = seen + 1 if self.events[seen:seen + 1] == [event] else None
            reached = seen or reached
            if line[0] == "put":
                names.add(line[1])
            elif line[0] == "remove":
                names.remove(line[1])
            elif line[0] == "reset":
                names = set()
        return seen


def check_no_overlap_and_no_missed_change(folder, seed):
    with scheduled_faults(folder, seed) as env, contextlib.ExitStack() as stack:
        watchers = [stack.enter_context(drivers.Running(c, env, folder / c, "watch", "w/"))
                    for c in drivers.COMPLETE]
        election, changes = Election(stack, env, folder), Changes(env)

        def have_seen_all():
            return all(changes.count_seen(watcher) == len(changes.events) for watcher in watchers)
        clusters.eventually("the watchers have begun", have_seen_all, clusters.LONG_WAIT_S)
        end = time.monotonic() + ROUND_S

        def is_over():
            changes.make()
            election.turn()
            return time.monotonic() > end and election.have_all_led()
        clusters.eventually("each client has led", is_over, 3 * clusters.LONG_WAIT_S)
        clusters.eventually("the watchers have all changes", have_seen_all, clusters.LONG_WAIT_S)
    tokens = election.tokens()
    assert tokens == sorted(tokens)


@pytest.mark.parametrize("seed", fixtures.seeds(ROUNDS))
def test_no_overlap_and_no_missed_change(folder, seed):
    check_no_overlap_and_no_missed_change(folder, seed)
