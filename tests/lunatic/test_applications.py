"""What programs in ordinary lunatic-rs can rely on when they run on several nodes."""

import concurrent.futures
import signal
import socket
import subprocess
import threading
import urllib.parse

import pytest
from applications import (
    PREFIX,
    SHORT_LEASE,
    outage,
    place,
    process,
    wait_for_other,
    wait_until_free,
)

import api
import cluster as clusters

LOG_OF_LUNATIC = {"RUST_LOG": "warn,lunatic::mode=info"}
LUNATIC_STOPS = "Shutting down node"  # logged by its own handler of SIGINT
LOST = r".*process \d+ has lost '(.*)': it was removed or replaced"


def names(cluster):
    entries = cluster[1].ask("GET", "/api/registry?limit=1000").json()["entries"]
    return {entry["name"].replace(PREFIX, "") for entry in entries}


def test_a_trap_in_init_ends_only_its_process(new_puppet):
    node = new_puppet()
    assert node("client absent") == "failed"
    place(node("start present"))
    place(node("client present"))


# --- Scopes --------------------------------------------------------------------------


def test_local_names_belong_to_each_node_and_need_no_cluster(cluster, new_puppet):
    one, other = (new_puppet(CALLSIGN_LOCAL="cache, room-*") for _ in range(2))
    assert "CALLSIGN_SHARE='*' CALLSIGN_LOCAL='cache,room-*,lunatic-log@*," in one.log
    with outage(cluster):
        for node in one, other:
            place(node("supervise cache"))
            child = node("lookup cache")
            assert child.startswith(f"{node.id}/")
            node("crash cache")
            wait_for_other(node, "cache", child)
            place(node("start room-1"))
            node("crash room-1")
            wait_until_free(node, "room-1")
    shared = place(one("start shared"))
    assert other("start shared") == f"exists {shared}"
    assert names(cluster) == {"shared"}


def test_applications_have_separate_names(cluster, new_puppet):
    old = new_puppet(CALLSIGN_APP="shop-1", CALLSIGN_SHARE="sum")
    new = new_puppet(CALLSIGN_APP="shop-2")
    for node in old, new:
        assert place(node("start sum")) == node("lookup sum")
        place(node("start other"))
    assert names(cluster) == {"@shop-1/sum", "@shop-2/sum", "@shop-2/other"}


def test_the_first_collision_is_explained(new_puppet):
    one, other = new_puppet(), new_puppet()
    for verb in "start", "register":
        one(f"{verb} {verb}ed")
        other(f"{verb} {verb}ed")
        other(f"{verb} {verb}ed")
        assert len(other.printed(f".*'{verb}ed' is already registered by node {one.id}\\. "
                                 f".*(CALLSIGN_LOCAL='{verb}ed').*CALLSIGN_APP")) == 1
    assert "already registered" not in one.log


@pytest.mark.parametrize(("name", "value"), [
    ("CALLSIGN_APP", "a/b"), ("CALLSIGN_LEASE_MS", "5s"), ("CALLSIGN_ON_MAIN_FAILURE", "yes"),
    ("CALLSIGN_FIXED_ENDPOINTS", "yes")])
def test_a_node_with_a_bad_setting_does_not_start(proxy, new_node, name, value):
    node = new_node("hold", proxy, {name: value})
    assert node.process.wait(clusters.WAIT_S) == 1
    assert f'{name} is "{value}", but must be' in node.log


def test_a_node_whose_port_is_taken_fails(cluster, proxy, new_node):
    first = new_node("hold", proxy)
    assert first.id
    second = new_node("hold", proxy, port=first.port)
    assert second.process.wait(clusters.WAIT_S) == 1
    assert f"cannot listen on the UDP address {api.HOST}:{first.port}" in second.log
    assert "has joined" not in second.log
    assert len(cluster[1].ask("GET", "/api/nodes").json()["nodes"]) == 1


@pytest.mark.parametrize(("given", "flags", "host"), [
    ("host-a", [], "host-a"),
    ("host a", [], socket.gethostname()),
    ("host-a", ["--tag", "callsign.host=own"], "own")], ids=["valid", "invalid", "tag"])
