"""Claims of clients that have disconnected: the next client that waits gets the claim soon."""

import collections
import json
import select
import socket
import struct
import threading
import time

import pytest

import api
from cluster import eventually
from helpers.claims import open_claims

TTL_MS = 60000  # a claim blocks its name for this long unless the next client gets it
SOON_S = 15  # much sooner than that; on an idle machine it takes milliseconds
TCP_REPAIR = 19


class Waiting:
    """A claim that waits, on a plain socket."""

    def __init__(self, replica, name, key=None, wait=30):
        body = json.dumps({"name": name, "node_id": 1, "ttl_ms": TTL_MS}).encode()
        head = (f"POST /api/claims?wait={wait} HTTP/1.1\r\nHost: localhost\r\n"
                f"Content-Length: {len(body)}\r\n")
        if key is not None:
            head += f"Idempotency-Key: {key}\r\n"
        self.sock = replica.access.socket(replica.http_port, wait + 10)
        self.sock.sendall(replica.access.sign(head.encode() + b"\r\n" + body))

    def answer(self, timeout=SOON_S):
        self.sock.settimeout(timeout)
        with self.sock.makefile("rb") as stream:
            return api.read_answer(stream)

    def is_answered(self):
        return bool(select.select([self.sock], [], [], 0)[0])

    def close(self):
        self.sock.close()

    def reset(self):
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.sock.close()

    def leave(self):
        """Closes the connection. Returns the answer if it arrived before."""
        self.sock.shutdown(socket.SHUT_RDWR)
        try:
            return self.answer()
        except ConnectionResetError:
            return None

    def half_close_and_close(self):
        self.sock.shutdown(socket.SHUT_WR)
        time.sleep(0.3)  # the replica has noticed this, and that the client is still connected
        self.sock.close()

    def vanish(self):
        """Disappears without closing the connection, like a machine that lost its power."""
        try:
            self.sock.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR, 1)
        except PermissionError:
            pytest.skip("needs CAP_NET_ADMIN")
        self.sock.close()


def claim(replica, name, wait=0):
    return replica.ask("POST", f"/api/claims?wait={wait}",
                       {"name": name, "node_id": 1, "ttl_ms": TTL_MS})


def abort(replica, claimed):
    answer = replica.ask("POST", f"/api/claims/{claimed.json()['claim_id']}/abort")
    assert answer.status == 200, answer


def wait_in_order(replica, waiters):
    """Creates the waiters one after the other, each when the one before has its ticket. Another
    client must have the claim, and there must be no other tickets."""
    made = []
    for make in waiters:
        eventually("no other ticket", lambda: open_claims(replica) == 1 + len(made))
        made.append(make())
    eventually("its ticket", lambda: open_claims(replica) == 1 + len(made))
    return made


LEAVES = ["close", "reset", "half_close_and_close", "vanish"]


@pytest.mark.parametrize("how", LEAVES)
def test_a_client_that_left_gets_no_claim(cluster, name, how):
    replica, other = cluster.leader(), cluster.followers()[0]
    first = claim(replica, name)
    assert first.status == 201
    left, live = wait_in_order(replica, [lambda: Waiting(other, name),
                                         lambda: Waiting(replica, name)])
    getattr(left, how)()
    if how == "vanish":
        eventually("it is noticed", lambda: open_claims(replica) == 2)
    abort(replica, first)
    answer = live.answer()
    assert answer.status == 201
    abort(replica, answer)


def catch_up(replica):
    """Without a read, a follower of an idle cluster learns of a commit with the next heartbeat."""
    assert replica.ask("GET", "/api/registry/absent").status == 404


def abort_and_announce(leader, claimed, replica):
    abort(leader, claimed)
    catch_up(replica)


def claims_granted(replica):
    """The responses with status 2xx that the replica has written for claims."""
    name = 'callsign_http_requests_total{route="/api/claims",method="POST",status="2xx"}'
    with replica.api() as a:
        try:
            return a.metric(name)
        except KeyError:
            return 0  # the route was not used yet


