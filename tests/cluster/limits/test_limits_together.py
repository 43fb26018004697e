"""Each binding and quota, together with restores and repeated idempotency keys."""

import dataclasses
import re
from collections.abc import Callable

import pytest

import cluster as clusters
import teams
from helpers.filling import fill
from helpers.modules import content

KEY = {"Idempotency-Key": "the same"}
NODE = 5
OWNER = {"node_id": NODE, "process_id": 1}
OTHER_OWNER = {"node_id": NODE + 1, "process_id": 1}
LARGE = bytes(32 << 10)

PUT_NAME = ("PUT", "/api/registry/a", OWNER)
PUT_BATCH = ("POST", "/api/batch", {"ops": [{"op": "put", "name": "a", **OWNER}]})
SET_VALUE = ("PUT", "/api/values/a", LARGE)
TAKE_LEASE = ("PUT", f"/api/nodes/{NODE}", {"ttl_ms": teams.TTL_MS})


def succeed(team, *request):
    response = team.ask(*request)
    assert response.status in (200, 201), response
    return response


def back_up(admin):
    return succeed(admin, "GET", "/api/snapshot").body


def restore(admin, backup):
    succeed(admin, "PUT", "/api/snapshot?replace=true", backup)


def refusal(response):
    """Its code. For a batch, that of the refused operation."""
    return response.json().get("reason", response.code)


def assert_replayed(admin, team, write, first):
    revision = succeed(admin, "GET", "/api/registry?limit=1").revision
    again = team.ask(*write, KEY)
    assert (again.status, again.body) == (first.status, first.body)
    assert again.headers["Idempotent-Replayed"] == "true"
    assert succeed(admin, "GET", "/api/registry?limit=1").revision == revision


# --- Limits that depend on the state ------------------------------------------------


def take_the_name(admin):
    succeed(admin, "PUT", "/api/registry/a", OTHER_OWNER)


def end_the_lease(admin):
    succeed(admin, "DELETE", f"/api/nodes/{NODE}")


def take_the_node(admin):
    end_the_lease(admin)
    assert admin.lease(NODE).status == 200


def leave_another_name(admin):
    admin.ask("DELETE", "/api/registry/a")
    succeed(admin, "PUT", "/api/registry/b", OTHER_OWNER)


def fill_names(admin):
    admin.ask("DELETE", "/api/registry/a")
    fill(admin.replica)


def fill_values(admin):
    """Up to 1 MiB."""
    admin.ask("DELETE", "/api/values/a")
    for key in range(31):
        succeed(admin, "PUT", f"/api/values/{key}", LARGE)


@dataclasses.dataclass
class Limit:
    setting: str  # bindings, or an option of the daemon
    write: tuple
    reach: Callable  # afterwards, the write is refused
    code: str

    def __str__(self):
        return f"{self.setting} {self.write[1].split('/')[2]}"

    def start(self, new_cluster):
        """Returns the operator, and the team that has the limit. NODE has a lease of that team."""
        flags, bindings = [], self.setting
        if self.setting.startswith("--"):
            flags, bindings = [self.setting], "env=1 leases"
        admin, *_ = teams.start(new_cluster(1, flags))
        team = admin.create("team", bindings)
        assert team.lease(NODE).status == 200
        return admin, team


LIMITS = [
    Limit("env=1 own-leases", TAKE_LEASE, take_the_node, "forbidden"),
    Limit("bytes=40000", SET_VALUE, fill_values, "values_full"),
    Limit("--values-max-mib=1", SET_VALUE, fill_values, "values_full"),
]
for put in PUT_NAME, PUT_BATCH:
    LIMITS += [
        Limit(f"node={NODE} own-names", put, take_the_name, "not_owner"),
        Limit("names=1", put, leave_another_name, "too_many_names"),
        Limit("--names-max-mib=1", put, fill_names, "registry_full"),
        Limit("--require-leases=yes", put, end_the_lease, "node_down"),
    ]
each_limit = pytest.mark.parametrize("limit", LIMITS, ids=str)


@each_limit
def test_a_limit_applies_to_the_restored_state(new_cluster, limit):
    admin, team = limit.start(new_cluster)
    free = back_up(admin)
    limit.reach(admin)
    reached = back_up(admin)

    restore(admin, free)
    succeed(team, *limit.write)
    restore(admin, reached)
    assert refusal(team.ask(*limit.write)) == limit.code


@each_limit
def test_a_success_is_replayed_at_the_limit(new_cluster, limit):
    admin, team = limit.start(new_cluster)
    free = back_up(admin)
    first = succeed(team, *limit.write, KEY)
    limit.reach(admin)
    assert refusal(team.ask(*limit.write)) == limit.code
    assert_replayed(admin, team, limit.write, first)

    for backup in back_up(admin), free:
        restore(admin, backup)
        assert_replayed(admin, team, limit.write, first)

    rotated = admin.create("team", "env=1,2 leases")
    assert_replayed(admin, rotated, limit.write, first)


@each_limit
def test_a_refusal_is_replayed_below_the_limit(new_cluster, limit):
    admin, team = limit.start(new_cluster)
    free = back_up(admin)
    limit.reach(admin)
    outcome = team.ask(*limit.write, KEY)
    assert refusal(outcome) == limit.code

    restore(admin, free)
    assert_replayed(admin, team, limit.write, outcome)
    succeed(team, *limit.write)


