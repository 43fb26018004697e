"""Leaders, holders and waiters continue while their cluster is upgraded."""

import contextlib
import select
import subprocess

import pytest

import cluster as clusters
from cluster import eventually
from command import DONE, callsign, url, wait_renewed
from helpers.locks import TTL_MS, Node, entry, queue
from helpers.upgrades import check_not_switched, upgrade, wait_switched

# Works until its input ends, also after SIGTERM. While it works, it has the lock on a file, so a
# second worker would print no token.
WORK = 'trap "" TERM; exec 9>"$0"; flock -n 9 || exit; echo "$CALLSIGN_REVISION"; exec cat'


class Candidate:
    """A `callsign run` that knows all replicas."""

    def __init__(self, program, cluster, name, folder):
        self.cluster, self.name, self.entry = cluster, name, None
        self.process = subprocess.Popen(
            [program, "run", name, "--endpoint", ",".join(map(url, cluster)), "--",
             "sh", "-c", WORK, folder / f"{name}.work"],
            text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.stdin.close()
        self.process.stdout.close()
        self.process.wait()

    def has_printed(self):
        return bool(select.select([self.process.stdout], [], [], 0)[0])

    def registered(self):
        return self.cluster[1].ask("GET", f"/api/registry/{self.name}").json()

    def wait_leading(self, after=None):
        eventually(f"a candidate for {self.name} leads", self.has_printed, clusters.LONG_WAIT_S)
        token = self.process.stdout.readline()
        assert token, "its predecessor still worked"
        self.entry = self.registered()
        assert self.entry["revision"] == int(token)
        assert after is None or self.entry["revision"] > after.entry["revision"]
        return self

    def check_leading(self):
        """The command is the same, and so is the entry. Output would be the end of the pipe."""
        assert not self.has_printed()
        assert self.registered() == self.entry

    def stop(self):
        """Returns the exit status."""
        self.process.stdin.close()
        return self.process.wait(clusters.WAIT_S)


@pytest.fixture
def compete(folder):
    with contextlib.ExitStack() as made:
        yield lambda *arguments: made.enter_context(Candidate(*arguments, folder))


def states(cluster, name):
    return [t["state"] for t in cluster[1].ask("GET", f"/api/locks?name={name}").json()["locks"]]


def take_over_with_a_lock(cluster, compete, leader, removes):
    successor = compete(clusters.COMMAND, cluster, leader.name)
    eventually("it waits", lambda: states(cluster, leader.name) == ["registered", "waiting"])
    leader.check_leading()
    if removes:
        # The command continues until it is killed, and the successor has to wait for that.
        assert callsign("remove", leader.name, endpoints=cluster).returncode == DONE
    else:
        assert leader.stop() == DONE
    return successor


def test_holders_and_waiters_of_both_versions_continue(released, released_cluster, compete):
    cluster = released_cluster().start().wait_ready()
    lines = {}
    for name, programs in {"released": (released.COMMAND, clusters.COMMAND),
                           "new": (clusters.COMMAND, released.COMMAND)}.items():
        holder = compete(programs[0], cluster, name).wait_leading()
        lines[name] = holder, compete(programs[1], cluster, name)
    eventually("they wait", lambda: all(states(cluster, n) == ["held", "waiting"] for n in lines))

    for replica in [cluster.leader(), *cluster.followers()]:
        check_not_switched(cluster)
        upgrade(replica)
    wait_switched(cluster)

    for holder, waiter in lines.values():
        wait_renewed(cluster.leader(), holder.entry["node_id"])
        holder.check_leading()
        assert not waiter.has_printed()
        assert holder.stop() == DONE
        waiter.wait_leading(after=holder)


class Tickets:
    """A ticket in each state that prevents a grant, on a name that is the state. Two nodes wait for
    each of them."""

    STATES = ("held", "lost", "expiring")

    def __init__(self, replica: clusters.Replica) -> None:
        self.holders = {name: Node(replica) for name in self.STATES}
        # The order of the queue is not that of the ids.
        self.waiters = [Node(replica), Node(replica)][::-1]
        self.incarnations, self.tokens = {}, {}
        for name, holder in self.holders.items():
            self.incarnations[name] = holder.lease(TTL_MS, "?incarnation=new")["incarnation"]
            self.tokens[name] = holder.acquire(name)["token"]
            for waiter in self.waiters:
                assert waiter.acquire(name) == {"state": "waiting"}
        assert entry(replica, "lost", "DELETE").status == 200
        self.holders["expiring"].lease(TTL_MS, "?incarnation=new")
        self.views = self.read_views(replica)
        self.check(replica)

    def read_views(self, replica: clusters.Replica) -> list[tuple]:
        """What each node learns from a heartbeat and from the list of its tickets."""
        views = []
        for node in [*self.holders.values(), *self.waiters]:
            node.replica = replica
            views.append((node.proof(), node.tickets().json()["locks"]))
        return views

    def check(self, replica: clusters.Replica) -> None:
        waiting = [(waiter.id, "waiting") for waiter in self.waiters]
        for name, holder in self.holders.items():
            assert queue(replica, name) == [(holder.id, name), *waiting]
        assert self.read_views(replica) == self.views

    def pass_on(self) -> None:
        for name, holder in self.holders.items():
            token = self.tokens[name]
            assert holder.release(name, query=f"?incarnation={self.incarnations[name]}")
            for waiter in self.waiters:
                granted = waiter.wait(name)
                assert granted["state"] == "held" and granted["token"] > token
                token = granted["token"]
                assert waiter.release(name)


def test_tickets_outlast_a_rolling_upgrade(released_cluster):
    cluster = released_cluster().start().wait_ready()
    tickets = Tickets(cluster[1])
    for upgraded in [cluster.leader(), *cluster.followers()]:
        check_not_switched(cluster)
        upgrade(upgraded)
        cluster.wait_ready().wait_same()
        for replica in cluster:
            tickets.check(replica)
    wait_switched(cluster)
    tickets.check(cluster[1])
    tickets.pass_on()
    cluster.wait_same()
