"""The rules of docs/internals/clients.md about the members of a cluster, in all clients."""

import hashlib
import json
import shutil
import signal
import ssl
import time

import drivers
import gateway as gateways
import member_outside
import pytest
from drivers import DEFAULT_TTL_S
from lock_scene import ACQUIRE, HEARTBEAT, LONG_TTL_S, POLL, LockScene, let_pass
from member_scene import FIXED, SHORT_CALLS, Lookups, MemberScene, Programs
from member_scene import endpoint_of, list_of, was_called

import api
import certs
import cluster as clusters

PROMPT_S = 5  # a program follows a change within this time
JITTER_S = 2.5  # between the retries of two equal programs, on a busy machine
SHORT_TTL_S = 4
# Erlang regularly proves that its copy of the names of other nodes is current.
MIRROR_PROOF = r"^GET /api/registry\?limit=1&"

each_client = pytest.mark.parametrize("client", drivers.WITH_LOCKS)


@pytest.fixture
def scene(stack, folder):
    return MemberScene(stack, folder)


def seen(fronts, pattern="", since=0):
    return [exchange for front in fronts for exchange in front.seen(pattern, since)]


def wait_heartbeat(fronts):
    """Returns the gateway among these that passes the next one."""
    since = time.monotonic()

    def find():
        return [front for front in fronts for one in front.seen(HEARTBEAT, since)
                if one.status == 200]

    return clusters.eventually("a heartbeat passes", find, clusters.LONG_WAIT_S)[0]


def invent_list(replica, front, addresses):
    """The list that the replica behind `front` would send if the members had these addresses."""
    version = hashlib.sha256(repr(addresses).encode()).hexdigest()[:16]
    own = front.address if front.address in addresses else ""
    return {**list_of(replica), "version": version, "addresses": addresses, "self": own}


def encode(members):
    return json.dumps(members, separators=(",", ":"))


@each_client
@pytest.mark.parametrize("host", [api.HOST, "localhost"])
@pytest.mark.parametrize("fault", [clusters.Replica.kill, clusters.Replica.pause])
def test_one_address_is_enough(scene, client, host, fault):
    scene.start()
    scene.endpoints = [f"http://{host}:{scene.cluster[1].http_port}"]
    programs = Programs(scene, client, DEFAULT_TTL_S)
    fault(scene.cluster[1])
    programs.check_survival()


@each_client
def test_programs_outlive_all_replicas(scene, client):
    scene.start()
    programs = Programs(scene, client, DEFAULT_TTL_S)
    scene.join(4)
    joined = time.monotonic()
    scene.remove(1)
    programs.check_working()
    scene.join(5)
    scene.remove(3)
    scene.join(6)
    scene.lead(scene.cluster[6])
    let_pass(PROMPT_S, joined)
    scene.remove(2)
    programs.check_survival()


@each_client
def test_programs_leave_a_replica_while_it_drains(scene, stack, client):
    scene.start()
    stopped, *others = scene.cluster
    programs = Programs(scene, client, DEFAULT_TTL_S)
    assert stopped.ask("PUT", "/api/nodes/77", {"ttl_ms": 600000}).status == 200
    for _ in range(900):  # silent sessions, for which the replica waits 6 s
        connection = stack.enter_context(stopped.api())
        assert connection.request("POST", "/api/nodes/77/heartbeat").status == 200
    watches = stopped.metric("callsign_watches")
    stopped.signal(signal.SIGTERM)

    def have_moved():
        assert stopped.state(), "the drain has ended before the programs have moved"
        return sum(one.metric("callsign_http_streams") for one in others) > watches

    clusters.eventually("the watches and the poll of the session have moved", have_moved)
    assert stopped.wait_exit() == 0
    programs.check_working()


@each_client
def test_a_change_is_followed_without_a_heartbeat(scene, client):
    """In the end, clients can reach only the new member."""
    for replica_id in 2, 3:
        closed = f"{api.HOST}:{clusters.free_port()}"
        scene.cluster[replica_id].flags += ["--advertise-http", closed]
    scene.start()
    programs = Programs(scene, client, LONG_TTL_S)
    scene.join(4)
    let_pass(PROMPT_S, time.monotonic())
    scene.cluster[1].kill()
    programs.check_working()


@each_client
def test_an_idle_client_sends_no_request_to_learn(scene, client):
    given, *learned = scene.start_behind_gateways()
    version = list_of(scene.leader)["version"]
    Programs(scene, client, DEFAULT_TTL_S)
    assert given.seen("^[A-Z]+ /api/")[0].version == "0"

    def is_idle():
        since = time.monotonic() - DEFAULT_TTL_S / 2
        duties = given.seen(f"{HEARTBEAT}|{POLL}", since)
        versions = {one.version for one in duties}
        usual = duties + given.seen(MIRROR_PROOF, since)
        only_usual = all(one in usual for one in seen([given, *learned], since=since))
        return only_usual and len(duties) <= 8 and versions == {version}

    clusters.eventually("only the usual heartbeats and polls arrive, with the version", is_idle,
                        clusters.LONG_WAIT_S)
    assert seen([given, *learned], "^GET /api/cluster") == []


