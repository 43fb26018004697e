"""The chat in lunatic/examples, on three nodes."""

import contextlib
import re
import socket
import time

import pytest

import api
import cluster as clusters

LEASE_S = 4
FAILOVER_S = LEASE_S + 5
SETTINGS = {"CALLSIGN_LEASE_MS": str(LEASE_S * 1000), "CALLSIGN_STANDBY": "coordinator",
            "CALLSIGN_ON_MAIN_FAILURE": "exit", "CALLSIGN_SINGLETONS": "locks"}


class User:
    def __init__(self, node):
        self.node = node
        self.socket = socket.create_connection((api.HOST, node.port), clusters.WAIT_S)
        self.lines = self.socket.makefile()
        self.nick = self.coordinator = None

    def say(self, line):
        self.socket.sendall(f"{line}\n".encode())

    def expect(self, pattern):
        """Skips other notices, but no line of a user."""
        for line in self.lines:
            if found := re.fullmatch(pattern, line.rstrip()):
                return found
            assert line.startswith("* "), f"instead of {pattern!r}"
        raise AssertionError(f"disconnected before {pattern!r}: {self.node.log[-2000:]}")

    def enter(self):
        welcome = self.expect(r"\* you are (\w+), and the coordinator is on node (\d+)")
        self.nick, self.coordinator = welcome[1], int(welcome[2])
        self.expect(r"\* a user has joined: \d+ in lobby")
        return self

    def wait_for_disconnect(self):
        with contextlib.suppress(ConnectionResetError):
            self.lines.read()

    def close(self):
        self.lines.close()
        self.socket.close()


@pytest.fixture
def connect():
    with contextlib.ExitStack() as users:
        yield lambda node: users.enter_context(contextlib.closing(User(node)))


def talk(users):
    for speaker in users:
        speaker.say("hello")
        for user in users:
            user.expect(f"{speaker.nick}: hello")


def check_channels(users, connect):
    visitor = connect(users[0].node).enter()
    friend = connect(users[1].node).enter()
    visitor.nick = "ada"
    visitor.say("/nick ada")
    for user in visitor, friend:
        user.say("/join garden")
        user.expect(r"\* a user has joined: \d in garden")
    talk([visitor, friend])
    talk(users)
    visitor.close()
    friend.expect(r"\* a user has disconnected: 1 in garden")
    friend.close()


def check_failover(users, lost, connect):
    """The node `lost` has just failed. Returns the users of the new coordinator."""
    began = time.monotonic()
    others = [user for user in users if user.node is not lost]
    newcomer = connect(others[0].node)
    returned = []
    for user in others:
        user.wait_for_disconnect()
        returned.append(connect(user.node).enter())
    talk([*returned, newcomer.enter()])
    assert time.monotonic() - began < FAILOVER_S
    newcomer.close()
    return returned


def check_loss_of_a_replica(users, cluster, connect):
    """Users talk for longer than a lease, so the nodes must have renewed theirs."""
    cluster.leader().kill()
    talk(users)
    cluster.leader()
    end = time.monotonic() + LEASE_S + 1
    while time.monotonic() < end:
        talk(users)
        time.sleep(0.2)
    newcomer = connect(users[0].node).enter()
    talk([*users, newcomer])
    newcomer.close()


def test_users_talk_across_nodes_and_faults(cluster, proxy, new_node, examples, connect):
    """One test, because each node compiles the guest."""
    started = [new_node("chat", proxy, SETTINGS) for _ in range(3)]
    nodes = {int(node.wait_for(r"node (\d+) is ready.*", timeout=clusters.LONG_WAIT_S)): node
             for node in started}
    users = [connect(node).enter() for node in started]
    talk(users)
    check_channels(users, connect)

    frozen = nodes[users[0].coordinator]
    stranded = users[started.index(frozen)]
    frozen.pause()
    users = check_failover(users, frozen, connect)
    frozen.resume()
    stranded.wait_for_disconnect()  # the old coordinator has ended
    users.append(connect(frozen).enter())
    assert len({user.coordinator for user in users}) == 1
    talk(users)

    killed = nodes[users[0].coordinator]
    killed.kill()
    users = check_failover(users, killed, connect)
    check_loss_of_a_replica(users, cluster, connect)
