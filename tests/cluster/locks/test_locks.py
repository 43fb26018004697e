"""The routes of locks on real daemons (docs/api/locks.md)."""

import concurrent.futures
import itertools
import signal
import socket
import time

import pytest

import api
from cluster import eventually
from helpers.locks import IDS, TTL_MS, Node, entry, queue
from helpers.tokens import bearer, new_token

pytestmark = pytest.mark.essential


@pytest.fixture
def threads():
    with concurrent.futures.ThreadPoolExecutor() as pool:
        yield pool


def test_waiters_are_served_in_order_with_rising_tokens(shared, name):
    nodes = [Node(replica) for replica in shared]
    token = nodes[0].acquire(name)["token"]
    assert [node.acquire(name) for node in nodes[1:]] == [{"state": "waiting"}] * 2
    assert nodes[0].acquire(name) == {"state": "held", "token": token}
    for holder, successor in itertools.pairwise(nodes):
        assert entry(shared[1], name).json()["revision"] == token
        assert holder.proof() == {"held": 1, "waiting": 0, "lost": 0, "tokens": token}
        assert holder.release(name) and not holder.release(name)
        assert holder.proof() is None
        granted = successor.wait(name)
        assert granted["state"] == "held" and granted["token"] > token
        token = granted["token"]
    nodes[-1].delete()
    assert entry(shared[1], name).status == 404


def test_a_try_leaves_no_ticket(replica, name):
    holder, other = Node(replica), Node(replica)
    token = holder.try_once(name)["token"]
    refusal = other.try_once(name)
    assert (refusal["code"], refusal["current"]["revision"]) == ("name_taken", token)
    entry(replica, name, "DELETE")
    assert other.try_once(name) == {"state": "refused", "code": "name_claimed"}
    assert queue(replica, name) == [(holder.id, "lost")]


def test_a_late_release_does_not_end_a_later_grant(replica, name):
    node = Node(replica)
    first = node.acquire(name)["token"]
    assert node.release(name, token=first)
    second = node.acquire(name)["token"]
    assert not node.release(name, token=first)
    assert node.acquire(name) == {"state": "held", "token": second}


@pytest.mark.parametrize("change", ["DELETE", "PUT"])
def test_a_name_that_is_taken_away_waits_for_its_holder(shared, name, threads, change):
    holder = Node(shared[1])
    token = holder.acquire(name)["token"]
    after = holder.tickets().json()["after"]
    news = threads.submit(holder.tickets, f"?wait=30&after={after}")
    other = {"node_id": next(IDS), "process_id": 1}
    entry(shared[2], name, change, other if change == "PUT" else None)
    assert [(t["state"], t["token"]) for t in news.result().json()["locks"]] == [("lost", token)]
    assert holder.proof() == {"held": 0, "waiting": 0, "lost": 1, "tokens": 0}
    entry(shared[2], name, "DELETE")
    claim = {"name": name, "node_id": 1, "ttl_ms": 1000}
    refusals = {412: entry(shared[2], name, "PUT", {**other, "if_absent": True}),
                409: shared[2].ask("POST", "/api/claims", claim)}
    for status, refusal in refusals.items():
        assert (refusal.status, refusal.code) == (status, "name_claimed")
        assert "holder of its lock" in refusal.json()["detail"]
    newcomer = Node(shared[3])
    assert newcomer.acquire(name) == {"state": "waiting"}
    assert holder.release(name)
    assert newcomer.wait(name)["token"] > token


def test_a_lock_passes_to_another_process_ahead_of_the_waiters(replica, name):
    holder, waiter = Node(replica), Node(replica)
    token = holder.acquire(name)["token"]
    assert waiter.acquire(name, replaces=token) == {"state": "waiting"}
    assert holder.acquire(name, 2, replaces=token)["token"] > token
    assert entry(replica, name).json()["process_id"] == 2
    assert queue(replica, name) == [(holder.id, "held"), (waiter.id, "waiting")]


