"""The locks of a session: one holder, and nothing stays held by mistake."""

import asyncio
import dataclasses
import gc
import itertools
import os
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import (
    LIMIT,
    command,
    end_lease,
    has_locks,
    holder,
    http_json,
    tickets_on,
    until,
)

from callsign import Client, Closed, Conflict, LockLost, Refused, Unavailable
from callsign._tickets import Tickets
from callsign._transport import Transport


@pytest.fixture
def session(client):
    with client.session(ttl=600) as session:
        yield session


@pytest.fixture
def other(client):
    with client.session(ttl=600) as session:
        yield session


@pytest.fixture
def states(shared, env_id):
    return lambda name="a": [ticket["state"] for ticket in tickets_on(shared, name, env_id)]


@pytest.fixture
def pool():
    with ThreadPoolExecutor(8) as pool:
        yield pool


@pytest.fixture
def no_news(monkeypatch):
    """Leaves only the heartbeats to tell what has happened."""
    monkeypatch.setattr(Tickets, "_follow_news", lambda _: asyncio.Event().wait())


def lock_once(session, name="a"):
    with session.lock(name, LIMIT) as lock:
        return lock.token


def test_lock_is_a_name_with_a_rising_token(client, session):
    with session.lock("a") as first:
        entry = client.get("a")
        assert (entry.node_id, entry.revision) == (session.node_id, first.token)
        assert first.name == "a" and 0 < first.time_left <= 540 and not first.wait_lost(0.01)
    assert not first.held and first.wait_lost() and holder(client, "a") is None
    second = session.try_lock("a", margin=200)
    first.release()
    assert second.token > first.token and 0 < second.time_left <= 400
    assert client.get("a").process_id != entry.process_id
    second.release()
    assert holder(client, "a") is None


def test_taken_name_is_refused_and_leaves_no_ticket(session, other, states):
    with session.lock("a") as lock:
        for candidate in session, other:
            with pytest.raises(Conflict) as raised:
                candidate.try_lock("a")
            assert (raised.value.code, raised.value.current.revision) == ("name_taken", lock.token)
            for wait in 0, 0.1:
                with pytest.raises(TimeoutError):
                    candidate.lock("a", wait)
        until(lambda: states() == ["held"])
    with other.lock("a", wait=0) as lock:
        assert lock.held


def test_bad_arguments(session):
    with pytest.raises(Refused, match="bad_name"):
        session.lock("")
    with pytest.raises(ValueError):
        session.lock("a", margin=201)
    with pytest.raises(TypeError):
        session.lock_all("ab")
    with pytest.raises(ValueError):
        session.lock_all([])


def test_lock_serves_one_block(session, states, pool):
    def enter():
        with guard:
            pytest.fail("the block has begun")

    with session.lock("a") as guard:
        with pytest.raises(RuntimeError):
            enter()
        assert isinstance(pool.submit(enter).exception(LIMIT), RuntimeError)
        assert guard.cause is None and states() == ["held"]
    with pytest.raises(LockLost) as raised:
        enter()
    assert raised.value.cause == "released"


def test_lost_lock_is_released_instead_of_entered(client, session, states):
    lock = session.lock("a")
    client.remove("a")
    assert lock.wait_lost(LIMIT)
    with pytest.raises(LockLost, match="removed"), lock:
        pytest.fail("the block has begun")
    assert lock.cause == "removed" and states() == []


def test_interrupt_at_any_point_of_a_release(session, states):
    def interrupt(frame, event, _):
        """Signal handlers run at these events. Nothing can guard the entry of the first call."""
        nonlocal left
        if frame.f_globals["__name__"] == "_weakrefset":  # a finalizer
            return
        if event in ("call", "c_return") and frame.f_code.co_name != "__exit__":
            left -= 1
            if left == 0:
                raise KeyboardInterrupt

    gc.disable()  # an exception in a finalizer would only be printed
    try:
        for point in itertools.count(1):
            left = point
            try:
                with session.lock("a", LIMIT) as lock:
                    sys.setprofile(interrupt)
                sys.setprofile(None)
                break
            except KeyboardInterrupt:
                assert not lock.held
    finally:
        gc.enable()
    assert point > 10 and states() == []


