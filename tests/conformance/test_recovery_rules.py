"""The rules of docs/internals/clients.md about failed replicas and outages, in all clients."""

import contextlib
import re
import time

import drivers
import gateway as gateways
import pytest
from drivers import DEFAULT_TTL_S
from lock_scene import HEARTBEAT, POLL, LockScene, let_pass, make_crowd

import api
import cluster as clusters
import sandboxes

PROMPT_S = 5  # the limit of the rules
SCHEDULER_S = 1  # what a busy machine may add
LONG_OUTAGE_S = 15  # outlasts the lease, and a call that begins at the loss
MANUAL_NAMES = {"c": "C", "go": "Go", "python": "Python", "rust": "lunatic", "erlang": "Erlang",
                "run": "callsign run"}

each_client = pytest.mark.parametrize("client", drivers.WITH_LOCKS)


@pytest.fixture
def stack(folder):
    """It ends before the folder is removed."""
    with contextlib.ExitStack() as one:
        yield one


@pytest.fixture
def scene(stack, folder):
    return LockScene(stack, folder)


def start_holder(scene, client, name, *run_options):
    """With default settings. Returns the program and its token."""
    env = scene.environment(drivers.DEFAULT_TIMEOUT_S)
    holder = drivers.start_candidate(client, env, scene.folder / name, *run_options)
    scene.stack.enter_context(holder)
    return holder, int(holder.expect("held", name)[0])


@each_client
def test_a_waiter_with_a_long_ttl_leaves_a_frozen_replica(scene, client):
    scene.add_gateway()
    locker = scene.start(client, 120)
    scene.queue(locker, "a")

    def find_polled():
        return [gateway for gateway in scene.gateways for one in gateway.seen(POLL)
                if one.status == 0 and one.fault == gateways.PASS
                and one.arrived < time.monotonic() - 0.2]

    home = clusters.eventually("a poll waits", find_polled)[0]
    if client != "rust":  # its only endpoint stands for a balancer
        home.set(gateways.IGNORE)
    home.forget_connections()
    frozen = time.monotonic()
    scene.release("a")
    assert locker.expect_grant("a").time - frozen < PROMPT_S + SCHEDULER_S


@each_client
def test_a_new_connection_follows_a_503_without_cluster(scene, client):
    """Behind a balancer, the open connections lead to an older replica, which keeps them open."""
    holder, _ = start_holder(scene, client, "a")
    scene.wait_heartbeats(1)
    scene.gateway.spoil_connections(gateways.NO_LEADER)
    scene.wait_heartbeats(2)
    assert holder.news("a") == []
    refused = [one for one in scene.gateway.seen(HEARTBEAT) if one.fault == gateways.NO_LEADER]
    assert len({one.connection for one in refused}) == len(refused)


def test_work_continues_promptly_after_a_long_outage(scene):
    """The restarted replica begins all leases again, so only releases free the names in time."""
    holders = {client: start_holder(scene, client, client)[0] for client in drivers.WITH_LOCKS}
    for name in holders:
        assert scene.acquire(name) == "waiting"
    service, token = start_holder(scene, "run", "service", "--restart")
    scene.replica.kill()
    killed = time.monotonic()
    service.expect("lost", "service")
    for name, holder in holders.items():
        assert holder.expect_loss(name).cause == "no_proof"
        holder.tell("release", name)
    let_pass(LONG_OUTAGE_S, killed)

    scene.replica.start()
    scene.replica.wait_ready()
    let_pass(PROMPT_S, time.monotonic())
    assert service.news("service")
    assert {name: scene.states(name) for name in holders} == {name: ["held"] for name in holders}
    assert int(service.expect("held", "service")[0]) > token


def test_a_planned_restart_does_not_pause_a_watch_in_a_crowd(stack, folder):
    cluster = stack.enter_context(clusters.Cluster(folder)).start().wait_ready()
    make_crowd(cluster.leader(), 2000)
    spread_s = cluster[1].ask("POST", "/api/nodes/1/heartbeat").json()["spread_ms"] / 1000
    endpoints = ",".join(f"http://{api.HOST}:{one.http_port}" for one in cluster)
    env = {**sandboxes.environment(folder), "CALLSIGN_ENDPOINTS": endpoints}
    watchers = []
    for client in drivers.COMPLETE:
        options = ["session"] if client == "go" else []
        watcher = drivers.Running(client, env, folder / client, "watch", "w/", *options)
        watchers.append(stack.enter_context(watcher))
        watcher.wait_for("synced")
    assert cluster.leader().metric("callsign_nodes_up") == 2001
    let_pass(DEFAULT_TTL_S / 4, time.monotonic())  # a heartbeat tells the client of the crowd

    for replica in cluster:
        assert replica.terminate() == 0
        name = f"w/{replica.id}"
        with cluster.leader().api() as connection:
            assert connection.put(name, 1, 1).status in (200, 201)
        written = time.monotonic()
        for watcher in watchers:
            watcher.wait_for("put", name)
            assert time.monotonic() - written < spread_s - SCHEDULER_S, watcher.client
        replica.start()
        cluster.wait_ready()


def promised_outage_s(client):
    if client in drivers.SMALL:  # they leave the same time to stop
        client = "go"
    page = (clusters.TOP / "docs/locks.md").read_text()
    row = rf"^\|[^|]*\b{MANUAL_NAMES[client]}\b.*\| (\d+) % of `ttl`, less 1 s \| ([\d.]+) s \|$"
    percent, seconds = map(float, re.search(row, page, re.M).groups())
    assert seconds == DEFAULT_TTL_S * percent / 100 - 1
    return seconds


@pytest.mark.parametrize("client", [*MANUAL_NAMES, *drivers.ALL_LEADERS])
@pytest.mark.parametrize("fault", [gateways.NO_LEADER, gateways.IGNORE])
def test_a_holder_survives_the_outage_that_the_manual_gives(scene, client, fault):
    """The outage begins at the worst moment: with a heartbeat, when the last proof is oldest."""
    holder, _ = start_holder(scene, client, "a")
    scene.wait_heartbeats(1)
    scene.gateway.set(fault, HEARTBEAT)
    failed = clusters.eventually("a heartbeat fails", lambda: [
        one for one in scene.gateway.seen(HEARTBEAT) if one.fault == fault])
    scene.gateway.set(fault)
    let_pass(promised_outage_s(client.removesuffix("-lead")), failed[0].arrived)
    deadline = scene.deadline()
    scene.gateway.set(gateways.PASS)
    let_pass(0, deadline)
    assert holder.news("a") == []
    assert scene.states("a") == ["held"]
