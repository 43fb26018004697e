"""Compares /openapi.json with the daemons that serve it. Hypothesis makes requests from the
document, valid and invalid ones. Each answer has to be one that the document lists for the
operation, with the headers and the body that it describes.

CALLSIGN_API_EXAMPLES is the number of requests for each operation (default 100). CALLSIGN_SEED
repeats a run.
"""

import functools
import json
import os
import pathlib
import re
import tempfile
import urllib.parse

import pytest

import cluster as clusters
import fixtures
from helpers.openapi import DOCUMENT, METHODS, OPERATIONS, check_answer, jsonschema, resolve

pytestmark = pytest.mark.manual

hypothesis = pytest.importorskip("hypothesis")
st = hypothesis.strategies
# Hypothesis stores its tables of Unicode here instead of in the current folder.
hypothesis.configuration.set_hypothesis_home_dir(
    pathlib.Path(tempfile.gettempdir()) / "callsign-test-hypothesis")

EXAMPLES = int(os.environ.get("CALLSIGN_API_EXAMPLES", "100"))
JUNK = ["", "*", "-1", "1.5", "1e3", str(2**64), "007", "null", "true", "\0", "a&b", '"1"', 'W/"1"',
        "%", "x" * 1025, "ü" * 600, "stale", "\ud7ff", '"99999999999999999999"']


@pytest.fixture(scope="module")
def three(tmp_path_factory):
    """With a short timeout, because many requests wait for a revision in the far future."""
    flags = ["--request-timeout-ms", "200"]
    with clusters.Cluster(tmp_path_factory.mktemp("openapi"), flags=flags) as cluster:
        yield cluster.start().wait_ready()


def values(schema):
    """Generates values that a schema allows. Supports only what the document uses."""
    schema = resolve(schema)
    if "allOf" in schema:
        return values(schema["allOf"][0])
    if "oneOf" in schema:
        return st.one_of([values(s) for s in schema["oneOf"]])
    if "const" in schema:
        return st.just(schema["const"])
    if "enum" in schema:
        return st.sampled_from(schema["enum"])
    if schema["type"] == "integer":
        low, high = schema["minimum"], schema["maximum"]
        some = max(low, 1)
        return st.one_of(st.integers(some, some + 3), st.sampled_from([low, high]),
                         st.integers(low, high))
    if schema["type"] == "boolean":
        return st.booleans()
    if schema["type"] == "array":
        return st.lists(values(schema["items"]), min_size=schema["minItems"], max_size=8)
    if schema["type"] == "object":
        needed = {n: values(schema["properties"][n]) for n in schema["required"]}
        more = {n: values(s) for n, s in schema["properties"].items() if n not in needed}
        return st.fixed_dictionaries(needed, optional=more)
    assert schema["type"] == "string", schema
    if "pattern" in schema:
        return st.from_regex(re.compile(schema["pattern"], re.ASCII), fullmatch=True)
    # Only few names, so that several requests concern the same one.
    names = st.one_of(st.sampled_from(["a", "b", "a/b", "ä <1>, 'x' & y", ".."]),
                      st.text(st.characters(blacklist_categories=["Cs"], blacklist_characters="\0"),
                              min_size=schema.get("minLength", 0), max_size=60))
    return names


@functools.cache
def cached_values(schema_json):
    """Hypothesis takes longer to build a strategy than to draw from it."""
    return values(json.loads(schema_json))


