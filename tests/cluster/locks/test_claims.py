"""Claims on real daemons, through every replica: one client starts the process, the others find it.

CALLSIGN_CLAIM_ROUNDS is the number of rounds of the race (default 4).
"""

import os
import threading
import time

import pytest

import api
import writers
from cluster import eventually
from helpers.claims import TTL_MS, Claimant, claim, end, open_claims

ROUNDS = int(os.environ.get("CALLSIGN_CLAIM_ROUNDS", "4"))


class Waiter(threading.Thread):
    """A claim that waits in a separate thread."""

    def __init__(self, *args, **more):
        super().__init__()
        self.args, self.more = args, more
        self.answer = None
        self.start()

    def run(self):
        self.answer = claim(*self.args, **self.more)

    def result(self):
        self.join(40)
        return self.answer


def test_get_or_spawn(shared, replica, name):
    mine = claim(replica, name, 3)
    assert mine.status == 201, mine
    assert TTL_MS / 2 < mine.json()["expires_in_ms"] <= TTL_MS  # less after a slow answer
    for other in shared:
        refused = claim(other, name, 4)
        assert (refused.status, refused.code) == (409, "name_claimed")
        absent = other.ask("PUT", f"/api/registry/{api.quote(name)}",
                           {"node_id": 1, "process_id": 1}, {"If-None-Match": "*"})
        assert (absent.status, absent.code) == (412, "name_claimed")
        assert other.ask("GET", f"/api/registry/{api.quote(name)}").status == 404
    done = end(replica, mine, "confirm", 42)
    assert done.status == 201
    entry = done.json()
    assert (entry["name"], entry["node_id"], entry["process_id"]) == (name, 3, 42)
    for other in shared:
        found = claim(other, name, 4)
        assert found.status == 200 and found.json() == entry
    again = end(replica, mine, "confirm", 42)
    assert (again.status, again.code) == (404, "claim_not_found")
    assert end(replica, mine, "abort").status == 404


def test_the_key_of_a_claim(shared, replica, name):
    headers = {"Idempotency-Key": name[-60:]}
    mine = claim(replica, name, headers=headers)
    for other in shared:
        again = claim(other, name, headers=headers)
        assert (again.status, again.json()["claim_id"]) == (201, mine.json()["claim_id"])
        assert again.headers["Idempotent-Replayed"] == "true"
    confirm = {"Idempotency-Key": "c" + name[-59:]}
    done = end(replica, mine, "confirm", 1, confirm)
    for other in shared:
        assert end(other, mine, "confirm", 1, confirm).body == done.body


def test_the_key_of_a_claim_that_waited(cluster, name):
    """The key belongs to the ticket: a repeated claim gets the present state of its ticket."""
    leader = cluster.leader()
    late, served = ({"Idempotency-Key": f"{i}{name[-59:]}"} for i in range(2))
    first = claim(leader, name)
    assert claim(leader, name, wait=1, headers=late).status == 409
    eventually("it is withdrawn", lambda: open_claims(leader) == 1)
    waiter = Waiter(cluster.followers()[0], name, wait=20, headers=served)
    eventually("its ticket", lambda: open_claims(leader) == 2)
    assert end(leader, first, "abort").status == 200
    held = waiter.result()
    assert held.status == 201
    for other in cluster:
        again = claim(other, name, wait=20, headers=served)
        assert (again.status, again.json()["claim_id"]) == (201, held.json()["claim_id"])
    done = end(leader, held, "confirm")
    for other in cluster:
        again = claim(other, name, wait=20, headers=served)
        assert (again.status, again.body) == (200, done.body)
    assert leader.ask("DELETE", f"/api/registry/{api.quote(name)}").status == 200
    for headers in late, served:
        assert claim(leader, name, wait=20, headers=headers).code == "name_claimed"
    assert claim(leader, name).status == 201


