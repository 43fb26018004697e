"""Five named workers on three nodes, in seeded rounds of one or two faults.

callsign_round_node says how each is started. The faults aim at one of them, and all are judged.
No supervisor may end: its node would exit. The singletons write checkpoints, which never go back.

CALLSIGN_ERLANG_ROUNDS is the number of rounds (5). The number of a round selects its first fault.
Together with CALLSIGN_SEED, it seeds the second fault, the targets and the durations.
"""

import contextlib
import json
import os
import random
import signal
import time

import pytest

import checkpoints
import erlang_nodes
import overlaps
from cluster import LONG_WAIT_S, eventually
from sandboxes import Sandbox

TTL_S = 2
ROUNDS = range(int(os.environ.get("CALLSIGN_ERLANG_ROUNDS", "5")))
ROUNDS_PER_TEST = 6
SINGLETONS = ["worker", "plain", "tree"]
NAMES = [*SINGLETONS, "demanded", "linked"]
KINDS = [
    ["expire", "lose_quorum", "lose_response", "kill_replica", "pause_replica", "isolate_replica"],
    ["long_freeze", "short_freeze"],
    ["netsplit"],
    ["kill_node"],
    ["remove_name"],
]
# In this order, no fault needs a node or a quorum that an earlier one has taken away.
ORDER = ["netsplit", "lose_response", "long_freeze", "kill_node", "kill_replica", "pause_replica",
         "isolate_replica", "remove_name", "expire", "lose_quorum", "short_freeze"]


