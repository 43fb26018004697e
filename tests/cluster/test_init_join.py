"""`callsignd init` and `callsignd join`."""

import itertools
import shutil
import socket
import ssl
import threading

import pytest

import api
import certs
import cluster as clusters
from command import REFUSED, callsign
from managed import now
from writers import Writers


def files(directory):
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def killed_at(call, count, folder):
    """A wrapper that kills the program when it makes that system call for the count-th time."""
    if shutil.which("strace") is None:
        pytest.skip("strace is not installed")
    return ["strace", "-qq", "-o", folder / "trace", "-e", f"trace={call}", "-e",
            f"inject={call}:signal=KILL:when={count}"]


@pytest.mark.smoke
def test_three_hosts_need_tls_and_tokens(managed):
    assert managed.roles() == {1: "voter", 2: "voter", 3: "voter"}
    managed.output("put", "kept", "3", "42")
    for host in managed:
        assert managed.status_with(None, host) == 401
        secrets = [host.data_dir / "replica.pem", host.data_dir / "vault"]
        assert {path.stat().st_mode & 0o077 for path in secrets} == {0}
        assert managed.access.token not in host.log
    assert len({(h.data_dir / "replica.pem").read_text().split("-----")[2] for h in managed}) == 3
    managed[1].kill()
    assert managed.json("get", "kept")["process_id"] == 42


def test_a_repeated_command_changes_nothing(new_managed):
    cluster = new_managed().init()
    invitation, host = cluster.invite(), cluster.new_host()
    assert host.prepare("join", invitation).returncode == 0
    assert cluster[1].terminate() == 0
    before = files(cluster.folder)
    for done in (cluster[1].prepare("init"), host.prepare("join", invitation)):
        assert done.returncode == 0 and "already prepared" in done.stdout
    assert cluster[1].prepare("join", invitation).returncode == 2
    assert host.prepare("init").returncode == 2
    assert files(cluster.folder) == before


def test_init_keeps_the_data_of_another_cluster(new_cluster, new_managed):
    other, host = new_cluster(1).start().wait_ready(), new_managed("managed")[1]
    assert other[1].terminate() == 0
    shutil.copytree(other[1].data_dir, host.data_dir)
    before = files(host.dir)
    assert host.prepare("init").returncode == 2
    assert files(host.dir) == before


def test_init_is_killed_at_each_step(new_managed, folder):
    for count in itertools.count(1):
        cluster = new_managed(str(count))
        first = cluster[1].prepare("init", wrapper=killed_at("fsync", count, folder))
        if first.returncode == 0:
            break
        cluster.init().output("put", "a", "1", "2")
        cluster.stop()
    assert count > 5


def test_join_is_killed_at_each_step(new_managed, folder):
    cluster = new_managed().init()
    for count in itertools.count(1):
        invitation, host = cluster.invite(), cluster.new_host()
        first = host.prepare("join", invitation, wrapper=killed_at("fsync", count, folder))
        cluster.output("put", "the quorum is kept", "1", str(count))
        again = host.prepare("join", invitation)
        assert again.returncode == 0, again.stderr
        host.start()
        host.wait_ready()
        clusters.eventually("it votes", lambda h=host: cluster.roles()[h.id] == "voter")
        cluster.output("member", "remove", str(host.id))
        host.kill()
        if first.returncode == 0:
            break
    assert count > 5


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", None])
def test_an_invitation_in_a_file_or_on_standard_input(new_managed, encoding):
    cluster = new_managed().init()
    line, host = cluster.output("member", "invite") + "\r\n", cluster.new_host()
    if encoding:
        (cluster.folder / "invitation").write_bytes(line.encode(encoding))
        done = host.prepare("join", cluster.folder / "invitation")
    else:
        done = host.prepare("join", "-", input=line)
    assert done.returncode == 0, done.stderr
    cluster.start_joined(host)


def test_refused_invitations(new_managed):
    cluster, other = new_managed().init(), new_managed("other").init()
    used, expiring = cluster.invite(), cluster.json("member", "invite", "--expires", "1s")
    assert cluster.new_host().prepare("join", used).returncode == 0
    host = cluster.new_host()
    for invitation, reason in [(used, "has already been used"), (used[:-3], "incomplete")]:
        done = host.prepare("join", invitation)
        assert done.returncode == 2 and reason in done.stderr and used[20:60] not in done.stderr

    clusters.eventually("the invitation expires", lambda: now() > expiring["expires"])
    done = host.prepare("join", expiring["invitation"])
    assert done.returncode == 2 and "has expired" in done.stderr

    answer = cluster[1].ask(
        "POST", "/api/cluster/join",
        {"id": 2, "peer_address": host.peer_address, "http_address": host.peer_address},
        {"Authorization": f"Bearer {other.invite()}", "Idempotency-Key": "host"})
    assert (answer.status, answer.code) == (403, "invitation_unknown")
    assert set(cluster.roles()) == {1, 2}


def test_the_secret_is_not_sent_to_a_server_with_another_ca(new_managed, folder):
    cluster = new_managed().init()
    invitation, received = cluster.invite(), []
    cluster[1].kill()
    certs.make(folder / "certs", "http", api.HOST)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "certs/http.crt", folder / "certs/http.key")

    def serve(listener):
        try:
            with context.wrap_socket(listener.accept()[0], server_side=True) as client:
                received.append(client.recv(4096))
        except OSError:
            received.append(b"")

    with socket.create_server((api.HOST, cluster[1].http_port)) as listener:
        server = threading.Thread(target=serve, args=(listener,), daemon=True)
        server.start()
        done = cluster.new_host().prepare("join", invitation)
        server.join(clusters.WAIT_S)
    assert done.returncode != 0 and "another cluster" in done.stderr, done.stderr
    assert received == [b""]


def test_only_one_of_several_hosts_gets_an_invitation(managed):
    invitation, statuses = managed.invite(), []
    hosts = [managed.new_host() for _ in range(4)]
    threads = [threading.Thread(
        target=lambda h=h: statuses.append(h.prepare("join", invitation).returncode))
        for h in hosts]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert sorted(statuses) == [0, 2, 2, 2]
    assert set(managed.roles()) == {1, 2, 3, 4}


def test_a_dead_host_is_replaced_under_load(managed):
    dead = managed.followers()[0]
    invitation, host = managed.invite("--replace", str(dead.id)), managed.new_host()
    done = host.prepare("join", invitation)
    assert done.returncode == 2 and "still responds" in done.stderr
    with Writers(managed.running(), per_replica=1) as writers:
        writers.wait_progress(10)
        dead.kill()
        clusters.eventually("the join", lambda: host.prepare("join", invitation).returncode == 0)
        managed.start_joined(host)
        writers.wait_progress(10, [r for r in managed.running() if r is not host])
    assert managed.roles() == {r.id: "voter" for r in managed.running()}
    writers.check(managed.running())


def test_a_cluster_with_its_own_certificates_has_no_invitations(cluster):
    for words in (["member", "invite"], ["ca", "rotate"]):
        done = callsign(*words, endpoints=cluster)
        assert done.returncode == REFUSED and "callsignd init" in done.stderr
