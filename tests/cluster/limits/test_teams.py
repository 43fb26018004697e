"""The bindings own-leases and bytes, callsign top, and the clean-up after a program."""

import contextlib
import json
import os
import re
import subprocess

import pytest

import api
import cluster as clusters
import command
import operations
import teams
from helpers.locks import queue
from helpers.upgrades import wait_switched
from teams import request_bytes

pytestmark = pytest.mark.manual

TERMS = {"ttl_ms": teams.TTL_MS}


@pytest.fixture
def three(new_cluster):
    """The teams use a follower."""
    cluster = new_cluster()
    started = teams.start(cluster)
    cluster.lead(cluster[2])
    return started


def assert_cannot_change(team, node_id):
    node = f"/api/nodes/{node_id}"
    answers = [
        team.lease(node_id),
        team.ask("PUT", f"{node}?incarnation=new", TERMS, {"Idempotency-Key": os.urandom(8).hex()}),
        team.ask("DELETE", node),
        team.lock(node_id, "mailer"),
        team.lock(node_id, "mailer", kind="release"),
    ]
    assert [answer.code for answer in answers] == ["forbidden"] * len(answers)


def assert_only_owner_renews(owner, other, node_id):
    for method, part in ("POST", "heartbeat"), ("GET", "locks"):
        assert owner.ask(method, f"/api/nodes/{node_id}/{part}").status == 200
        refused = other.ask(method, f"/api/nodes/{node_id}/{part}")
        assert "own-leases" in refused.json()["detail"]
    assert_cannot_change(other, node_id)


@pytest.mark.essential
def test_a_lease_keeps_its_client(three):
    admin, shop, _ = three
    other = admin.create("other", "env=1 own-leases")
    assert shop.lease(5).status == 200
    assert shop.lock(5, "mailer").status == 200
    assert_only_owner_renews(shop, other, 5)
    assert queue(admin.replica, "mailer") == [(5, "held")]

    assert admin.lease(5, address="elsewhere:1").status == 200
    rotated = admin.create("shop", "env=1 own-leases")
    assert_only_owner_renews(rotated, other, 5)

    backup = admin.ask("GET", "/api/snapshot").body
    assert rotated.ask("DELETE", "/api/nodes/5").status == 200
    assert rotated.ask("POST", "/api/nodes/5/heartbeat").code == "node_not_found"
    assert other.lease(5).status == 200
    assert admin.ask("PUT", "/api/snapshot?replace=true", backup).status == 200
    assert admin.ask("GET", "/api/nodes/5").status == 200
    assert_only_owner_renews(rotated, other, 5)
    assert admin.create("any", "env=2 leases").ask("DELETE", "/api/nodes/5").status == 200


def test_a_former_holder_keeps_its_client(new_cluster):
    """The restore removes the lease, and the replica then starts from a snapshot."""
    cluster = new_cluster(1, flags=["--snapshot-threshold", "16"])
    admin, shop, _ = teams.start(cluster)
    other = admin.create("other", "env=1 own-leases")
    backup = admin.ask("GET", "/api/snapshot").body
    shop.lease(5)
    shop.lock(5, "mailer")
    assert admin.ask("PUT", "/api/snapshot?replace=true", backup).status == 200
    restored = cluster[1].state()["applied_index"]

    def has_snapshot():
        shop.lease(6)
        return cluster[1].metric("callsign_snapshot_index") > restored

    clusters.eventually("a snapshot has the session", has_snapshot)
    cluster[1].restart()
    cluster.wait_ready()
    assert_cannot_change(other, 5)
    assert queue(cluster[1], "mailer") == [(5, "expiring")]
    assert shop.lock(5, "mailer", kind="release").json()["release"] == [{"released": True}]
    assert other.lease(5).status == 200


@pytest.mark.essential
def test_a_restore_gives_no_lock_to_another_client(new_cluster):
    """The backup has a lease of the same node and incarnation, but of another client."""
    admin, shop, _ = teams.start(new_cluster(1))
    other = admin.create("other", "env=1 own-leases")
    assert other.lease(5).status == 200
    backup = admin.ask("GET", "/api/snapshot").body
    assert other.ask("DELETE", "/api/nodes/5").status == 200
    assert shop.lease(5).status == 200
    assert shop.lock(5, "mailer").status == 200
    assert admin.ask("PUT", "/api/snapshot?replace=true", backup).status == 200

    assert_cannot_change(other, 5)
    assert queue(admin.replica, "mailer") == [(5, "expiring")]
    assert shop.ask("POST", "/api/nodes/5/heartbeat").code == "forbidden"