@st.composite
def requests(draw, operation_id):
    """Generates a method, target, headers and body, and whether the request is valid according to
    the document."""
    path, method, parameters, operation = OPERATIONS[operation_id]
    spoil = draw(st.integers(0, 3)) == 0
    query, headers, sound = [], {}, True

    def value_of(schema):
        nonlocal sound
        if spoil and draw(st.booleans()):
            sound = False
            return draw(st.sampled_from(JUNK))
        return draw(cached_values(json.dumps(schema)))
    for p in map(resolve, parameters):
        if not p.get("required") and draw(st.integers(0, 2)) > 0:
            continue
        # A request that waits for a claim or a change here would wait for its whole time.
        drawn = "0" if p["name"] == "wait" else value_of(p["schema"])
        value = str(drawn)
        if isinstance(drawn, list):
            query += [(p["name"], item) for item in drawn]
        elif p["in"] == "path":
            path = path.replace("{" + p["name"] + "}", urllib.parse.quote(value, safe=""))
        elif p["in"] == "query":
            query.append((p["name"], value))
        elif re.fullmatch(r"[\x20-\x7e]*", value):  # what http.client can send
            headers[p["name"]] = value
    body = None
    content = operation.get("requestBody", {}).get("content", {})
    if "application/octet-stream" in content:
        body = draw(st.binary(max_size=200))
        sound = sound and path.startswith("/api/values")  # random bytes are no backup or module
    elif content:
        schema = content["application/json"]["schema"]
        body = value_of(schema)
        if isinstance(body, dict) and body and spoil and draw(st.booleans()):
            junk = st.sampled_from(JUNK + [None, [], {}, 1.5])
            body[draw(st.sampled_from(sorted(body)))] = draw(junk)
            sound = False
    target = path + ("?" + urllib.parse.urlencode(query) if query else "")
    return method.upper(), target, headers, body, sound


def with_defaults(operation_id, target):
    """Adds the defaults of the parameters that are missing, as generated clients do."""
    path, _, query = target.partition("?")
    given = dict(urllib.parse.parse_qsl(query, keep_blank_values=True))
    missing = {p["name"]: resolve(p["schema"])["default"]
               for p in map(resolve, OPERATIONS[operation_id][2])
               if "default" in resolve(p["schema"]) and p["name"] not in given}
    query = "&".join(filter(None, [query, urllib.parse.urlencode(missing)]))
    return path + ("?" + query if query else "")


def has_contradicting_items(query, body):
    items = body.get("acquire", []) + body.get("release", [])
    return not items or any(("env_id" in query and "env_id" in item)
                            or (item.get("try") and "replaces" in item) for item in items)


def misuses_values(query):
    selectors = [query[name] for name in ("separator", "linked") if name in query]
    is_list = query.get("keys_only") == "true" or {"prefix", "limit"} & query.keys() or selectors
    return (("lock" in query) != ("token" in query)
            or len(selectors) > 1
            or any("\0" in text or len(text.encode()) > 64 for text in selectors)
            or ("key" in query and is_list)
            or (query.get("values") == "true" and "node_id" in query))


def has_unfit_text(body):
    host, reason = body.get("to", ""), body.get("reason", "")
    return len(host.encode()) > 128 or len(reason.encode()) > 120 or not reason.isprintable()


def has_unfit_drain(members: dict[str, str]) -> bool:
    host = members.get("host", "")
    return has_unfit_text(members | {"to": host}) or not host.isprintable()


