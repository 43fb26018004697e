"""The chat in lunatic/examples, on three nodes."""

import contextlib
import time

import pytest
from chat_users import LEASE_S, SETTINGS, User

import cluster as clusters

FAILOVER_S = LEASE_S + 5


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