def test_names_and_claims_without_a_lease_are_not_taken_over(three):
    _, shop, faulty = three
    owner = {"node_id": 5, "process_id": 1}
    assert faulty.ask("PUT", "/api/registry/plain?env_id=7", owner).status == 201
    assert_cannot_change(shop, 5)
    claim = {"name": "claimed", "node_id": 6, **TERMS}
    assert faulty.ask("POST", "/api/claims?env_id=7", claim).status < 300
    assert_cannot_change(shop, 6)


def test_bytes_limits_each_environment(three):
    admin, *_ = three
    cost = 128 + 2 + 870
    team = admin.create("team", f"env=2,3 bytes={10 * cost}")
    writes = [request_bytes("PUT", f"/api/values/{n}?env_id=2", bytes(870)) for n in range(10, 50)]
    assert sorted(team.flood(writes)) == [201] * 10 + [507] * 30
    assert team.ask("PUT", "/api/values/a?env_id=3", b"").status == 201
    assert admin.ask("PUT", "/api/values/a?env_id=2", b"12").status == 201
    assert team.ask("PUT", "/api/values/a?env_id=2", b"123").code == "values_full"
    assert team.ask("PUT", "/api/values/a?env_id=2", b"1").status == 200
    swap = [{"op": "set", "key": "b", "value": ""}, {"op": "unset", "key": "a"}]
    assert team.ask("POST", "/api/batch?env_id=2", {"ops": swap}).status == 200


def near_limits(team):
    findings = json.loads(team.callsign("doctor", "--json").stdout)["findings"]
    return sorted(f["what"] for f in findings if f["code"] == "token_limit_near")


def test_doctor_warns_before_the_limit_of_a_token(three):
    admin, shop, neighbour = three
    limited = admin.create("limited", "env=3,7 names=5 bytes=10000")
    admin.create("anywhere", "names=4")
    admin.create("elsewhere", "env=17,70 node=7 names=1 bytes=1")
    admin.create("huge", f"env=7 names={2**63} bytes={2**64 - 1}")
    for name in "abc":
        assert neighbour.callsign("put", name, "1", "1", "--env=7").returncode == command.DONE
    assert neighbour.ask("PUT", "/api/values/a?env_id=7", bytes(7000)).status == 201
    assert near_limits(admin) == []

    assert neighbour.callsign("put", "d", "1", "1", "--env=7").returncode == command.DONE
    assert neighbour.ask("PUT", "/api/values/a?env_id=7", bytes(8000)).status == 200
    anywhere, of_bytes, of_names = near_limits(admin)
    assert anywhere == "the token anywhere has names=4, and environment 7 uses 4"
    assert of_bytes.startswith("the token limited has bytes=10000, and environment 7 uses 8")
    assert of_names == "the token limited has names=5, and environment 7 uses 4"
    assert limited.ask("PUT", "/api/values/b?env_id=7", b"fits").status == 201
    assert near_limits(shop) == []


def test_doctor_reads_all_pages_of_tokens(three):
    admin, shop, _ = three
    made = [request_bytes("POST", "/api/tokens",
                          {"name": f"t{n}", "role": "write", "bindings": f"env=1,{n} names=1"})
            for n in range(100, 201)]
    assert set(admin.flood(made, connections=1)) == {201}
    last = admin.ask("GET", "/api/tokens?limit=200").json()["tokens"][-1]["name"]
    assert admin.callsign("put", "a", "1", "1", "--env", last[1:]).returncode == command.DONE
    assert [what.split()[2] for what in near_limits(admin)] == [last]
    assert shop.callsign("put", "a", "1", "1").returncode == command.DONE
    assert len(near_limits(admin)) == 16


