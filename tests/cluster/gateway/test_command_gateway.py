"""`callsign value` treats a key of the gateway, with its note and parts, as one."""

import base64
import concurrent.futures
import json
import os
import urllib.parse

import pytest

import certs
import cluster as clusters
from command import DONE, NOT_FOUND, REFUSED, USAGE, callsign, script, url

LARGE = os.urandom(50000).hex()
LARGEST = os.urandom(256 << 10).hex()


@pytest.fixture
def gateway(shared, new_gateway):
    return new_gateway(shared)


def value(cluster, *words, status=DONE):
    done = callsign("value", *words, endpoints=[cluster[1]])
    assert done.returncode == status, done.stderr
    return done.stdout if status == DONE else done.stderr


def rows(cluster, *words):
    return [json.loads(line) for line in value(cluster, *words, "--json").splitlines()]


def stored(cluster, prefix):
    """The values as the replicas have them, in base64."""
    target = f"/api/values?limit=1000&prefix={urllib.parse.quote(prefix)}"
    return {one["key"]: one["value"] for one in cluster[1].ask("GET", target).json()["values"]}


def store_empty(cluster, keys):
    for at in range(0, len(keys), 128):
        ops = [{"op": "set", "key": key, "value": ""} for key in keys[at:at + 128]]
        assert cluster[1].ask("POST", "/api/batch", {"ops": ops}).status == 200


def write_export(file, lines):
    file.write_text("\n".join(map(json.dumps, [{"callsign_values": 1}, *lines,
                                               {"count": len(lines)}])))


def export_as_before(cluster, prefix, file):
    """Release 0.6.0 writes a line for each note and part."""
    write_export(file, [{"key": k, "value": v} for k, v in stored(cluster, prefix).items()])


def fill(gateway, prefix):
    """Creates a key of each kind, and returns the session that holds one."""
    session = gateway.session(LockDelay="60s")
    assert gateway.put(f"{prefix}flags?flags={2**64 - 1}", b"f")
    assert gateway.put(f"{prefix}held?acquire={session}", b"hh")
    assert gateway.put(f"{prefix}large?flags=7", LARGEST.encode())
    assert gateway.put(f"{prefix}plain", b"ppp")
    return session


def test_get_and_list_show_whole_keys(shared, gateway):
    fill(gateway, "r/")
    assert value(shared, "get", "r/large") == LARGEST
    assert value(shared, "get", "r/large", "--consistency=stale") == LARGEST
    for options in [], ["--keys-only"], ["--separator=/"], ["--separator=/", "--keys-only"]:
        assert [(row["key"], row["size"]) for row in rows(shared, "list", "r/", *options)] == [
            ("r/flags", 1), ("r/held", 2), ("r/large", len(LARGEST)), ("r/plain", 3)]
    [row] = rows(shared, "list", "r/l")
    assert [row] == rows(shared, "get", "r/large")
    assert base64.b64decode(row["value"]).decode() == LARGEST


def test_a_separator_shows_each_folder_once(shared, gateway):
    gateway.put("f/a/large", LARGE.encode())
    store_empty(shared, ["f/b/", "f/b/c/d", "f/b/e"])
    assert value(shared, "list", "f/", "--separator", "/") == "-\t-\t1\tf/a/\n-\t-\t1\tf/b/\n"
    assert rows(shared, "list", "f/a", "--separator=/") == [{"folder": "f/a/", "env_id": 1}]
    for separator in "", "x" * 65:
        value(shared, "list", "--separator", separator, status=USAGE)


def test_conditions_apply_to_a_large_key(shared, gateway):
    for words, left in (["set", "c/k", "x"], ["c/k"]), (["remove", "c/k"], []):
        gateway.put("c/k", LARGE.encode())
        revision = rows(shared, "get", "c/k")[0]["revision"]
        assert "value_exists" in value(shared, "set", "c/k", "x", "--if-absent", status=REFUSED)
        value(shared, *words, "--if-revision", revision - 1, status=REFUSED)
        value(shared, *words, "--if-revision", revision)
        assert list(stored(shared, "c/")) == left
    value(shared, "remove", "c/k", status=NOT_FOUND)


def test_set_keeps_the_flags_and_the_holder(shared, gateway):
    gateway.put(f"s/k?flags=3&acquire={gateway.session()}", LARGE.encode())
    before = gateway.pair("s/k")
    for text in "small", "":
        [row] = rows(shared, "set", "s/k", text)
        assert gateway.pair("s/k") == {**before, "Value": text.encode(),
                                       "ModifyIndex": row["revision"]}
    assert list(stored(shared, "s/")) == ["s/k", "s/k\x1f"]


