"""Bound tokens on real daemons. Sends each operation in openapi.json with tokens that are bound to
another environment or another node than the request. A new operation is tested automatically: it
has to refuse them, or be listed in FOR_ALL."""

import itertools
import re

import pytest

import api
import cluster as clusters
from helpers.tokens import DOCUMENT, OPERATIONS, bearer, new_token
from helpers.upgrades import wait_switched

ENV, NODE = 7, 3  # the environment and the node of all requests
TOKENS = {"env": ["write", f"env=1,{ENV}"], "node": ["write", f"node={NODE}"],
          "other env": ["write", f"env=1,{ENV + 1}"], "other node": ["write", f"node={NODE + 1}"],
          "one of both": ["write", f"env={ENV}", f"node={NODE + 1}"]}
# Operations about the cluster as a whole. Every bound token may use them.
FOR_ALL = {"getNode", "listNodes", "getCluster", "getMetrics", "getLivez", "getReadyz",
           "getVersion", "getConsole", "getConsoleFile", "getOpenapi", "listLunaticNodes",
           "getCa", "listDrains"}
# Operations that no bound token may use.
FOR_UNBOUND = {"addModule", "getModule", "getLog", "listEnvironments", "getSnapshot", "getUsage",
               "drainHost", "undrainHost", "listHosts"}
# Values for the path, the query and the body.
VALUES = {"name": "theirs", "env_id": ENV, "node_id": NODE, "process_id": 1, "ttl_ms": 60_000,
          "id": 99, "token": "admin", "file": "console.js", "names": ["theirs"],
          "key": "theirs", "keys": ["theirs"], "host": "host-a",
          "ops": [{"op": "put", "name": "theirs", "node_id": NODE, "process_id": 1}]}

# Parameters that cannot select another environment.
NEUTRAL = {"prefix", "limit", "cursor", "consistency", "at_least", "after", "wait", "ids",
           "replace", "authority", "credentials", "above", "unleased", "node", "incarnation",
           "if_unlocked", "attributes", "values", "keys_only", "lock", "separator", "linked",
           "if_unused", "client",
           "attention", "changing", "paused", "reason", "all",
           "all_envs"}  # test_singletons.py shows that it lists only permitted environments


class Theirs:
    """Names, leases and claims in ENV, and requests about them."""

    def __init__(self, cluster, admin):
        self.cluster = cluster
        self.admin = bearer(admin)
        self.turn = 0

    def ask(self, method, target, body=None, headers=None):
        """Sends each request through the next replica."""
        self.turn += 1
        return self.cluster[1 + self.turn % 3].ask(method, target, body, headers or self.admin)

    def renew(self):
        """Restores the lease, the name and the value, and returns the id of a new claim."""
        owner = {"node_id": NODE, "process_id": 1}
        assert self.ask("PUT", f"/api/nodes/{NODE}", {"ttl_ms": 600_000}).status == 200
        assert self.ask("PUT", f"/api/registry/theirs?env_id={ENV}", owner).status in (200, 201)
        assert self.ask("PUT", f"/api/values/theirs?env_id={ENV}", b"x").status in (200, 201)
        claimed = self.ask("POST", f"/api/claims?env_id={ENV}",
                           {"name": str(self.turn), "node_id": NODE, "ttl_ms": 600_000})
        assert claimed.status == 201, claimed
        return claimed.json()["claim_id"]

    def state(self):
        """Returns the digest, which covers names, leases, claims and idempotency keys."""
        self.cluster.wait_same()
        return self.ask("GET", "/api/cluster").json()["digest"]


@pytest.fixture(scope="module")
def theirs(tmp_path_factory):
    folder = tmp_path_factory.mktemp("bindings")
    path = folder / "tokens"
    admin = new_token(path, "admin", "admin")
    tokens = {who: new_token(path, who.replace(" ", "-"), *words) for who, words in TOKENS.items()}
    with clusters.Cluster(folder, flags=["--tokens", str(path)]) as cluster:
        for replica in cluster:
            replica.access = api.Access(token=admin)
        wait_switched(cluster.start().wait_ready())
        yield Theirs(cluster, admin), {who: bearer(token) for who, token in tokens.items()}


