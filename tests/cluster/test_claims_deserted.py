"""Claims of clients that have disconnected: the next client that waits gets the claim soon."""

import json
import socket
import struct
import threading
import time

import pytest

import api
from cluster import eventually
from test_claims import open_claims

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


def test_a_client_that_leaves_while_it_gets_the_claim(cluster, name):
    """The next client gets the claim, unless the first one may have read that it has the claim."""
    told = 0
    for turn in range(60):
        # The client that left before may still have its ticket for a moment.
        first = claim(cluster[1], name, wait=20)
        assert first.status == 201, f"turn {turn}: {first}"
        left, live = wait_in_order(cluster[1], [lambda: Waiting(cluster[2], name),
                                               lambda: Waiting(cluster[3], name)])
        end = threading.Thread(target=abort, args=(cluster[1], first))
        end.start()
        time.sleep(turn % 20 / 2500)
        answer = left.leave()
        end.join()
        if answer is not None:
            told += 1
            abort(cluster[1], answer)
        answer = live.answer()
        assert answer.status == 201, f"turn {turn}"
        abort(cluster[3], answer)
    print(f"{told} of 60 were told before they left")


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
