"""A lock orders the changes of its holder, also across snapshots, failovers and upgrades.

tests/conformance/test_value_rules.py has the side of the clients.
"""

import socket

import pytest

import api
import cluster as clusters
from command import DONE, callsign, url
from helpers.locks import Node
from helpers.upgrades import upgrade, wait_switched
from helpers.values import guarded, hold, numbered, read, set_op, start, write

pytestmark = pytest.mark.essential


def test_a_lower_number_changes_nothing(shared):
    token = Node(shared[1]).acquire("all")["token"]
    key = guarded(shared[1], "all")
    assert write(shared[1], key, b"new", numbered(5)).status == 201
    ops = [set_op("all", b"old"), {"op": "guard", "name": "all", "token": token}]
    for replica in shared:
        for refused in (write(replica, key, b"old", numbered(4)),
                        write(replica, f"other/{key}", b"old", numbered(4)),
                        replica.ask("DELETE", f"/api/values/{key}", None, numbered(4)),
                        replica.ask("POST", "/api/batch", {"ops": ops}, numbered(4))):
            assert (refused.code, refused.json()["sequence"]) == ("sequence_too_low", 5)
    assert read(shared[2], "all").body == b"new"
    assert write(shared[2], key, b"concurrent", numbered(5)).status == 200
    assert write(shared[2], key, b"without a number").status == 200


def test_a_retry_with_a_higher_number_is_applied_once(shared):
    key = hold(shared[1], "retry")
    write(shared[1], key, b"first", numbered(5))
    assert write(shared[1], key, b"second", numbered(4, "k")).code == "sequence_too_low"
    applied = write(shared[2], key, b"second", numbered(5, "k"))
    assert applied.status == 200
    for number in 4, 6:
        assert write(shared[3], key, b"second", numbered(number, "k")).body == applied.body
    assert write(shared[1], key, b"late", numbered(5)).code == "sequence_too_low"


def test_a_successor_has_its_own_numbers(shared):
    holder = Node(shared[1])
    holder.acquire("turns")
    former = guarded(shared[1], "turns")
    write(shared[1], former, b"", numbered(5))
    holder.release("turns")
    key = hold(shared[1], "turns")
    assert write(shared[1], former, b"", numbered(6)).code == "lock_not_held"
    assert write(shared[1], key, b"", numbered(1)).status == 200


@pytest.mark.parametrize("number", [0, -1, "1, 2", "x", 2**53])
def test_an_invalid_number_is_refused(shared, number):
    assert write(shared[1], "a?lock=a&token=1", b"", numbered(number)).code == "bad_header"


def test_the_number_outlasts_snapshots_and_restarts(new_cluster):
    cluster = start(new_cluster, 3, ["--snapshot-threshold", "16", "--snapshot-trailing", "4"])
    leader, behind = cluster.leader(), cluster.followers()[0]
    key = hold(leader, "job")
    behind.kill()
    write(leader, key, b"new", numbered(5))
    for number in range(50):
        write(leader, number, b"")
    behind.start()
    cluster.wait_ready().wait_same()
    for replica in cluster:
        replica.kill()
    cluster.start().wait_ready()
    assert write(behind, key, b"old", numbered(4)).code == "sequence_too_low"


def as_job(replica, name):
    """Takes the lock, and returns the variables that `callsign run` gives to its job."""
    token = Node(replica).acquire(name)["token"]
    return {"CALLSIGN_LOCK": name, "CALLSIGN_LOCK_ENV": "1", "CALLSIGN_REVISION": str(token)}


def test_a_process_of_a_script_does_not_overwrite_a_later_one(shared):
    job = as_job(shared[1], "script")
    save = ("value", "set", "--if-held", "script")
    with socket.create_server((api.HOST, 0)) as balancer:
        silent = f"--endpoint=http://{api.HOST}:{balancer.getsockname()[1]}"
        assert callsign(*save, "old", silent, "--timeout=1", env=job).returncode != DONE
        with balancer.accept()[0] as kept:
            request = kept.recv(1 << 16)
    assert callsign(*save, "new", endpoints=shared, env=job).returncode == DONE
    [late] = api.pipeline(shared[1].http_port, [request])
    assert late.code == "sequence_too_low"
    assert read(shared[1], "script").body == b"new"


def test_concurrent_processes_of_a_script_all_succeed(shared):
    script = 'seq 40 | xargs -P 20 -I N "$0" value set many/N x --if-held --timeout 30'
    done = callsign("run", "many", "--", "sh", "-c", script, clusters.COMMAND,
                    env={"CALLSIGN_ENDPOINTS": ",".join(map(url, shared))})
    assert done.returncode == DONE, done
    assert len(shared[1].ask("GET", "/api/values?prefix=many/").json()["values"]) == 40


def test_holders_of_both_versions_write_throughout_an_upgrade(released, released_cluster):
    cluster = released_cluster().start().wait_ready()
    wait_switched(cluster)
    job = as_job(cluster[1], "job")

    def write_everywhere():
        for replica in cluster.wait_ready():
            for command in clusters.COMMAND, released.COMMAND:
                done = clusters.run(command, "value", "set", "job", command, "--if-held",
                                    "--endpoint", url(replica), env=job)
                assert done.returncode == DONE, done
                assert read(replica, "job").body == bytes(command)
        cluster.wait_same()

    for replica in cluster:
        write_everywhere()
        upgrade(replica)
    wait_switched(cluster)
    write_everywhere()
    late = write(cluster[1], guarded(cluster[1], "job"), b"", numbered(1))
    assert late.code == "sequence_too_low"