@pytest.mark.parametrize("wait", [0, 0.3])
def test_lock_all_gets_all_or_none(client, session, other, states, wait):
    names = ["c", "a", "b", "a"]
    with other.lock("b"):
        with pytest.raises(TimeoutError):
            session.lock_all(names, wait)
        lock_once(session, "after the releases")
        assert [states(name) for name in "abc"] == [[], ["held"], []]
    with session.lock_all(names, wait=0) as locks:
        assert locks.tokens == {name: client.get(name).revision for name in "abc"}
        client.remove("b")
        assert locks.wait_lost(LIMIT) and states("c") == ["held"]
    assert locks.cause == "removed" and not any(map(states, names))


def test_lock_all_waits_without_later_names_and_repairs_a_loss(client, session, other, states,
                                                               pool):
    with other.lock("b"):
        waiter = pool.submit(session.lock_all, ["c", "b", "a"])
        until(lambda: states("b") == ["held", "waiting"])
        assert states("c") == []
        removed = client.remove("a")
        until(lambda: states() == ["held"])
    with waiter.result(LIMIT) as locks:
        assert locks.tokens["a"] > removed.revision


def test_lock_all_in_any_order_does_not_deadlock(session, other, pool):
    inside = threading.Lock()

    def work(caller, names):
        for _ in range(5):
            with caller.lock_all(names, LIMIT):
                assert inside.acquire(blocking=False)
                caller.put("step")
                inside.release()

    list(pool.map(work, [session, other] * 3, itertools.permutations("abc", 2)))


def test_close_ends_a_partial_lock_all(client, other, states, pool):
    with other.lock("b"):
        with client.session(ttl=600) as session:
            waiter = pool.submit(session.lock_all, ["a", "b"])
            until(lambda: states("b") == ["held", "waiting"])
        assert isinstance(waiter.exception(LIMIT), Closed)
        until(lambda: states() == [] and states("b") == ["held"])


def test_close_leaves_the_lock_of_another_client(shared, env_id, client, states):
    with client.session(ttl=600) as session:
        item = {"env_id": env_id, "name": "foreign", "process_id": 7}
        http_json(shared, "/api/locks", {"node_id": session.node_id, "acquire": [item]})
        own = session.lock("a")
        client.remove("a")
        assert own.wait_lost(LIMIT)  # so the poll has listed both
    own.release()
    assert states() == [] and states("foreign") == ["held"]


def test_waiters_are_served_in_order(session, other, states, pool):
    waiters = []
    with session.lock("a"):
        for candidate in other, session, other:
            waiters.append(pool.submit(lock_once, candidate))
            until(lambda: len(states()) == 1 + len(waiters))
    tokens = [waiter.result(LIMIT) for waiter in waiters]
    assert tokens == sorted(tokens)


@pytest.mark.parametrize("fault", ["remove", "replace"])
def test_successor_awaits_the_release_of_a_lost_lock(client, session, other, states, pool, fault):
    with session.lock("a") as lock, session.lock("b") as kept:
        with client.watch("w/", during=lock) as watch:
            watch.next(LIMIT)
            if fault == "replace":
                client.put("a", 1, 1)
            client.remove("a")
            assert watch.next(LIMIT) is None
        assert lock.wait_lost(LIMIT) and kept.held
        with pytest.raises(Conflict, match="name_claimed"):
            other.try_lock("a")
        successor = pool.submit(lock_once, other)
        until(lambda: states() == ["lost", "waiting"])
    assert successor.result(LIMIT) > lock.token


def test_heartbeats_find_grants_and_losses_and_prove_the_rest(client, other, states, pool, no_news):
    with client.session(ttl=3) as session, session.lock("kept") as kept:
        with other.lock("a"):
            waiter = pool.submit(session.lock, "a")
            until(lambda: states() == ["held", "waiting"])
        with waiter.result(LIMIT) as lock:
            client.remove("a")
            assert lock.wait_lost(LIMIT)
            assert not kept.wait_lost(3)


