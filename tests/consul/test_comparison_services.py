"""A real Consul and a gateway get the same random requests about services. Their responses must be
equal, and after each change also their checks and services. This file has all exceptions, and
docs/consul/services.md lists those that can affect a program.
"""

import os
import random
import socket
from collections import Counter
from urllib.parse import quote

import pytest
from cluster import TOP, WAIT_S
from consul_host import request, soon

REQUESTS = 5000
SEED = os.environ.get("CALLSIGN_SEED", "1")
NODE = "OWN-NODE"  # stands for the name of each agent's node

NAMES = ["web", "db", "Mixed", "a.b_c", "ä x"]
IDS = [*NAMES, "web-1", "web:80", "a/b", "dir/", "50%?#+", "10.0.0.1"]
CHECK_IDS = ["beat", "disk/var", "ü ber", "service:web", "service:web-1:2"]
TAGS = ["a", "b", "Primary", "", "x=y z", "urlprefix-/é"]
STATUSES = ["passing", "passing", "warning", "critical"]

# The values of optional fields. Nothing connects to these addresses.
SERVICE_FIELDS = {
    "Address": ["", None, "192.0.2.1", "2001:db8::1", "::ffff:192.0.2.1", "[2001:db8::1]",
                "host.example", "192.0.2.1:80", "192.0.2.01", "a b\n"],
    "Port": [0, None, 80, 65535],
    "Meta": [None, {}, {"version": "1"}, {"a-b_c": "", "K": "é\"\n"}],
    "Weights": [None, {"Passing": 1, "Warning": 1}, {"Passing": 10}],
    "TaggedAddresses": [None, {}, {"wan": {"Address": "wan.example", "Port": 1}},
                        {"lan_ipv4": {"Address": "192.0.2.9"}}],
    "EnableTagOverride": [False, None], "Kind": ["", None], "SocketPath": [""],
    "Connect": [None, {}, {"Native": False}], "Proxy": [None, {}], "Locality": [None],
    "Ports": [None, []], "Token": [""], "Check": [None, {}], "Checks": [None, []],
}
CHECK_FIELDS = {
    "Notes": ["", "a note"], "Timeout": ["0s", "10s", 0, None],
    "DeregisterCriticalServiceAfter": ["0s", "90m", None], "Method": ["", "GET"], "Body": [""],
    "Header": [None, {}], "TLSSkipVerify": [False, True], "DisableRedirects": [False, True],
    "SuccessBeforePassing": [0, 1], "FailuresBeforeCritical": [0, 1], "FailuresBeforeWarning": [0],
    "OutputMaxSize": [0, 4096], "Args": [None, []], "GRPC": [""], "GRPCUseTLS": [False],
    "TLSServerName": [""], "AliasService": [""], "HTTP": [""], "TCP": [""],
    "Interval": ["0s", "0ms", None], "TTL": ["0s", "0ms", None],
}
SERVICE_MISTAKES = [{"Name": ""}, {"Address": "0.0.0.0"}, {"Address": "::"}, {"Address": "[::]"},
                    {"Port": "80"}, {"Tags": "a"}, {"Meta": {"a": 1}}, {"Unknown": 1},
                    {"Weights": {"Passing": 0, "Warning": 1}}, {"Weights": {"Passing": 65536}}]
CHECK_MISTAKES = [{"Status": "fine"}, {"TTL": "soon"}, {"TTL": "1h", "Interval": "1h"},
                  {"TTL": "0s", "Interval": "0s", "Name": "never"}]

# Members that the gateway omits or leaves empty.
OMITTED = {"CreateIndex", "ModifyIndex", "ContentHash", "Interval", "Timeout", "Definition",
           "NodeMeta"}