def contradicts_itself(request):
    """Whether the request is invalid for a reason that the document has only in its descriptions.
    """
    method, target, headers, body, _ = request
    path, _, query = target.partition("?")
    query = dict(urllib.parse.parse_qsl(query, keep_blank_values=True))
    body = body if isinstance(body, dict) else {}
    for op in [op for op in body.get("ops", ()) if isinstance(op, dict)]:
        if (("env_id" in query and "env_id" in op)
                or ("node_id" in op) != ("process_id" in op)
                or len(str(op.get("keep_linked", "")).encode()) > 64
                or (op.get("if_absent") and "if_revision" in op)):
            return True
    if method == "POST" and path == "/api/locks" and has_contradicting_items(query, body):
        return True
    named = urllib.parse.unquote(path.removeprefix("/api/registry/"))
    return (({"If-Match", "If-None-Match"} & headers.keys() and "if_revision" in body)
            or (body.get("if_absent") and ("if_revision" in body or "If-Match" in headers))
            or {"If-Match", "If-None-Match"} <= headers.keys()
            or (method == "DELETE" and ("node_id" in query) != ("process_id" in query))
            or (method == "GET" and "name" in query
                and {"prefix", "node_id", "unleased", "limit"} & query.keys())
            or misuses_values(query)
            or (path.startswith("/api/singletons/") and has_unfit_text(body))
            or (path == "/api/drains" and has_unfit_drain(query | body))
            or (query.get("all") == "true" and "reason" in query)
            or (query.get("all_envs") == "true" and "env_id" in query)
            or (query.get("attributes") == "true" and query.get("node") != "true")
            or "cursor" in query  # a valid cursor can only come from an answer
            or (query.get("incarnation") == "new" and "Idempotency-Key" not in headers)
            or ("incarnation" in query and method == "DELETE" and path.startswith("/api/registry")
                and "node_id" not in query)
            or ("incarnation" in query | body
                and any("node_id" not in op for op in body.get("ops", ())))
            or ("incarnation" in query and "incarnation" in body)
            or (path == "/api/registry" and query.get("node") == "true" and "name" not in query
                and "after" in query)
            or "csr_pem" in body  # random text is never a valid certificate request
            or {"at_least", "consistency"} <= query.keys()
            or ("after" in query and {"at_least", "consistency"} & query.keys())
            or (path == "/api/watch" and {"name", "prefix"} <= query.keys())
            or (path == "/api/registry" and "name" not in query
                and ("wait" in query or {"after", "unleased"} <= query.keys()))
            or ("env_id" in query and "env_id" in body)
            or (path.startswith("/api/registry/") and body.get("name", named) != named))


@pytest.mark.parametrize("operation_id", OPERATIONS)
def test_answers_are_in_the_document(three, operation_id):
    @hypothesis.seed(fixtures.seeds(1).start)
    @hypothesis.settings(max_examples=EXAMPLES, deadline=None, database=None,
                         suppress_health_check=list(hypothesis.HealthCheck))
    @hypothesis.given(requests(operation_id), st.integers(1, 3), st.booleans())
    def ask(request, replica_id, sends_defaults):
        method, target, headers, body, sound = request
        if sends_defaults:
            target = with_defaults(operation_id, target)
        answer = three[replica_id].ask(method, target, body, headers)
        check_answer(operation_id, target, answer)
        if sound and not contradicts_itself(request):
            assert answer.status != 400, answer
    ask()


def test_it_is_what_is_served(three):
    for replica in three:
        answer = replica.ask("GET", "/openapi.json")
        assert answer.status == 200
        assert answer.headers["Content-Type"] == "application/json"
        assert answer.json() == DOCUMENT


def test_it_has_every_route_and_no_other(three):
    """/metrics has a line for every route, even if it was never used."""
    with three[1].api() as a:
        text = a.request("GET", "/metrics").body.decode()
    routes = set(re.findall(r'method="([A-Z]+)",[^}]*route="([^"]+)"', text))
    routes |= {(m, r) for r, m in re.findall(r'route="([^"]+)",[^}]*method="([A-Z]+)"', text)}
    assert routes == {(method.upper(), path) for path, item in DOCUMENT["paths"].items()
                      for method in item if method in METHODS}


def test_the_document_is_valid():
    """Every reference has a target, and every schema is valid."""
    def walk(thing):
        if isinstance(thing, dict):
            if "$ref" in thing:
                assert resolve(thing)
            if "schema" in thing:
                jsonschema.Draft202012Validator.check_schema(thing["schema"])
            for part in thing.values():
                walk(part)
        elif isinstance(thing, list):
            for part in thing:
                walk(part)
    walk(DOCUMENT)
    for schema in DOCUMENT["components"]["schemas"].values():
        jsonschema.Draft202012Validator.check_schema(schema)
    codes = set(re.findall(r'"code": \{"enum": \[([^]]*)\]', json.dumps(DOCUMENT)))
    known = (clusters.TOP / "docs" / "errors.md").read_text(encoding="utf-8")
    for code in re.findall(r'"(\w+)"', " ".join(codes)):
        assert f"`{code}`" in known, f"{code} is no code of docs/errors.md"
