"""The locks of a keeper in libcallsign, through tests/client/locks.c."""

import contextlib
import itertools
import os
import pathlib
import queue
import shutil
import signal
import subprocess
import threading

import pytest

import api
import cluster as clusters
from cluster import eventually
from command import url, wait_renewed
from helpers.run_candidates import proxy
from links import Link

NODES = itertools.count(1)
NO_INCARNATION = {"NO_INCARNATION": "1"}


class Program:
    def __init__(self, process, node_id):
        self.process, self.node_id, self.lines = process, node_id, queue.Queue()
        threading.Thread(target=self._read, daemon=True).start()
        assert self.next() == ["started"]

    def _read(self):
        for line in self.process.stdout:
            self.lines.put(line.split())

    def next(self):
        return self.lines.get(timeout=clusters.LONG_WAIT_S)

    def tell(self, line):
        print(line, file=self.process.stdin, flush=True)

    def ask(self, line):
        self.tell(line)
        return self.next()

    def granted(self, name):
        """Returns the token."""
        line = self.next()
        assert line[:2] == ["granted", name]
        return int(line[2])

    def lock(self, name):
        self.tell(f"lock {name}")
        return self.granted(name)


@pytest.fixture
def start():
    """Starts programs. Each has to exit with 0 at the end, also under a sanitizer."""
    processes = []

    def make(*endpoints, ttl_ms=600000, node_id=None, env=None):
        node_id = node_id or next(NODES)
        urls = [e if isinstance(e, str) else url(e) for e in endpoints]
        processes.append(subprocess.Popen(
            [clusters.BUILD / "tests/client/locks", str(node_id), str(ttl_ms), *urls], text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, env={**os.environ, **(env or {})}))
        return Program(processes[-1], node_id)
    yield make
    try:
        for process in processes:
            process.stdin.close()
        assert [process.wait(clusters.WAIT_S) for process in processes] == [0] * len(processes)
    finally:
        for process in processes:
            process.kill()


def states(replica, name):
    tickets = replica.ask("GET", f"/api/locks?name={name}").json()["locks"]
    return [ticket["state"] for ticket in tickets]


def await_states(replica, name, *wanted):
    eventually(f"{name} has {wanted}", lambda: states(replica, name) == list(wanted))


@pytest.mark.smoke
def test_lock_try_and_release(shared, start):
    first, second = start(shared[1]), start(shared[2])
    token = first.lock("a")
    entry = shared[3].ask("GET", "/api/registry/a").json()
    assert (entry["node_id"], entry["revision"]) == (first.node_id, token)
    assert 0 < int(first.ask("left a")[2]) <= 600000
    assert second.ask("try a") == ["refused", "a", "name_taken"]
    assert second.ask("lock a 50") == ["refused", "a", "name_taken"]
    assert second.ask("cancel a") == ["unavailable", "a", "cancelled"]
    await_states(shared[3], "a", "held")
    second.tell("request a")
    assert second.ask("left a") == ["left", "a", "0"]
    assert first.ask("release a") == ["released", "a", "done"]
    assert second.granted("a") > token

    def attributes():
        return shared[3].ask("GET", f"/api/nodes/{first.node_id}").json()["attributes"]
    eventually("the node shows its process", lambda: attributes() == {
        "zone": "a", "callsign.host": os.uname().nodename, "callsign.pid": str(first.process.pid)})


def test_threads_take_turns(shared, start):
    """No wait that ends leaves a ticket behind."""
    assert start(shared[1]).ask("hammer b 9") == ["hammered", "b", str(8 * 6)]
    await_states(shared[2], "b")


def test_the_next_holder_waits_for_the_release_of_a_lost_lock(shared, start):
    """The other locks of the keeper are still proven."""
    first, second = start(shared[1], ttl_ms=3000), start(shared[2])
    first.lock("c")
    first.lock("other")
    assert shared[3].ask("DELETE", "/api/registry/c").status == 200
    assert first.next() == ["lost", "c"]
    assert second.ask("try c") == ["refused", "c", "name_claimed"]
    second.tell("request c")
    wait_renewed(shared.leader(), first.node_id, 4)
    assert states(shared[3], "c") == ["lost", "waiting"]
    assert int(first.ask("left other")[2]) > 0
    first.ask("release c")
    second.granted("c")


def test_a_revoked_lease_loses_locks_and_waiters_queue_again(shared, start):
    first, second = start(shared[1]), start(shared[2])
    first.lock("d")
    second.lock("e")
    second.tell("request d")
    await_states(shared[3], "d", "held", "waiting")
    assert shared[3].ask("DELETE", f"/api/nodes/{second.node_id}").status == 200
    assert second.next() == ["lost", "e"]
    first.ask("release d")
    second.granted("d")
    assert second.ask("left e") == ["left", "e", "0"] and states(shared[3], "e") == []


