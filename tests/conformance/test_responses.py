"""All clients draw the same conclusion from the same responses."""

import re
import time

import drivers
import pytest
from scripted import GET, HANG_UP, NO_LEADER, PUT, REMOVE, UNKNOWN, Script, entry, problem

BIG = 2**64 - 1
SHORT_MS = 3000  # for cases that end at the deadline


def page(status, **headers):
    """What a gateway or a web server sends."""
    headers = {name.replace("_", "-"): value for name, value in headers.items()}
    return status, {"Content-Type": "text/html", **headers}, "<h1>Hello</h1>"


# The C library says more exactly why the registry is unavailable.
NO_REPLICA = "unavailable|refused bad_answer"

# The last response is repeated.
CASES = {
    "found": (GET, [entry()], "ok 3 42"),
    "largest ids": (GET, [entry(node=BIG, process=BIG)], f"ok {BIG} {BIG}"),
    "not found": (GET, [problem(404, "process_not_found")], "not_found"),
    "404 of a gateway": (GET, [page(404)], NO_REPLICA),
    "200 of a web server": (GET, [page(200)], NO_REPLICA),
    "redirect": (GET, [page(302, Location="/elsewhere")], NO_REPLICA),
    "read during an outage": (GET, [NO_LEADER], "unavailable"),
    "read without a response": (GET, [HANG_UP], "unavailable"),
    "read after an outage": (GET, [NO_LEADER, page(502), HANG_UP, entry()], "ok 3 42"),
    "limits of a gateway": (GET, [page(408), page(425), page(429), entry()], "ok 3 42"),
    "registered": (PUT, [entry(201)], "ok 3 42"),
    "refused": (PUT, [problem(409, "node_down")], "refused node_down"),
    "write during an outage": (PUT, [NO_LEADER], "unavailable"),
    "write with an unknown outcome": (PUT, [UNKNOWN], "unknown"),
    "write without a response": (PUT, [HANG_UP], "unknown"),
    "write through a failing gateway": (PUT, [page(502)], "unknown"),
    "outage after a lost write": (PUT, [HANG_UP, NO_LEADER], "unknown"),
    "write after an outage": (PUT, [HANG_UP, UNKNOWN, NO_LEADER, entry(201)], "ok 3 42"),
    "removed": (REMOVE, [UNKNOWN, entry()], "ok"),
    "200 of a web server to a removal": (REMOVE, [page(200)], "unknown"),
}


@pytest.mark.parametrize("client", [*drivers.ALL, *drivers.SMALL])
@pytest.mark.parametrize("case", CASES)
def test_responses(folder, client, case):
    words, responses, expected = CASES[case]
    gives_up = expected in ("unavailable", "unknown", NO_REPLICA)
    script = Script(responses)
    printed = script.call(client, folder, words, **{"timeout_ms": SHORT_MS} if gives_up else {})
    if client == "rust" and (gives_up or expected.startswith("refused")):
        expected = "failed"
    assert re.fullmatch(f"({expected})( \\d+)?", printed)
    assert all(path.startswith("/api/registry") for _, path, _ in script.requests)
    if words != GET:
        keys = {key for _, _, key in script.requests}
        assert len(keys) == 1 and None not in keys


@pytest.mark.parametrize("case", [case for case in CASES if CASES[case][0] == GET])
def test_responses_to_erlang(folder, case):
    test_responses(folder, "erlang", case)


class RateLimit(Script):
    """Refuses all requests for 2 s after the first one."""

    def __init__(self):
        super().__init__([])
        self.refusals = 0

    def next_response(self):
        if self.requests and time.monotonic() - self.requests[0][0] >= 1.9:
            return entry()
        self.refusals += 1
        return page(429, Retry_After="2")


@pytest.mark.parametrize("client", [*drivers.ALL, *drivers.SMALL, "erlang"])
def test_retry_after_is_honoured(folder, client):
    script = RateLimit()
    assert script.call(client, folder, GET).startswith("ok 3 42")
    assert script.requests[-1][0] - script.requests[0][0] >= 1.9
    # Two further attempts may begin before the first response arrives. Without the header, each
    # client makes at least six.
    assert script.refusals <= 4
