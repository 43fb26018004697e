"""The functions of lunatic/guest, called on two nodes by the guest in typed/."""

import concurrent.futures
import json

import cluster as clusters


def ask(node, command):
    return json.loads(node(command))


def begin(node, command):
    """For a command that blocks: returns its future when the guest has read it."""
    pool = concurrent.futures.ThreadPoolExecutor(1)
    response = pool.submit(ask, node, command)
    pool.shutdown(wait=False)
    node.wait_for(command)
    return response


def check_wait_and_is_alive(one, two):
    found = begin(two, "wait late")
    assert ask(two, "wait-briefly late") == []
    assert ask(one, "register late") == found.result()
    assert ask(one, "is-alive late") == ask(two, "is-alive late") == [1]
    assert ask(two, "stop late")  # responds when is_alive is false


def check_groups(one, two):
    assert ask(one, "members crew") == []
    joined = ask(one, "join crew") + ask(two, "join crew")
    members = ask(two, "members crew")
    assert sorted(members) == sorted(joined)

    # With the type ProcessRef, the same name is another group.
    server = ask(one, "start-server crew")
    ask(two, "join-server crew")
    assert ask(two, "ask-servers crew") == server

    ask(two, "leave crew")
    assert ask(one, "members crew") == members[1:]
    ask(one, "crowd local")
    assert len(set(ask(one, "members local"))) == 300


def check_token_of_singleton(cluster, node):
    [token] = ask(node, "start-fenced counter")
    locks = cluster[1].ask("GET", f"/api/nodes/{node.id}/locks").json()["locks"]
    assert [one["token"] for one in locks] == [token]


def check_leaders(one, two):
    token, leader = ask(one, "lead-as chief")
    successor = begin(two, "lead-as chief")
    assert ask(two, "wait chief") == [leader]
    assert two("lead-as-other chief") == "died"
    assert not successor.done()
    ask(one, "stop chief")
    next_token, next_leader = successor.result()
    assert next_token > token
    clusters.eventually("the successor is found", lambda: ask(one, "wait chief") == [next_leader])

    [token] = ask(one, "lead plain")
    successor = begin(two, "lead plain")
    one.terminate()
    assert successor.result()[0] > token


def test_all_functions_work_across_nodes(cluster, proxy, new_node, typed):
    """One test, because each node compiles the guest."""
    settings = {"CALLSIGN_LOCAL": "local", "CALLSIGN_STANDBY": "counter",
                "CALLSIGN_SINGLETONS": "locks"}
    one, two = (new_node("typed", proxy, settings) for _ in range(2))
    assert one.id != two.id
    check_wait_and_is_alive(one, two)
    check_groups(one, two)
    check_token_of_singleton(cluster, one)
    check_leaders(one, two)