@each_client
def test_nothing_is_learned_behind_a_proxy(scene, client):
    fronts = scene.start_behind_gateways()
    proxy = scene.add_gateway(scene.cluster[1])
    scene.endpoints = [proxy.endpoint]
    programs = Programs(scene, client, SHORT_TTL_S)
    wait_heartbeat([proxy])
    assert proxy.seen(HEARTBEAT)[-1].version == list_of(scene.leader)["version"]
    scene.cluster[1].kill()
    assert programs.holder.expect_loss(programs.name).cause == "no_proof"
    assert seen(fronts) == []


@each_client
def test_nothing_is_learned_with_fixed_endpoints(scene, client):
    given, *others = scene.start_behind_gateways()
    programs = Programs(scene, client, SHORT_TTL_S, **FIXED)
    scene.cluster[1].kill()
    assert programs.holder.expect_loss(programs.name).cause == "no_proof"
    assert {one.version for one in given.exchanges} == {None}
    assert seen(others) == []


@each_client
def test_a_session_returns_to_its_given_endpoint(scene, client):
    given, *learned = scene.start_behind_gateways()
    for front in learned:
        front.latency_s = 0.1  # so that a busy machine cannot make the home seem distant
    programs = Programs(scene, client, SHORT_TTL_S)
    wait_heartbeat([given])
    given.set(gateways.LOSE_REQUEST)
    wait_heartbeat(learned)
    given.set(gateways.PASS)
    wait_heartbeat([given])
    clusters.eventually("the learned endpoints get no more heartbeats",
                        lambda: not seen(learned, HEARTBEAT, time.monotonic() - SHORT_TTL_S / 2))
    programs.check_working()
    parameter = f"cluster={scene.leader.state()['identity']}"
    assert [one for one in seen(learned) if parameter not in one.request] == []


@each_client
def test_unreachable_members_do_not_delay_the_return(scene, client):
    holes = [scene.advertise_hole(2), scene.advertise_hole(3)]
    scene.start()
    fixed = Programs(scene, client, DEFAULT_TTL_S, **FIXED)
    learning = Programs(scene, client, DEFAULT_TTL_S)
    scene.cluster[1].kill()
    missed = scene.register()
    fixed.holder.tell("lock", "a")
    learning.holder.tell("lock", "b")
    clusters.eventually("a learned address is tried", lambda: any(map(was_called, holes)))
    scene.cluster[1].start()

    fixed.holder.expect_grant("a")
    fixed.wait_seen(missed)
    returned = time.monotonic()
    assert learning.holder.expect_grant("b").time < returned + JITTER_S
    learning.wait_seen(missed)
    assert time.monotonic() < returned + JITTER_S
    learning.check_working()


@each_client
def test_former_members_delay_no_failover(stack, folder, client):
    """Six gateways to one replica stand for three old members and three new ones."""
    scene = LockScene(stack, folder)

    def announce(fronts):
        addresses = [one.address for one in fronts]
        for front in scene.gateways:
            front.members = encode(invent_list(scene.replica, front, addresses))

    old = [scene.gateway, scene.add_gateway(), scene.add_gateway()]
    announce(old)
    locker = scene.start(client, SHORT_TTL_S)
    locker.lock("a")
    new = [scene.add_gateway() for _ in old]
    announce(new)
    wait_heartbeat(new)
    for front in *old, wait_heartbeat(new):
        front.set(gateways.IGNORE)
        front.forget_connections()
    let_pass(2 * SHORT_TTL_S, time.monotonic())
    assert locker.news("a") == []
    assert scene.states("a") == ["held"]


def check_stranger_is_not_used(scene, client, stranger):
    given, taken, spare = scene.start_behind_gateways()
    taken.target = endpoint_of(stranger).removeprefix("http://")
    spare.set(gateways.LOSE_REQUEST)
    revision = stranger.state()["revision"]
    known = scene.register()
    programs = Programs(scene, client, LONG_TTL_S)
    lookups = scene.start_lookups(client)
    scene.cluster[1].kill()
    missed = scene.register()

    began = time.monotonic()
    programs.holder.tell("lock", "a")
    assert lookups.look_up(missed) == "failed"
    # C probes a learned endpoint before it sends a request there.
    attempt = f"{ACQUIRE}|{HEARTBEAT}|{POLL}|^GET /livez"
    clusters.eventually("the other cluster responds to an attempt",
                        lambda: any(one.status for one in taken.seen(attempt, began)))
    assert programs.holder.news("a") == []

    spare.set(gateways.PASS)
    programs.holder.expect_grant("a")
    lookups.wait_result("found", missed)
    programs.check_working()
    if programs.watcher is not None:
        assert {known, missed} <= set(programs.watcher.names())
        assert [line for line in programs.watcher.lines() if line[0] == "remove"] == []
    assert stranger.state()["revision"] == revision
    assert stranger.metric("callsign_nodes_up") == 0
    assert given.seen("[?&]cluster=") == []  # it may be a replica of 0.6.0 again