@pytest.mark.parametrize("end", ["shortened", "incarnation"])
def test_a_lease_that_ends_early_is_waited_for(replica, name, end):
    holder, waiter = Node(replica, 3000), Node(replica)
    began = time.monotonic()
    holder.lease(3000, "?incarnation=new")
    holder.acquire(name)
    waiter.acquire(name)
    holder.lease(1000, "?incarnation=new" * (end == "incarnation"))
    assert waiter.wait(name)["state"] == "held"
    assert time.monotonic() - began >= 3


@pytest.mark.parametrize("steps, names_incarnation, ttl_ms", [
    ("new", False, TTL_MS),
    ("new new", False, TTL_MS),
    ("delete short", False, TTL_MS),
    ("delete short delete short", False, TTL_MS // 2),
    ("new", True, TTL_MS // 2),
    ("new long short", True, TTL_MS),
])
def test_a_lock_has_the_longest_ttl_that_its_client_may_count_with(
        replica, name, steps, names_incarnation, ttl_ms):
    node = Node(replica)
    actions = {"new": lambda: node.lease(TTL_MS // 2, "?incarnation=new"),
               "short": lambda: node.lease(TTL_MS // 2),
               "long": lambda: node.lease(TTL_MS),
               "delete": node.delete}
    for step in steps.split():
        actions[step]()
    lease = node.ask("GET", f"/api/nodes/{node.id}").json()
    node.acquire(name, query=f"?incarnation={lease['incarnation']}" if names_incarnation else "")
    actions["new"]()
    [ticket] = node.ask("GET", f"/api/locks?name={api.quote(name)}").json()["locks"]
    assert (ticket["state"], ticket["ttl_ms"]) == ("expiring", ttl_ms)


def test_only_its_own_incarnation_releases_an_expiring_lock(replica, name):
    holder, waiter = Node(replica), Node(replica)
    old = holder.lease(TTL_MS, "?incarnation=new")["incarnation"]
    holder.acquire(name)
    waiter.acquire(name)
    new = holder.lease(TTL_MS, "?incarnation=new")["incarnation"]
    assert queue(replica, name) == [(holder.id, "expiring"), (waiter.id, "waiting")]
    assert holder.acquire(name, query=f"?incarnation={old}")["code"] == "incarnation_ended"
    assert not holder.release(name) and not holder.release(name, query=f"?incarnation={new}")
    assert holder.release(name, query=f"?incarnation={old}")
    assert queue(replica, name) == [(waiter.id, "held")]


def test_deleting_a_node_ends_the_expiring_locks_of_the_incarnations_named(replica, name):
    holder = Node(replica)
    names = [f"{name}/{i}" for i in range(3)]
    incarnations = []
    for each in names:
        incarnations.append(holder.lease(TTL_MS, "?incarnation=new")["incarnation"])
        holder.acquire(each)

    def states() -> list[list[str]]:
        return [[state for _, state in queue(replica, each)] for each in names]

    holder.delete(f"?incarnation={incarnations[0]}")
    assert states() == [[], ["expiring"], ["held"]]
    holder.delete(f"?incarnation={incarnations[2]}")
    assert states() == [[], ["expiring"], []]
    holder.lease(TTL_MS, "?incarnation=new")
    holder.delete()
    assert states() == [[], [], []]


def test_deleting_a_node_ends_the_locks_that_a_restore_has_left(new_cluster):
    replica = new_cluster(1).start().wait_ready()[1]
    waiter = Node(replica)
    backup = replica.ask("GET", "/api/snapshot").body
    crashed, shared_id = Node(replica), Node(replica)
    crashed.acquire("a")
    waiter.acquire("a")
    shared_id.acquire("b")
    assert replica.ask("PUT", "/api/snapshot?replace=true", backup).status == 200
    crashed.delete()
    assert queue(replica, "a") == [(waiter.id, "held")]

    # A second copy of a program without incarnations starts and exits.
    shared_id.lease(TTL_MS)
    shared_id.delete()
    assert queue(replica, "b") == [(shared_id.id, "expiring")]
    shared_id.delete()
    assert queue(replica, "b") == []


def test_a_deleted_node_passes_all_its_locks_on(shared, name):
    names = [f"{name}/{i}" for i in range(1500)]
    holder, waiter = Node(shared[1]), Node(shared[2])
    for node, start in itertools.product([holder, waiter], range(0, len(names), 128)):
        node.change(acquire=[{"name": n, "process_id": 1} for n in names[start:start + 128]])
    holder.delete()
    held, after = set(), 0
    while len(held) < len(names):
        page = waiter.tickets(f"?wait=30&after={after}").json()
        assert page["locks"]
        held |= {t["name"] for t in page["locks"] if t["state"] == "held"}
        after = page["after"]
    assert holder.tickets().code == "node_not_found"
    assert holder.acquire(name)["code"] == "node_down"


def test_a_waiter_that_has_disconnected_is_passed_over_and_keeps_its_place(shared, replica, name):
    holder, absent, second, third = (Node(replica) for _ in range(4))
    for node in holder, absent, second, third:
        node.acquire(name)
    after = absent.tickets().json()["after"]
    with socket.create_connection((api.HOST, replica.http_port)) as poll:
        poll.sendall(f"GET /api/nodes/{absent.id}/locks?wait=30&after={after} HTTP/1.1\r\n"
                     "Host: localhost\r\n\r\n".encode())
    eventually("it is passed over", lambda: (absent.id, "away") in queue(replica, name))
    holder.release(name)
    assert queue(replica, name) == [(second.id, "held"), (absent.id, "away"), (third.id, "waiting")]
    absent.replica = shared[1]
    absent.tickets("?wait=1")
    eventually("it is back", lambda: (absent.id, "waiting") in queue(replica, name))
    second.release(name)
    assert queue(replica, name) == [(absent.id, "held"), (third.id, "waiting")]


def test_a_leader_of_an_earlier_release_is_waited_for_until_its_lease_ends(replica, name):
    leader, waiter = Node(replica, attributes={"callsign.lead": "1"}), Node(replica)
    entry(replica, name, "PUT", {"node_id": leader.id, "process_id": 1})
    waiter.acquire(name)
    assert queue(replica, name) == [(leader.id, "registered"), (waiter.id, "waiting")]
    entry(replica, name, "DELETE")
    assert queue(replica, name) == [(leader.id, "lost"), (waiter.id, "waiting")]
    assert leader.proof() is None and not leader.release(name)
    leader.delete()
    assert queue(replica, name) == [(waiter.id, "held")]


def test_another_plain_entry_is_waited_for_during_one_ttl(replica, name):
    owner, waiter = Node(replica), Node(replica)
    entry(replica, name, "PUT", {"node_id": owner.id, "process_id": 1})
    waiter.acquire(name)
    for process_id in range(2, 6):
        entry(replica, name, "PUT", {"node_id": owner.id, "process_id": process_id})
    entry(replica, name, "DELETE")
    assert queue(replica, name) == [(owner.id, "expiring"), (waiter.id, "waiting")]


def test_the_owner_of_a_plain_entry_gets_its_lock(replica, name):
    owner, waiter = Node(replica), Node(replica)
    plain = entry(replica, name, "PUT", {"node_id": owner.id, "process_id": 1}).json()
    waiter.acquire(name)
    assert owner.acquire(name)["token"] > plain["revision"]
    assert queue(replica, name) == [(owner.id, "held"), (waiter.id, "waiting")]


@pytest.mark.parametrize("query, body, code", [
    ("", {"acquire": [{"name": "a", "process_id": 1}]}, "bad_json"),
    ("", {"node_id": 1}, "bad_json"),
    ("", {"node_id": 1, "acquire": [{"name": "a"}]}, "bad_json"),
    ("", {"node_id": 1, "acquire": [{"name": "", "process_id": 1}]}, "bad_name"),
    ("", {"node_id": 1, "acquire": [{"name": "a", "process_id": 1, "if_absent": True}]},
     "bad_json"),
    ("", {"node_id": 1, "acquire": [{"name": "a", "process_id": 1, "try": True, "replaces": 1}]},
     "bad_json"),
    ("", {"node_id": 1, "release": [{"name": "a", "process_id": 1}] * 129}, "bad_json"),
    ("?wait=1", {"node_id": 1, "release": [{"name": "a", "process_id": 1}]}, "bad_query"),
    ("?env_id=2", {"node_id": 1, "env_id": 3, "release": [{"name": "a", "process_id": 1}]},
     "bad_request"),
])
def test_invalid_requests(shared, query, body, code):
    assert shared[1].ask("POST", "/api/locks" + query, body).code == code


def test_holding_and_waiting_write_nothing(cluster, name):
    holder, waiter = Node(cluster[1]), Node(cluster[2])
    holder.acquire(name)
    waiter.acquire(name)
    cluster.wait_same()
    index = cluster[1].state()["applied_index"]
    holder.proof()
    assert waiter.tickets("?wait=1").json()["locks"][0]["state"] == "waiting"
    assert cluster[1].state()["applied_index"] == index


def test_the_order_outlasts_a_snapshot_and_a_new_leader(new_cluster, name):
    cluster = new_cluster(flags=["--snapshot-threshold", "8"]).start().wait_ready()
    nodes = [Node(cluster[1]) for _ in range(3)]
    for node in nodes:
        node.acquire(name)
    for process_id in range(40):
        entry(cluster[1], "other", "PUT", {"node_id": 1, "process_id": process_id})
    eventually("a snapshot", lambda: cluster[1].metric("callsign_snapshots_taken_total") > 0)
    for replica in cluster:
        replica.kill()
    cluster.start().wait_ready()
    nodes[0].release(name)
    assert queue(cluster[2], name) == [(nodes[1].id, "held"), (nodes[2].id, "waiting")]
    cluster.wait_same()


def test_a_restore_takes_all_locks_away_and_brings_none_back(cluster, name):
    kept, waiter, released = (Node(cluster[1]) for _ in range(3))
    kept.acquire(name)
    waiter.acquire(name)
    released.acquire("released")
    backup = cluster[1].ask("GET", "/api/snapshot").body
    released.release("released")
    forgotten = Node(cluster[1])
    forgotten.acquire("later")
    assert cluster[2].ask("PUT", "/api/snapshot?replace=true", backup).json()["names"] == 0
    assert queue(cluster[3], name) == [(kept.id, "lost"), (waiter.id, "waiting")]
    assert queue(cluster[3], "later") == [(forgotten.id, "expiring")]
    assert forgotten.release("later")
    assert kept.release(name)
    assert waiter.wait(name)["state"] == "held"
    cluster.wait_same()


def test_the_limit_of_a_token_refuses_acquires_but_no_release(new_cluster, folder):
    admin = new_token(folder / "tokens", "admin", "admin")
    limited = bearer(new_token(folder / "tokens", "limited", "write", "env=1", "names=1"))
    cluster = new_cluster(1, flags=["--tokens", str(folder / "tokens")])
    cluster[1].access = api.Access(token=admin)
    node = Node(cluster.start().wait_ready()[1])
    node.acquire("a")
    node.acquire("b")
    items = {"node_id": node.id, "release": [{"name": "a", "process_id": 1}],
             "acquire": [{"name": name, "process_id": 1} for name in "bc"]}
    results = node.ask("POST", "/api/locks", items, limited).json()
    assert results["release"] == [{"released": True}]
    assert [r.get("code", r["state"]) for r in results["acquire"]] == ["held", "too_many_names"]


def test_a_revocation_ends_the_wait_for_news(new_cluster, folder, threads):
    path = folder / "tokens"
    admin = new_token(path, "admin", "admin")
    without = path.read_text()
    revoked = bearer(new_token(path, "revoked", "write", "leases"))
    cluster = new_cluster(1, flags=["--tokens", str(path)])
    cluster[1].access = api.Access(token=admin)
    node = Node(cluster.start().wait_ready()[1])
    poll = threads.submit(node.ask, "GET", f"/api/nodes/{node.id}/locks?wait=30", None, revoked)
    eventually("it waits", lambda: cluster[1].metric("callsign_requests_waiting") > 1)
    path.write_text(without)
    cluster[1].signal(signal.SIGHUP)
    assert poll.result().code == "unauthorized"
