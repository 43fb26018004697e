"""Every guard, in every place where a client could put it, on every write: the request is carried
out with the guard or refused, but never carried out without it."""

import itertools
import urllib.parse

import pytest

pytestmark = pytest.mark.essential

NODE = 5
OWNER = {"node_id": NODE, "process_id": 2}
_numbers = itertools.count(100)

# Each fails in the state that `state` makes. A spelling is refused, or means the same.
GUARDS = {
    "if_absent": True, "ifAbsent": True, "If-None-Match": "*",
    "if_revision": 1, "If-Match": '"1"',
    "incarnation": 1, "Incarnation": 1, "if_incarnation": 1,
}

# method, path, query, body. {claim} is an open claim.
WRITES = {
    "put": ("PUT", "/api/registry/held", {}, OWNER),
    "post": ("POST", "/api/registry", {}, {"name": "held", **OWNER}),
    "remove": ("DELETE", "/api/registry/held", {}, None),
    "remove-own": ("DELETE", "/api/registry/held", {"node_id": NODE, "process_id": 1}, None),
    "batch-put": ("POST", "/api/batch", {}, {"ops": [{"op": "put", "name": "held", **OWNER}]}),
    "batch-remove": ("POST", "/api/batch", {}, {"ops": [{"op": "remove", "name": "held"}]}),
    "claim": ("POST", "/api/claims", {}, {"name": "free", "node_id": NODE, "ttl_ms": 1000}),
    "confirm": ("POST", "/api/claims/{claim}/confirm", None, {"process_id": 2}),
    "abort": ("POST", "/api/claims/{claim}/abort", None, None),
    "lease": ("PUT", f"/api/nodes/{NODE}", None, {"ttl_ms": 500000}),
    "heartbeat": ("POST", f"/api/nodes/{NODE}/heartbeat", None, None),
    "node-down": ("DELETE", f"/api/nodes/{NODE}", None, None),
    "environment": ("DELETE", "/api/environments/{env}", None, None),
}

PLACES = ["query", "body", "operation", "header", "X-header", "Callsign-header"]


@pytest.fixture
def state(shared):
    """A new environment, in which a later incarnation of the node has a name and a claim."""
    env = next(_numbers)
    with shared[2].api() as a:
        for key in ("ended", "present"):
            a.request("PUT", f"/api/nodes/{NODE}?incarnation=new", {"ttl_ms": 600000},
                      {"Idempotency-Key": f"{key}-{env}"})
        assert a.put("held", NODE, 1, env_id=env).status == 201
        claim = a.request("POST", f"/api/claims?env_id={env}",
                          {"name": "claimed", "node_id": NODE, "ttl_ms": 600000})
        yield a, {"env": env, "claim": claim.json()["claim_id"]}


def send(a, ids, write, place=None, guard=None):
    """Returns the answer; None if the write has no such place."""
    method, path, query, body = WRITES[write]
    query = {} if query is None else {**query, "env_id": ids["env"]}
    headers = {}
    if place == "query":
        query[guard] = str(GUARDS[guard]).lower()
    elif place == "body":
        body = {**(body or {}), guard: GUARDS[guard]}
    elif place == "operation":
        if "batch" not in write:
            return None
        body = {"ops": [{**body["ops"][0], guard: GUARDS[guard]}]}
    elif place is not None:
        if guard == "ifAbsent":
            return None  # no header is spelled so
        headers[place.removesuffix("header") + guard] = str(GUARDS[guard])
    target = f"{path.format(**ids)}?{urllib.parse.urlencode(query)}".rstrip("?")
    return a.request(method, target, body, headers)


@pytest.mark.parametrize("write", WRITES)
def test_no_guard_is_ignored(state, write):
    a, ids = state
    revision = a.get("held", f"env_id={ids['env']}").revision
    for place, guard in itertools.product(PLACES, GUARDS):
        answer = send(a, ids, write, place, guard)
        assert answer is None or answer.status in (400, 409, 412), (place, guard, answer)
    assert a.get("held", f"env_id={ids['env']}").revision == revision
    assert send(a, ids, write).status in (200, 201)


@pytest.mark.parametrize("write", ["put", "post", "batch-put", "claim", "lease"])
def test_an_incarnation_in_a_body(state, write):
    a, ids = state
    method, path, query, body = WRITES[write]
    present = a.request("GET", f"/api/nodes/{NODE}").json()["incarnation"]
    path += "?" if query is None else f"?env_id={ids['env']}&"

    def ask(incarnation, more=""):
        return a.request(method, (path + more).rstrip("?&"), {**body, "incarnation": incarnation})
    assert b"incarnation_ended" in ask(present - 1).body
    assert ask(present - 1, f"incarnation={present}").status == 400
    assert ask(present, f"incarnation={present}").status in (200, 201)