def resolve(what):
    """Returns what a $ref in openapi.json refers to."""
    if "$ref" not in what:
        return what
    found = DOCUMENT
    for part in what["$ref"].removeprefix("#/").split("/"):
        found = found[part]
    return resolve(found)


def target_of(path, names, values):
    return path + "?" * bool(names) + "&".join(f"{name}={values[name]}" for name in names)


def requests_of(method, path, operation, claim_id):
    """Returns all forms of a request about the data in ENV: with the environment in the query or in
    the body, and for one name or a list of names."""
    values = {**VALUES, "claim_id": claim_id}
    for holder in re.findall(r"\{(\w+)\}", path):
        path = path.replace(f"{{{holder}}}", str(values[holder]))
    query = {p["name"]: p for p in map(resolve, operation.get("parameters", []))
             if p["in"] == "query"}
    assert set(query) <= set(VALUES) | NEUTRAL, "does the new parameter keep to the bindings?"
    guard = {"node_id", "process_id"} if method == "DELETE" else set()
    used = [name for name in query if name in {"env_id", "name", "key"} | guard]
    if operation["operationId"] == "undrainHost":
        return [(method, target_of(path, ["host"], values), None)]
    content = operation.get("requestBody", {}).get("content", {}).get("application/json")
    schema = resolve(content["schema"]) if content else {"required": []}
    body = {name: values.get(name) for name in schema["required"]} or None
    if "acquire" in schema.get("properties", {}):
        body["acquire"] = [{"name": "theirs", "process_id": 2}]
    if operation["operationId"] == "reportWork":  # it has a fencing token, and no query
        return [(method, path, {**body, "token": 1, "env_id": ENV})]
    requests = [(method, target_of(path, used, values), body)]
    for single in {"name", "key"} & query.keys():
        if not query[single].get("required"):
            used.remove(single)
            requests.append((method, target_of(path, used, values), body))
    if "ops" in schema["required"]:
        ops = [{**op, "env_id": ENV} for op in values["ops"]]
        requests.append((method, path, {"ops": ops}))
    elif "env_id" in schema.get("properties", {}):
        requests.append((method, path, {**body, "env_id": ENV}))
    return requests


def needed(operation):
    return [role for entry in operation["security"] for role in entry.get("token", [])]


@pytest.mark.parametrize("method, path, operation", OPERATIONS,
                         ids=[o["operationId"] for _, _, o in OPERATIONS])
def test_each_operation_keeps_to_what_a_token_is_bound_to(theirs, method, path, operation):
    data, tokens = theirs
    if operation["operationId"] in FOR_ALL:
        assert needed(operation) in ([], ["read"], ["metrics"]) and method == "GET"
        return
    requests = requests_of(method, path, operation, data.renew())
    unknown = requests_of(method, path, operation, f"{2**40}-{'0' * 16}")
    before = data.state()
    # Reads are limited only by environment.
    strangers = ["other env"] if needed(operation) in (["read"], ["metrics"]) else \
        ["other env", "other node", "one of both"]
    # An operation without a role takes only the token of a lunatic node.
    refusal = (403, "forbidden") if needed(operation) else (401, "unauthorized")
    if operation["operationId"] == "join":
        refusal = (403, "invitation_unknown")
    for who, request in itertools.product(strangers, requests):
        for _ in data.cluster:
            answer = data.ask(*request, tokens[who])
            if "{claim_id}" in path:
                # The same answer as for a claim that does not exist.
                assert (answer.status, answer.code) == (404, "claim_not_found"), (who, answer)
                assert answer.json() == data.ask(*unknown[0], tokens[who]).json()
            else:
                assert (answer.status, answer.code) == refusal, (who, request, answer)
    assert data.state() == before
    if needed(operation) in ([], ["join"], ["admin"]) or operation["operationId"] in FOR_UNBOUND:
        return
    for request in requests:
        data.renew()
        assert is_let_in(data, request, tokens["env"]) or is_let_in(data, request, tokens["node"])


def is_let_in(data, request, headers):
    """Whether a token with the right binding is accepted. This proves that the others were refused
    because of their binding."""
    answer = data.ask(*request, headers)
    if answer.status == 409 and answer.code == "not_a_lock":
        return True  # the name has a plain entry
    assert answer.status in (200, 201, 403), (request, answer)
    return answer.status != 403