class Round:
    """Each fault is a method, which leaves its repair in `repairs`."""

    def __init__(self, number, folder, sandbox, nodes):
        self.number, self.folder, self.sandbox, self.nodes = number, folder, sandbox, nodes
        self.rng = random.Random(f"{os.environ['CALLSIGN_SEED']} {number}")
        self.running = list(nodes)
        self.repairs = contextlib.ExitStack()
        self.duration_s = 0
        self.expects_successor = False
        self.faults = self.choose_faults()
        self.name = self.choose_name()
        self.holder, self.token = self.await_holder(self.name)

    def run(self):
        print(f"round {self.number}: {' and '.join(self.faults)}; "
              f"{self.holder.name} has {self.name} with {self.token}")
        for node in self.nodes:
            node.ask("checking false" if self.number % 4 == 0 else "checking true")
        with self.repairs:
            for fault in self.faults:
                getattr(self, fault)()
            time.sleep(self.duration_s)
            if "lose_quorum" in self.faults:
                self.wait("the outage stops the workers", lambda: not any(map(self.workers, NAMES)))
            elif self.expects_successor:
                self.wait("a successor works during the fault", self.has_successor)
            self.sandbox("heal")
        self.running = list(self.nodes)
        for name in NAMES:
            self.await_holder(name)
        for name in SINGLETONS:
            self.judge_checkpoints(name)
        for node in self.nodes:
            assert node.ask("crashes") == [], node.name

    def steer(self, verb: str) -> None:
        request = ("POST", f"/api/singletons/{verb}", {"name": f":{self.name}"})
        self.wait(f"{verb} {self.name}", lambda: self.sandbox.ask(1, *request).status == 200)

    def move_and_pause(self, name: str) -> None:
        def states():
            response = self.sandbox.ask(1, "GET", f"/api/locks?name=:{name}")
            return [ticket["state"] for ticket in response.json().get("locks", [])]

        self.name = name
        self.holder, self.token = self.await_holder(name)
        self.steer("move")
        self.wait("a successor works", self.has_successor)
        self.steer("pause")
        self.wait("all nodes queue again", lambda: states() == ["waiting"] * len(self.nodes))
        assert self.workers(name) == []
        self.steer("resume")
        self.await_holder(name)
        self.judge_checkpoints(name)

    def disturb_stop(self, name: str, fault: str) -> None:
        """The holder is moved, and continues its work in terminate/2 when the fault begins."""
        self.name = name
        self.holder, self.token = self.await_holder(name)
        with self.repairs:
            self.holder.ask("lingering true")
            self.steer("move")
            self.wait("the holder stops", lambda: name in self.holder.ask("stopping"))
            getattr(self, fault)()
            self.wait("a successor works during the fault", self.has_successor)
        self.await_holder(name)
        for node in self.nodes:
            node.ask("lingering false")
        self.judge_checkpoints(name)

    def cut_off_holder(self):
        """Needs a scene in which each node has only its own replica."""
        self.sandbox("isolate", self.nodes.index(self.holder) + 1)
        self.repairs.callback(self.sandbox, "heal")

    def freeze_holder(self):
        self.holder.process.send_signal(signal.SIGSTOP)
        self.repairs.callback(self.holder.process.send_signal, signal.SIGCONT)

    def choose_faults(self):
        cycle, index = divmod(self.number, len(KINDS))
        kind = KINDS[index]
        faults = [kind[cycle % len(kind)]]
        if self.rng.random() < 0.5:
            faults.append(self.rng.choice([fault for fault in ORDER if fault not in kind]))
        return sorted(faults, key=ORDER.index)

    def choose_name(self) -> str:
        if "lose_response" in self.faults:
            return self.rng.choice(SINGLETONS)
        if "long_freeze" in self.faults:
            # A link to a frozen node lasts for net_ticktime, so no node would start a successor.
            return self.rng.choice([name for name in NAMES if name != "linked"])
        return self.rng.choice(NAMES)

    def choose_node(self):
        """Mostly the holder's node, and always in the first round of each kind."""
        wants_holder = self.rng.random() < 0.75 or self.number < len(KINDS)
        other = self.rng.choice([node for node in self.running if node is not self.holder])
        return self.holder if wants_holder and self.holder in self.running else other

    def last_for(self, ttls_min, ttls_max):
        self.duration_s = max(self.duration_s, TTL_S * self.rng.uniform(ttls_min, ttls_max))

    def wait(self, what, condition):
        """Also fails as soon as there is an overlap."""
        def judged():
            result = condition()
            for name in NAMES:
                late = overlaps.violations(self.steps(name), TTL_S / 10)
                assert not late, f"round {self.number}: {name} overlaps, first in {late[0]}"
            return result

        return eventually(f"round {self.number}: {what}", judged, LONG_WAIT_S)

    def steps(self, name: str) -> list[overlaps.Step]:
        return overlaps.read_steps(self.folder, name)

    def judge_checkpoints(self, name: str) -> None:
        def highest():
            return max(access.value for access in checkpoints.read_accesses(self.folder, name))

        before = highest()
        self.wait(f"{name} writes checkpoints", lambda: highest() > before)
        back = checkpoints.violations(checkpoints.read_accesses(self.folder, name))
        assert not back, f"round {self.number}: the checkpoint of {name} goes back in {back[0]}"

    def workers(self, name: str) -> list[erlang_nodes.Node]:
        return [node for node in self.running for found in node.ask("workers") if found == name]

    def has_successor(self):
        return any(step.token > self.token for step in self.steps(self.name))

    def await_holder(self, name: str) -> tuple[erlang_nodes.Node, int]:
        return self.wait(f"one {name} responds to all nodes", lambda: self.only_holder(name))

    def only_holder(self, name: str) -> tuple[erlang_nodes.Node, int] | None:
        """Its node and token, if there is exactly one, which works and responds to all nodes."""
        first, *others = [node.ask(f"call {name}") for node in self.nodes]
        if not first or others != [first, first]:
            return None
        node_name, token = first[0], int(first[1])
        workers = self.workers(name)
        has_worked = any(step.token == token for step in self.steps(name))
        if has_worked and [node.name for node in workers] == [node_name]:
            return workers[0], token
        return None

    def netsplit(self):
        alone = self.choose_node()
        for other in self.nodes:
            if other is not alone:
                self.split(alone, other)
        self.last_for(0.5, 1.5)

    def split(self, one, other):
        self.wait("the nodes are split", lambda: one.ask(f"split {other.name}") == ["pang"])
        self.repairs.callback(one.ask, f"join {other.name}")

    def take_node_out(self):
        node = self.choose_node()
        self.running.remove(node)
        self.expects_successor |= node is self.holder
        return node

    def kill_node(self):
        node = self.take_node_out()
        assert node.ask("crashes") == [], node.name
        node.kill()
        if self.rng.random() < 0.5:
            self.repairs.callback(node.start)
        else:
            node.start()  # while the lease of its former run is still valid

    def long_freeze(self):
        process = self.take_node_out().process
        process.send_signal(signal.SIGSTOP)
        self.repairs.callback(process.send_signal, signal.SIGCONT)
        self.last_for(1.1, 1.5)

    def short_freeze(self):
        process = self.choose_node().process
        process.send_signal(signal.SIGSTOP)
        time.sleep(TTL_S * self.rng.uniform(0.2, 0.95))
        process.send_signal(signal.SIGCONT)
        self.last_for(0.3, 0.5)

    def remove_name(self):
        self.wait("the name is removed",
                  lambda: self.sandbox.callsign("remove", f":{self.name}").returncode == 0)
        self.expects_successor = True

    def expire(self):
        def expire_holder():
            entry = self.sandbox.callsign("get", f":{self.name}", "--json")
            if entry.returncode != 0:
                return False
            node_id = json.loads(entry.stdout)["node_id"]
            return self.sandbox.callsign("sandbox", "expire", node_id).returncode == 0

        self.wait("the holder's lease expires", expire_holder)
        self.expects_successor = True

    def lose_response(self):
        self.sandbox("lose-response")
        self.holder.ask(f"restart {self.name}")  # causes the write
        self.expects_successor = True

    def lose_quorum(self):
        self.sandbox("lose-quorum")
        self.last_for(1.1, 1.5)

    def kill_replica(self):
        self.disturb_replica("kill")

    def pause_replica(self):
        self.disturb_replica("pause")

    def isolate_replica(self):
        self.disturb_replica("isolate")

    def disturb_replica(self, fault):
        self.sandbox(fault, self.rng.choice(["leader", "leader", "follower"]))
        self.last_for(0.5, 1.5)