def test_all_replicas_keep_a_forwarded_refusal(new_cluster):
    """The follower judges the binding, and the leader judges the option."""
    cluster = new_cluster(3, ["--require-leases=yes"])
    admin, *_ = teams.start(cluster)
    team = admin.create("team", "names=1")
    team.via = cluster.followers()[0]
    clusters.eventually("it knows the token", lambda: team.lease(NODE).status == 200)
    terms = {"name": "c", "node_id": NODE + 1, "ttl_ms": 5000}
    claim = ("POST", "/api/claims", terms, {"Idempotency-Key": "c"})
    batch = ("POST", "/api/batch", {"ops": [{"op": "put", "name": name, **OWNER} for name in "ab"]})

    assert team.ask(*claim).code == "node_down"
    succeed(team, *PUT_NAME)
    cluster.wait_same()  # a follower may respond before it has applied and counted the name
    first = team.ask(*batch, KEY)
    assert refusal(first) == "too_many_names", first
    assert first.json()["index"] == 1

    succeed(admin, "DELETE", "/api/registry/a")
    assert admin.lease(NODE + 1).status == 200
    for replica in cluster.running():
        admin.via = replica
        assert admin.ask(*claim).code == "node_down"
        assert_replayed(admin, admin, batch, first)
    cluster.wait_same()


def test_a_lower_quota_of_values_refuses_no_retry_and_no_restore(new_cluster):
    cluster = new_cluster(1)
    admin, team, _ = teams.start(cluster)
    fill_values(admin)
    first = succeed(team, *SET_VALUE, KEY)
    backup = back_up(admin)
    cluster[1].flags += ["--values-max-mib=1"]
    cluster[1].restart()
    cluster.wait_ready()

    restore(admin, backup)
    assert_replayed(admin, team, SET_VALUE, first)
    assert succeed(team, "GET", "/api/values/a").body == LARGE
    assert team.ask("PUT", "/api/values/b", LARGE).code == "values_full"


def test_modules_still_count_after_a_restore(new_cluster):
    """A backup has no modules."""
    admin, *_ = teams.start(new_cluster(1, ["--modules-max-mib=1"]))
    backup = back_up(admin)
    module = content(700_000, seed=1)
    first = succeed(admin, "POST", "/module", module, KEY)
    restore(admin, backup)
    assert admin.ask("POST", "/module", content(700_000, 2)).code == "modules_full"
    assert succeed(admin, "POST", "/module", module, KEY).body == first.body


# --- Bindings that depend only on the request ---------------------------------------

# Bindings that permit a write, and ones that do not.
SCOPES = [
    ("env=1", "env=2", PUT_NAME),
    (f"node={NODE}", f"node={NODE + 1}", PUT_NAME),
    ("env=1 leases", "env=1", TAKE_LEASE),
]
each_scope = pytest.mark.parametrize(("inside", "outside", "write"), SCOPES)


@each_scope
def test_a_forbidden_write_neither_uses_nor_replays_a_key(new_cluster, inside, outside, write):
    admin, *_ = teams.start(new_cluster(1))
    team, other = admin.create("team", inside), admin.create("other", outside)
    backup = back_up(admin)
    assert other.ask(*write, KEY).code == "forbidden"
    first = succeed(team, *write, KEY)
    restore(admin, backup)
    assert other.ask(*write, KEY).code == "forbidden"
    assert_replayed(admin, team, write, first)


@each_scope
def test_a_restore_brings_back_no_former_bindings(new_cluster, inside, outside, write):
    admin, *_ = teams.start(new_cluster(1))
    former = admin.create("team", inside)
    succeed(former, *write, KEY)
    backup = back_up(admin)
    succeed(admin, "DELETE", "/api/tokens/team")
    present = admin.create("team", outside)
    restore(admin, backup)
    admin.create("later", inside)  # waits until the replica uses the tokens from after the restore
    assert former.ask(*write, KEY).status == 401
    assert present.ask(*write, KEY).code == "forbidden"


def test_a_guarded_write_of_a_node_is_replayed_after_a_restore(new_cluster):
    """The restore takes the lock away."""
    admin, *_ = teams.start(new_cluster(1))
    team = admin.create("team", f"node={NODE}")
    assert team.lease(NODE).status == 200
    token = team.lock(NODE, "a").json()["acquire"][0]["token"]
    write = ("PUT", f"/api/values/a?lock=a&token={token}", b"1")
    first = succeed(team, *write, KEY)
    restore(admin, back_up(admin))
    assert team.ask(*write).code == "lock_not_held"
    assert_replayed(admin, team, write, first)
    assert_replayed(admin, admin, write, first)
    assert_replayed(admin, admin.create("other", f"node={NODE + 1}"), write, first)
    assert team.ask(*write[:2], b"2", KEY).code == "idempotency_mismatch"


def test_no_binding_is_left_out():
    header = (clusters.TOP / "http/token.h").read_text()
    syntax = re.search(r'define TOKEN_BINDINGS[^"]*"(.*)"', header)[1]
    settings = [limit.setting for limit in LIMITS] + [inside for inside, _, _ in SCOPES]
    word = re.compile(r"[a-z-]+")
    assert set(word.findall(syntax)) <= set(word.findall(" ".join(settings)))
