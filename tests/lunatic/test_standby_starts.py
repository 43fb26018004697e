"""The start of a singleton with a lock: its `init`, its failures, and a start during a pause."""

import concurrent.futures

import pytest
from applications import PREFIX, outage, place, wait_for_other
from standbys import (
    BOTH_WAYS,
    ENDLESS_LEASE,
    JOB,
    LOCKS,
    NAME,
    operate,
    registered,
    runs,
    wait_for_holder,
    wait_for_queue,
)

import api
import cluster as clusters
from command import REFUSED, callsign

# The `init` of these nodes obeys the local names `hold`, `panic` and `error`.
STEERED = {**LOCKS, **ENDLESS_LEASE, "STEER_INIT": "1", "CALLSIGN_STANDBY": "job",
           "CALLSIGN_LOCAL": "parent,hold,panic,error"}
WILDCARD = {**STEERED, "CALLSIGN_STANDBY": "jo*"}


def singleton(cluster, name=NAME):
    found = cluster[1].ask("GET", "/api/singletons").json()["singletons"]
    return {one["name"]: one for one in found}.get(name, {})


def wait_for_condition(cluster, condition, name=NAME):
    def find():
        found = singleton(cluster, name)
        return found.get("condition") == condition and found
    return clusters.eventually(f"the singleton is {condition}", find, clusters.LONG_WAIT_S)


def ends(cluster):
    holders = cluster[1].ask("GET", f"/api/history?{JOB}").json()["holders"]
    return [(one.get("outcome"), one.get("reason")) for one in holders]


def wait_for_ends(cluster, *expected):
    clusters.eventually(f"the history is {expected}", lambda: ends(cluster) == list(expected),
                        clusters.LONG_WAIT_S)


@pytest.fixture
def pair(cluster, new_puppet):
    """A holder that has started, and its standby."""
    owner, standby = new_puppet(**STEERED), new_puppet(**STEERED)
    for node in owner, standby:
        place(node("supervise job"))
    wait_for_queue(cluster, standby)
    wait_for_condition(cluster, "running")
    return owner, standby


def test_a_move_waits_for_init(cluster, pair):
    _, standby = pair
    standby("register-nobody hold")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        move = pool.submit(operate, cluster, "move", NAME)
        try:
            standby.wait_for("init begins")
            starting = wait_for_condition(cluster, "starting")
            assert (starting["kind"], starting["holder"]["node_id"]) == ("service", standby.id)
            assert not move.done()
        finally:
            standby("remove hold")
        move.result()
    holder = singleton(cluster)["holder"]
    assert (holder["checked"], holder["work"]) == (True, "worked")
    assert "gap_ms" in holder


def test_a_restart_reports_its_start_after_an_outage(cluster, pair):
    owner, _ = pair
    first = owner("lookup job")
    owner("register-nobody hold")
    owner("crash job")
    wait_for_other(owner, "job", first)
    wait_for_condition(cluster, "starting")
    with outage(cluster):
        owner("remove hold")
        assert owner("ask job") == "0"
    assert wait_for_condition(cluster, "running")["holder"]["node_id"] == owner.id


@pytest.mark.parametrize("failure", ["panic", "error"])
def test_a_move_fails_with_init(cluster, pair, failure):
    owner, standby = pair
    standby(f"register-nobody {failure}")
    done = callsign("move", NAME, endpoints=[cluster[1]])
    assert done.returncode == REFUSED, (done.stdout, done.stderr)
    wait_for_ends(cluster, ("stopped", None), ("failed", "init failed"), (None, None))
    assert wait_for_condition(cluster, "running")["holder"]["node_id"] == owner.id


def test_a_restart_fails_with_init(cluster, pair):
    owner, standby = pair
    owner("register-nobody panic")
    owner("crash job")
    wait_for_ends(cluster, ("failed", "process died"), ("failed", "init failed"), (None, None))
    assert wait_for_condition(cluster, "running")["holder"]["node_id"] == standby.id


def test_a_supervisor_gives_up_after_it_has_stopped_the_singleton(cluster, new_puppet):
    settings = {**STEERED, "CALLSIGN_STANDBY": "job-sibling"}
    settings["CALLSIGN_LOCAL"] += ",job"
    owner, standby = new_puppet(**settings), new_puppet(**settings)
    for node in owner, standby:
        place(node("supervise-two job"))
    name = PREFIX + "job-sibling"
    wait_for_condition(cluster, "running", name)
    clusters.eventually("the standby queues", lambda: singleton(cluster, name)["standbys"])
    owner("register-nobody panic")
    owner("crash job")
    end = clusters.eventually("the holder ends", lambda: singleton(cluster, name).get("last_end"))
    assert (end["outcome"], end.get("reason")) == ("failed", "supervisor gave up")


def test_only_a_linked_singleton_is_a_service(cluster, new_puppet):
    owner, standby = new_puppet(**STEERED), new_puppet(**STEERED)
    place(owner("start job"))
    place(standby("supervise-as-parent job"))
    on_demand = wait_for_condition(cluster, "running")
    assert "kind" not in on_demand
    assert "checked" not in on_demand["holder"]
    owner("shutdown job")
    wait_for_holder(cluster, standby)
    assert standby("ask job") == "0"
    standby("shutdown-parent -")
    assert wait_for_condition(cluster, "down")["last_end"]["outcome"] == "stopped"