def test_a_variable_names_the_host(cluster, proxy, new_node, given, flags, host):
    node = new_node("hold", proxy, {"CALLSIGN_HOLDER_HOST": given}, flags=flags)
    found = cluster[1].ask("GET", f"/api/nodes/{node.id}").json()
    assert found["attributes"]["callsign.host"] == host


def test_tags_are_the_attributes_of_a_node(cluster, proxy, new_node):
    node = new_node("hold", proxy, flags=["--tag", "group=workers", "--tag", "zone=a"])
    found = cluster[1].ask("GET", f"/api/nodes/{node.id}").json()
    assert found["attributes"] == {"group": "workers", "zone": "a",
                                   "callsign.host": socket.gethostname(),
                                   "callsign.pid": str(node.process.pid)}


def test_host_and_pid_give_way_to_tags(cluster, proxy, new_node):
    tags = {f"tag{number}": "a" for number in range(16)}
    node = new_node("hold", proxy, flags=[f"--tag={key}=a" for key in tags])
    assert cluster[1].ask("GET", f"/api/nodes/{node.id}").json()["attributes"] == tags


# --- Processes of other nodes --------------------------------------------------------


def test_no_reply_is_lost(new_puppet):
    far, near = new_puppet(), new_puppet()
    place(far("start sum"))
    assert near("ask-many sum") == "10000"
    assert near(f"start-many-on {far.id}") == "300"


def test_never_the_wrong_process(new_puppet):
    far, near = new_puppet(), new_puppet()
    # With ids that count from 1 on each node, these two would have the same.
    theirs, mine = place(far("start theirs")), place(near("start mine"))
    assert process(theirs) != process(mine)
    near("add-later theirs")
    clusters.eventually("the delayed message arrives", lambda: far("ask theirs") == "100")
    assert near("monitor theirs") == "true"
    assert far(f"id-runs {process(theirs)}") == "false"
    assert near("ask mine") == "0"


def test_signals_and_timers_within_a_node(new_puppet):
    node = new_puppet()
    place(node("start sum"))
    node("add-later sum")
    clusters.eventually("the delayed message arrives", lambda: node("ask sum") == "100")
    assert node("monitor sum") == "true"
    for verb in "kill", "link-and-crash":
        victim = place(node(f"start {verb}"))
        assert node(f"id-runs {process(victim)}") == "true"
        node(f"{verb} {verb}")
        wait_until_free(node, verb)
        assert node(f"id-runs {process(victim)}") == "false"


def test_a_dead_node_blocks_nobody(new_puppet):
    far, near = new_puppet(CALLSIGN_LEASE_MS="600000"), new_puppet()
    place(far("start sum"))
    assert near("ask sum") == "0"
    far.kill()
    assert near("ask-briefly sum") == "timeout"
    assert near("add-many sum") == "done"


def test_an_unknown_node_is_given_up(cluster, new_puppet):
    def polls():
        pages = "".join(replica.ask("GET", "/metrics").body.decode() for replica in cluster)
        return sum(int(line.split()[-1]) for line in pages.splitlines()
                   if line.startswith('callsign_http_requests_total{route="/nodes"'))
    node = new_puppet()
    entry = {"name": PREFIX + "ghost", "node_id": 999, "process_id": 1}
    assert cluster[1].ask("POST", "/api/registry", entry).status == 201
    assert node("ask-briefly ghost") == "timeout"
    assert node("ask-without-timeout ghost") == "died"
    assert "node 999 is not in the cluster" in node.log
    assert node("start-on 999") == "died"
    assert polls() < 150  # two a second, for 30 s


# --- Names and their processes -------------------------------------------------------