@each_client
def test_another_cluster_at_a_learned_address_is_not_used(scene, client):
    check_stranger_is_not_used(scene, client, scene.start_stranger())


@each_client
def test_another_cluster_at_a_former_member_is_not_used(scene, client):
    given, *learned = scene.start_behind_gateways()
    lookups = scene.start_lookups(client)
    scene.remove(1)
    scene.wait_listed()
    lookups.wait_result("found", scene.register())

    given.target = endpoint_of(scene.start_stranger()).removeprefix("http://")
    for front in learned:
        front.set(gateways.LOSE_REQUEST)
    name = scene.register()
    assert lookups.look_up(name) == "failed"
    assert given.seen("[?&]cluster=")
    for front in learned:
        front.set(gateways.PASS)
    lookups.wait_result("found", name)


@each_client
def test_a_response_without_the_identity_does_not_count(scene, client):
    _, *learned = scene.start_behind_gateways()
    for front in learned:
        front.hidden_headers = {"Callsign-Cluster"}
    lookups = scene.start_lookups(client)
    scene.cluster[1].kill()
    assert lookups.look_up("absent") == "failed"
    for front in learned:
        front.hidden_headers = set()
    lookups.wait_result("not_found", "absent")


@pytest.mark.parametrize("client", drivers.WITH_LEASES)  # Rust's driver is built without TLS
def test_a_learned_address_needs_its_own_certificate(scene, folder, client):
    """Replica 2 has one for the given host instead of its own, and replica 3 one of another CA."""
    cluster = scene.cluster.secure()
    other_host = shutil.copytree(cluster.certs, folder / "other-host")
    certs.make(other_host, "http", "localhost")
    certs.make(folder / "other-ca", "http", "localhost", api.HOST)
    for replica, directory in (cluster[2], other_host), (cluster[3], folder / "other-ca"):
        replica.flags += certs.http_flags(directory)
        replica.access.context.check_hostname = False
        replica.access.context.verify_mode = ssl.CERT_NONE
    scene.start()
    token_file = folder / "token"
    token_file.touch(mode=0o600)
    token_file.write_text(cluster[1].access.token)
    scene.endpoints = [f"https://localhost:{cluster[1].http_port}"]
    lookups = scene.start_lookups(client, CALLSIGN_CA=str(cluster.certs / "ca.crt"),
                                  CALLSIGN_TOKEN_FILE=str(token_file))
    cluster[1].kill()
    assert lookups.look_up("absent") == "failed"

    certs.make(other_host, "http", api.HOST)
    cluster[2].signal(signal.SIGHUP)
    lookups.wait_result("not_found", "absent")


@each_client
def test_no_token_follows_a_list_out_of_loopback(folder, run_isolated, client):
    run_isolated(member_outside.__file__, folder, client)


def malformed_lists(replica, given, bait):
    """Each would lead a client to `bait` if it were used."""
    def listing(*more):
        return invent_list(replica, given, [given.address, bait.address, *more])

    good = listing()
    port = bait.server_port
    addresses = [7, None, "", api.HOST, f"{api.HOST}:65536", f"[::1:{port}", f"{bait.address}/a",
                 f"user@{bait.address}", bait.endpoint, f"{bait.address}\r\nA: b"]
    lists = [listing(address) for address in addresses]
    lists.append(listing(*[f"{api.HOST}:{clusters.free_port()}" for _ in range(14)]))
    for field in "version", "cluster", "addresses":
        lists.append({key: value for key, value in good.items() if key != field})
        lists += [{**good, field: value} for value in (7, "a&b=c\r\nD: e")]
    return ["", "null", "[" * 500, encode([good]), encode(good)[:-1], *map(encode, lists)]


@each_client
def test_a_malformed_list_is_ignored(stack, folder, client):
    scene = LockScene(stack, folder)
    env = {**scene.environment(), **SHORT_CALLS}
    given, learned, bait = scene.gateway, scene.add_gateway(), scene.add_gateway()
    learned.set(gateways.LOSE_REQUEST)
    valid = invent_list(scene.replica, given, [given.address, learned.address])
    given.members = encode({**valid, "added_later": {"a": [1]}})
    learned.members = encode({**valid, "self": learned.address})
    lookups = stack.enter_context(Lookups(client, env, folder / "lookups", "lookups"))
    lookups.wait_result("not_found", "absent")

    for number, text in enumerate(malformed_lists(scene.replica, given, bait)):
        given.members = text
        lookups.wait_result("not_found", "absent")
        lookups.wait_result("not_found", f"after-{number}")
        assert given.seen(f"after-{number}")[-1].version == valid["version"], text
    given.set(gateways.LOSE_REQUEST)
    learned.set(gateways.PASS)
    lookups.wait_result("not_found", "absent")
    assert bait.exchanges == []