@pytest.fixture
def has_own_replicas():
    return False


@pytest.fixture
def scene(folder, has_own_replicas):
    """The folder, the sandbox and the nodes of a round."""
    command = ["erl", "-noshell", "-pa", erlang_nodes.BUILD / "ebin",
               "-callsign", "ttl_ms", str(1000 * TTL_S), "-s", "callsign_round_node", "main"]
    with Sandbox(folder) as sandbox, contextlib.ExitStack() as stack:
        env = erlang_nodes.environment(folder)
        env["CALLSIGN_ENDPOINTS"] = ",".join(sandbox.endpoints)
        nodes = []
        for endpoint in sandbox.endpoints:
            if has_own_replicas:
                env.update(CALLSIGN_ENDPOINTS=endpoint, CALLSIGN_FIXED_ENDPOINTS="1")
            nodes.append(stack.enter_context(erlang_nodes.Node(folder, command, env)))
        yield folder, sandbox, nodes


@pytest.mark.parametrize("first", ROUNDS[::ROUNDS_PER_TEST])
def test_singleton_never_overlaps_and_recovers_from_faults(scene, first):
    for number in ROUNDS[first:first + ROUNDS_PER_TEST]:
        Round(number, *scene).run()


def test_singletons_are_moved_paused_and_resumed(scene):
    one = Round(0, *scene)
    for name in SINGLETONS:
        one.move_and_pause(name)
    for node in one.nodes:
        assert node.ask("crashes") == [], node.name


@pytest.mark.parametrize(("fault", "has_own_replicas"),
                         [("cut_off_holder", True), ("freeze_holder", False)])
def test_a_fault_during_an_orderly_stop_leaves_one_worker(scene, fault):
    one = Round(0, *scene)
    for node in one.nodes:
        node.ask("checking false")
    for name in SINGLETONS:
        one.disturb_stop(name, fault)
    for node in one.nodes:
        assert node.ask("crashes") == [], node.name


@pytest.mark.parametrize(("kind", "times_s", "expected_s"), [
    pytest.param("unchecked", [8, 9], [], id="stopped in time"),
    pytest.param("unchecked", [9, 11], [11], id="stopped late"),
    pytest.param("unchecked", [1, 11, 12], [], id="a moment after a freeze"),
    pytest.param("unchecked", [1, 11, 12, 13, 20], [13, 20], id="more than a moment"),
    pytest.param("unchecked", [1, 8, 9, 11], [11], id="an earlier freeze"),
    pytest.param("checked", [1, 11], [11], id="checked after a freeze"),
])
def test_judge_allows_only_the_stated_overlap(kind, times_s, expected_s):
    steps = [overlaps.Step(time_s, 1, kind, "former") for time_s in times_s]
    steps.append(overlaps.Step(10, 2, "unchecked", "successor"))
    assert [step.time_s for step in overlaps.violations(sorted(steps), 5)] == expected_s


@pytest.mark.parametrize(("kind", "value", "began_ns", "goes_back"), [
    pytest.param("read", 7, 21, False, id="the last count"),
    pytest.param("read", 6, 19, False, id="an older count during the write"),
    pytest.param("read", 6, 21, True, id="an older count after the write"),
    pytest.param("stored", 8, 21, False, id="the next count"),
    pytest.param("stored", 7, 21, True, id="a count that is stored twice"),
])
def test_judge_finds_a_checkpoint_that_goes_back(kind, value, began_ns, goes_back):
    access = checkpoints.Access(kind, value, began_ns, 30)
    found = checkpoints.violations([access, checkpoints.Access("stored", 7, 10, 20)])
    assert found == ([access] if goes_back else [])
