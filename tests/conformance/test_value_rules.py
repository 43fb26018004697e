"""The rule about values in docs/internals/clients.md, in all clients that have values."""

import contextlib
import time

import drivers
import gateway as gateways
import pytest
from lock_scene import LONG_TTL_S, LockScene

import cluster as clusters

WRITE = r"^PUT /api/values"
OTHER_MACHINE = 10**15  # a number above the clock of this machine

each_client = pytest.mark.parametrize("client", [*drivers.WITH_LEASES, *drivers.SMALL])
# The small clients only count.
each_client_with_a_clock = pytest.mark.parametrize("client", drivers.WITH_LEASES)
each_origin = pytest.mark.parametrize("is_shared", [False, True], ids=["clock", "shared"])


@pytest.fixture
def scene(folder):
    with contextlib.ExitStack() as stack:
        made = LockScene(stack, folder)
        made.gateway.evicts_keys = True
        yield made


def stored(scene):
    return scene.ask("GET", "/api/values/a").body.decode()


def now_us():
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1000


def write_directly(scene, number):
    """As another process of the holder."""
    target = f"/api/values/a?lock=a&token={scene.tickets('a')[0]['token']}"
    return scene.replica.ask("PUT", target, b"direct", {"Callsign-Sequence": str(number)})


def start_holder(scene, client, is_shared=False, **options):
    """If another machine shares the token, the clock does not raise the number."""
    locker = scene.start(client, LONG_TTL_S, **options)
    locker.lock("a")
    if is_shared:
        assert write_directly(scene, OTHER_MACHINE).status == 201
    locker.save("a", "first")
    return locker


@each_client
@each_origin
def test_an_abandoned_change_is_not_applied_later(scene, client, is_shared):
    locker = start_holder(scene, client, is_shared, timeout_s=4)
    scene.gateway.set(gateways.DELAY, "second$")
    locker.tell("save", "a", "second")
    locker.expect("unsaved", "a")
    locker.save("a", "third")
    scene.gateway.release()
    assert stored(scene) == "third"


@each_client
@each_origin
def test_a_second_copy_is_not_applied_later(scene, client, is_shared):
    locker = start_holder(scene, client, is_shared)
    scene.gateway.set(gateways.DELAY, "second$")
    locker.tell("save", "a", "second")
    scene.wait_requests("second$", 1)
    scene.gateway.set(gateways.PASS)
    locker.expect("saved", "a")
    locker.save("a", "third")
    scene.gateway.release()
    assert stored(scene) == "third"


@each_client
def test_an_overtaken_change_is_sent_again(scene, client):
    locker = start_holder(scene, client)
    scene.gateway.set(gateways.LOSE_REQUEST, WRITE)
    locker.tell("save", "a", "second")
    scene.wait_requests("second$", 1)
    revision = write_directly(scene, now_us()).revision
    scene.gateway.set(gateways.PASS)
    locker.expect("saved", "a")
    assert stored(scene) == "second"
    assert scene.ask("GET", "/api/values/a").revision == revision + 1


@each_client
def test_concurrent_changes_need_one_request_each(scene, client):
    locker = start_holder(scene, client)

    def count_requests():
        since = time.monotonic()
        for number in range(20):
            locker.tell("save", "a", number)
        for _ in range(20):
            locker.expect("saved", "a")
        return len(scene.gateway.seen(WRITE, since))

    # On a busy machine, a client rightly sends a slow request again.
    clusters.eventually("no change needs a second request", lambda: count_requests() == 20)


@each_client
def test_concurrent_unsettled_changes_raise_the_number_once(scene, client):
    """With a number each, they would overtake each other for as long as the replicas are slow."""
    locker = start_holder(scene, client, is_shared=True)

    def highest_number():
        return write_directly(scene, 1).json()["sequence"]

    def measure_rise():
        before = highest_number()
        since = time.monotonic()
        scene.gateway.set(gateways.LOSE_RESPONSE, WRITE)
        for number in range(4):
            locker.tell("save", "a", number)
        clusters.eventually("requests arrive", lambda: len(scene.gateway.seen(WRITE, since)) >= 4)
        scene.gateway.set(gateways.PASS)
        for _ in range(4):
            locker.expect("saved", "a")
        locker.save("a", "last")
        return highest_number() - before

    # On a busy machine, a later change can be unsettled too.
    clusters.eventually("the number rises by one", lambda: measure_rise() == 1)


@each_client_with_a_clock
def test_changes_of_another_process_are_ordered(scene, client):
    locker = start_holder(scene, client)
    abandoned = now_us()
    locker.save("a", "second")
    assert write_directly(scene, abandoned).code == "sequence_too_low"
    assert write_directly(scene, now_us()).status == 200
