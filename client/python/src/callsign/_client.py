"""The client for asyncio. The blocking client runs this one in a thread."""

import asyncio
import builtins
import contextlib
import dataclasses
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from typing import Self

from . import _requests, _system, _values
from ._activity import Scope, running, stop_all
from ._background import AsyncElection, OnCandidate
from ._election import AsyncLeadership, check_options
from ._errors import Closed, ConfigError, Conflict
from ._health import OnError
from ._lock import AsyncGuard
from ._model import (
    BatchResult,
    Claim,
    Entry,
    Node,
    Op,
    Put,
    Remove,
    RemoveValue,
    Role,
    SetValue,
    Value,
    ValuePage,
)
from ._session import AsyncSession, OnLost
from ._settings import Settings
from ._sharing import Sharing
from ._target import Target
from ._tasks import Cleanup
from ._transport import Request, Transport
from ._watch import AsyncWatch


class AsyncClient:
    """A client of one cluster and one environment, for one event loop in each process.

    `endpoints` replaces CALLSIGN_ENDPOINTS; a `Settings` replaces all variables except
    CALLSIGN_FIXED_ENDPOINTS. Each request tries all replicas for up to `timeout`, and may raise
    `Refused` or `Unavailable`. A write may also raise `OutcomeUnknown`, and its outcome is unknown
    as well if it is cancelled. It may then take effect late, but never after a change that this
    client begins afterwards.

    Concurrent calls of `put` and `set_value` share requests, so different names or keys may get the
    same revision. With `separate_writes`, each one has its own.
    """

    def __init__(
        self, endpoints: str | Sequence[str] | Settings | None = None, *, env_id: int = 1,
        timeout: float = 5.0, separate_writes: bool = False,
    ) -> None:
        if not timeout > 0:
            raise ConfigError("the timeout must be positive")
        if isinstance(endpoints, Settings):
            settings = endpoints
        else:
            settings = Settings.load(endpoints)
        self._target = Target(settings)
        self._env_id, self._timeout, self._separate_writes = env_id, timeout, separate_writes
        self._scope: Scope | None = None
        self._post_log: Callable[..., None] | None = None  # set by the blocking client
        self._closed = False
        self._cleanup: Cleanup | None = None

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Ends all sessions, watches and connections.

        A leadership or lock that is still in use is lost, and is freed when its work has ended.
        """
        self._closed = True
        scope = self._scope
        if scope is None or scope.transport.inherited:
            return
        if scope.transport.loop is not asyncio._get_running_loop():
            return  # that loop has ended, or the garbage collector calls from another thread
        if not scope.closing:
            scope.closing = True
            for activity in scope.activities:
                if not activity._stopping:
                    activity._abandon()
            self._cleanup = Cleanup(self._close(scope), name="callsign.cleanup")
        assert self._cleanup is not None
        await asyncio.wait([self._cleanup])

    async def _close(self, scope: Scope) -> None:
        await stop_all(tuple(scope.activities))
        await scope.transport.close()

    async def _end_sessions(self) -> None:
        """For the exit of the interpreter. A leadership stays, because its work may continue."""
        if self._scope is not None and not self._scope.transport.inherited:
            activities = self._scope.activities
            await stop_all([a for a in activities if a._stopping or isinstance(a, AsyncSession)])

    def _open(self) -> Scope:
        if self._closed:
            raise Closed("closed", "the client is closed")
        if self._scope is None or self._scope.transport.inherited:
            transport = Transport(self._target)
            self._scope = Scope(transport, self._env_id, self._timeout, self._separate_writes,
                                self._post_log)
            self._sharing = Sharing(self._scope)
            transport.surveyor.start(self._scope)
            _system.protect_in_children(self._scope)
        if self._scope.transport.loop is not asyncio.get_running_loop():
            raise RuntimeError("the client is in use in another event loop")
        return self._scope

    async def _change[T](self, request: Request[T], ops: Sequence[Op]) -> T:
        scope = self._open()
        for op in ops:
            if isinstance(op, Put):
                scope.overtake(op.name, op.node_id, op.process_id)
            elif isinstance(op, Remove):
                scope.overtake(op.name)
        return await self._sharing.change(request, ops)

    async def put(
        self, name: str, node_id: int, process_id: int, *, if_absent: bool = False,
        if_revision: int | None = None,
    ) -> Entry:
        """Registers a name, or replaces its holder. Raises `Conflict` if a condition fails."""
        op = Put(name, node_id, process_id, if_absent=if_absent, if_revision=if_revision)
        self._open().overtake(_requests.check_name(name), node_id, process_id)
        return await self._sharing.write(op, lambda: _requests.put(self._env_id, op))

    async def get(
        self, name: str, *, addresses: bool = False, address: bool = False, wait: float = 0,
        stale: bool = False,
    ) -> Entry:
        """Looks up a name, or raises `NotFound`.

        `addresses`, or its synonym `address`, adds the address and attributes of the node. `wait`
        (up to 30) waits for the name to be registered. `stale` accepts an outdated result, and
        needs no majority.
        """
        addresses = addresses or address
        if wait == 0:
            return await self._open().lookups(stale, addresses).get(name, self._timeout)
        return await self._open().send_waiting(
            lambda rest: _requests.get(self._env_id, name, rest, stale, addresses), wait
        )

    async def remove(
        self, name: str, *, if_revision: int | None = None, if_owner: tuple[int, int] | None = None
    ) -> Entry:
        """Removes a name and returns its entry. Raises `NotFound` or `Conflict`.

        `if_owner` is (node_id, process_id).
        """
        op = Remove(name, if_revision=if_revision, if_owner=if_owner)
        return await self._change(_requests.remove(self._env_id, op), [op])

    async def list(
        self, prefix: str = "", *, addresses: bool = False, stale: bool = False,
        attributes: bool = False,
    ) -> builtins.list[Entry]:
        """Returns the names with a prefix, in byte order. Each 1000 are read at one revision.

        `attributes` adds those of the nodes, and their addresses.
        """
        entries = await self._read_pages(prefix, stale, addresses or attributes, attributes)
        if attributes or not addresses:
            return entries
        return [dataclasses.replace(entry, address=entry.address or "") for entry in entries]

    async def _read_pages(
        self, prefix: str, stale: bool, addresses: bool, attributes: bool
    ) -> builtins.list[Entry]:
        entries: builtins.list[Entry] = []
        cursor = None
        while True:
            request = _requests.page(self._env_id, prefix, cursor, stale, addresses, attributes)
            page, cursor = await self._open().send(request)
            entries += page
            if cursor is None:
                return entries

    async def get_value(self, key: str, *, stale: bool = False) -> Value:
        """Reads a value, or raises `NotFound`. Keys are separate from names."""
        return await self._open().send(_values.get(self._env_id, key, stale))

    async def set_value(
        self, key: str, data: bytes, *, if_absent: bool = False, if_revision: int | None = None
    ) -> int:
        """Stores up to 32 KiB, and returns the revision. Raises `Conflict` if a condition fails.

        A holder uses this method of its lock or leadership instead.
        """
        self._open()
        op = SetValue(_requests.check_name(key), _requests.check_data(data), if_absent=if_absent,
                      if_revision=if_revision)
        return await self._sharing.write(op, lambda: _values.change(self._env_id, op))

    async def remove_value(self, key: str, *, if_revision: int | None = None) -> None:
        """Removes a value. Raises `NotFound` or `Conflict`."""
        op = RemoveValue(key, if_revision=if_revision)
        await self._change(_values.change(self._env_id, op), [op])

    async def list_values(self, prefix: str = "", *, stale: bool = False) -> builtins.list[Value]:
        """Returns the values with a prefix. Each 1000, or each MiB, are read at one revision."""
        values: builtins.list[Value] = []
        cursor = None
        while True:
            page = await self.list_values_page(prefix, cursor=cursor, stale=stale)
            values += page.values
            cursor = page.next
            if cursor is None:
                return values

    async def list_values_page(
        self, prefix: str = "", *, cursor: str | None = None, limit: int = _requests.PAGE_ITEMS,
        keys_only: bool = False, stale: bool = False,
    ) -> ValuePage:
        """Returns up to `limit` values (1 to 1000). `cursor` is `next` of the previous page."""
        request = _values.page(self._env_id, prefix, cursor, limit=limit, keys_only=keys_only,
                               stale=stale)
        return await self._open().send(request)

    async def batch(self, ops: Iterable[Op]) -> BatchResult:
        """Applies up to 128 operations at one revision, or none: then it raises `Conflict`."""
        ops = tuple(ops)
        return await self._change(_requests.batch(self._env_id, ops), ops)

    async def node(self, node_id: int, *, stale: bool = False) -> Node | None:
        """Looks up a node. Returns None if the cluster does not know it."""
        try:
            return await self._open().send(_requests.get_node(node_id, stale))
        except Conflict as error:
            if error.code != "node_not_found":
                raise
            return None

    async def claim(
        self, name: str, node_id: int, *, ttl: float = 10.0, wait: float = 0
    ) -> Entry | Claim:
        """Returns the entry of a name, or else the exclusive right to register it.

        Raises `Conflict` if another client still has the claim after `wait` (up to 30).
        """
        self._open().overtake(_requests.check_name(name))
        return await self._open().send_waiting(
            lambda rest: _requests.claim(self._env_id, name, node_id, ttl, rest), wait
        )

    async def confirm(self, claim: Claim, process_id: int) -> Entry:
        """Registers the name of a claim. After `Conflict` the claim has ended: stop the process."""
        self._open().overtake(claim.name, process_id=process_id)
        return await self._open().send(_requests.confirm(claim, process_id))

    async def abort(self, claim: Claim) -> None:
        """Passes a claim to the next client that waits. Raises `Conflict` if it has ended."""
        await self._open().send(_requests.abort(claim))

    @contextlib.asynccontextmanager
    async def session(
        self, *, ttl: float = 10.0, address: str | None = None,
        attributes: Mapping[str, str] | None = None, on_lost: OnLost | None = None,
        on_error: OnError | None = None,
    ) -> AsyncIterator[AsyncSession]:
        """Takes a lease of `ttl` for a new node, and removes the node and its names at the end.

        `on_lost(name, error)` is called within `ttl` if another client has replaced or removed a
        name, and if the session cannot register a name again, or complete a put. It then no longer
        keeps that name. `on_error(error)` is called when it stops working, once for each cause.
        Both run in the event loop, and may be coroutine functions.
        """
        session = AsyncSession(self._open(), ttl, address, attributes, on_lost, on_error)
        async with running(session):
            yield session

    @contextlib.asynccontextmanager
    async def watch(
        self, prefix: str = "", *, name: str | None = None,
        during: AsyncLeadership | AsyncGuard | None = None, exact: bool = False,
        addresses: bool = False, outages: bool = False, values: bool = False,
    ) -> AsyncIterator[AsyncWatch]:
        """Follows the names with a prefix, until the leadership or lock `during` ends.

        `exact` or `name` selects one name instead. With `addresses`, entries have the address and
        attributes of their node, and a change of these is a "put" for each of its names. `outages`
        adds the events "disconnected" and "reconnected", and `values` the values with such keys.
        """
        watch = AsyncWatch(self._open(), prefix, name, during, exact=exact, addresses=addresses,
                           outages=outages, values=values)
        async with running(watch):
            yield watch

    @contextlib.asynccontextmanager
    async def lead(
        self, name: str, *, ttl: float = 10.0, address: str | None = None,
        wait: float | None = None, margin: float | None = None, on_error: OnError | None = None,
        reports_start: bool = False, role: Role | None = None,
    ) -> AsyncIterator[AsyncLeadership]:
        """Waits until this candidate is elected, and resigns at the end.

        When the leadership ends, the body is cancelled and `LeadershipLost` is raised. That
        happens `margin` (by default ttl / 10) before the lease can expire, which is the time that
        the body has to stop. After a crash, the name has no leader for `ttl`. An outage prolongs
        the campaign; TimeoutError is raised after `wait`, and 0 tries once. `on_error` is as for a
        session.

        With `reports_start`, the leader counts as starting until it calls `report_start()`, and
        `callsign move` waits for that.

        With `role="job"`, `callsign drain` waits for the work instead of ending the leadership.
        With `role="service"`, the name reads `down` in `callsign ps` while it has no leader.
        """
        leadership = AsyncLeadership(
            self._open(), name, ttl, address, wait, margin, on_error, reports_start, role
        )
        async with _leading(leadership), leadership._limit():
            yield leadership

    def elect(
        self, name: str, *, on_elected: Callable[[AsyncLeadership], object] | None = None,
        on_ended: Callable[[AsyncLeadership], object] | None = None, ttl: float = 10.0,
        address: str | None = None, margin: float | None = None, on_error: OnError | None = None,
        reports_start: bool = False, role: Role | None = None,
    ) -> AsyncElection:
        """Campaigns in the background, also after each loss, until it resigns or the client closes.

        `on_elected(leadership)` may start the work and return, or be a coroutine function that
        works until it is cancelled. When it has returned and the leadership is over for any
        reason, `on_ended(leadership)` must stop the work, and may also be a coroutine function.
        Only then is the name freed. If `on_elected` raises, the candidate steps down. The rest is
        as for `lead`.
        """
        check_options(name, ttl, margin, role)
        self._open()  # raises if the client is closed

        def lead(
            on_candidate: OnCandidate,
        ) -> contextlib.AbstractAsyncContextManager[AsyncLeadership]:
            leadership = AsyncLeadership(
                self._open(), name, ttl, address, None, margin, on_error, reports_start, role
            )
            return _leading(on_candidate(leadership))

        return AsyncElection(name, lead, on_elected, on_ended)


@contextlib.asynccontextmanager
async def _leading(leadership: AsyncLeadership) -> AsyncIterator[AsyncLeadership]:
    try:
        async with running(leadership):
            with leadership._working():
                yield leadership
    finally:
        if leadership._outlives_client and asyncio._get_running_loop():
            await asyncio.wait([Cleanup(leadership._release_late())])
