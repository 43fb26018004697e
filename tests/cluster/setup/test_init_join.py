"""`callsignd init` and `callsignd join`."""

import contextlib
import itertools
import shutil
import socket
import ssl
import threading

import pytest

import api
import certs
import cluster as clusters
from clocks import shifted
from command import REFUSED, callsign
from helpers.data_directories import files, killed_at
from links import BEHIND, Link
from managed import now
from writers import Writers


def recover(cluster, survivor):
    """All other hosts are lost. Returns what the command has printed."""
    for host in cluster.running():
        host.kill()
    done = clusters.run(survivor.daemon, "recover", "--config", survivor.dir / "callsignd.conf")
    assert done.returncode == 0, done.stderr
    survivor.start()
    survivor.wait_ready()
    return done.stdout


def addresses(host):
    """Of all members, as this host tells them."""
    return {m["id"]: (m["peer_address"], m["http_address"]) for m in host.state()["members"]}


def assert_all_know_each_other(cluster):
    expected = {h.id: (h.peer_address, f"{api.HOST}:{h.http_port}") for h in cluster.running()}
    for host in cluster.running():
        clusters.eventually(f"replica {host.id} has {expected}",
                            lambda h=host: addresses(h) == expected)


@pytest.fixture
def behind_nat():
    """Forwards the ports of a host to others on BEHIND, and returns the options for that."""
    with contextlib.ExitStack() as stack:
        def forward(host):
            options = ["--listen", BEHIND]
            for name, outer in (("peer", host.peer_port), ("http", host.http_port)):
                inner = clusters.free_port()
                stack.callback(Link((api.HOST, outer), (BEHIND, inner)).close)
                options += [f"--listen-{name}-port", inner]
            return options
        yield forward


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
    for member, words in itertools.product(cluster, (["init"], ["join", invitation])):
        done = member.prepare(*words)
        assert done.returncode == 0 and "already prepared" in done.stdout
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
    assert (done.returncode, done.stderr) == (0, "")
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


def test_hosts_join_a_survivor_that_has_joined(managed):
    survivor = managed[3]
    managed.output("put", "kept", "3", "42")
    managed.wait_same()
    assert "callsign member invite" in recover(managed, survivor)
    managed.join()
    survivor.restart()
    survivor.wait_ready()
    last = managed.join()
    assert_all_know_each_other(managed)
    assert f"3={survivor.peer_address}" in (last.dir / "callsignd.conf").read_text()
    survivor.terminate()
    assert managed.json("get", "kept")["process_id"] == 42


def test_hosts_join_a_survivor_that_was_no_voter(new_managed):
    cluster = new_managed().init()
    survivor = cluster.join()
    cluster.output("put", "kept", "3", "42")
    cluster.wait_same()
    cluster.output("member", "remove", "2")
    recover(cluster, survivor)
    cluster.join()
    assert cluster.json("get", "kept")["process_id"] == 42


def test_a_host_that_has_received_nothing_is_not_recovered(new_managed):
    cluster = new_managed().init()
    invitation, host = cluster.invite(), cluster.new_host()
    assert host.prepare("join", invitation).returncode == 0
    cluster[1].kill()
    host.start()
    clusters.eventually("it has started", lambda: host.events("started"))
    host.terminate()
    done = clusters.run(host.daemon, "recover", "--config", host.dir / "callsignd.conf")
    assert done.returncode == 2 and "no log to recover" in done.stderr, done.stdout
    cluster[1].start()
    cluster.start_joined(host)


def test_a_rotation_continues_after_recovery(new_managed):
    cluster = new_managed().init()
    survivor = cluster.join()
    cluster.output("ca", "rotate")
    cluster.output("ca", "update")
    cluster.load_ca()
    cluster.wait_same()
    recover(cluster, survivor)
    cluster.join()
    assert cluster.json("ca", "status")["former_members"] == [{"id": 1}]
    cluster.rotate()  # makes another CA, because the lost host has the new one
    cluster.wait_phase("steady")
    cluster.join()
    assert_all_know_each_other(cluster)


