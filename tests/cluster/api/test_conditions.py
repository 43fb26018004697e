"""No condition of a write is ignored, wherever it is given: in a body, a header, a query or on the
command line."""

import pytest

import api
from command import DONE, REFUSED, USAGE, callsign


def put_by_path(a, name, **body):
    return a.request("PUT", f"/api/registry/{api.quote(name)}", {"name": name, **body})


def post(a, name, **body):
    return a.request("POST", "/api/registry", {"name": name, **body})


def batch(a, name, **body):
    return a.request("POST", "/api/batch", {"ops": [{"op": "put", "name": name, **body}]})


WAYS = [put_by_path, post, batch]
US = {"node_id": 1, "process_id": 1}
THEM = {"node_id": 2, "process_id": 2}


def reason(answer):
    """Returns why a single write, or the operation of a batch, was refused."""
    problem = answer.json()
    return problem.get("reason", problem["code"])


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.smoke
def test_they_protect_the_holder(replica, name, way):
    with replica.api() as a:
        assert way(a, name, **US, if_absent=True).status in (200, 201)
        held = a.get(name).json()
        for condition, code in [({"if_absent": True}, "name_taken"),
                                ({"if_revision": held["revision"] + 1}, "precondition_failed"),
                                ({"if_revision": 0}, "precondition_failed")]:
            refused = way(a, name, **THEM, **condition)
            assert refused.status in (409, 412) and reason(refused) == code
            assert refused.json()["current"] == held
        assert a.get(name).json() == held
        moved = way(a, name, **THEM, if_revision=held["revision"], if_absent=False)
        assert moved.status == 200
        assert a.get(name).json()["node_id"] == 2


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("condition", [
    {"ifAbsent": True}, {"if-absent": True}, {"IfAbsent": True}, {"IF_ABSENT": True},
    {"ifabsent": True}, {"absent": True}, {"if_revision_is": 1}, {"ifRevision": 1},
    {"revision": 1}, {"if_owner": US}, {"if_match": "1"}, {"if_absent": None}, {"if_absent": 1},
    {"if_absent": "true"}, {"if_revision": None}, {"if_revision": -1}, {"if_revision": True},
    {"if_absent": True, "if_revision": 1},
], ids=str)
def test_what_is_not_understood_is_refused(shared, name, way, condition):
    with shared[2].api() as a:
        held = a.put(name, **US).json()
        refused = way(a, name, **THEM, **condition)
        assert refused.status == 400, refused
        assert next(iter(condition)) in refused.json()["detail"]
        assert "if_" in refused.json()["detail"]
        assert a.get(name).json() == held


def test_a_condition_given_twice(replica, name):
    with replica.api() as a:
        held = a.put(name, **US).json()
        body = '{"node_id":2,"process_id":2,"if_absent":false,"if_absent":true}'
        assert a.request("PUT", f"/api/registry/{api.quote(name)}", body).status == 400
        assert a.get(name).json() == held


@pytest.mark.parametrize("way", WAYS)
def test_other_members_are_ignored(replica, name, way):
    """Members that old clients send, and an entry that is sent back as it was read."""
    with replica.api() as a:
        assert way(a, name, **US, iface="eth0", tags={"if_absent": True}).status in (200, 201)
        entry = a.get(name).json()
        del entry["name"]
        assert way(a, name, **entry).status == 200


def test_body_and_headers(replica, name):
    with replica.api() as a:
        held = a.put(name, **US, headers={"If-None-Match": "*"}, if_absent=True).json()
        at, other = f'"{held["revision"]}"', f'"{held["revision"] + 1}"'
        for headers, body in [({"If-Match": other}, {"if_revision": held["revision"]}),
                              ({"If-Match": at}, {"if_absent": True}),
                              ({"If-None-Match": "*"}, {"if_revision": held["revision"]})]:
            assert a.put(name, **THEM, headers=headers, **body).status == 400
        assert a.put(name, **THEM, headers={"If-None-Match": "*"}, if_absent=False).status == 412
        assert a.get(name).json() == held
        agreed = a.put(name, **THEM, headers={"If-Match": at}, if_revision=held["revision"])
        assert agreed.status == 200


