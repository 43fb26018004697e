"""Modules of lunatic nodes: a majority has the file before the client gets its id."""

import contextlib
import hashlib
import json
import os
import socket

import pytest

import api
import cluster as clusters
import faults
import lunatic
from helpers.modules import ANSWER_S, add, content, post
from helpers.upgrades import wait_switched

SIZE_MAX = 50 << 20


@pytest.fixture
def cluster(cluster):
    """Three replicas that use all features. This takes a moment after the start."""
    wait_switched(cluster)
    return cluster


def get(replica, module_id):
    with replica.api(timeout=ANSWER_S) as one:
        return one.request("GET", f"/module/{module_id}?env_id=1")


def loads(replica, module_id, module):
    answer = get(replica, module_id)
    assert answer.status == 200, answer
    return bytes(answer.json()["bytes"]) == module


def file_of(replica, module):
    return replica.data_dir / "modules" / hashlib.sha256(module).hexdigest()


def wait_file(replica, module):
    def is_there():
        try:
            return file_of(replica, module).read_bytes() == module
        except FileNotFoundError:  # also while a damaged file is replaced
            return False
    clusters.eventually(f"replica {replica.id} has the module", is_there)


def test_with_the_token_of_a_node(new_cluster, folder):
    cluster = new_cluster().secure().start().wait_ready()
    wait_switched(cluster)
    node = lunatic.Node(cluster[1], lunatic.new_registration(folder))
    node.start(cluster[2])
    module = content()
    answer = node.ask(cluster[3], "POST", "/module", module)
    assert answer.status == 200, answer
    module_id = answer.json()["module_id"]
    clusters.eventually("replica 1 knows the node", lambda: node.ask(
        cluster[1], "GET", f"/module/{module_id}?env_id=1").json().get("bytes") == list(module))
    with api.Api(cluster[1].http_port, access=api.Access(cluster[1].access.context)) as stranger:
        assert stranger.request("GET", f"/module/{module_id}").status == 401


def test_each_replica_gives_out_the_module(cluster):
    module = content()
    module_id = add(cluster.followers()[0], module)
    assert 0 < module_id < 2**63
    assert [loads(r, module_id, module) for r in cluster] == [True] * 3
    for replica in cluster:
        wait_file(replica, module)
        assert add(replica, module) == module_id


def test_every_byte_and_every_length(cluster):
    leader = cluster.leader()
    for size in (1, 2, 8191, 8192, 8193):
        module = (bytes(range(256)) * 33)[-size:]
        answer = get(leader, add(leader, module))
        assert answer.body == b'{"bytes":%s}' % json.dumps(
            list(module), separators=(",", ":")).encode()
        assert int(answer.headers["Content-Length"]) == len(answer.body)


def test_a_large_module(cluster):
    module = content(45 << 20)
    module_id = add(cluster.leader(), module)
    first, *others = [get(replica, module_id) for replica in cluster]
    assert first.status == 200, first
    is_intact = bytes(first.json()["bytes"]) == module  # pytest must not print the difference
    assert is_intact
    assert all((other.status, other.body) == (200, first.body) for other in others)


@faults.needs_strace
def test_a_module_is_copied_from_a_slow_disk(cluster):
    """Reading the whole file takes longer than another replica waits for a part of it."""
    module = content(300_000)  # two parts
    source = cluster.followers()[0]
    with faults.injected(source, "read", "delay_exit=800000", file_of(source, module)):
        module_id = add(source, module)
    assert loads(cluster.leader(), module_id, module)


def test_a_damaged_copy_is_not_passed_on(cluster):
    module = content(600_000)
    module_id = add(cluster.leader(), module)
    for replica in cluster:
        assert loads(replica, module_id, module)
    faults.flip(file_of(cluster[2], module), 5000)
    file_of(cluster[1], module).unlink()  # it asks replica 2 first
    assert loads(cluster[1], module_id, module)
    wait_file(cluster[2], module)


def test_what_is_refused(cluster):
    leader = cluster.leader()
    assert post(leader, b"").code == "bad_request"
    assert get(leader, 12345).code == "module_not_found"
    assert get(leader, "x").code == "bad_id"
    for size in (SIZE_MAX + 1, 4 * SIZE_MAX):
        with socket.create_connection((api.HOST, leader.http_port), timeout=ANSWER_S) as sock:
            sock.sendall(b"POST /module HTTP/1.1\r\nHost: localhost\r\n"
                         b"Content-Length: %d\r\n\r\n" % size)
            assert sock.recv(100).startswith(b"HTTP/1.1 413 ")
    assert not list(leader.data_dir.glob("modules/new-*"))


def test_an_upload_that_ends_early_leaves_nothing(cluster):
    leader = cluster.leader()
    with socket.create_connection((api.HOST, leader.http_port)) as sock:
        sock.sendall(b"POST /module HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9999\r\n\r\nabc")
        clusters.eventually("the upload has begun",
                            lambda: list(leader.data_dir.glob("modules/new-*")))
    clusters.eventually("its file is removed",
                        lambda: not list(leader.data_dir.glob("modules/*")))


