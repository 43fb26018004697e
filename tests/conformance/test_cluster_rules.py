"""The rule of docs/internals/clients.md that the given endpoints decide the cluster."""

import concurrent.futures
import shutil
import time

import drivers
import gateway as gateways
import moved_names
import pytest
import survey_table
from lock_scene import LONG_TTL_S
from member_scene import MemberScene, endpoint_of
from move_scene import GONE_S, Movers, check_unused, mark

each_client = pytest.mark.parametrize("client", drivers.WITH_LOCKS)


@pytest.fixture
def scene(stack, folder):
    return MemberScene(stack, folder)


def replace_first_replica(scene, front):
    """Gives its address to another cluster, and returns the replica of that one."""
    stranger = scene.start_stranger()
    mark(stranger)
    front.target = endpoint_of(stranger).removeprefix("http://")
    scene.cluster[1].kill()
    return stranger


@each_client
def test_programs_stay_while_their_cluster_responds(scene, client):
    given, *_ = scene.start_behind_gateways()
    movers = Movers(scene, client, drivers.DEFAULT_TTL_S)
    stranger = replace_first_replica(scene, given)
    movers.check_stay(GONE_S + 5, {"found"})
    movers.wait_warning(movers.holder)
    movers.programs.check_working()
    check_unused(stranger)


@pytest.mark.parametrize("client", drivers.WITH_LEASES)  # Rust takes one endpoint
def test_programs_stay_if_most_endpoints_are_only_down(scene, client):
    taken, *others = scene.start_behind_gateways()
    scene.endpoints = [front.endpoint for front in (taken, *others)]
    movers = Movers(scene, client, LONG_TTL_S)
    for front in others:
        front.set(gateways.LOSE_REQUEST)
    stranger = replace_first_replica(scene, taken)
    movers.check_stay(GONE_S + 8, {"failed"})
    for front in others:
        front.set(gateways.PASS)
    movers.lookups.wait_result("found", movers.only_here)
    movers.programs.check_working()
    check_unused(stranger)


@each_client
@pytest.mark.parametrize("is_direct", [True, False], ids=["direct", "proxy"])
def test_programs_follow_if_their_cluster_is_gone(scene, client, is_direct):
    given, *_ = scene.start_behind_gateways()
    if not is_direct:
        given = scene.add_gateway(scene.cluster[1])
        scene.endpoints = [given.endpoint]
    movers = Movers(scene, client, LONG_TTL_S)
    scene.cluster[2].kill()
    scene.cluster[3].kill()
    stranger = replace_first_replica(scene, given)
    movers.check_stay(GONE_S / 2, {"failed"})
    movers.wait_lookups_moved()
    movers.wait_watcher_and_holder_moved()

    stranger.kill()
    scene.cluster.start().wait_ready()
    assert movers.lookups.look_up(movers.only_here) == "failed"


@each_client
def test_programs_follow_a_rebuilt_cluster_at_once(scene, client):
    scene.start()
    movers = Movers(scene, client, LONG_TTL_S)
    scene.cluster.stop()
    for replica in scene.cluster:
        shutil.rmtree(replica.data_dir)
    scene.start()
    mark(scene.leader)
    rebuilt = time.monotonic()
    movers.wait_lookups_moved()
    assert time.monotonic() < rebuilt + GONE_S
    movers.wait_watcher_and_holder_moved()


@each_client
@pytest.mark.parametrize("case", ["moved", "overlap"])
def test_programs_follow_their_host_name(folder, run_isolated, client, case):
    run_isolated(moved_names.__file__, folder, client, case)


@each_client
@pytest.mark.parametrize("case", ["split", "unusable"])
def test_programs_stay_if_their_host_name_is_no_evidence(folder, run_isolated, client, case):
    run_isolated(moved_names.__file__, folder, client, case)


@pytest.mark.parametrize("situation", survey_table.SITUATIONS)
def test_all_clients_decide_alike(folder, run_isolated, situation):
    """The clients run concurrently, because they mostly wait."""
    given, *_ = survey_table.SITUATIONS[situation]
    clients = drivers.WITH_LOCKS if len(given) == 1 else drivers.WITH_LEASES  # Rust takes one
    runs = {}
    with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
        for client in clients:
            (folder / client).mkdir()
            runs[client] = pool.submit(run_isolated, survey_table.__file__, folder / client, client,
                                       situation)
    failures = [f"{client}: {run.exception()}" for client, run in runs.items() if run.exception()]
    if failures:
        pytest.fail("\n".join(failures), pytrace=False)