def test_a_client_that_leaves_while_it_gets_the_claim(cluster, name):
    """Exactly one of two clients is granted the claim. A 201 can cross the disconnect, so that its
    client never reads it. The replica cannot know that, and the claim stays with that client."""
    leader, (follower, other) = cluster.leader(), cluster.followers()
    outcomes = collections.Counter()
    delay_s = {leader: 0.002, follower: 0.002}
    for turn, replica in enumerate([leader, follower] * 20):
        one = f"{name}/{turn}"
        first = claim(leader, one)
        left, live = wait_in_order(leader, [lambda: Waiting(replica, one),
                                            lambda: Waiting(other, one)])
        before = claims_granted(replica)
        end = threading.Thread(target=abort_and_announce, args=(leader, first, replica))
        end.start()
        time.sleep(delay_s[replica])
        told = left.leave()
        end.join()
        # The next client leaves closer to the moment of the response.
        delay_s[replica] *= 1.2 if told is None else 0.8

        def is_granted():
            catch_up(other)
            return live.is_answered() or claims_granted(replica) > before
        eventually("one is granted the claim", is_granted, SOON_S)
        if live.is_answered():
            outcome, status = "passed on", 201
        elif told is not None:
            outcome, status = "told", 201
            abort(leader, told)
        else:
            outcome, status = "crossed", 200
            with leader.api() as a:
                assert a.put(one, 1, 1).status == 201  # this ends all claims on the name
        catch_up(other)
        answer = live.answer()
        assert answer.status == status, f"turn {turn}: {outcome}"
        if status == 201:
            abort(other, answer)
        eventually("no ticket is left", lambda: open_claims(leader) == 0)
        granted = claims_granted(replica) - before
        assert granted == (outcome != "passed on"), f"turn {turn}: {outcome}"
        outcomes[outcome] += 1
        left.close()
        live.close()
    print(dict(outcomes))


@pytest.mark.parametrize("how", ["close", "reset"])
def test_a_client_that_leaves_while_its_replica_takes_the_claim(cluster, name, how):
    leader, follower = cluster.leader(), cluster.followers()[0]
    first = claim(leader, name)
    left, = wait_in_order(leader, [lambda: Waiting(follower, name)])
    catch_up(follower)
    # The follower sees the offer only when the leader cannot apply its `take`.
    follower.pause()
    abort(leader, first)
    with leader.api() as a:
        assert a.put(f"{name}/other", 1, 1).status == 201  # announces that the abort is committed
    leader.pause()
    follower.resume()
    eventually("the follower has seen the offer", lambda: open_claims(follower) == 1)
    getattr(left, how)()
    leader.resume()
    assert Waiting(leader, name).answer().status == 201


@pytest.mark.parametrize("how", ["close", "reset"])
@pytest.mark.parametrize("wait", [0, 30])
def test_a_client_that_leaves_before_a_free_name_is_claimed(cluster, name, wait, how):
    leader, followers = cluster.leader(), cluster.followers()
    for follower in followers:
        follower.pause()
    with leader.api() as a:
        idle = a.metric("callsign_requests_waiting")
        left = Waiting(leader, name, wait=wait)
        eventually("it waits", lambda: a.metric("callsign_requests_waiting") > idle)
    getattr(left, how)()
    for follower in followers:
        follower.resume()
    assert Waiting(leader, name).answer().status == 201


def test_a_client_that_left_over_tls(new_cluster, name):
    cluster = new_cluster(1).secure().start()
    replica = cluster.wait_ready()[1]
    first = claim(replica, name)
    left, live = wait_in_order(replica, [lambda: Waiting(replica, name)] * 2)
    left.close()
    abort(replica, first)
    assert live.answer().status == 201