def test_the_total_is_limited(new_cluster):
    cluster = new_cluster(flags=["--modules-max-mib", "1"]).start().wait_ready()
    leader = cluster.leader()
    first = content(700_000, seed=1)
    add(leader, first)
    answer = post(leader, content(700_000, seed=2))
    assert (answer.status, answer.code) == (507, "modules_full")
    add(leader, first)  # the module exists already


@pytest.mark.parametrize("damage", [
    lambda path: path.unlink(),
    lambda path: path.write_bytes(path.read_bytes()[:-1]),
    lambda path: faults.flip(path, 5000)], ids=["missing", "truncated", "damaged"])
def test_another_replica_repairs_a_file(cluster, damage):
    module = content()
    module_id = add(cluster.leader(), module)
    for replica in cluster:
        wait_file(replica, module)
    damage(file_of(cluster[2], module))
    assert loads(cluster[2], module_id, module)
    assert file_of(cluster[2], module).read_bytes() == module


def test_damage_is_found_at_the_start(cluster):
    module = content()
    add(cluster.leader(), module)
    for replica in cluster:
        wait_file(replica, module)
    cluster[3].kill()
    faults.flip(file_of(cluster[3], module), 5000)
    cluster[3].start()
    wait_file(cluster[3], module)
    clusters.eventually("it is logged", lambda: faults.events(cluster[3].log, "module_damaged"))
    assert cluster[3].metric("callsign_modules_damaged_total") == 1


def test_a_replica_that_was_down_gets_the_module(cluster):
    away = cluster.followers()[0]
    away.kill()
    module = content()
    module_id = add(cluster.leader(), module)
    away.start()
    away.wait_ready()
    wait_file(away, module)
    for replica in cluster:
        if replica is not away:
            replica.kill()
    assert loads(away, module_id, module)  # works without a leader


def test_one_of_three_cannot_store_a_module(cluster):
    cluster[1].kill()
    cluster[2].pause()
    answer = post(cluster[3], content())
    assert (answer.status, answer.code) == (503, "no_leader"), answer
    cluster[2].resume()
    assert add(cluster[3], content())


def test_all_lose_a_module_but_one(cluster):
    """If no other replica has a copy, the client gets an error immediately."""
    module = content()
    module_id = add(cluster.leader(), module)
    for replica in cluster:
        wait_file(replica, module)
    # A running replica could copy the module from another one before that has lost it as well.
    for replica in cluster:
        replica.pause()
    for replica in cluster:
        file_of(replica, module).unlink()
    for replica in cluster:
        replica.resume()
    answer = get(cluster[1], module_id)
    assert (answer.status, answer.code) == (503, "module_failed")
    assert add(cluster[1], module) == module_id
    assert loads(cluster[3], module_id, module)


@contextlib.contextmanager
def small_disk(replica):
    """Stores the modules of the replica on a disk of 1 MiB."""
    folder = replica.data_dir / "modules"
    folder.mkdir(exist_ok=True)
    with clusters.mounted(folder, "-t", "tmpfs", "-o", "size=1m", "none") as there:
        if there is None:
            pytest.skip("mounting is not allowed here")
        yield


def test_modules_leave_space_for_the_log(new_cluster):
    cluster = new_cluster()
    cluster[1].flags += ["--disk-low-mib", "1048576"]
    cluster.start()
    for replica in (cluster[2], cluster[3]):
        replica.wait_ready()
    wait_switched(cluster)
    answer = post(cluster[1], content())
    assert (answer.status, answer.code) == (503, "module_failed"), answer
    assert "No space left" in answer.json()["detail"]
    assert add(cluster[2], content())


def test_files_that_are_not_listed_are_removed(cluster):
    """Only old files are removed: a new one may belong to a module that is being added."""
    leader = cluster.leader()
    module = content()
    add(leader, module)
    unlisted = [file_of(leader, b"old"), file_of(leader, b"new")]
    for path in unlisted:
        path.write_bytes(b"")
    for path in (file_of(leader, module), unlisted[0]):
        os.utime(path, (1, 1))
    clusters.eventually("the old one is removed", lambda: not unlisted[0].exists())
    assert unlisted[1].exists()
    assert file_of(leader, module).exists()


def test_stopping_ends_an_upload(cluster):
    cluster[1].kill()
    cluster[2].kill()
    with socket.create_connection((api.HOST, cluster[3].http_port), timeout=ANSWER_S) as sock:
        sock.sendall(b"POST /module HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\nabc")
        clusters.eventually("the file is stored", lambda: file_of(cluster[3], b"abc").exists())
        assert cluster[3].terminate() == 0
        assert sock.recv(100).startswith(b"HTTP/1.1 503 ")


def test_full_disks(new_cluster):
    cluster = new_cluster(flags=["--disk-low-mib", "0"]).start().wait_ready()
    wait_switched(cluster)
    module = content(5 << 20)
    with small_disk(cluster[1]):
        with small_disk(cluster[2]):
            for replica in (cluster[1], cluster[3]):
                answer = post(replica, module)
                assert (answer.status, answer.code) == (503, "module_failed"), answer
            assert add(cluster[1], content())
        module_id = add(cluster[3], module)
        assert loads(cluster[2], module_id, module)
        assert get(cluster[1], module_id).code == "module_failed"
        clusters.eventually("it is logged",
                            lambda: faults.events(cluster[1].log, "module_not_written"))
    assert loads(cluster[1], module_id, module)