class Requests:
    """Makes random requests as (method, route, body)."""

    def __init__(self, closed_address):
        self.random = random.Random(SEED)
        self.pick = self.random.choice
        self.closed_address = closed_address
        self.services = {}  # those that exist
        self.checks = {}

    def chance(self, probability):
        return self.random.random() < probability

    def some_of(self, fields):
        return {name: self.pick(values) for name, values in fields.items() if self.chance(0.3)}

    def spoil(self, body, mistakes):
        if self.chance(0.05):
            body |= self.pick(mistakes)
        if self.chance(0.2):
            return {name.lower(): value for name, value in body.items()}
        return body

    def any_check(self, id_field, **fields):
        check = self.some_of(CHECK_FIELDS) | fields
        if self.chance(0.15):
            # Always critical, so that the time of its first run does not matter.
            kind, scheme = self.pick([("HTTP", "http://"), ("TCP", "")])
            check |= {id_field: f"probe-{kind}", kind: scheme + self.closed_address,
                      "Interval": "1h"}
        else:
            check |= self.some_of({id_field: ["", *CHECK_IDS]})
            check |= {"TTL": self.pick(["1h", "1h30m", "3600.5s", 3600 * 10**9]),
                      "Status": self.pick(["", *STATUSES])}
        return self.spoil(check, CHECK_MISTAKES)

    def any_id(self):
        return quote(self.pick([*IDS, "WEB", "web/"]), safe=self.pick(["", "/:"]))

    def any_check_id(self):
        return quote(self.pick([*self.checks, *CHECK_IDS, ""]))

    def register(self):
        body = self.some_of(SERVICE_FIELDS)
        body |= {"Name": self.pick(NAMES), "ID": self.pick(["", None, *IDS]),
                 "Tags": self.random.choices(TAGS, k=self.random.randrange(4))}
        if self.chance(0.5):
            body["Check"] = self.any_check("CheckID")
        if self.chance(0.2):
            # With different names, no check is given twice, which Consul publishes late.
            names = ("first" if body.get("Check") else "", "second")
            body["Checks"] = [self.any_check("CheckID", Name=name) for name in names]
        query = self.pick(["", "", "?replace-existing-checks", "?replace-existing-checks=true",
                           "?replace-existing-checks=false"])
        # Consul leaves the old name and tags in the checks that a registration keeps.
        old = self.services.get(body["ID"] or body["Name"])
        if old and not query.endswith(("checks", "true")):
            body |= {"Name": old["Service"], "ID": old["ID"], "Tags": old.get("Tags")}
        return "PUT", f"agent/service/register{query}", self.spoil(body, SERVICE_MISTAKES)

    def deregister(self):
        return self.pick(["PUT"] * 9 + ["GET"]), f"agent/service/deregister/{self.any_id()}", None

    def register_check(self):
        check = self.any_check("ID", Name=self.pick(["", *CHECK_IDS]), ServiceID=self.pick(IDS))
        return "PUT", "agent/check/register", check

    def deregister_check(self):
        return "PUT", f"agent/check/deregister/{self.any_check_id()}", None

    def update_check(self):
        verb = self.pick(["pass", "pass", "warn", "fail", "update"])
        route = f"agent/check/{verb}/{self.any_check_id()}"
        if verb == "update":
            return "PUT", route, {"Status": self.pick(["", *STATUSES]), "Output": "é\n"}
        return "PUT", route + self.pick(["", "?note=", "?note=a+b%26"]), None

    def maintain(self):
        route = self.pick(["agent/maintenance", f"agent/service/maintenance/{self.any_id()}"])
        query = self.pick(["enable=true", "enable=1&reason=new+disk", "enable=True&reason=",
                           "enable=false", "enable=False", "enable=0", "enable=f&reason=done",
                           "enable", "enable=yes", ""])
        return "PUT", f"{route}?{query}", None

    def read_service(self):
        name = quote(self.pick([*NAMES, *NAMES, "WEB", "we", "web/", ""]))
        tags = "&".join(f"tag={quote(tag)}" for tag in
                        self.random.choices([*TAGS, "primary"], k=self.pick([0, 0, 0, 1, 2])))
        passing = self.pick(["", "passing", "passing=1", "passing=false", "passing=maybe"])
        common = self.pick(["", "stale", "consistent", "dc=dc1", "dc=", "index=0", "filter=",
                            "near=_agent", "wait=1s", "dc=other"])
        route = self.pick([f"health/service/{name}?{passing}&{tags}", f"health/checks/{name}?",
                           f"catalog/service/{name}?{tags}"])
        return "GET", f"{route}&{common if name and 'maybe' not in route else ''}", None

    def read_other(self):
        node = self.pick([NODE, NODE, NODE, NODE + "/", "unknown", ""])
        state = self.pick(["any", *STATUSES, "unknown", ""])
        return "GET", self.pick([
            "catalog/services", "catalog/nodes", "catalog/datacenters", "status/peers",
            f"catalog/node/{node}", f"health/node/{node}", f"health/state/{state}",
            f"agent/service/{self.any_id()}"]), None

    def any(self):
        weights = {self.register: 4, self.deregister: 2, self.register_check: 1, self.maintain: 2,
                   self.deregister_check: 1, self.update_check: 3, self.read_service: 6,
                   self.read_other: 4}
        [make] = self.random.choices(list(weights), weights.values())
        method, route, body = make()
        target = f"/v1/{route}"
        if self.chance(0.1):
            target = target.replace("/", self.pick(["//", "///", "/./"]), self.pick([1, 2, 3, 4]))
        return method, target, body