def test_lock_that_the_cluster_does_not_know_is_lost(shared, env_id, client, no_news):
    with client.session(ttl=3) as session, session.lock("a") as lock, session.lock("b") as kept:
        item = {"env_id": env_id, "name": "a", "process_id": client.get("a").process_id}
        http_json(shared, "/api/locks", {"node_id": session.node_id, "release": [item]})
        assert lock.wait_lost(LIMIT) and kept.held


def test_unanswered_release_hides_no_missing_lock(shared, env_id, monkeypatch):
    send = Transport.send

    async def withhold_releases(transport, request, timeout):
        if request.body and request.body.get("release"):
            await asyncio.Event().wait()
        return await send(transport, request, timeout)

    async def main():
        async with (shared.async_client(env_id=env_id, timeout=LIMIT) as client,
                    client.session(ttl=6) as session):
            missing, released = await asyncio.gather(session.lock("a"), session.lock("b"))
            assert missing.token == released.token
            item = {"env_id": env_id, "name": "a", "process_id": (await client.get("a")).process_id}
            with monkeypatch.context() as patch:
                patch.setattr(Transport, "send", withhold_releases)
                release = asyncio.create_task(released.release())
                http_json(shared, "/api/locks", {"node_id": session.node_id, "release": [item]})
                assert await missing.wait_lost(LIMIT) and missing.cause == "removed"
        await asyncio.gather(release, missing.release())

    asyncio.run(main())


def test_late_copy_of_an_acquire_is_released(shared, env_id, client):
    with client.session(ttl=3) as session:
        with session.lock("a"):
            item = {"env_id": env_id, "name": "a", "process_id": client.get("a").process_id}
        late = http_json(shared, "/api/locks", {"node_id": session.node_id, "acquire": [item]})
        assert late["acquire"][0]["state"] == "held"
        until(lambda: holder(client, "a") is None)


def test_end_of_the_lease_ends_locks_and_requeues_waiters(shared, client, session, other, states,
                                                          pool):
    with other.lock("a"), session.lock("b") as lock:
        waiter, incarnation = pool.submit(lock_once, session), session.incarnation
        until(lambda: states() == ["held", "waiting"])
        end_lease(shared, session.node_id)
        assert lock.wait_lost(LIMIT)
        until(lambda: session.incarnation > incarnation and states() == ["held", "waiting"])
        assert not lock.held and holder(client, "b") is None
    assert waiter.result(LIMIT)


def test_lock_ends_before_its_lease(shared, client, other, pool):
    def succeed():
        with other.lock("a", LIMIT):
            return first.held

    with client.session(ttl=2) as session, session.lock("a") as first:
        overlap = pool.submit(succeed)
        shared.expire(session.node_id)
        assert overlap.result(LIMIT) is False


def test_grant_without_recent_proof_waits_for_a_heartbeat(client, session, other, states, pool,
                                                          monkeypatch):
    withheld, reached, send = threading.Event(), threading.Event(), Transport.send

    async def withhold_heartbeats(transport, request, timeout):
        while request.path.endswith("/heartbeat") and withheld.is_set():
            reached.set()
            await asyncio.sleep(0.02)
        return await send(transport, request, timeout)

    monkeypatch.setattr(Transport, "send", withhold_heartbeats)
    withheld.set()
    with other.lock("a"):
        waiter = pool.submit(session.lock, "a")
        until(lambda: states() == ["held", "waiting"])
        [ticket] = session._core._tickets._tickets.values()
        ticket.deadline -= 301  # as after half of the ttl without heartbeats
    assert reached.wait(LIMIT) and states() == ["held"] and not waiter.done()
    withheld.clear()
    with waiter.result(LIMIT) as lock:
        assert lock.time_left > 300


def test_lock_waits_for_a_claim(client, session, pool):
    claim = client.claim("a", 1, ttl=600)
    waiter = pool.submit(lock_once, session)
    with pytest.raises(Conflict, match="name_claimed"):
        session.try_lock("a")
    client.abort(claim)
    assert waiter.result(LIMIT)


