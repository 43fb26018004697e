"""Values on real daemons, together with locks, tokens, backups, watches and upgrades.

test_examples.py runs the plain requests of docs/api/values.md.
"""

import base64
import contextlib
import json
import os
import subprocess

import pytest

import api
import certs
import cluster as clusters
import watch
from command import DONE, NOT_FOUND, REFUSED, USAGE, callsign, url
from helpers.holders import acquire, lease
from helpers.upgrades import wait_switched
from helpers.values import FULL, batch, guarded, read, set_op, start, write

pytestmark = pytest.mark.essential

OVERWRITES = int(os.environ.get("CALLSIGN_OVERWRITES", "10000"))


@contextlib.contextmanager
def watching(replica, *options):
    """Yields the events that `callsign watch` prints."""
    line = [clusters.COMMAND, "watch", "--json", "--endpoint", url(replica), *options]
    with subprocess.Popen(line, stdout=subprocess.PIPE) as process:
        try:
            yield map(json.loads, process.stdout)
        finally:
            process.kill()


@pytest.mark.parametrize("data", [b"", b"\0", b'{"node_id":1}', FULL], ids=len)
def test_bytes_come_back_unchanged(shared, data):
    key = f"bytes/{len(data)}"
    revision = write(shared[1], key, data).json()["revision"]
    for replica in shared:
        answer = read(replica, f"{key}?ids=string")
        assert (answer.body, answer.headers["ETag"]) == (data, f'"{revision}"')
    assert shared[1].ask("GET", f"/api/registry/{key}").status == 404


def test_too_much_changes_nothing(shared):
    assert write(shared[1], "large", b"kept").status == 201
    assert write(shared[1], "large", FULL + b"x").status == 413
    assert batch(shared[1], set_op("large", FULL + b"x")).status == 413
    assert batch(shared[1], *[set_op("large", FULL)] * 3).status == 413
    assert batch(shared[1], {"op": "set", "key": "large", "value": "QUJD-_8="}).status == 400
    assert read(shared[2], "large").body == b"kept"


def test_a_lookup_has_as_many_values_as_fit(shared):
    key = "\1" * 500  # JSON needs six bytes for each
    write(shared[1], api.quote(key), FULL)
    answer = shared[2].ask("POST", "/api/lookup/values", {"keys": ["none", key] * 60})
    found = [value and base64.b64decode(value["value"]) for value in answer.json()["values"]]
    assert found == [None, FULL] * 3 + [None]


def test_a_repeated_write_does_not_overwrite_a_later_one(shared):
    key = {"Idempotency-Key": "once"}
    first = write(shared[1], "repeated", b"first", key)
    write(shared[2], "repeated", b"later")
    assert write(shared[3], "repeated", b"first", key).json() == first.json()
    assert write(shared[3], "repeated", b"other", key).status == 422
    assert read(shared[1], "repeated").body == b"later"


def test_a_former_holder_is_fenced_after_a_failover(new_cluster):
    cluster = start(new_cluster, 3)
    survivor = cluster.followers()[0]
    for node in (1, 2):
        lease(survivor, node, "host")
        acquire(survivor, "job", node)
    former = guarded(survivor, "job")
    assert write(survivor, former, b"1").status == 201
    assert survivor.ask("DELETE", "/api/nodes/1").status == 200
    cluster.leader().kill()
    cluster.leader()
    assert write(survivor, former, b"late").code == "lock_not_held"
    assert survivor.ask("DELETE", f"/api/values/{former}").code == "lock_not_held"
    assert read(survivor, "job").body == b"1"
    assert write(survivor, guarded(survivor, "job"), b"2").status == 200


def test_locks_are_granted_at_the_quota(new_cluster):
    replica = start(new_cluster, flags=["--values-max-mib", "1"])[1]
    statuses = [write(replica, number, FULL).status for number in range(32)]
    assert statuses == [201] * 31 + [507]
    assert replica.metric("callsign_values") == 31
    lease(replica, 1, "host")
    acquire(replica, "0", 1)
    assert write(replica, guarded(replica, "0"), FULL[::-1]).status == 200
    assert replica.ask("DELETE", "/api/values/1").status == 200
    assert write(replica, "new", FULL).status == 201