def test_claims_continue_after_a_restore(cluster):
    """If the backup has the name, its claims end and the waiting clients get the entry. Claims on
    other names continue."""
    one = cluster[1]
    assert one.ask("PUT", "/api/registry/back", {"node_id": 9, "process_id": 9}).status == 201
    backup = one.ask("GET", "/api/snapshot").body
    assert one.ask("DELETE", "/api/registry/back").status == 200
    mine = {name: claim(one, name, ttl_ms=60000) for name in ("back", "free")}
    assert [c.status for c in mine.values()] == [201, 201]
    waiters = []
    for replica in cluster:
        for name in mine:
            waiters.append((name, Waiter(replica, name, wait=30)))
            eventually("its ticket", lambda: open_claims(one) == 2 + len(waiters))
    assert one.ask("PUT", "/api/snapshot?replace=true", backup).status == 200
    for name, waiter in waiters:
        if name == "back":
            answer = waiter.result()
            assert (answer.status, answer.json()["process_id"]) == (200, 9)
    assert end(one, mine["back"], "confirm").code == "claim_not_found"
    assert claim(cluster[2], "free").code == "name_claimed"
    # The client with the claim starts its process, and the others get the entry.
    entry = end(cluster[3], mine["free"], "confirm", 5)
    assert entry.status == 201
    for name, waiter in waiters:
        if name == "free":
            answer = waiter.result()
            assert (answer.status, answer.body) == (200, entry.body)


def test_a_plain_put_beats_a_claim(shared, replica, name):
    mine = claim(replica, name)
    before = open_claims(shared.leader())
    waiter = Waiter(shared[2], name, wait=20)
    eventually("its ticket", lambda: open_claims(shared.leader()) == before + 1)
    with replica.api() as a:
        put = a.put(name, 5, 5)
    assert put.status == 201
    assert waiter.result().status == 200 and waiter.answer.json() == put.json()
    assert end(replica, mine, "confirm").status == 404


@pytest.mark.smoke
def test_waiters_are_served_in_order_through_any_replica(cluster, name):
    def are_served_in_order():
        """Returns False if a client was passed over. This is correct if its replica did not answer
        for half a second."""
        one = f"{name}/{time.monotonic()}"
        current, turn = claim(cluster[1], one), cluster[1]
        waiters, served = [], []
        for i in range(4):
            waiters.append(Waiter(cluster[1 + i % 3], one, 10 + i, wait=30))
            eventually("its ticket", lambda: open_claims(cluster[1]) == 1 + len(waiters))
        for _ in range(3):
            assert end(turn, current, "abort").status == 200
            told = eventually("one is told", lambda: [
                w for w in waiters if w not in served and w.answer is not None])
            assert [w.answer.status for w in told] == [201]
            served += told
            current, turn = told[0].answer, told[0].args[0]
        done = end(turn, current, "confirm", 99)
        assert done.json()["node_id"] == served[-1].args[2]
        last, = (w for w in waiters if w not in served)
        assert last.result().status == 200 and last.answer.json() == done.json()
        return served == waiters[:3]
    eventually("they are served in order", are_served_in_order, 60)


def test_a_wait_ends(replica, name):
    mine = claim(replica, name)
    start = time.monotonic()
    refused = claim(replica, name, wait=1)
    assert (refused.status, refused.code) == (409, "name_claimed")
    assert 1 <= time.monotonic() - start < TTL_MS / 1000
    # The claim is not offered to a ticket that was withdrawn.
    assert end(replica, mine, "abort").status == 200
    assert claim(replica, name).status == 201


def test_a_claim_that_expires_passes_on(shared, replica, name):
    start = time.monotonic()
    mine = claim(replica, name, ttl_ms=1500)
    waiter = claim(shared[3], name, wait=20)
    assert waiter.status == 201
    assert time.monotonic() - start >= 1.5
    assert end(replica, mine, "confirm").status == 404
    assert end(replica, waiter, "confirm").status == 201


def test_claims_go_with_their_node(cluster, name):
    leader, (one, other) = cluster.leader(), cluster.followers()
    assert leader.ask("PUT", "/api/nodes/7", {"ttl_ms": 600000}).status == 200
    mine = claim(one, name, 7, ttl_ms=600000)
    same_node = Waiter(one, name, 7, wait=30)
    eventually("a ticket of the same node", lambda: open_claims(leader) == 2)
    next_one = Waiter(other, name, 8, wait=30)
    eventually("a ticket of another", lambda: open_claims(leader) == 3)
    assert leader.ask("DELETE", "/api/nodes/7").status == 200
    assert next_one.result().status == 201, "the claim passes on long before its time is over"
    refused = same_node.result()
    assert (refused.status, refused.code) == (409, "node_down")
    assert end(one, mine, "confirm").status == 404
    assert end(other, next_one.answer, "confirm").status == 201