def test_first_lock_publishes_host_and_pid_if_they_fit(client):
    with client.session(attributes={"zone": "a"}) as session:
        assert client.node(session.node_id).attributes == {"zone": "a"}
        lock_once(session)
        assert client.node(session.node_id).attributes["callsign.pid"] == str(os.getpid())
        session.set_attributes({"zone": "b"})
        assert set(client.node(session.node_id).attributes) == {"zone", "callsign.host",
                                                                "callsign.pid"}
        # The second leaves 32 bytes, and the shortest host name and pid need 33.
        for full in dict.fromkeys("abcdefghijklmno", ""), dict.fromkeys("abcd", "x" * 244):
            session.set_attributes(full)
            assert client.node(session.node_id).attributes == full


@pytest.mark.parametrize("closed", ["session", "client"])
def test_close_keeps_the_node_until_all_work_has_ended(shared, env_id, client, other, states, pool,
                                                       closed):
    with other.lock("taken"), shared.client(env_id=env_id, timeout=LIMIT) as own:
        with own.session(ttl=600) as session:
            first, last = session.lock("a"), session.lock("b")
            waiter = pool.submit(session.lock, "taken")
            until(lambda: states("taken") == ["held", "waiting"])
            if closed == "client":
                own.close()
        assert isinstance(waiter.exception(LIMIT), Closed) and states("taken") == ["held"]
        assert not first.held and last.wait_lost() and last.cause == "closed"
        with pytest.raises(Closed):
            session.lock("c")
        first.release()
        assert client.get("b").revision == last.token
        last.release()
        assert client.node(session.node_id).state == "down"


def test_thousands_of_locks_share_their_requests(shared, env_id, monkeypatch):
    sent, send = [], Transport.send

    async def count(transport, request, timeout):
        sent.append(request.path)
        return await send(transport, request, timeout)

    async def main():
        async with (shared.async_client(env_id=env_id, timeout=LIMIT) as client,
                    client.session(ttl=600) as first, client.session(ttl=600) as standby):
            names = [f"shard/{i}" for i in range(2000)]
            locks = await asyncio.gather(*map(first.lock, names))
            waiting = asyncio.gather(*map(standby.lock, names))
            await asyncio.gather(*(lock.release() for lock in locks))
            locks = await waiting
            assert [e.revision for e in await client.list()] == [
                lock.token for lock in sorted(locks, key=lambda lock: lock.name)]
            await standby._tickets._check_list()  # a list of several pages misses none of them
            assert all(lock.held for lock in locks)
            await asyncio.gather(*(lock.release() for lock in locks))
            assert await client.list() == []

    monkeypatch.setattr(Transport, "send", count)
    asyncio.run(main())
    assert sent.count("/api/locks") < 80 and len(sent) < 200


def test_longest_names_fit_into_requests(shared, env_id):
    async def main():
        async with (shared.async_client(env_id=env_id, timeout=LIMIT) as client,
                    client.session(ttl=600) as session):
            locks = await asyncio.gather(*(session.lock(f"{i:4}" + "é" * 510) for i in range(130)))
            await asyncio.gather(*(lock.release() for lock in locks))

    asyncio.run(main())


def test_full_queue_refuses_a_lock_and_delays_a_candidate(shared, env_id):
    async def main():
        async with (shared.async_client(env_id=env_id, timeout=LIMIT) as client,
                    client.session(ttl=600) as session):
            lock = await session.lock("a")
            waiters = [asyncio.create_task(session.lock("a")) for _ in range(1000)]
            [refused], _ = await asyncio.wait(waiters, return_when=asyncio.FIRST_COMPLETED)
            assert refused.exception().code == "too_many_locks"
            async with client.elect("a") as election:
                while not (election._leadership and election._leadership._candidate.obstacle):
                    await asyncio.sleep(0.02)
                assert election.error is None
                for waiter in waiters:
                    waiter.cancel()
                await asyncio.wait(waiters)
                await lock.release()
                while not election.leading:
                    await asyncio.sleep(0.02)

    asyncio.run(main())


@pytest.mark.callsign_sandbox(replicas=1, secure=True)
def test_revoked_token_ends_a_wait(sandbox, own_client, tmp_path, pool):
    token = subprocess.check_output(command("token", "create", "app", "write"), text=True)
    (tmp_path / "token").write_text(token)
    settings = dataclasses.replace(sandbox.settings, token_file=tmp_path / "token")
    with Client(settings, timeout=LIMIT) as client, client.session(ttl=2) as session:
        with session.lock("a") as lock:
            waiter = pool.submit(session.lock, "a")
            until(lambda: any(t.state == "waiting"
                              for t in session._core._tickets._tickets.copy().values()))
            subprocess.run(command("token", "revoke", "app"), check=True, capture_output=True)
            assert lock.wait_lost(LIMIT)
            assert waiter.exception(LIMIT).code == "unauthorized"


