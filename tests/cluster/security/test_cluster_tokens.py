"""Tokens that are replicated: `callsign token`, and backups with a token of their own."""

import signal
import time

import pytest

import api
import certs
import cluster as clusters
from command import DONE, NOT_FOUND, REFUSED, USAGE, callsign


def create(cluster, *words):
    """Returns the token when all running replicas know it. None may call it wrong before."""
    token = cluster.output("token", "create", *words)
    for host in cluster.running():
        clusters.eventually("the token is known",
                            lambda h=host: cluster.status_with(token, h) in (403, 404))
    return token


def wait_refused(cluster, token, hosts):
    for host in hosts:
        clusters.eventually("the token is refused",
                            lambda h=host: cluster.status_with(token, h) == 401)


def assert_forbidden(cluster, token, words):
    done = cluster.run(*words, token=token)
    assert done.returncode == USAGE
    assert "role of this token" in done.stderr or "is bound to" in done.stderr, done


def test_roles_and_bindings(managed):
    token = create(managed, "app", "write", "env=2")
    assert managed.run("put", "a", "1", "2", "--env", "2", token=token).returncode == DONE
    for words in (["put", "a", "1", "2"], ["token", "list"], ["member", "invite"],
                  ["token", "create", "more", "admin"], ["history", "a"]):
        assert_forbidden(managed, token, words)
    listed = managed.output("token", "list")
    assert "\tapp\twrite\t" in listed and "env=2" in listed
    for host in managed:
        assert not any(token.encode() in path.read_bytes()
                       for path in [host.log_path, *host.data_dir.iterdir()] if path.is_file())


def test_create_warns_of_other_bindings(managed):
    def warnings(*words):
        done = managed.run("token", "create", *words)
        assert done.returncode == DONE
        assert "callsign_" in done.stdout and done.stdout.count("\n") == 1
        return {line.split("has other bindings: ")[1] for line in done.stderr.splitlines()}

    assert warnings("shop", "write", "env=2", "own-leases") == set()
    assert warnings("shop", "write", "own-leases", "env=2") == set()
    assert warnings("shop-2", "write") == set()
    assert warnings("shop", "write") == {"env=2 own-leases"}
    assert warnings("shop", "write", "env=2", "--json") == {"env=2 own-leases", "none"}


@pytest.mark.alone
def test_a_revocation_reaches_all_replicas_within_two_seconds(managed):
    token = create(managed, "app", "read")
    began = time.monotonic()
    managed.output("token", "revoke", "app")
    wait_refused(managed, token, managed)
    assert time.monotonic() - began < 2


def test_a_revocation_ends_a_watch(managed):
    token = create(managed, "app", "read")
    with api.Access(managed.access.context).socket(managed[2].http_port, clusters.WAIT_S) as sock:
        sock.sendall(b"GET /api/watch HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n"
                     b"Authorization: Bearer %s\r\n\r\n" % token.encode())
        assert sock.recv(4096).startswith(b"HTTP/1.1 200")
        managed.output("token", "revoke", "app")
        wait_refused(managed, token, [managed[2]])
        managed.output("put", "secret", "1", "2")
        assert b"secret" not in b"".join(iter(lambda: sock.recv(4096), b""))


def test_a_name_with_two_tokens_needs_the_fingerprint(managed):
    old = managed.json("token", "create", "app", "read")
    new = create(managed, "app", "read")
    assert managed.run("token", "revoke", "app").returncode == REFUSED
    managed.output("token", "revoke", old["fingerprint"])
    wait_refused(managed, old["token"], managed)
    assert managed.status_with(new, managed[1]) == 404
    assert managed.run("token", "revoke", old["fingerprint"]).returncode == NOT_FOUND


def test_a_token_expires(managed):
    token = managed.output("token", "create", "brief", "read", "--expires", "1s")
    clusters.eventually("it has expired", lambda: "has expired" in managed.run(
        "get", "a", token=token).stderr)
    wait_refused(managed, token, managed)


def test_a_replica_without_contact(managed):
    """It has the tokens that it knew, also after a restart, and calls no other token wrong."""
    kept, revoked = create(managed, "kept", "write"), create(managed, "revoked", "write")
    managed.output("token", "revoke", "revoked")
    wait_refused(managed, revoked, managed)
    managed[3].terminate()
    managed.stop()
    managed[3].start()
    clusters.eventually("it listens", lambda: managed[3].events("started") == 2)
    assert managed.status_with(kept, managed[3], "/api/cluster") == 200
    assert managed.status_with(revoked, managed[3], "/api/cluster") == 503
    managed[1].start()
    wait_refused(managed, revoked, [managed[3]])


