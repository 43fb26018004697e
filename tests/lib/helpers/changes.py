"""Reads the history and the events of names."""

import json

import api


def history(replica, name, query=""):
    answer = replica.ask("GET", f"/api/history?name={api.quote(name)}{query}")
    assert answer.status == 200, answer
    return answer.json()


def lines(path):
    text = path.read_text() if path.exists() else ""
    return [json.loads(line) for line in text.split("\n")[:-1]]


def batches(groups, name, **more):
    """Returns the bytes of the requests."""
    for i in range(groups):
        ops = [{"op": "put", "name": name.format(i, k), "node_id": 1, "process_id": i, **more}
               for k in range(128)]
        body = json.dumps({"ops": ops}).encode()
        yield b"POST /api/batch HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (
            len(body), body)
