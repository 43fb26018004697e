"""A busy writer does not starve a distant one under the same lock."""

import concurrent.futures
import contextlib
import threading
import time
import uuid
from collections.abc import Iterator

import cluster as clusters
from helpers.values import hold, numbered, read, start, write

DISTANCE_S = 0.2
ATTEMPTS_MAX = 10  # three suffice on an idle machine


def now_us() -> int:
    return time.monotonic_ns() // 1000


@contextlib.contextmanager
def busy_writer(replica: clusters.Replica, key: str) -> Iterator[None]:
    stopped = threading.Event()

    def work() -> None:
        with replica.api() as connection:
            while not stopped.is_set():
                headers = numbered(now_us(), uuid.uuid4().hex)
                response = connection.request("PUT", f"/api/values/busy/{key}", b"", headers)
                assert response.status < 300 or response.code == "sequence_too_low", response

    with concurrent.futures.ThreadPoolExecutor() as pool:
        writer = pool.submit(work)
        try:
            yield
        finally:
            stopped.set()
        writer.result()


def write_from_afar(replica: clusters.Replica, key: str, text: str) -> None:
    for _ in range(ATTEMPTS_MAX):
        headers = numbered(now_us(), text)
        time.sleep(DISTANCE_S)
        response = write(replica, key, text.encode(), headers)
        if response.status != 409:
            break
        time.sleep(DISTANCE_S)
    assert response.status < 300, response


def get_priority(replica: clusters.Replica, key: str, idempotency_key: str) -> None:
    write(replica, key, b"", numbered(10))
    for number in 1, 2:
        time.sleep(2 * DISTANCE_S)
        refused = write(replica, key, idempotency_key.encode(), numbered(number, idempotency_key))
        assert refused.code == "sequence_too_low"


def test_a_distant_writer_succeeds_through_any_replica(shared):
    leader, (first, second) = shared.leader(), shared.followers()
    key = hold(leader, "job")
    for near, far in (leader, first), (first, leader), (first, second), (first, first):
        text = f"{near.id}-{far.id}"
        with busy_writer(near, key):
            write_from_afar(far, key, text)
        assert read(leader, "job").body == text.encode()


def test_a_distant_writer_succeeds_after_a_failover(new_cluster):
    cluster = start(new_cluster, 3)
    leader, (near, far) = cluster.leader(), cluster.followers()
    key = hold(leader, "job")
    get_priority(far, key, "distant")
    leader.kill()
    cluster.wait_ready()
    with busy_writer(near, key):
        write_from_afar(far, key, "distant")
    assert read(near, "job").body == b"distant"


def test_an_abandoned_change_with_priority_neither_blocks_nor_overwrites(shared):
    key = hold(shared[1], "abandoned")
    get_priority(shared[1], key, "old")
    assert write(shared[1], key, b"new", numbered(12)).status == 200
    assert write(shared[1], key, b"old", numbered(11, "old")).code == "sequence_too_low"
    assert read(shared[1], "abandoned").body == b"new"