def test_a_restore_changes_no_token(managed):
    revoked = create(managed, "revoked", "read")
    managed.output("put", "kept", "3", "42")
    managed.output("snapshot", "save", managed.folder / "backup")
    assert b"PRIVATE KEY" not in (managed.folder / "backup").read_bytes()
    managed.output("token", "revoke", "revoked")
    later = create(managed, "later", "read")
    managed.output("snapshot", "restore", managed.folder / "backup", "--replace")
    managed.wait_same()
    wait_refused(managed, revoked, managed)
    assert {managed.status_with(later, host, "/api/registry/kept") for host in managed} == {200}


def test_a_lost_admin_token(managed):
    lost = managed.access.token
    rescue = certs.new_token(clusters.DAEMON, managed[2].data_dir / "tokens", "rescue", "admin")
    managed[2].signal(signal.SIGHUP)
    managed.access.token = rescue
    clusters.eventually("the reload", lambda: managed.status_with(rescue, managed[2]) == 404)
    assert managed[2].ask("DELETE", "/api/tokens/admin").status == 200
    made = managed[2].ask("POST", "/api/tokens", {"name": "admin", "role": "admin"})
    managed.access.token = made.json()["token"]
    wait_refused(managed, lost, managed)
    clusters.eventually("the new token", lambda: managed[1].ask("GET", "/api/tokens").status == 200)


def test_a_cluster_with_token_files_can_use_both_kinds(new_cluster):
    cluster = new_cluster().secure().start().wait_ready()
    made = cluster[1].ask("POST", "/api/tokens", {"name": "app", "role": "read"})
    assert made.status == 201
    for replica in cluster:
        replica.access.token, from_file = made.json()["token"], replica.access.token
        clusters.eventually("it is known",
                            lambda r=replica: r.ask("GET", "/api/nodes").status == 200)
        replica.access.token = from_file
        assert replica.ask("GET", "/api/tokens").status == 200


def test_a_cluster_without_tokens_creates_none(cluster):
    done = callsign("token", "create", "later", "admin", endpoints=cluster)
    assert done.returncode == REFUSED and "--tokens" in done.stderr


def test_scheduled_backups_keep_the_newest(managed):
    token, backups = create(managed, "nightly", "backup"), managed.folder / "backups"
    backups.mkdir()
    (backups / "notes").write_text("not a backup")
    made = []
    for process_id in range(1, 5):
        managed.output("put", "a", "1", str(process_id))
        done = managed.run("snapshot", "save", backups, "--keep", "2", token=token)
        assert done.returncode == DONE, done.stderr
        made += set(backups.iterdir()) - {*made, backups / "notes"}
    assert len(made) == 4 and set(backups.iterdir()) == {backups / "notes", *made[2:]}
    for words in (["get", "a"], ["put", "a", "1", "9"], ["snapshot", "restore", made[3]],
                  ["token", "list"]):
        assert_forbidden(managed, token, words)
    managed.output("token", "revoke", "nightly")
    wait_refused(managed, token, managed)
    assert managed.run("snapshot", "save", backups, "--keep", "1", token=token).returncode != DONE
    assert set(backups.iterdir()) == {backups / "notes", *made[2:]}
    managed.output("snapshot", "restore", made[3], "--replace")
    assert managed.json("get", "a")["process_id"] == 4


def test_the_list_names_the_creator_of_each_token(new_managed) -> None:
    cluster = new_managed().init()
    alice = cluster.json("token", "create", "alice", "admin")
    done = cluster.run("token", "create", "app", "write", "env=2", "leases", token=alice["token"])
    assert done.returncode == DONE, done.stderr
    cluster.output("token", "revoke", "alice")
    cluster[1].restart()
    cluster[1].wait_ready()

    def last_columns(*options: str) -> dict[str, list[str]]:
        rows = [line.split("\t") for line in cluster.output("token", "list", *options).splitlines()]
        return {row[1]: row[5:] for row in rows}

    assert last_columns() == {"admin": ["-"], "app": ["env=2 leases"]}
    assert last_columns("--headers") == {"NAME": ["BINDINGS", "CREATED BY", "ITS FINGERPRINT"],
                                         "admin": ["-", "-", "-"],
                                         "app": ["env=2 leases", "alice", alice["fingerprint"]]}