def test_a_name_ends_with_its_process(new_puppet):
    one, other = new_puppet(), new_puppet()
    one("register-nobody nobody")
    place(one("start crashed"))
    one("crash crashed")
    place(one("start stopped"))
    one("shutdown stopped")
    one("register registered")
    one("kill registered")
    assert one("start-failing unborn") == "failed"
    one(f"id-kill {process(place(one('supervise orphan')))}")
    place(one("supervise retired"))
    one("shutdown retired")
    for name in "crashed", "stopped", "registered", "unborn", "orphan", "retired":
        wait_until_free(other, name)
        place(other(f"start {name}"))
        assert one(f"ask {name}") == "0"
    # Its process was not running when it was registered.
    assert other("lookup nobody") == f"{one.id}/1"


def test_a_supervisor_keeps_the_names_of_its_children(new_puppet):
    """Another node tries to get them, and sends messages to each new child as early as it can."""
    owner, rival = new_puppet(), new_puppet()
    place(owner("supervise-two job"))
    done = threading.Event()

    def repeat(command):
        answers = set()
        while not done.is_set():
            answers.add(rival(command).split("/")[0])
        return answers
    with concurrent.futures.ThreadPoolExecutor() as pool:
        starts = [pool.submit(repeat, f"start {name}") for name in ("job", "job-sibling")]
        pool.submit(repeat, "add-many job")
        try:
            for _ in range(20):
                sibling = owner("lookup job-sibling")
                owner("crash job")
                wait_for_other(owner, "job-sibling", sibling)
        finally:
            done.set()
    assert [one.result() for one in starts] == [{f"exists {owner.id}"}] * 2


def test_a_lookup_during_a_restart_finds_a_process(new_puppet):
    owner, other = new_puppet(CALLSIGN_LOCAL="cache"), new_puppet()
    place(owner("supervise job"))
    place(owner("supervise cache"))
    for node, name in (owner, "job"), (other, "job"), (owner, "cache"):
        assert {node(f"misses-in-restart {name}") for _ in range(20)} == {"0"}


def test_a_node_that_lost_its_names_leaves_the_successors_alone(new_puppet):
    frozen, other = new_puppet(**SHORT_LEASE), new_puppet()
    place(frozen("supervise job"))
    first = frozen("lookup job")
    frozen("register worker")
    frozen("also-register worker post")
    frozen.pause()
    wait_until_free(other, "job")
    place(other("supervise job"))
    successor, post = other("lookup job"), other("register post")
    frozen.resume()

    frozen.wait_for(f".*'job' runs on node {other.id}: its supervisor waits as a standby")
    assert frozen(f"id-runs {process(first)}") == "false"
    clusters.eventually("its free name is back", lambda: other("lookup worker") != "none")
    assert frozen("unregister worker post") == "done"
    assert (frozen("lookup job"), frozen("lookup post")) == (successor, post)
    # A removal that is not a cleanup takes effect.
    frozen("remove post")
    wait_until_free(other, "post")
    # The standby takes over.
    assert other.interrupt() == 0
    assert wait_for_other(frozen, "job", successor).startswith(f"{frozen.id}/")
    assert frozen("ask job") == "0"


def test_a_lost_name_is_logged_and_not_taken_back(cluster, new_puppet):
    owner, other = new_puppet(CALLSIGN_LEASE_MS="8000"), new_puppet()
    owner("register given-up")
    owner("remove given-up")
    for name in "renewed", "renewed", "replaced", "removed":
        owner(f"register {name}")
    other("register replaced")
    other("remove removed")
    assert other.terminate() == 0
    owner.wait_for(LOST, 2)

    owner.pause()
    clusters.eventually("the lease expires", lambda: not names(cluster), clusters.LONG_WAIT_S)
    owner.resume()
    clusters.eventually("the remaining name returns", lambda: "renewed" in names(cluster))
    assert [owner(f"lookup {name}") for name in ("replaced", "removed")] == ["none", "none"]
    assert owner.printed(LOST) == ["replaced", "removed"]


def test_a_loss_is_found_after_the_replicas_have_restarted(cluster, new_puppet):
    """They can no longer send the removal as an event."""
    owner = new_puppet(CALLSIGN_LEASE_MS="600000")
    owner("register removed")
    owner.pause()
    query = urllib.parse.urlencode({"name": PREFIX + "removed"})
    assert cluster[1].ask("DELETE", f"/api/registry?{query}").status == 200
    for replica in cluster:
        replica.terminate()
    cluster.start().wait_ready()
    owner.resume()
    assert owner.wait_for(LOST) == "removed"
    assert owner("lookup removed") == "none"