def test_a_later_incarnation_ends_locks_and_waits(shared, start):
    old = start(shared[1])
    old.lock("f")
    old.tell("request f")
    await_states(shared[3], "f", "held", "waiting")
    new = start(shared[2], node_id=old.node_id)
    told = sorted([old.next(), old.next()])
    assert told == [["lost", "f"], ["refused", "f", "incarnation_ended"]]
    assert old.ask("lock g") == ["refused", "g", "incarnation_ended"]
    new.tell("request f")
    await_states(shared[3], "f", "expiring", "waiting")
    old.ask("release f")
    new.granted("f")


def test_a_holder_that_is_cut_off_loses_in_time(shared, start):
    with contextlib.closing(Link((api.HOST, 0), (api.HOST, shared[1].http_port))) as link:
        first, second = start(f"http://{api.HOST}:{link.port}", ttl_ms=2000), start(shared[2])
        first.lock("h")
        link.cut()
        second.lock("h")
        first.tell("left h")
        assert sorted([first.next(), first.next()]) == [["left", "h", "0"], ["lost", "h"]]


def test_a_ticket_that_is_not_wanted_is_released(shared, start):
    """As after a late copy of an acquire."""
    program = start(shared[1], ttl_ms=3000)
    program.lock("i")
    program.lock("late")
    process_id = shared[2].ask("GET", "/api/registry/late").json()["process_id"]
    program.ask("release late")
    late = {"node_id": program.node_id, "acquire": [{"name": "late", "process_id": process_id}]}
    assert shared[2].ask("POST", "/api/locks", late).json()["acquire"][0]["state"] == "held"
    await_states(shared[2], "late")
    assert states(shared[2], "i") == ["held"]


def test_a_lock_that_the_cluster_lacks_is_lost(shared, start):
    """No long poll reports this, only the proof."""
    program = start(shared[1], ttl_ms=3000)
    program.lock("j")
    program.lock("kept")
    process_id = shared[2].ask("GET", "/api/registry/j").json()["process_id"]
    release = {"node_id": program.node_id, "release": [{"name": "j", "process_id": process_id}]}
    assert shared[2].ask("POST", "/api/locks", release).status == 200
    assert program.next() == ["lost", "j"]
    assert int(program.ask("left kept")[2]) > 0


def test_a_claim_delays_the_lock(shared, start):
    claim = shared[1].ask("POST", "/api/claims", {"name": "k", "node_id": 999, "ttl_ms": 60000})
    program = start(shared[2])
    assert program.ask("lock k 50") == ["refused", "k", "name_claimed"]
    program.tell("request k")
    assert shared[1].ask("POST", f"/api/claims/{claim.json()['claim_id']}/abort").status == 200
    program.granted("k")


def test_leaving_revokes_the_lease_only_if_all_work_has_ended(shared, start):
    holder, waiter = start(shared[1]), start(shared[2])
    holder.lock("l")
    waiter.tell("request l")
    assert waiter.ask("leave") == ["unavailable", "l", "cancelled"]
    assert waiter.next() == ["done", "leave"]
    assert holder.ask("leave") == ["lost", "l"]
    assert holder.next() == ["refused", "leave", "locks_held"]
    assert states(shared[3], "l") == ["held"]


def test_copies_that_come_and_leave_free_no_lock(shared, start):
    """The second copy ends the run of the first, so the third finds no ticket."""
    first = start(shared[1], env=NO_INCARNATION)
    first.lock("n")
    for _ in range(2):
        copy = start(shared[2], node_id=first.node_id, env=NO_INCARNATION)
        assert copy.ask("try n") == ["refused", "n", "name_claimed"]
        assert copy.ask("leave") == ["done", "leave"]
        assert states(shared[3], "n") == ["expiring"]


def test_leaving_frees_no_lock_of_a_later_copy(shared, start):
    first = start(shared[1], env=NO_INCARNATION)
    second = start(shared[2], node_id=first.node_id, env=NO_INCARNATION)
    second.lock("o")
    assert first.ask("leave") == ["refused", "leave", "locks_held"]
    assert states(shared[3], "o") == ["held"]


def test_a_waiter_outlasts_a_copy_that_has_stopped_renewing(shared, start):
    first = start(shared[1], ttl_ms=3000, env=NO_INCARNATION)
    second = start(shared[2], ttl_ms=3000, node_id=first.node_id, env=NO_INCARNATION)
    token = first.lock("r")
    second.tell("request r")
    wait_renewed(shared.leader(), first.node_id, 28)  # more than two leases
    assert states(shared[3], "r") == ["held", "waiting"]
    assert first.ask("leave") == ["lost", "r"]  # as after a crash, the ticket stays
    assert second.granted("r") > token


