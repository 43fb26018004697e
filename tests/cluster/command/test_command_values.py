"""Values in bulk, and in the commands that are mainly about names."""

import base64
import http.server
import json
import threading

import pytest

import cluster as clusters
from command import DONE, REFUSED, USAGE, callsign, on_terminal, script, url

ODD = {"b/ '\"\\\n\t\x7f\u202e/../%41": bytes(range(256)), "b/": b"", "b/" + "\1" * 1022: b"\r\n"}


def store(replica, env_id, values):
    for key, data in values.items():
        op = {"op": "set", "key": key, "value": base64.b64encode(data).decode()}
        assert replica.ask("POST", f"/api/batch?env_id={env_id}", {"ops": [op]}).status == 200


def output(replica, *words):
    done = callsign(*words, endpoints=[replica])
    assert done.returncode == DONE, done.stderr
    return done.stdout


def stored(replica, env_id):
    lines = output(replica, "value", "list", "--json", "--env", env_id).splitlines()
    return {row["key"]: base64.b64decode(row["value"]) for row in map(json.loads, lines)}


def test_export_import_and_remove(shared, folder):
    values = {**ODD, **{f"b/{n}": bytes([n]) * (32768 if n < 40 else 1) for n in range(197)}}
    store(shared[1], 2, {**values, "c": b"stays"})
    file = folder / "export"
    assert output(shared[2], "value", "export", "b/", file, "--env", 2) == "200\n"
    assert callsign("value", "import", file, endpoints=shared).returncode == USAGE
    assert output(shared[3], "value", "import", file, "--env", 3) == "200\n"
    assert stored(shared[1], 3) == values
    assert output(shared[1], "value", "remove", "--prefix", "b/", "--env", 2) == "200\n"
    assert stored(shared[1], 2) == {"c": b"stays"}
    row = json.loads(output(shared[1], "value", "list", "--keys-only", "--json", "--env", 2))
    assert row["size"] == 5 and "value" not in row


class ChangingReplica(http.server.BaseHTTPRequestHandler):
    """Reports changes before `synced`, as a replica does that lags or has a slow client."""

    def do_GET(self):
        kind, body = "application/json", '{"values":[],"revision":1}'
        if self.path.startswith("/api/watch"):
            kind, body = "text/event-stream", ""
            events = ["set gone AA==", "reset - -", "set b AA==", "set c AA==", "unset c -",
                      "set b AQ==", "set a Ag==", "synced - -"]
            for revision, (event, key, value) in enumerate(map(str.split, events), 1):
                data = {"key": key, "env_id": 1, "revision": revision, "size": 1, "value": value}
                body += f"event: {event}\ndata: {json.dumps(data)}\n\n"
        self.wfile.write(f"HTTP/1.1 200 OK\r\nContent-Type: {kind}\r\nConnection: close\r\n"
                         f"Content-Length: {len(body)}\r\n\r\n{body}".encode())


def test_an_export_has_the_last_state_of_each_key():
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), ChangingReplica) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        done = callsign("value", "export", "", "-", "--endpoint", f"127.0.0.1:{server.server_port}")
        server.shutdown()
    assert list(map(json.loads, done.stdout.splitlines()[1:])) == [
        {"key": "a", "value": "Ag=="}, {"key": "b", "value": "AQ=="}, {"count": 2, "revision": 8}]