def test_the_quota_applies_to_the_result_of_a_batch(new_cluster):
    replica = start(new_cluster, flags=["--values-max-mib", "1"])[1]
    for number in range(31):
        write(replica, number, FULL)
    assert batch(replica, set_op("moved", FULL), {"op": "unset", "key": "0"}).status == 200
    refused = batch(replica, set_op("a", FULL), {"op": "unset", "key": "1"}, set_op("b", FULL),
                    {"op": "check", "key": "2"}).json()
    assert (refused["reason"], refused["index"]) == ("values_full", 2)
    assert read(replica, 1).body == FULL


def test_snapshots_have_values(new_cluster):
    cluster = start(new_cluster, 3, ["--snapshot-threshold", "32", "--snapshot-trailing", "4"])
    leader = cluster.leader()
    behind = cluster.followers()[0]
    behind.kill()
    for number in range(100):
        assert write(leader, number, FULL[number:]).status == 201
    behind.start()
    cluster.wait_ready().wait_same()
    for replica in cluster:
        replica.kill()
    cluster.start().wait_ready()
    assert all(read(behind, number).body == FULL[number:] for number in range(100))


def test_a_backup_has_values_and_ends_guards(new_cluster, folder):
    replica = start(new_cluster)[1]
    for number in range(40):
        write(replica, number, FULL[number:])
    backup = folder / "backup"
    assert callsign("snapshot", "save", backup, endpoints=[replica]).returncode == DONE
    assert "values\t40\n" in callsign("snapshot", "inspect", backup).stdout
    assert callsign("snapshot", "restore", backup, endpoints=[replica]).returncode == REFUSED
    lease(replica, 1, "host")
    acquire(replica, "job", 1)
    former = guarded(replica, "job")
    write(replica, former, b"after the backup")
    before = read(replica, 0).headers["ETag"]
    restored = callsign("snapshot", "restore", "--replace", backup, endpoints=[replica])
    assert restored.returncode == DONE, restored
    assert write(replica, former, b"late").code == "lock_not_held"
    assert write(replica, 0, b"late", {"If-Match": before}).status == 412
    assert read(replica, "job").code == "value_not_found"
    listed = callsign("value", "list", "--json", endpoints=[replica]).stdout.splitlines()
    found = {int(v["key"]): base64.b64decode(v["value"]) for v in map(json.loads, listed)}
    assert found == {number: FULL[number:] for number in range(40)}


def test_an_environment_is_removed_with_its_values(shared):
    for env in (7, 8):
        for part in "ab":
            ops = [set_op(f"{part}{number}", b"x") | {"env_id": env} for number in range(100)]
            assert batch(shared[1], *ops).status == 200
    assert callsign("env", "remove", "7", endpoints=shared).returncode == DONE
    assert shared[2].ask("GET", "/api/values?env_id=7").json()["values"] == []
    assert shared[2].ask("GET", "/api/environments/8").json()["values"] == 200


def test_bindings_apply_and_logs_have_no_bytes(new_cluster, folder):
    def bearer(*words):
        token = certs.new_token(clusters.DAEMON, folder / "tokens", *words)
        return {"Authorization": f"Bearer {token}"}
    reader = bearer("reader", "read")
    tenant = bearer("tenant", "write", "env=7")
    holder = bearer("holder", "write", "node=1")
    rival = bearer("rival", "write", "node=2")
    flags = ["--tokens", str(folder / "tokens"), "--audit-log", str(folder / "audit")]
    replica = new_cluster(1, flags).start()[1]
    replica.wait_ready()
    secret = b"hidden-bytes"
    assert write(replica, "job?env_id=7", secret, tenant).status == 201
    for token in (reader, tenant, holder):
        assert write(replica, "job", secret, token).status == 403
        assert replica.ask("POST", "/api/batch", {"ops": [set_op("a", b"")]}, token).status == 403
    for target in ("/api/values/job", "/api/values", "/api/watch?values=true"):
        assert replica.ask("GET", target, None, tenant).status == 403
    assert replica.ask("POST", "/api/lookup/values", {"keys": ["job"]}, tenant).status == 403
    entry = replica.ask("PUT", "/api/registry/plain", {"node_id": 1, "process_id": 1}, holder)
    plain = f"job?lock=plain&token={entry.json()['revision']}"
    assert write(replica, plain, secret, holder).code == "lock_not_held"
    assert replica.ask("PUT", "/api/nodes/1", {"ttl_ms": 600_000}, holder).status == 200
    wanted = {"node_id": 1, "acquire": [{"name": "job", "process_id": 1}]}
    granted = replica.ask("POST", "/api/locks", wanted, holder).json()["acquire"][0]
    key = f"job?lock=job&token={granted['token']}"
    assert write(replica, key, secret, rival).code == "lock_not_held"
    assert write(replica, key, secret, holder).status == 201
    assert replica.terminate() == 0
    logged = replica.log + (folder / "audit").read_text()
    assert "job" in logged
    assert secret.decode() not in logged
    assert base64.b64encode(secret).decode() not in logged