@pytest.mark.parametrize("header", ["If-Unmodified-Since", "If-Modified-Since", "If-Range", "If",
                                    "If-Revision"])
def test_headers_that_no_write_carries_out(shared, name, header):
    headers = {header: "Sat, 29 Oct 1994 19:43:31 GMT"}
    with shared[3].api() as a:
        held = a.put(name, **US).json()
        for refused in (a.put(name, **THEM, headers=headers), a.remove(name, headers=headers),
                        a.request("DELETE", "/api/nodes/1", headers=headers),
                        a.request("DELETE", "/api/cluster/members/77", headers=headers)):
            assert refused.status == 400 and header in refused.json()["detail"]
        target = f"/api/registry/{api.quote(name)}"
        assert a.request("GET", target, headers=headers).json() == held


def test_a_removal_takes_no_body(replica, name):
    with replica.api() as a:
        held = a.put(name, **US).json()
        for body in ({"if_revision": held["revision"] + 1}, THEM, " "):
            target = f"/api/registry/{api.quote(name)}"
            refused = a.request("DELETE", target, body)
            assert refused.status == 400 and "If-Match" in refused.json()["detail"]
        assert a.remove(name, "if_revision=1").status == 400
        assert a.request("DELETE", "/api/cluster/members/77", {"if_role": "spare"}).status == 400
        assert a.get(name).json() == held


@pytest.mark.parametrize("method, target, body", [
    ("POST", "/api/claims", {"name": "c", "node_id": 1, "ttl_ms": 1000}),
    ("POST", "/api/claims/1-0000000000000000/confirm", {"process_id": 1}),
    ("PUT", "/api/nodes/4711", {"ttl_ms": 1000}),
    ("POST", "/api/cluster/members", {"id": 9, "peer_address": "h:1", "http_address": "h:2"}),
    ("POST", "/api/cluster/transfer-leader", {"to": 77}),
])
def test_requests_without_conditions(shared, method, target, body):
    with shared[1].api() as a:
        for condition in ({"if_absent": True}, {"ifRevision": 1}):
            refused = a.request(method, target, {**body, **condition})
            assert refused.status == 400 and next(iter(condition)) in refused.json()["detail"]
        assert a.request(method, target, body, {"If-None-Match": "*"}).status == 400
        # A lease can have this condition, and this node has no lease.
        status = 412 if method == "PUT" else 400
        assert a.request(method, target, body, {"If-Match": '"1"'}).status == status


def test_attributes_are_free(shared):
    attributes = {"if_absent": "x", "ifRevision": "y", "revision": "z"}
    with shared[1].api() as a:
        assert a.request("PUT", "/api/nodes/4712",
                         {"ttl_ms": 600000, "attributes": attributes}).status == 200
        node = a.request("GET", "/api/nodes/4712").json()
        assert node["attributes"] == attributes
        assert a.request("PUT", "/api/nodes/4712", node).status == 200, "as it was read"
        assert a.request("DELETE", "/api/nodes/4712").status == 200


def test_the_command(shared):
    ask = [shared[1]]
    first = callsign("put", "conditions", 1, 1, endpoints=ask)
    assert first.returncode == DONE
    revision = first.stdout.split("\t")[2]
    for conditions in (("--if-revision", "0", "--if-revision", revision),
                       ("--if-absent", "--if-revision", revision), ("--if-owner", "1:1")):
        assert callsign("put", "conditions", 2, 2, *conditions, endpoints=ask).returncode == USAGE
    for conditions in (("--consistency", "linearizable", "--at-least", revision),
                       ("--at-least", revision, "--consistency", "stale")):
        assert callsign("get", "conditions", *conditions, endpoints=ask).returncode == USAGE
    late = callsign("put", "conditions", 2, 2, "--if-revision", "0", endpoints=ask)
    assert late.returncode == REFUSED
    assert callsign("get", "conditions", endpoints=ask).stdout == first.stdout