def test_processes_outlive_an_outage(cluster, new_puppet):
    node, other = new_puppet(), new_puppet()
    supervisor, own = place(node("supervise job")), place(node("start own"))
    child, far = node("lookup job"), place(other("start far"))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        with outage(cluster):
            assert (node("lookup own"), other("lookup far")) == (own, far)
            node(f"id-kill {process(child)}")
            waiting = [pool.submit(node, command)
                       for command in ("lookup far", "lookup absent", "start new", "remove own")]
            node.wait_for(".*callsign does not answer, and processes wait for it.*")
            assert not any(one.done() for one in waiting)
        found, absent, new, removed = (one.result() for one in waiting)
    assert (found, absent, removed) == (far, "none", "done")
    assert other("lookup new") == place(new)
    assert wait_for_other(other, "job", child).startswith(f"{node.id}/")
    assert node(f"id-runs {process(supervisor)}") == "true"
    assert other("ask job") == "0"


# --- Restarts ------------------------------------------------------------------------


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_signal_ends_the_names_immediately(cluster, new_puppet, number):
    node = new_puppet(**LOG_OF_LUNATIC)
    place(node("supervise job"))
    node.process.send_signal(number)
    assert node.process.wait(clusters.WAIT_S) == 0
    assert names(cluster) == set()
    assert LUNATIC_STOPS not in node.log  # it would release the names while processes still run


@pytest.fixture
def control_of_lunatic(runtime):
    """The URL of lunatic's own control server."""
    port = clusters.free_port()

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex((api.HOST, port)) == 0

    with subprocess.Popen([runtime, "control", "--bind-socket", f"{api.HOST}:{port}"]) as server:
        try:
            clusters.eventually("the control server listens", listens)
            yield f"http://{api.HOST}:{port}/"
        finally:
            server.kill()


def test_without_callsign_lunatic_handles_the_signal(control_of_lunatic, new_node):
    node = new_node("hold", control_of_lunatic, LOG_OF_LUNATIC)
    assert node.id
    assert node.interrupt() == 0
    assert LUNATIC_STOPS in node.log


def test_a_node_exits_when_main_fails(cluster, proxy, new_puppet, new_node):
    exits = {"CALLSIGN_ON_MAIN_FAILURE": "exit"}
    returned, stayed = new_puppet(END_OF_MAIN="return", **exits), new_puppet(END_OF_MAIN="panic")
    place(returned("start returned"))
    place(stayed("start stayed"))
    stayed.wait_for(".*main has failed, and this node continues.*CALLSIGN_ON_MAIN_FAILURE=exit.*")
    panicked, killed = new_puppet(END_OF_MAIN="panic", **exits), new_puppet(**exits)
    place(panicked("start panicked"))
    place(killed("start killed"))
    assert (killed("ask returned"), killed("ask stayed")) == ("0", "0")
    killed(f"id-kill {killed.id}0000000001")
    for node in panicked, killed, new_node("missing", proxy, exits):
        assert node.process.wait(clusters.WAIT_S) == 1
        assert "main has failed, so this node releases its names and exits" in node.log
    assert names(cluster) == {"returned", "stayed"}
    assert "main has failed" not in returned.log


def test_a_signal_ends_a_node_during_an_outage(cluster, new_puppet):
    node = new_puppet()
    with outage(cluster):
        node.process.terminate()
        assert node.process.wait(clusters.WAIT_S) == 0
    assert "the names of this node stay until its lease ends" in node.log


def test_a_restarted_node_does_not_meet_its_old_names(new_puppet):
    old = new_puppet()
    place(old("supervise job"))
    place(old("start other"))
    old.kill()
    new = new_puppet(port=old.port)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        started, found = pool.map(new, ("supervise job", "lookup other"))
    assert place(started).startswith(f"{new.id}/")
    assert found == "none"