class Side:
    """Sends requests to one agent, and removes the listed differences from its responses."""

    def __init__(self, agent):
        self.port = agent.port
        self.node = agent.send("GET", "agent/self").body["Config"]["NodeName"]

    def send(self, method, target, body=None):
        status, result = request(self.port, method, target.replace(NODE, self.node), body)
        if status in (301, 307):
            # Consul redirects to the simple path; the gateway serves that path immediately.
            simple = target.replace("/./", "/").replace("//", "/")
            assert simple != target
            return self.send(method, simple, body)
        if status == 500 and b"does not have associated TTL" in result:
            return 400, None
        if status != 200:
            return status, None
        if target.endswith("services") and "catalog" in target:
            return status, {name: sorted(tags) for name, tags in result.items() if name != "consul"}
        return status, self.comparable(result, is_local="/agent/" in target)

    def comparable(self, value, is_local):
        if isinstance(value, list):
            items = [self.comparable(item, is_local) for item in value]
            return sorted(items, key=repr) if items and isinstance(items[0], dict) else items
        if not isinstance(value, dict):
            return NODE if value == self.node else value
        omitted = OMITTED | {"consul"} | unequal_members(value, is_local)
        members = {name: self.comparable(value[name], is_local)
                   for name in sorted(value) if name not in omitted}
        return {name: member for name, member in members.items() if member}


def unequal_members(value, is_local):
    """The members of a node, service or check in which Consul and the gateway differ."""
    if "Node" in value and "Address" in value:
        return {"ID", "Meta", "TaggedAddresses"}
    if "Weights" in value and not is_local:
        return {"Datacenter"}
    members = set()
    if "CheckID" in value:
        if not is_local or value["Type"] != "ttl":
            members.add("Output")
        if value["Notes"].startswith("Maintenance mode is enabled"):
            members.add("Notes")
    return members


def compare_read(consul, gateway, target, where):
    """Both update their catalog in the background, so a difference counts only if it lasts."""
    responses = []

    def agree():
        responses[:] = consul.send("GET", target), gateway.send("GET", target)
        return responses[0] == responses[1]

    try:
        soon("the responses agree", agree, timeout=WAIT_S)
    except AssertionError:
        pytest.fail(f"{where}\nGET {target}\nConsul:  {responses[0]}\ngateway: {responses[1]}")
    return responses[0]


@pytest.fixture
def closed_address(network):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield "{}:{}".format(*unused.getsockname())


@pytest.mark.slow
@pytest.mark.calm
def test_random_requests_have_the_same_results_as_in_consul(real_consul, first, closed_address):
    consul, gateway = Side(real_consul), Side(first)
    requests = Requests(closed_address)
    counts = Counter()
    for number in range(REQUESTS):
        method, target, body = requests.any()
        where = f"CALLSIGN_SEED={SEED}, request {number}: {method} {target} {body}"
        if method == "GET":
            status, _ = compare_read(consul, gateway, target, where)
        else:
            status, result = consul.send(method, target, body)
            assert gateway.send(method, target, body) == (status, result), where
        if (method, status) == ("PUT", 200):
            _, requests.services = compare_read(consul, gateway, "/v1/agent/services", where)
            _, requests.checks = compare_read(consul, gateway, "/v1/agent/checks", where)
        counts[method, status] += 1
    assert min(counts["GET", 200], counts["PUT", 200]) > REQUESTS / 5, counts


@pytest.mark.calm
def test_a_check_that_is_given_twice_is_published_once(first):
    check = {"CheckID": "beat", "TTL": "1h"}
    service = {"Name": "web", "Check": check, "Checks": [check]}
    assert first.send("PUT", "agent/service/register", service).status == 200

    def published():
        return [found["CheckID"] for found in first.send("GET", "health/checks/web").body]

    soon("the catalog has the check", lambda: published() == ["beat"])


def test_the_manual_lists_the_omitted_members():
    page = (TOP / "docs/consul/services.md").read_text()
    assert [name for name in OMITTED if f"`{name}`" not in page] == []


@pytest.mark.calm
def test_registrations_that_only_one_accepts(real_consul, first):
    def register(agent, fields):
        return agent.send("PUT", "agent/service/register", {"Name": "web", **fields})

    for field, value in {"Name": "a/b", "ID": "x" * 256, "Port": 65536, "SocketPath": "/none",
                         "Locality": {"Region": "r"}, "Connect": {"Native": True},
                         "Ports": [{"Name": "a", "Port": 1, "Default": True}]}.items():
        assert register(real_consul, {"Port": int(field == "Connect"), field: value}).status == 200
        status, message = register(first, {field: value})
        assert status == 400
        assert field in message.decode()
    for fields in ({"Meta": {"a.b": ""}}, {"Meta": {"consul-a": ""}}, {"Meta": {"a": "x" * 513}},
                   {"Weights": {}}, {"Checks": [{}]}, {"Unknown": ""}, {"Namespace": "default"},
                   {"Check": {"TTL": "1h", "Timeout": ""}},
                   {"TaggedAddresses": {"lan_ipv4": {"Address": "name"}}}):
        assert register(real_consul, fields).status in (400, 500), fields
        assert register(first, fields).status == 200, fields