def test_a_restart_without_locks_keeps_the_names(shared, start):
    first = start(shared[1], env=NO_INCARNATION)
    shared[1].ask("PUT", "/api/registry/p", {"node_id": first.node_id, "process_id": 1})
    start(shared[2], node_id=first.node_id, env=NO_INCARNATION)
    assert shared[3].ask("GET", "/api/registry/p").status == 200


def test_no_descriptor_survives_exec(shared, start):
    program = start(shared[1])
    program.lock("q")

    def inheritable():
        found = set()
        for info in pathlib.Path(f"/proc/{program.process.pid}/fdinfo").iterdir():
            with contextlib.suppress(FileNotFoundError):
                flags = info.read_text().partition("flags:")[2].split()[0]
                if not int(flags, 8) & os.O_CLOEXEC:
                    found.add(int(info.name))
        return found
    eventually("only the standard streams are inherited", lambda: inheritable() == {0, 1, 2})


def test_thousands_of_locks_are_cheap(shared, start):
    count = 2500
    first, second = start(shared[1], ttl_ms=9000), start(shared[2], ttl_ms=9000)
    first.tell(f"request m/ {count}")
    assert {first.next()[0] for _ in range(count)} == {"granted"}
    second.tell(f"request m/ {count}")
    await_states(shared[3], f"m/{count - 1}", "held", "waiting")
    assert len(os.listdir(f"/proc/{first.process.pid}/fd")) <= 20
    first.tell("drop")
    assert {second.next()[0] for _ in range(count)} == {"granted"}


def test_a_restore_loses_locks(new_cluster, start):
    replica = new_cluster(1).start().wait_ready()[1]
    first, second = start(replica, ttl_ms=2000), start(replica, ttl_ms=2000)
    token = first.lock("a")
    backup = replica.ask("GET", "/api/snapshot").body
    second.tell("request a")
    assert replica.ask("PUT", "/api/snapshot?replace=true", backup).status == 200
    assert first.next() == ["lost", "a"]
    first.ask("release a")
    assert second.granted("a") > token


def test_a_release_during_an_outage_arrives_afterwards(new_cluster, start):
    replica = new_cluster(1).start().wait_ready()[1]
    first, second = start(replica, ttl_ms=600000), start(replica, ttl_ms=600000)
    first.lock("a")
    replica.kill()
    first.tell("drop")
    second.tell("request a")
    replica.start()
    second.granted("a")


def test_local_mode_is_refused(start):
    assert start().ask("lock a") == ["invalid", "a", "bad_request"]


def test_only_a_waiter_has_short_polls_and_it_ends_a_silent_long_one(shared, start, name):
    holder = start(shared[1])
    holder.lock(name)
    with proxy(shared[1]) as way:
        program = start(way.url, env=NO_INCARNATION)
        program.lock(f"{name}/own")
        assert way.silenced.get(timeout=clusters.WAIT_S).endswith("wait=30")
        program.tell(f"lock {name}")
        assert way.silenced.get(timeout=clusters.WAIT_S).endswith("wait=2")
        holder.ask(f"release {name}")
        program.granted(name)
        eventually("its polls are long again",
                   lambda: way.silenced.get(timeout=clusters.WAIT_S).endswith("wait=30"))


def test_nothing_of_a_former_cluster_counts(new_cluster, start) -> None:
    """The rebuilt cluster gives the same token to another holder."""
    cluster = new_cluster(1).start().wait_ready()
    first = start(cluster[1])
    token = first.lock("a")
    first.lock("only-before")
    assert first.ask("write a") == ["done", "a"]
    assert first.ask("mirror only-before") == ["done", "only-before"]
    first.process.send_signal(signal.SIGSTOP)
    cluster.stop()
    shutil.rmtree(cluster[1].data_dir)
    cluster.start().wait_ready()
    assert start(cluster[1]).lock("a") == token
    first.process.send_signal(signal.SIGCONT)
    assert [first.next(), first.next()] == [["lost", "a"], ["lost", "only-before"]]
    assert first.ask("write a") == ["refused", "a", "lock_not_held"]
    assert first.ask("mirror only-before") == ["not_found", "only-before"]
    assert first.ask("mirror a") == ["done", "a"]
    node = f"/api/nodes/{first.node_id}"
    eventually("the node has a new lease", lambda: cluster[1].ask("GET", node).status == 200)
    assert first.ask("lock free 500")[0] != "granted", "no work begins for one TTL"