def test_removing_frees_a_held_key_but_keeps_a_lock_delay(shared, gateway):
    fill(gateway, "d/")
    assert value(shared, "remove", "--prefix", "d/") == "4\n"
    assert stored(shared, "d/") == {}
    fill(gateway, "d/")
    value(shared, "remove", "d/held")
    session = fill(gateway, "d/")
    assert callsign("remove", f"\x1esession/{session}", endpoints=shared).returncode == DONE
    value(shared, "remove", "d/held")
    assert stored(shared, "d/held") == {}
    assert not gateway.put(f"d/held?acquire={gateway.session()}")


def test_a_large_tree_is_removed_in_few_steps(shared, gateway):
    store_empty(shared, [f"t/{n:05}" for n in range(10500)])
    gateway.put("t/00998", LARGE.encode())  # a page of a list ends within its parts
    listed = rows(shared, "list", "t/", "--keys-only")
    assert (len(listed), listed[998]["size"]) == (10500, len(LARGE))
    assert value(shared, "remove", "--prefix", "t/") == "10500\n"
    page = shared[1].ask("GET", "/api/values?prefix=t/").json()
    assert page["values"] == [] and page["revision"] < listed[998]["revision"] + 20


@pytest.mark.parametrize("prefix", ["new/", "old/"])
def test_an_import_restores_bytes_and_flags_but_no_holder(shared, gateway, folder, prefix):
    def contents():
        return [(p["Key"], p["Flags"], p["Value"])
                for p in gateway.call("GET", f"kv/{prefix}?recurse")]

    session, file = fill(gateway, prefix), folder / "export"
    saved = contents()
    if prefix == "old/":
        export_as_before(shared, prefix, file)
    else:
        assert value(shared, "export", prefix, file) == "4\n"
    gateway.call("DELETE", f"kv/{prefix}held")
    gateway.put(f"{prefix}large?acquire={session}", b"small")
    gateway.put(f"{prefix}plain?flags=9", LARGE.encode())
    for _ in range(2):
        assert value(shared, "import", file) == "4\n"
        assert list(stored(shared, f"{prefix}held")) == [f"{prefix}held"]
        assert len(stored(shared, prefix)) == 2 + 1 + 17 + 1
        assert contents() == saved
    assert gateway.pair(f"{prefix}large")["Session"] == session


def test_services_are_not_listed_or_exported(shared, new_gateway):
    gateway = new_gateway(shared, "--env", "7")
    assert gateway.ask("PUT", "agent/service/register", {"Name": "web"}).status == 200
    clusters.eventually("it is published", lambda: rows(shared, "list", "\x1eservice/", "--env=7"))
    assert value(shared, "list", "--env=7") == ""
    assert value(shared, "export", "", os.devnull, "--env=7") == "0\n"


def test_a_damaged_key_is_reported_and_can_be_removed(shared, gateway, folder):
    gateway.put("x/k", LARGE.encode())
    store_empty(shared, list(stored(shared, "x/"))[-1:])
    for words in ["get", "x/k"], ["list", "x/"], ["export", "x/", "-"]:
        done = callsign("value", *words, "--json", endpoints=shared)
        assert done.returncode not in (DONE, NOT_FOUND) and "value_damaged" in done.stdout
    export_as_before(shared, "x/", folder / "export")
    assert "line 2: a part" in value(shared, "import", folder / "export", status=USAGE)
    assert value(shared, "remove", "--prefix", "x/") == "1\n"
    assert stored(shared, "x/") == {}


@pytest.mark.parametrize(("size", "more"), [(32769, {}), (len(LARGEST) + 1, {"flags": 0}),
                                            (1, {"flags": -1}), (1, {"flags": 1, "key": "i/\n"})])
def test_an_invalid_line_changes_nothing(shared, folder, size, more):
    line = {"key": "i/b", "value": base64.b64encode(bytes(size)).decode(), **more}
    write_export(folder / "export", [{"key": "i/a", "value": ""}, line])
    assert "line 3" in value(shared, "import", folder / "export", status=USAGE)
    assert stored(shared, "i/") == {}


def test_only_the_holder_changes_a_large_key(shared, gateway, folder):
    gateway.put("g/k", LARGE.encode())
    shown = script("""callsign run n -- sh -c '
        callsign value export g/ file >/dev/null
        for words in "set g/k x" "import file" "remove g/k" "import file" "remove --prefix g/"; do
            CALLSIGN_REVISION=1 callsign value $words --if-held >/dev/null; echo $?
            callsign value $words --if-held >/dev/null; echo $?
        done'""", folder, CALLSIGN_ENDPOINTS=url(shared[1]))
    assert shown == f"{REFUSED}\n{DONE}\n" * 5
    assert stored(shared, "g/") == stored(shared, "\x1eupload/") == {}