def test_top_sums_up_the_replicas(three):
    admin, shop, faulty = three
    shop.lease(5)
    shop.lock(5, "mailer")
    shop.ask("PUT", "/api/values/offset", b"9")
    with contextlib.ExitStack() as stack:
        for replica in admin.cluster:
            refused = stack.enter_context(api.Api(replica.http_port, access=faulty.access))
            assert refused.request("GET", "/api/usage").status == 403
            stream = stack.enter_context(api.connect(replica.http_port))
            stream.sendall(faulty.access.sign(request_bytes("GET", "/api/watch?env_id=7")))
        clusters.eventually("all are counted",
                            lambda: "faulty\t6\t3\t3\t3\t0\n" in admin.callsign("top").stdout)
        assert admin.replica.metric('callsign_client_streams{client="faulty"}') == 1
    shown = json.loads(admin.callsign("top", "--json").stdout)
    assert shown["environments"] == [{"env_id": 1, "names": 1, "names_bytes": 40, "values": 1,
                                      "values_bytes": 135, "tickets": 1, "claims": 0}]
    assert admin.usage_of("shop")["leases"] == 1
    assert b"shop" not in faulty.ask("GET", "/metrics").body
    assert faulty.ask("GET", "/api/nodes?client=shop").status == 403

    admin.cluster[2].kill()
    admin.cluster[3].kill()
    for gap in "only 1 of 3 replicas", "may be outdated":
        clusters.eventually(gap, lambda gap=gap: gap in admin.callsign("top").stderr)


def test_many_users_do_not_hide_the_largest(new_cluster):
    admin, _, faulty = teams.start(new_cluster(1))
    for number in range(100, 220):
        team = admin.create(f"{number:064}", f"env={number} own-leases")
        team.lease(number)
        team.ask("PUT", f"/api/values/a?env_id={number}", bytes(number))
    faulty.flood([request_bytes("PUT", f"/api/nodes/{n}", TERMS) for n in range(1000, 1500)])
    usage = admin.ask("GET", "/api/usage").json()
    assert usage["truncated"] and usage["clients"][0]["client"] == "faulty"
    assert [row["env_id"] for row in usage["environments"]] == list(range(219, 119, -1))
    assert admin.ask("GET", "/metrics").body.count(b"callsign_client_leases{") == 50


def test_a_sweep_keeps_what_is_in_use(new_cluster):
    cluster = new_cluster(1).start().wait_ready()
    wait_switched(cluster)
    team = teams.Team(cluster, "")
    for node_id in range(1, 6):
        team.lease(node_id)
    team.lock(1, "mailer")
    team.lock(2, "mailer")
    team.ask("PUT", "/api/registry/plain", {"node_id": 3, "process_id": 1})
    team.ask("POST", "/api/claims", {"name": "claimed", "node_id": 4, **TERMS})
    swept = command.callsign("node", "sweep", api.HOST, "--json", endpoints=cluster)
    assert json.loads(swept.stdout) == {"outcome": "done", "revoked": 1, "kept": 4}
    assert team.ask("GET", "/api/nodes/5").json()["state"] == "down"


def test_the_procedure_of_the_page_makes_no_second_holder(three, folder):
    admin, shop, _ = three
    page = operations.SHARING_PAGE.read_text()
    create, sweep, wait, remove = re.findall(r"^```sh\n(.*?)^```", page, re.M | re.S)
    command.script(create, folder, **admin.variables())
    reports = teams.Team(admin.cluster, (folder / "reports.token").read_text().strip())
    clusters.eventually("it is valid", lambda: reports.lease(1000).status == 200)
    reports.flood([request_bytes("PUT", f"/api/nodes/{n}", TERMS) for n in range(1000, 3500)])
    reports.ask("PUT", "/api/values/result?env_id=7", b"1")
    shop.lease(5)

    def compete(stack, team, script):
        """The job fails if another one has the file's lock."""
        words = [clusters.COMMAND, "run", "job", "--env", "7", "--",
                 "flock", "--nonblock", "work", "sh", "-c", script]
        process = subprocess.Popen(words, cwd=folder, env={**os.environ, **team.variables()})
        stack.enter_context(process)
        stack.callback(process.terminate)
        return process

    with contextlib.ExitStack() as stack:
        compete(stack, reports, "touch started; exec sleep 600")
        clusters.eventually("the holder works", (folder / "started").exists)
        standby = compete(stack, admin, "true")
        assert command.script(sweep, folder, **admin.variables()).startswith("2500\t")
        command.script(wait, folder, **admin.variables())
        assert standby.wait(clusters.WAIT_S) == 0
    command.script(remove, folder, **admin.variables())
    assert admin.ask("GET", "/api/values?env_id=7").json()["values"] == []
    assert [admin.usage_of(name)["leases"] for name in ("reports", "shop")] == [0, 1]