def test_any_number_of_claims_ends_with_the_node(cluster):
    """One command ends at most 1024 claims. The leader ends the others one by one."""
    count = 1024 + 500
    leader = cluster.leader()
    assert leader.ask("PUT", "/api/nodes/7", {"ttl_ms": 600000}).status == 200
    bodies = [b'{"name":"many/%d","node_id":7,"ttl_ms":600000}' % i for i in range(count)]
    answers = writers.bulk([leader], [
        b"POST /api/claims HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s"
        % (len(body), body) for body in bodies])
    assert [answer.status for answer in answers] == [201] * count
    eventually("all are open", lambda: open_claims(leader) == count)
    assert leader.ask("DELETE", "/api/nodes/7").status == 200
    eventually("no claim is left", lambda: open_claims(leader) == 0)


@pytest.mark.parametrize("body", [
    {}, {"name": "a", "node_id": 1}, {"name": "a", "node_id": 1, "ttl_ms": 999},
    {"name": "a", "node_id": 1, "ttl_ms": 600001}, {"name": "", "node_id": 1, "ttl_ms": 1000},
    {"node_id": 1, "ttl_ms": 1000}])
def test_malformed(shared, body):
    assert shared[1].ask("POST", "/api/claims", body).status == 400


@pytest.mark.parametrize("claim_id", ["1", "1-", "x-0000000000000000", "1-000000000000000g",
                                      "99999999-0000000000000000", "0-0000000000000000"])
def test_claims_that_never_were(shared, claim_id):
    answer = shared[1].ask("POST", f"/api/claims/{claim_id}/abort")
    assert (answer.status, answer.code) == (404, "claim_not_found")


def test_a_wait_is_at_most_30_s(shared, name):
    assert claim(shared[1], name, wait=31).status == 400


def test_a_change_of_leader_ends_no_claim_early(cluster, name):
    """A new leader gives every claim its full time again, and then ends it."""
    ttl_s = 4

    def outlives():
        """Returns None if the machine was too slow: then the claims may have ended under one of the
        leaders."""
        leader, survivor = cluster.leader(), cluster.followers()[0]
        claimed = time.monotonic()
        kept, left = (claim(survivor, f"{name}/{claimed}/{i}", ttl_ms=ttl_s * 1000) for i in (1, 2))
        assert (kept.status, left.status) == (201, 201)
        time.sleep(ttl_s * 0.6)
        killed = time.monotonic()
        leader.kill()
        in_time = time.monotonic() - claimed < ttl_s
        cluster.leader()
        time.sleep(max(0, claimed + ttl_s * 1.1 - time.monotonic()))  # the first time is over
        confirmed = end(survivor, kept, "confirm")
        in_time = in_time and time.monotonic() - killed < ttl_s
        assert confirmed.status == 201 or not in_time, confirmed
        assert claim(survivor, f"{name}/{claimed}/2", wait=20).status == 201
        assert end(survivor, left, "confirm").status == 404
        leader.start()
        cluster.wait_ready()
        return in_time
    eventually("claims outlive their leader", outlives, 60)


def test_a_hundred_claimants_and_a_dead_leader(cluster, rng):
    """Exactly one of 100 clients gets the claim, although the leader is killed meanwhile."""
    for number in range(ROUNDS):
        name = f"race/{number}"
        leader = cluster.leader()
        claimants = [Claimant(cluster, name, 1 + i, rng) for i in range(100)]
        time.sleep(rng.random() * 0.3)
        leader.kill()
        leader.start()
        for claimant in claimants:
            claimant.join(60)
        errors = [c.error for c in claimants if c.error]
        assert not errors, errors[0]
        told = [c for c in claimants if c.told]
        assert len(told) == 1, f"round {number}: {len(told)} were told to spawn"
        assert {c.entry["process_id"] for c in claimants} == {told[0].node_id}
        cluster.wait_ready()