def test_a_token_that_is_bound_to_a_node(new_cluster, folder):
    token = certs.new_token(clusters.DAEMON, folder / "tokens", "job", "write", "node=1")
    (folder / "token").touch(0o600)
    (folder / "token").write_text(token)
    replica = new_cluster(1, ["--tokens", str(folder / "tokens")]).start()[1]
    replica.wait_ready()
    write_export(folder / "file",
                 [{"key": "a", "value": ""}, {"key": "ab", "value": "", "flags": 1}])
    bearer = {"Authorization": f"Bearer {token}"}
    assert replica.ask("PUT", "/api/nodes/1", {"ttl_ms": 600_000}, bearer).status == 200
    wanted = {"node_id": 1, "acquire": [{"name": "n", "process_id": 1}]}
    [granted] = replica.ask("POST", "/api/locks", wanted, bearer).json()["acquire"]
    shown = script("""sh -c '
        for words in "set k x" "remove k" "import file" "remove --prefix a"; do
            callsign value $words --json | grep -o forbidden
            callsign value $words --if-held >/dev/null; echo $?
        done
        callsign value list'""", folder, CALLSIGN_ENDPOINTS=url(replica),
                   CALLSIGN_TOKEN_FILE=str(folder / "token"), CALLSIGN_LOCK="n",
                   CALLSIGN_LOCK_ENV="1", CALLSIGN_REVISION=str(granted["token"]))
    assert shown == f"forbidden\n{DONE}\n" * 4


def test_a_key_stays_whole_while_a_gateway_replaces_it(shared, gateway):
    texts = [LARGE, LARGE[::-1], "small"]
    gateway.put("w/k", b"small")
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        writes = [pool.submit(gateway.put, "w/k", text.encode()) for text in texts * 40]
        while not writes[-1].done():
            assert value(shared, "get", "w/k") in texts
            [row] = rows(shared, "list", "w/", "--keys-only")
            assert row["size"] in map(len, texts)
            value(shared, "set", "w/k", "small")
    assert all(write.result() for write in writes)
    assert list(stored(shared, "w/")) == ["w/k"]


def test_other_keys_with_the_same_character_stay_plain(shared, folder):
    keys = ["u/a", "u/a\x1f", "u/a\x1f0000000000000001/0", "u/a\x1fb", "u/b\x1f"]
    for key in reversed(keys):
        value(shared, "set", key, '{"flags":1}')
    saved = stored(shared, "u/")
    assert [row["key"] for row in rows(shared, "list", "u/", "--keys-only")] == keys
    value(shared, "get", "u/b", status=NOT_FOUND)
    assert value(shared, "export", "u/", folder / "export") == "5\n"
    value(shared, "remove", "u/a")
    assert value(shared, "remove", "--prefix", "u/") == "4\n"
    assert value(shared, "import", folder / "export") == "5\n"
    assert stored(shared, "u/") == saved


def test_replicas_of_a_release(released_cluster, new_gateway, folder):
    cluster = released_cluster(1).start().wait_ready()
    fill(new_gateway(cluster), "a/")
    assert value(cluster, "list", "--separator=/") == "-\t-\t1\ta/\n"
    for words in (["export", "a/", folder / "export"], ["remove", "--prefix", "a/"],
                  ["import", folder / "export"]):
        assert value(cluster, *words) == "4\n"
    assert value(cluster, "get", "a/large") == LARGEST


@pytest.mark.parametrize("form", [[], ["--json"]])
def test_plain_values_give_the_output_of_the_release(released, new_cluster, form):
    steps = ["get z", "remove z", "remove z --if-revision=1", "set z 1 --if-revision=1",
             "set k 2 --if-absent", "set k 2 --if-revision=9", "set k 2 --if-revision=0",
             "set k 3 --if-held", "remove k --if-held", "get k", "list", "export k -",
             f"set k {'x' * 32769}", "remove k --if-revision=9", "remove --prefix z --if-held",
             "remove --prefix z"]
    job = {"CALLSIGN_LOCK": "lost", "CALLSIGN_LOCK_ENV": "1", "CALLSIGN_REVISION": "1"}
    cluster = new_cluster(1).start().wait_ready()
    assert value(cluster, "set", "k", "abc") == "3\t1\t1\tk\n"
    for step in steps:
        words = ["value", *step.split(), *form, "--endpoint", url(cluster[1])]
        new = clusters.run(clusters.COMMAND, *words, env=job)
        old = clusters.run(released.COMMAND, *words, env=job)
        assert (new.returncode, new.stdout, new.stderr) == (
            old.returncode, old.stdout, old.stderr), step
    assert value(cluster, "set", "k", "x", "--if-revision=1") == "1\t2\t1\tk\n"
