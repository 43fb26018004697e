"""The audit log: each request that changes the cluster has one line, on the replica that was asked,
with the client, the request and the result. The file of --audit-log has each change once, however
it is rotated."""

import json
import os
import re
import shutil
import signal

import pytest

import api
import certs
import cluster as clusters
from command import DONE, callsign

DOCUMENT = json.loads((clusters.TOP / "http" / "openapi.json").read_text(encoding="utf-8"))
OF_ADMINS = [(method.upper(), re.sub(r"\{\w+\}", "99", path))
             for path, item in DOCUMENT["paths"].items() for method, o in item.items()
             if isinstance(o, dict)
             and ["admin"] in [e.get("token") for e in o.get("security", [])]]
LINE = re.compile(r"event=audit (.*)")


@pytest.fixture(scope="module")
def guarded(tmp_path_factory):
    """Three replicas that require tokens, and the tokens."""
    folder = tmp_path_factory.mktemp("audit")
    path = folder / "tokens"
    tokens = {name: certs.new_token(clusters.DAEMON, path, name, role) for name, role in
              (("alice", "admin"), ("bob", "admin"), ("node-3", "write"))}
    with clusters.Cluster(folder, flags=["--tokens", str(path)]) as three:
        for replica in three:
            replica.access = api.Access(token=tokens["alice"])
        yield three.start().wait_ready(), tokens


def ask(replica, token, request_id, method, target, body=None):
    headers = {"X-Request-Id": request_id}
    if token:
        headers["Authorization"] = f"Bearer {token}"
    replica.access, kept = api.Access(), replica.access
    try:
        return replica.ask(method, target, body, headers)
    finally:
        replica.access = kept


def audited(cluster, request_id):
    """Returns (replica, line) for each line about this request in the logs of all replicas, without
    duplicates."""
    def found():
        lines = [(r.id, line) for r in cluster for line in LINE.findall(r.log)
                 if f'request_id="{request_id}"' in line]
        assert len(lines) <= 1, lines
        return lines
    return clusters.eventually(f"{request_id} is in a log", found)[0]


def check(cluster, replica, request_id, **expected):
    """Checks that the replica that was asked has logged the request with these values."""
    where, line = audited(cluster, request_id)
    assert where == replica.id
    for key, value in expected.items():
        assert f" {key}={value} " in f" {line} ", (key, value, line)
    assert "from=127.0.0.1" in line


def test_changes_of_the_cluster(guarded):
    """Requests that add a member, remove it, and move the leadership, also sent through a follower.
    """
    cluster, tokens = guarded
    leader = cluster.leader()
    follower, other = cluster.followers()
    members = "/api/cluster/members"

    added = ask(follower, tokens["alice"], "add-4", "POST", members, {
        "id": 4, "peer_address": "127.0.0.1:1", "http_address": "127.0.0.1:2"})
    assert added.status in (200, 201)
    check(cluster, follower, "add-4", who="alice", method="POST", target=f'"{members}"',
          status=added.status)
    assert r"\"id\": 4" in audited(cluster, "add-4")[1], "what was asked for"

    removed = ask(other, tokens["bob"], "remove-4", "DELETE", members + "/4")
    assert removed.status == 200
    check(cluster, other, "remove-4", who="bob", method="DELETE", target=f'"{members}/4"',
          status=200)
    again = ask(leader, tokens["bob"], "remove-again", "DELETE", members + "/4")
    assert again.status == 404
    check(cluster, leader, "remove-again", who="bob", status=404)

    moved = ask(leader, tokens["alice"], "lead", "POST", "/api/cluster/transfer-leader",
                {"to": follower.id})
    assert moved.status == 200
    check(cluster, leader, "lead", who="alice", method="POST", status=200,
          target='"/api/cluster/transfer-leader"')


def test_refused_requests_are_audited_too(guarded):
    cluster, tokens = guarded
    cases = [("node", tokens["node-3"], "node-3", 403), ("nobody", None, "stranger", 401),
             ("forged", "f" * 43, "stranger", 401)]
    for name, token, who, status in cases:
        answer = ask(cluster[2], token, f"no-{name}", "DELETE", "/api/cluster/members/1")
        assert answer.status == status
        check(cluster, cluster[2], f"no-{name}", who=who, status=status,
              target='"/api/cluster/members/1"')
    assert {m["id"] for m in cluster.leader().state()["members"]} == {1, 2, 3}


def test_each_route_of_admins_is_audited(guarded):
    """Takes the routes from openapi.json, so that new ones are included: each route that requires
    an admin."""
    cluster, tokens = guarded
    assert len(OF_ADMINS) >= 3
    for i, (method, target) in enumerate(OF_ADMINS):
        answer = ask(cluster[1], tokens["bob"], f"route-{i}", method, target,
                     None if method == "GET" else "{")
        check(cluster, cluster[1], f"route-{i}", who="bob", method=method,
              status=answer.status)


def test_no_token_and_no_other_request_is_in_it(guarded):
    cluster, tokens = guarded
    put = ask(cluster[1], tokens["node-3"], "a-name", "POST", "/api/registry",
              {"name": "n", "node_id": 3, "process_id": 1})
    assert put.status == 201
    check_after = ask(cluster[1], tokens["bob"], "after", "DELETE", "/api/cluster/members/98")
    assert check_after.status == 404
    audited(cluster, "after")
    for replica in cluster:
        assert not [line for line in LINE.findall(replica.log) if '"a-name"' in line]
        assert not [name for name, token in tokens.items() if token in replica.log]