def test_hosts_behind_nat(new_managed, behind_nat):
    cluster = new_managed()
    cluster.init(*behind_nat(cluster[1]))
    assert f"https://{api.HOST}:{cluster[1].http_port}\n" in (
        cluster.folder / ".config/callsign/config").read_text()
    invitation, second = cluster.invite(), cluster.new_host()
    options = behind_nat(second)
    assert second.prepare("join", invitation, *options).returncode == 0
    assert "already prepared" in second.prepare("join", invitation, *options).stdout
    cluster.start_joined(second)
    third = cluster.join()
    assert BEHIND not in (third.dir / "callsignd.conf").read_text()
    cluster[1].restart()
    cluster[1].wait_ready()
    assert_all_know_each_other(cluster)
    assert BEHIND not in cluster.run("doctor", "--json").stdout

    # A client on the inner network can verify the certificate too.
    with (socket.create_connection((BEHIND, options[-1])) as inner,
          cluster.access.context.wrap_socket(inner, server_hostname=BEHIND)):
        pass

    recover(cluster, second)
    assert BEHIND not in (cluster.join().dir / "callsignd.conf").read_text()
    assert_all_know_each_other(cluster)


def test_mistakes_are_found_before_the_cluster_is_asked(new_managed):
    cluster = new_managed().init()
    invitation, host = cluster.invite(), cluster.new_host()
    for options, reason in [(["--listen", "192.0.2.1"], "not an address of this machine"),
                            (["--listen-http-port", "0"], "not an address to listen on"),
                            (["--listen-peer-port", cluster[1].peer_port], "in use"),
                            (["--listen-peer-port", host.http_port], "must differ"),
                            (["--from-backup", "file"], "is for init")]:
        done = host.prepare("join", invitation, *options)
        assert done.returncode == 2 and reason in done.stderr, done.stderr
    with clusters.mounted(host.dir, "-t", "tmpfs", "-o", "size=16k", "tmpfs") as is_small:
        if is_small:
            done = host.prepare("join", invitation)
            assert done.returncode == 3 and "No space left" in done.stderr, done.stderr
    assert set(cluster.roles()) == {1}


def test_a_failure_after_the_member_was_added_says_what_to_do(new_managed):
    cluster = new_managed().init()
    invitation, host = cluster.invite(), cluster.new_host()
    (host.data_dir / "replica.pem").mkdir(parents=True)
    done = host.prepare("join", invitation)
    assert done.returncode == 3 and "has added this host as replica 2" in done.stderr, done.stderr
    assert "repeat the command" in done.stderr and "callsign member remove 2" in done.stderr
    (host.data_dir / "replica.pem").rmdir()
    assert host.prepare("join", invitation).returncode == 0
    cluster.start_joined(host)


def test_the_most_telling_error_of_all_addresses(new_managed):
    cluster, other = new_managed().init(), new_managed("other").init()
    cluster.join()
    invitation, host = cluster.invite(), cluster.new_host()
    cluster.stop()
    done = host.prepare("join", invitation)
    assert done.returncode == 3 and "none of the 2 members" in done.stderr, done.stderr
    for port in (cluster[1].http_port, cluster[2].http_port):
        with contextlib.closing(Link((api.HOST, port), (api.HOST, other[1].http_port))):
            done = host.prepare("join", invitation)
        assert done.returncode == 2 and f":{port}: it does not have the CA" in done.stderr


@pytest.mark.parametrize("offset, word", [("+400d", "ahead of"), ("-400d", "behind")])
def test_a_host_with_a_wrong_clock_joins_and_is_warned(new_managed, offset, word):
    cluster = new_managed().init()
    invitation, host = cluster.invite(), cluster.new_host()
    done = host.prepare("join", invitation, wrapper=shifted(offset))
    assert done.returncode == 0 and f"s {word} that of the member" in done.stderr, done.stderr
    cluster.start_joined(host)


def test_a_cluster_with_its_own_certificates_has_no_invitations(cluster):
    for words in (["member", "invite"], ["ca", "rotate"]):
        done = callsign(*words, endpoints=cluster)
        assert done.returncode == REFUSED and "callsignd init" in done.stderr