@pytest.mark.parametrize("contents", ["", "\n", "\nab", "\nabc", "\nabcd"])
def test_a_raw_page_counts_only_if_it_is_complete(contents):
    values = [{"key": key, "env_id": 1, "revision": 1, "size": size}
              for key, size in {"a": 1, "b": 0, "c": 2}.items()]
    body = json.dumps({"values": values, "revision": 1}) + contents

    class RawPage(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            kind = self.headers["Accept"].split(",")[0]
            self.wfile.write(f"HTTP/1.1 200 OK\r\nContent-Type: {kind}\r\nCallsign-Revision: 1\r\n"
                             f"Connection: close\r\n\r\n{body}".encode())

    is_complete = contents == "\nabc"
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), RawPage) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        done = callsign("value", "list", "--json", "--timeout", 30 if is_complete else 1,
                        "--endpoint", f"127.0.0.1:{server.server_port}")
        server.shutdown()
    rows = map(json.loads, done.stdout.splitlines())
    listed = [base64.b64decode(row["value"]) for row in rows if "key" in row]
    assert (done.returncode == DONE) == is_complete
    assert listed == ([b"a", b"", b"bc"] if is_complete else [])


def test_an_incomplete_file_changes_nothing(shared):
    store(shared[1], 4, {"a": b"1", "b": b"2"})
    text = output(shared[1], "value", "export", "", "-", "--env", 4)
    lines = text.splitlines(keepends=True)
    damaged = [text[:size] for size in range(0, len(text) - 1, 7)]
    for one in [*damaged, *(text.replace(line, "") for line in lines), text + text]:
        done = clusters.run(clusters.COMMAND, "value", "import", "-", "--env", 5,
                            "--endpoint", url(shared[1]), input=one)
        assert done.returncode == USAGE, one
    assert stored(shared[1], 5) == {}


@pytest.mark.parametrize("words", [[], ["--prefix="], ["k", "--prefix=k"],
                                   ["--prefix=k", "--if-revision=1"]])
def test_an_unclear_removal_is_refused(shared, words):
    assert callsign("value", "remove", *words, endpoints=shared).returncode == USAGE


def test_only_the_holder_imports_and_removes(shared, folder):
    store(shared[1], 6, {"a": b"1"})
    shown = script("""callsign run n --env 6 -- sh -c '
        callsign value export a file >/dev/null
        for words in "remove --prefix a" "import file"; do
            CALLSIGN_REVISION=1 callsign value $words --if-held >/dev/null; echo $?
            callsign value $words --if-held
        done'""", folder, CALLSIGN_ENDPOINTS=url(shared[1]))
    assert shown == f"{REFUSED}\n1\n" * 2


def test_history(shared):
    output(shared[1], "value", "set", "h", "abc")
    assert "--values" in callsign("history", "h", endpoints=shared).stderr
    for words in ("node up 8", "put h 8 1", "node down 8", "value remove h"):
        output(shared[1], *words.split())
    for options, events in (([], [["put", "8"], ["remove", "8"]]),
                            (["--values"], [["set", "3"], ["unset", "-"]])):
        lines = output(shared[2], "history", "h", *options).splitlines()
        assert [line.split("\t")[2:4] for line in lines] == events
    assert {"put", "set", "unset"} <= set(" ".join(on_terminal(shared[2], "history", "h")).split())


def test_a_cluster_that_has_only_values(new_cluster, folder):
    replica = new_cluster(1, ["--values-max-mib", "1"]).start().wait_ready()[1]
    output(replica, "value", "set", "0", "x", "--env", 5)
    store(replica, 5, {str(n): bytes(32768) for n in range(30)})
    assert "0 names, 30 values" in output(replica, "status", "--headers")
    assert "values_short" in callsign("doctor", "--json", endpoints=[replica]).stdout
    assert output(replica, "env", "list") == "5\t0\n"
    assert json.loads(output(replica, "env", "list", "--json"))["values"] == 30
    assert on_terminal(replica, "env", "list")[1].split() == ["5", "0", "30"]

    backup = folder / "backup"
    assert "30 values" in on_terminal(replica, "snapshot", "save", backup)[-1]
    assert callsign("snapshot", "restore", backup, endpoints=[replica]).returncode == REFUSED
    assert on_terminal(replica, "env", "remove", "5")[-1] == "values removed: 30"
    assert output(replica, "snapshot", "restore", backup).endswith("values\t30\n")
    assert json.loads(output(replica, "env", "remove", 5, "--json"))["values_removed"] == 30