# --- Rotation of the file of changes ---


class Logged:
    """One replica with --audit-log, and the files that were rotated."""

    def __init__(self, new_cluster, folder, *flags):
        self.path = folder / "audit"
        self.rotated = []
        self.cluster = new_cluster(1, ["--audit-log", str(self.path), *flags])
        self.replica = self.cluster.start().wait_ready()[1]
        self.position = self.replica.data_dir / "audit-position"
        self.revisions = []

    def put(self, count=1):
        with self.replica.api() as a:
            for _ in range(count):
                answer = a.put(f"name/{len(self.revisions)}", 1, 1)
                assert answer.status == 201
                self.revisions.append(answer.json()["revision"])

    def wait(self, revision=None):
        revision = revision or self.revisions[-1]
        clusters.eventually(f"revision {revision} is logged",
                            lambda: self.position.read_text() == f"{revision:020}\n")

    def next_file(self):
        self.rotated.append(self.path.with_name(f"audit.{len(self.rotated)}"))
        return self.rotated[-1]

    def rename(self):
        self.path.rename(self.next_file())

    def rename_and_reload(self):
        self.rename()
        self.replica.signal(signal.SIGHUP)
        clusters.eventually("the new file exists", self.path.exists)

    def copy_and_truncate(self):
        shutil.copy(self.path, self.next_file())
        os.truncate(self.path, 0)

    def copy_and_delete(self):
        shutil.copy(self.path, self.next_file())
        self.path.unlink()

    def start(self):
        self.cluster.start().wait_ready()

    def events(self):
        """Stops the replica, and returns (event, revision) for the lines of all files."""
        assert self.replica.terminate() == 0
        text = "".join(path.read_text() for path in [*self.rotated, self.path])
        return [(line["event"], line["revision"]) for line in map(json.loads, text.splitlines())]


@pytest.mark.parametrize("flags", [(), ("--snapshot-threshold", "16")], ids=["log", "snapshots"])
def test_a_rotation_repeats_nothing_and_reports_no_gap(new_cluster, folder, flags):
    log = Logged(new_cluster, folder, *flags)
    for rotate, stop in ((log.rename_and_reload, log.replica.terminate),
                         (log.rename, log.replica.kill),
                         (log.copy_and_truncate, log.replica.kill),
                         (log.copy_and_delete, log.replica.terminate)):
        log.put(40)
        log.wait()
        rotate()
        stop()
        log.start()
    log.put()
    assert log.events() == [("put", revision) for revision in log.revisions]


def test_a_deleted_file_is_created_again(new_cluster, folder):
    log = Logged(new_cluster, folder)
    log.put()
    log.wait()
    log.copy_and_delete()
    log.put()
    assert log.events() == [("put", 1), ("put", 2)]


def test_no_character_of_a_line_controls_a_terminal(new_cluster, folder):
    controls = "\x1b\x7f\x9b\u061c\u200f\u2028\u202e\u2066"
    names = [f"\u00fc{controls}\u00db", "\x7f" * 1024, "\u202e" * 341]
    log = Logged(new_cluster, folder)
    with log.replica.api() as a:
        for name in names:
            assert a.put(name, 1, 1).status == 201
    assert log.events() == [("put", 1), ("put", 2), ("put", 3)]
    text = log.path.read_text(encoding="utf-8")
    assert not set(text) & set(controls)
    assert "\u00fc" in text
    assert [json.loads(line)["name"] for line in text.splitlines()] == names


def test_a_restore_is_logged_once(new_cluster, folder):
    log = Logged(new_cluster, folder)
    log.put()
    log.wait()
    for words in (["save", folder / "backup"], ["restore", folder / "backup", "--replace"]):
        assert callsign("snapshot", *words, endpoints=[log.replica]).returncode == DONE
    restored = log.replica.state()["revision"]
    log.wait(restored)
    log.rename_and_reload()
    log.replica.kill()
    log.start()
    log.put()
    assert log.events() == [("put", 1), ("restore", restored), ("put", restored + 1)]


def test_changes_that_no_file_has_are_a_gap(new_cluster, folder):
    log = Logged(new_cluster, folder, "--snapshot-threshold", "16")
    log.put(3)
    assert log.replica.terminate() == 0
    log.rename()
    log.replica.flags += ["--audit-log", ""]
    log.start()
    log.put(80)
    assert log.replica.terminate() == 0
    log.replica.flags += ["--audit-log", str(log.path)]
    log.start()
    log.put()
    events = log.events()
    gap = json.loads(log.path.read_text().splitlines()[0])
    assert (gap["event"], gap["after"]) == ("gap", 3)
    assert events[4:] == [("put", revision) for revision in range(gap["revision"] + 1, 85)]


def test_lines_that_a_power_failure_took_are_written_again(new_cluster, folder):
    """The position may reach the disk before the last lines of the file."""
    log = Logged(new_cluster, folder)
    log.put(3)
    log.wait()
    log.replica.kill()
    log.path.write_text(log.path.read_text().splitlines(keepends=True)[0])
    log.start()
    assert log.events() == [("put", 1), ("put", 2), ("put", 3)]
