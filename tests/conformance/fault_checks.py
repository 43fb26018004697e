"""Checks under faults, for the clients of this version and of the last release."""

import contextlib
import itertools
import subprocess
import time

import drivers

import cluster as clusters
import sandboxes

ROUND_S = 8  # of faults
TTL_MS = 2000
NAMES = ["a/../b", "x y+z%2F&=#?", "Result<(), [u8; 4]>/ä€\"\\"]


def check_names_arrive_unchanged(sandbox, client):
    for name in NAMES:
        assert drivers.call(client, sandbox.env, "get", name) == "not_found"
        assert drivers.call(client, sandbox.env, "put", name, 2**64 - 1, 0).startswith("ok ")
        assert sandbox.callsign("get", name).stdout.startswith(f"{2**64 - 1}\t0\t")
        assert drivers.call(client, sandbox.env, "remove", name) == "ok"
        assert sandbox.callsign("get", name).returncode == 1


def check_that_a_watcher_forgets_a_dead_node(sandbox, folder, client):
    with drivers.Running(client, sandbox.env, folder / "watch", "watch", "w/") as watcher:
        sandbox.callsign("node", "up", 5, "--ttl", 600)
        sandbox.callsign("put", "w/a", 5, 1)
        sandbox.callsign("put", "w/b", 6, 1)
        clusters.eventually("it has both", lambda: len(watcher.names()) == 2)
        sandbox("pause", 1)
        sandbox.callsign("node", "down", 5)
        clusters.eventually("it has one", lambda: watcher.names() == {"w/b": (6, 1)})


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
    """One candidate of each client. A leader is asked to resign, and is replaced."""

    def __init__(self, stack, env, folder, clients):
        self.clients = clients
        self.numbers, self.candidates = itertools.count(), []
        self.start = lambda client: self.candidates.append(stack.enter_context(drivers.Running(
            client, env, folder / f"elect-{next(self.numbers)}", "elect", "leader", TTL_MS)))
        self.resigned = set()
        for client in clients:
            self.start(client)

    def turn(self):
        for candidate in list(self.candidates):
            if candidate not in self.resigned and len(candidate.work()) > 25:
                candidate.process.terminate()
                self.resigned.add(candidate)
                self.start(candidate.client)

    def have_all_led(self):
        return {one.client for one in self.candidates if one.work()} == set(self.clients)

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


def check_no_overlap_and_no_missed_change(folder, seed, watching_clients, leading_clients):
    with scheduled_faults(folder, seed) as env, contextlib.ExitStack() as stack:
        watchers = [stack.enter_context(drivers.Running(c, env, folder / c, "watch", "w/"))
                    for c in watching_clients]
        election, changes = Election(stack, env, folder, leading_clients), Changes(env)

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