@pytest.mark.callsign_sandbox(replicas=1)
def test_restore_takes_locks_away_and_delays_waiters(sandbox, own_client, tmp_path, pool):
    with own_client.session(ttl=600) as first:
        subprocess.run(command("snapshot", "save", tmp_path / "backup"), check=True)
        with own_client.session(ttl=2) as second:
            with first.lock("a") as lock:
                waiter = pool.submit(lock_once, second)
                until(lambda: len(tickets_on(sandbox, "a")) == 2)
                restored = time.monotonic()
                subprocess.run(command("snapshot", "restore", tmp_path / "backup", "--replace"),
                               check=True)
                assert lock.wait_lost(LIMIT) and not waiter.done()
            assert waiter.result(LIMIT) > lock.token
            assert time.monotonic() - restored >= 2


@pytest.mark.callsign_sandbox(replicas=1)
def test_release_ends_a_ticket_of_an_earlier_incarnation(sandbox, own_client, tmp_path):
    subprocess.run(command("snapshot", "save", tmp_path / "backup"), check=True)
    with own_client.session(ttl=600) as session:
        with session.lock("a") as lock:
            late = session.lock("b")
            incarnation = session.incarnation
            subprocess.run(command("snapshot", "restore", tmp_path / "backup", "--replace"),
                           check=True)
            until(lambda: session.incarnation != incarnation)
            assert not lock.held and tickets_on(sandbox, "a")[0]["state"] == "expiring"
        assert tickets_on(sandbox, "a") == []
    assert tickets_on(sandbox, "b")[0]["state"] == "expiring"
    late.release()
    assert tickets_on(sandbox, "b") == []


@pytest.mark.callsign_sandbox(replicas=1)
def test_outage_delays_waits_and_releases(sandbox, pool):
    with sandbox.client(timeout=2) as client, client.session(ttl=600) as session:
        with session.lock("a") as lock:
            sandbox.kill(1)
            with pytest.raises(Unavailable):
                session.try_lock("b")
            waiter = pool.submit(lock_once, session)
        assert session.error and not waiter.done()
        sandbox.restart(1)
        assert waiter.result(LIMIT) > lock.token
        until(lambda: session.error is None and client.list() == [])


def test_locks_and_waiters_outlast_a_change_of_leader(sandbox, own_client, pool):
    with own_client.session(ttl=600) as session:
        with session.lock("a") as lock:
            waiter = pool.submit(lock_once, session)
            until(lambda: len(tickets_on(sandbox, "a")) == 2)
            sandbox.kill("leader")
            assert lock_once(session, "b") and lock.held
        assert waiter.result(LIMIT) > lock.token


def test_only_a_session_that_waits_has_short_polls(client, pool, monkeypatch):
    send, waits = Transport.send, []

    async def record(transport, request, timeout):
        if request.wait:
            waits.append(request.wait)
        return await send(transport, request, timeout)

    monkeypatch.setattr(Transport, "send", record)
    with client.session(ttl=600) as session:
        with session.lock("a"):
            assert set(until(lambda: waits)) == {5}
            waiter = pool.submit(lock_once, session)
            until(lambda: waits[-1] == 3)
        waiter.result(LIMIT)
        until(lambda: waits[-1] == 5)


@pytest.mark.callsign_sandbox(replicas=1)
def test_lost_lock_is_released_after_a_long_silence(sandbox):
    with sandbox.client(timeout=1) as client, client.session(ttl=4) as session:
        with session.lock("a") as lock:
            sandbox.pause(1)
            assert lock.wait_lost(LIMIT)
        sandbox.kill(1)  # with the requests that its kernel has accepted
        sandbox.restart(1)
        until(lambda: has_locks(sandbox) and tickets_on(sandbox, "a") == [])