def test_a_name_that_matches_a_wildcard_may_end(cluster, new_puppet):
    """As a room of a chat, whose supervisor is shut down when the last user has left."""
    node = new_puppet(**WILDCARD)
    place(node("supervise-as-parent job"))
    assert node("ask job") == "0"
    node("shutdown-parent -")
    clusters.eventually("the name is free", lambda: registered(cluster, "job") is None)
    assert singleton(cluster) == {}


def test_a_name_that_matches_a_wildcard_reports_its_start(cluster, new_puppet):
    owner, standby = new_puppet(**WILDCARD), new_puppet(**WILDCARD)
    for node in owner, standby:
        place(node("supervise-as-parent job"))
    wait_for_queue(cluster, standby)
    wait_for_condition(cluster, "running")
    operate(cluster, "move", NAME)
    assert singleton(cluster)["holder"]["work"] == "worked"
    wait_for_queue(cluster, owner)
    owner("register-nobody panic")
    done = callsign("move", NAME, endpoints=[cluster[1]])
    assert done.returncode == REFUSED, (done.stdout, done.stderr)
    wait_for_holder(cluster, standby)
    assert standby("ask job") == "0"
    standby("shutdown-parent -")
    assert not wait_for_condition(cluster, "free")["last_end"].get("bad")


def test_the_starts_of_all_serializers_are_reported(cluster, new_puppet):
    owner, standby = new_puppet(**STEERED), new_puppet(**STEERED)
    for node in owner, standby:
        place(node("supervise-mixed job"))
    locks = cluster[1].ask("GET", f"/api/nodes/{owner.id}/locks").json()["locks"]
    assert len(locks) == 2
    for one in locks:
        assert wait_for_condition(cluster, "running", one["name"])["holder"]["work"] == "worked"


@BOTH_WAYS
def test_a_supervisor_starts_and_stops_during_a_pause(cluster, new_puppet, settings):
    assert cluster[1].ask("POST", "/api/singletons/pause", {"name": NAME}).status == 200
    stays, leaves = [new_puppet(**settings, **ENDLESS_LEASE) for _ in range(2)]
    for node in leaves, stays:
        place(node("supervise-as-parent job"))
        node.wait_for(".*'job' is paused: its supervisor waits as a standby")
        node("add first-child")
    assert leaves("shutdown-parent -") == "done"
    if settings is LOCKS:
        wait_for_queue(cluster, stays)
    assert registered(cluster, "job") is None
    operate(cluster, "resume", NAME)
    assert stays("ask job") == "1"
    assert registered(cluster, "job").startswith(f"{stays.id}/")


def test_the_supervisor_of_a_paused_holder_queues(cluster, pair):
    owner, standby = pair
    operate(cluster, "pause", NAME)
    wait_for_queue(cluster, owner, standby)
    operate(cluster, "resume", NAME)
    wait_for_condition(cluster, "running")
    wait_for_queue(cluster, owner)


def test_another_start_says_why_it_waits(cluster, new_puppet):
    assert cluster[1].ask("POST", "/api/singletons/pause", {"name": NAME}).status == 200
    node = new_puppet()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        start = pool.submit(node, "start job")
        try:
            node.wait_for(".*'job' is paused: its start waits for callsign resume")
        finally:
            operate(cluster, "resume", NAME)
        place(start.result())
    assert node.log.count("is paused") == 1


def test_the_token_of_a_node_reads_a_pause_and_reports(secure_cluster, new_node, puppet):
    cluster = secure_cluster
    assert cluster[1].ask("POST", "/api/singletons/pause", {"name": NAME}).status == 200
    url = f"https://join:{cluster.join_token}@{api.HOST}:{cluster[1].http_port}/"
    node = new_node("puppet", url, {**LOCKS, "SSL_CERT_FILE": str(cluster.certs / "ca.crt")})
    assert node.id
    place(node("supervise job"))
    wait_for_queue(cluster, node)
    assert cluster[1].ask("POST", "/api/singletons/resume", {"name": NAME}).status == 200
    assert wait_for_condition(cluster, "running")["holder"]["work"] == "worked"


def test_singletons_move_among_released_replicas(released_cluster, new_node, puppet):
    cluster = released_cluster(1).start().wait_ready()
    url = f"http://{api.HOST}:{cluster[1].http_port}/"
    nodes = [new_node("puppet", url, STEERED) for _ in range(3)]
    owner, standby, late = nodes
    assert all(node.id for node in nodes)
    for node in owner, standby:
        place(node("supervise job"))
    wait_for_queue(cluster, standby)
    first = owner("lookup job")
    operate(cluster, "move", NAME)
    assert (runs(owner, first), standby("ask job")) == (False, "0")
    wait_for_queue(cluster, owner)
    operate(cluster, "pause", NAME)
    wait_for_queue(cluster, owner, standby)
    place(late("supervise job"))
    owner("register-nobody panic")
    operate(cluster, "resume", NAME)
    wait_for_ends(cluster, ("stopped", None), ("stopped", None), ("failed", "init failed"),
                  (None, None))
    assert late("ask job") == "0"