def test_a_client_that_returns_keeps_its_place(cluster, name):
    """While it is away, the next client in the queue gets the claim."""
    first = claim(cluster[1], name)
    left, live = wait_in_order(cluster[1], [lambda: Waiting(cluster[2], name, key=name[-60:]),
                                           lambda: Waiting(cluster[3], name)])
    left.close()
    abort(cluster[1], first)
    served = live.answer()
    assert served.status == 201
    again = Waiting(cluster[3], name, key=name[-60:])
    later = Waiting(cluster[2], name)
    eventually("its ticket", lambda: open_claims(cluster[1]) == 3)
    abort(cluster[1], served)
    told = again.answer()
    assert (told.status, told.headers["Idempotent-Replayed"]) == (201, "true")
    abort(cluster[1], told)
    assert later.answer().status == 201


@pytest.mark.parametrize("role", ["leader", "follower"])
@pytest.mark.parametrize("how", ["kill", "pause", "terminate"])
def test_a_replica_whose_clients_wait(new_cluster, name, role, how):
    """Several clients wait at this replica. It is killed, paused or stopped before the claim is
    offered to them."""
    cluster = new_cluster().start().wait_ready()
    leader, follower = cluster.leader(), cluster.followers()[0]
    victim, other = (leader, follower) if role == "leader" else (follower, leader)
    first = claim(other, name)
    *deserted, live = wait_in_order(
        other, [lambda: Waiting(victim, name)] * 5 + [lambda: Waiting(other, name)])
    getattr(victim, how)()
    cluster.leader(among=[r for r in cluster if r is not victim])
    abort(other, first)
    served = live.answer()
    assert served.status == 201
    if how == "pause":
        victim.resume()
        abort(other, served)
        assert deserted[0].answer().status == 201


def test_a_replica_that_dies_while_it_answers(cluster, name):
    """If the client may have got the answer, the claim stays with it. Otherwise the next client
    gets it."""
    victim, other = cluster.followers()[0], cluster.leader()
    for turn in range(12):
        one = f"{name}/{turn}"
        first = claim(other, one)
        deserted, live = wait_in_order(other, [lambda: Waiting(victim, one),
                                               lambda: Waiting(other, one)])
        end = threading.Thread(target=abort, args=(other, first))
        end.start()
        time.sleep(turn % 6 / 1000)
        victim.kill()
        end.join()
        try:
            told = deserted.answer()
        except ConnectionResetError:
            told = None
        try:
            served = live.answer(2)
        except TimeoutError:
            served = None  # the claim was taken, but the client may not have got the answer
        assert told is None or served is None, f"turn {turn}: {told}, {served}"
        with other.api() as a:
            assert a.put(one, 1, 1).status == 201  # this ends all claims on the name
        victim.start()
        cluster.wait_ready()


def test_a_client_that_only_sends_no_more_is_answered(cluster, name):
    first = claim(cluster[1], name)
    spawns, finds, refused = wait_in_order(cluster[1], [
        lambda: Waiting(cluster[2], name), lambda: Waiting(cluster[2], name),
        lambda: Waiting(cluster[2], name, wait=1)])
    for waiting in spawns, finds, refused:
        waiting.sock.shutdown(socket.SHUT_WR)
    assert refused.answer().code == "name_claimed"
    abort(cluster[1], first)
    told = spawns.answer()
    assert told.status == 201 and told.json()["claim_id"]
    assert told.headers["Connection"] == "close" and told.headers["Date"]
    assert spawns.sock.recv(1) == b""
    done = cluster[1].ask("POST", f"/api/claims/{told.json()['claim_id']}/confirm",
                         {"process_id": 5})
    assert done.status == 201
    found = finds.answer()
    assert (found.status, found.json()) == (200, done.json())


def test_a_client_that_only_sends_no_more_gets_a_free_name(cluster, name):
    for replica in cluster:
        client = Waiting(replica, f"{name}/{replica.id}", wait=0)
        client.sock.shutdown(socket.SHUT_WR)
        told = client.answer()
        assert told.status == 201
        abort(replica, told)