def test_a_stream_begins_with_all_values(shared):
    for number in range(80):
        write(shared[1], f"watched/{number:02}", FULL)
    with watch.Stream(shared[2].http_port, "prefix=watched/&values=true") as stream:
        *current, _ = stream.until("synced")
        assert [base64.b64decode(event.data["value"]) for event in current] == [FULL] * 80
        put = {"op": "put", "name": "watched/00", "node_id": 9, "process_id": 1}
        done = batch(shared[1], put, set_op("other", b""), {"op": "unset", "key": "watched/00"})
        events = [(event.kind, event.id) for event in stream.until("unset")]
        assert events == [("put", None), ("unset", done.json()["revision"])]


def test_overwrites_beside_a_stalled_watcher_need_bounded_memory(new_cluster):
    replica = start(new_cluster, flags=["--snapshot-log-mib", "16"])[1]
    head = b"PUT /api/values/hot HTTP/1.1\r\nHost: localhost\r\nContent-Length: 32768\r\n\r\n"
    peak_kib = 0
    with watch.Stream(replica.http_port, "values=true") as stalled:
        synced = stalled.until("synced")[-1]
        for _ in range(OVERWRITES // 100):
            answers = api.pipeline(replica.http_port, [head + FULL] * 100)
            assert all(answer.status in (200, 201) for answer in answers)
            peak_kib = max(peak_kib, replica.memory_kib())
    print(f"{OVERWRITES} overwrites took at most {peak_kib >> 10} MiB")
    assert peak_kib < 256 << 10
    with watch.Stream(replica.http_port, "values=true", after=synced.id) as resumed:
        assert [event.kind for event in resumed.until("synced")] == ["reset", "set", "synced"]


def test_the_command_writes_only_while_run_holds_the_lock(shared):
    def run(*words, **env):
        return callsign(*words, env={"CALLSIGN_ENDPOINTS": url(shared[1]), **env})
    job = '"$0" value set run/count 1 --if-held >/dev/null && echo "$CALLSIGN_REVISION"'
    token = run("run", "run/count", "--", "sh", "-c", job, clusters.COMMAND).stdout.strip()
    late = ("value", "set", "run/count", "2", "--if-held")
    former = {"CALLSIGN_LOCK": "run/count", "CALLSIGN_LOCK_ENV": "1", "CALLSIGN_REVISION": token}
    assert run(*late, **former).returncode == REFUSED
    assert run(*late).returncode == USAGE
    assert run("value", "set", "run/count", "2", "--if-absent").returncode == REFUSED
    assert run("value", "get", "run/count").stdout == "1"
    assert run("value", "remove", "run/count").returncode == DONE
    assert run("value", "get", "run/count").returncode == NOT_FOUND


def test_the_command_has_values_in_batches_and_watches(new_cluster):
    """In a shared cluster, the watch could begin with the view and the events of another test."""
    cluster = new_cluster().start().wait_ready()
    wait_switched(cluster)
    lines = "put mixed/a 9 1\nvalue set mixed/a 'two words' --if-absent\nvalue get mixed/b\n"
    done = clusters.run(clusters.COMMAND, "batch", "--json", "--endpoint", url(cluster[1]),
                        input=lines)
    put, stored, missing = map(json.loads, done.stdout.splitlines())
    assert stored == {"outcome": "done", "created": True, "revision": put["entry"]["revision"]}
    assert missing == {"outcome": "not_found"}
    with watching(cluster[2], "--values", "--prefix", "mixed/") as events:
        assert next(events)["event"] == "put"
        assert base64.b64decode(next(events)["value"]) == b"two words"
