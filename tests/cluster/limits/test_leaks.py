"""Memory of replicas that run for a long time: there are no leaks, and it does not grow.

CALLSIGN_LEAK_SECONDS is the duration of the load (default 8).
"""

import os
import shutil
import time

import pytest

import api
import cluster as clusters
import writers

SECONDS = int(os.environ.get("CALLSIGN_LEAK_SECONDS", "8"))
LEAKED = 99
NAMES = 2000
GROWTH_MAX_KIB = 8192  # after the warm-up; allocators keep some free memory
PATIENCE_S = 60  # for a daemon that runs thirty times slower


def churn(cluster, seconds):
    """Registers, replaces, looks up and removes the same names for some time."""
    end = time.monotonic() + seconds
    rounds = 0
    while time.monotonic() < end:
        rounds += 1
        requests = []
        for i in range(NAMES // 10):
            name = f"churn/{rounds % 10}/{i}"
            requests += [api.post_bytes(name, 1, rounds), call_bytes("GET", name)]
            if i % 3 == 0:
                requests.append(call_bytes("DELETE", name))
        answers = writers.bulk(cluster.running(), requests, until=lambda: time.monotonic() > end)
        # A DELETE may be answered before a POST that another connection has sent earlier.
        assert {a.status for a in answers} <= {200, 201, 404}
    return rounds


def call_bytes(method, name):
    return f"{method} /api/registry/{name} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()


@pytest.mark.skipif(shutil.which("valgrind") is None, reason="valgrind is not installed")
def test_nothing_is_lost(new_cluster):
    """Three replicas run under valgrind, with load and snapshots. A follower returns and needs a
    snapshot, and a leader transfers its leadership. Each process has to end normally and without a
    leak."""
    cluster = new_cluster(flags=["--election-timeout-ms", "10000", "--heartbeat-ms", "500",
                                 "--request-timeout-ms", "30000", "--snapshot-threshold", "60",
                                 "--snapshot-trailing", "10"])
    for replica in cluster:
        replica.wrapper = ["valgrind", "--quiet", "--leak-check=full", "--fair-sched=try",
                           "--errors-for-leak-kinds=definite,indirect,possible",
                           f"--error-exitcode={LEAKED}"]
    cluster.start().wait_ready(PATIENCE_S)
    churn(cluster, SECONDS / 2)

    def end(replica):
        assert replica.terminate(PATIENCE_S) == 0, f"see {replica.log_path}"
    follower = cluster.followers()[0]
    end(follower)
    churn(cluster, SECONDS / 2)
    follower.start()
    cluster.wait_ready(PATIENCE_S)
    cluster.wait_same(PATIENCE_S)
    end(cluster.leader(PATIENCE_S))
    for replica in cluster.running():
        end(replica)


def test_nothing_grows(new_cluster):
    """Uses the same names repeatedly, with snapshots: after some time, the memory does not grow any
    more."""
    cluster = new_cluster(flags=["--snapshot-threshold", "500",
                                 "--snapshot-trailing", "100"]).start().wait_ready()
    churn(cluster, SECONDS / 2)
    cluster.wait_same()
    before = [r.memory_kib() for r in cluster]
    rounds = churn(cluster, SECONDS)
    cluster.wait_same()
    after = [r.memory_kib() for r in cluster]
    print(f"{rounds} rounds in {SECONDS} s: KiB {before} -> {after}")
    assert rounds >= 2
    clusters.eventually(
        f"memory is what it was: KiB {before} -> {after}",
        lambda: all(r.memory_kib() <= b + GROWTH_MAX_KIB for r, b in zip(cluster, before)))
