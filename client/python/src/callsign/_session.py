"""A session: a node with a lease, its locks, and names that are registered again after a loss.

A generation is a time in which the cluster keeps the names of the node. It ends with the lease,
a restore, or a move to another cluster. Each kept name records the generation in which its
registration was sent, so one that races with the end of a generation is repeated as well.
"""

import asyncio
import contextlib
import logging
import os
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping

from . import _requests
from ._activity import Activity, Scope, race, sleep_until
from ._changes import Change, Changes
from ._errors import Closed, Conflict, Error, NotFound, OutcomeUnknown, Refused, Unavailable
from ._health import Health, OnError
from ._lock import Acquisition, AsyncGuard, AsyncLock, AsyncLockSet
from ._lock_requests import NO_LEASE
from ._model import Claim, Entry, Put, Remove
from ._name_check import Kept, NameCheck
from ._sharing import Registration, Sharing
from ._system import backoff, now, random_id
from ._tasks import Cleanup
from ._tenure import History, check_margin, send_last, send_last_late, with_identity
from ._tickets import Ticket, Tickets
from ._transport import Request

OnLost = Callable[[str, Error], object]

_HEARTBEATS = 3  # per lease TTL, before the first lock
_RETRY = 0.5
_NAMES_AT_ONCE = 32
_NODE = ""  # not a valid name; the changes of the attributes are ordered under it
_UNSENT = 0  # the generation of something that has to be sent again


class AsyncSession(Activity):
    """A node with a random id and a lease that is renewed in the background.

    Its names are removed when the session is closed, or `ttl` after the process has died. If the
    lease is lost, the session begins a new incarnation and registers its names again, except
    those that others have taken meanwhile. If another client removes or replaces a name, the
    session reports that to `on_lost` within `ttl`, and no longer keeps the name.

    Changes of different names proceed together. Those of one name are applied in order.

    Its locks end with the lease, and are not taken again. If the session is closed before all of
    them are released, their work may continue. Then they are lost, and the node stays until the
    last one is released or the lease expires.
    """

    def __init__(
        self, scope: Scope, ttl: float, address: str | None, attributes: Mapping[str, str] | None,
        on_lost: OnLost | None, on_error: OnError | None,
    ) -> None:
        super().__init__(scope)
        self.node_id = random_id()
        self.incarnation = 0
        self._ttl, self._address, self._attributes = ttl, address, dict(attributes or {})
        self._described: int | None = None  # the generation of the last `set_attributes`
        self._on_lost = on_lost
        self._health = Health(scope, str(self), on_error)
        self._renewed = -ttl  # when the last successful heartbeat was sent
        self._ended = False
        self._revision = 0
        self._generation = 0
        self._has_moved = False  # since a heartbeat has last had a result
        self._kept: dict[str, Kept] = {}
        self._heartbeat_due = asyncio.Event()  # a request was refused because there is no lease
        self._repair_due = asyncio.Event()
        self._changes = Changes(scope, self._repair_due.set)
        self._name_check = NameCheck(scope, self.node_id, self._kept, self._changes,
                                     self._heartbeat_due.set, self._lose)
        self._sharing = Sharing(scope, self.incarnation)
        self._dropped = False  # the removal of the node has begun
        self._uses_locks = asyncio.Event()
        self._tickets = Tickets(scope, self.node_id, ttl, History(scope, ttl), self._health,
                                self._heartbeat_due.set)

    def __str__(self) -> str:
        return f"the session of node {self.node_id}"

    @property
    def error(self) -> Error | None:
        """Why the session cannot keep its lease or its names at the moment, or None."""
        return self._health.error

    @property
    def time_left(self) -> float:
        """How long the lease lasts at least. It can grow again after it was 0."""
        if self._stopping or self._ended or self._scope.transport.inherited:
            return 0.0
        return max(self._renewed + self._tickets.ttl - now(), 0.0)

    @property
    def names(self) -> frozenset[str]:
        """The names that the session keeps."""
        return frozenset(self._kept.copy())

    async def put(
        self, name: str, process_id: int | None = None, *, if_absent: bool = False,
        if_revision: int | None = None,
    ) -> Entry:
        """Registers a name and keeps it. `process_id` is by default that of this process.

        After `OutcomeUnknown` or a cancellation, the session completes a request that it has sent.
        Then it keeps the name, or calls `on_lost`, as when a later change by this client has
        overtaken the request. `if_absent` also accepts a name that this session has already
        registered for the same process.
        """
        op = Put(_requests.check_name(name), self.node_id, _process_id(process_id),
                 if_absent=if_absent, if_revision=if_revision)

        async def send(deadline: float) -> Entry:
            self._scope.overtake(name, op.node_id, op.process_id)
            return await self._register(op, deadline)

        return await self._change(name, send)

    async def remove(self, name: str) -> None:
        """Stops keeping a name, and removes it if this session has it.

        After an exception or a cancellation, it may stay registered until the call is repeated.
        """
        self._check_open()
        deadline = now() + self._scope.timeout
        lookup = _requests.get(self._scope.env_id, name)
        async with self._changes.turn(name, deadline):
            kept = self._kept.pop(name, None)
            if kept is not None and await self._unregister(name, kept.process_id, deadline):
                return
            with contextlib.suppress(NotFound):  # the node may have it for another process
                entry = await self._scope.send(lookup, deadline - now())
                await self._unregister(name, entry.process_id, deadline)

    async def set_attributes(self, attributes: Mapping[str, str]) -> None:
        """Replaces all attributes of the node, also for later leases. It keeps its names.

        After `OutcomeUnknown` or a cancellation, the session completes a request that it has sent.
        """
        copy = dict(attributes)
        await self._change(_NODE, lambda deadline: self._describe(copy, deadline))

    async def claim(self, name: str, *, ttl: float = 10.0, wait: float = 0) -> Entry | Claim:
        """As the `claim` of the client, for the node of this session."""
        self._check_open()
        self._scope.overtake(_requests.check_name(name))
        env_id, incarnation = self._scope.env_id, self.incarnation
        return await self._scope.send_waiting(
            lambda rest: _requests.claim(env_id, name, self.node_id, ttl, rest, incarnation), wait
        )

    async def confirm(self, claim: Claim, process_id: int | None = None) -> Entry:
        """Registers the name of a claim of this session, and keeps it."""
        self._check_open()
        deadline, process_id = now() + self._scope.timeout, _process_id(process_id)
        async with self._changes.turn(claim.name, deadline):
            self._scope.overtake(claim.name, self.node_id, process_id)
            request = _requests.confirm(claim, process_id)
            change = self._registration(request, claim.name, process_id)
            return await self._changes.send(claim.name, change, deadline)

    def lock(
        self, name: str, wait: float | None = None, *, margin: float | None = None
    ) -> Acquisition[AsyncLock]:
        """Waits for the lock on a name, in the order of arrival. Use `await` or `async with`.

        The lock ends `margin` (by default ttl / 10) before the lease can expire, which is the time
        that the work has to stop. An outage prolongs the wait; TimeoutError is raised after
        `wait`, and 0 tries once. A failed or cancelled call leaves nothing held. A lock is not
        reentrant: a second call for the name waits like any other.
        """
        return Acquisition(self._lock(self._new_lock(AsyncLock, [name], margin), wait))

    def try_lock(self, name: str, *, margin: float | None = None) -> Acquisition[AsyncLock]:
        """As `lock`, but raises `Conflict` unless the name is free, or `Unavailable`."""
        return Acquisition(self._try_lock(self._new_lock(AsyncLock, [name], margin)))

    def lock_all(
        self, names: Iterable[str], wait: float | None = None, *, margin: float | None = None
    ) -> Acquisition[AsyncLockSet]:
        """As `lock`, for all of the names or none. `wait` limits the whole call.

        It takes the names in sorted order, so two such calls cannot deadlock.
        """
        return Acquisition(self._lock(self._new_lock(AsyncLockSet, names, margin), wait))

    def _new_lock[G: AsyncGuard](
        self, kind: type[G], names: Iterable[str], margin: float | None
    ) -> G:
        """Any thread may call this."""
        if isinstance(names, str):
            raise TypeError("the names must be a collection, not one string")
        margin = check_margin(margin, self._ttl)
        return kind(self._scope, names, margin, self._request_lock, self._release_lock)

    async def _lock[G: AsyncGuard](self, lock: G, wait: float | None) -> G:
        try:
            if wait == 0:
                return await self._try_lock(lock)
            return await self._acquire(lock, wait, once=False)
        except (Conflict, TimeoutError) as error:
            if isinstance(error, Conflict) and error.code not in ("name_taken", "name_claimed"):
                raise
            why = self.error or str(error) or "a holder may still work, or no replica responds"
            message = f"the lock {lock._awaited_name()!r} was not granted in time: {why}"
            raise TimeoutError(message) from None

    async def _try_lock[G: AsyncGuard](self, lock: G) -> G:
        try:
            return await self._acquire(lock, self._scope.timeout, once=True)
        except TimeoutError:
            why = self.error or self._scope.transport.last_failure or "it is not confirmed"
            message = f"the lock {lock._awaited_name()!r} was not decided in time: {why}"
            raise Unavailable("undecided", message) from None

    async def _acquire[G: AsyncGuard](self, lock: G, wait: float | None, once: bool) -> G:
        self._check_open()
        try:
            async with asyncio.timeout(wait):
                await lock._take(once)
        except BaseException:
            if not self._scope.transport.loop.is_closed():  # else the garbage collector calls
                lock._request_release()
            raise
        return lock

    def _request_lock(self, ticket: Ticket) -> None:
        if self._ended:
            raise self._error or Closed("closed", "the session has ended")
        self._uses_locks.set()
        self._tickets.acquire(ticket)

    def _release_lock(self, ticket: Ticket) -> asyncio.Future[None] | None:
        if not self._ended:
            return self._tickets.release(ticket)
        ticket.lose("released")
        if self._was_last_lock(ticket):
            return Cleanup(self._drop_late(), name="callsign.cleanup")
        return None

    def _was_last_lock(self, ticket: Ticket) -> bool:
        """Takes a release after the end of the session. If true, the caller removes the node."""
        self._tickets.working.discard(ticket)
        if self._tickets.working or self._dropped:
            return False
        self._dropped = True
        return True

    async def _drop_late(self) -> None:
        await send_last_late(self._scope, self._tickets.last_requests())

    async def _change[T](self, name: str, send: Callable[[float], Awaitable[T]]) -> T:
        """Makes a change of the program. If the lease is lost, it waits for the next one."""
        self._check_open()
        deadline, failures = now() + self._scope.timeout, 0
        async with self._changes.turn(name, deadline):
            while not self._ended:
                try:
                    return await send(deadline)
                except Conflict as error:
                    if error.code not in NO_LEASE:
                        raise
                self._heartbeat_due.set()
                failures += 1
                await asyncio.sleep(backoff(failures))
                self._check_open()
                if now() >= deadline:
                    why = self.error or "it has ended"
                    raise Unavailable("node_down", f"the session has no lease: {why}")
        self._check_open()
        raise Closed("closed", "the session has ended")

    async def _register(self, op: Put, deadline: float) -> Entry:
        generation = self._generation
        request = _requests.put(self._scope.env_id, op, self.incarnation)
        alone = self._registration(request, op.name, op.process_id)
        change = Registration(alone, op, self._sharing)
        try:
            return await self._changes.send(op.name, change, deadline)
        except Conflict as error:
            if not (op.if_absent and error.current and self._holds(error.current, op.process_id)):
                raise
            self._keep(op.name, op.process_id, generation)
            return error.current

    async def _unregister(self, name: str, process_id: int, deadline: float) -> bool:
        """Returns whether that process had the name."""
        op = Remove(name, if_owner=(self.node_id, process_id))
        # With the incarnation, the removal causes no check of the other names.
        request = _requests.remove(self._scope.env_id, op, self.incarnation)
        self._scope.overtake(name)
        try:
            await self._changes.send(name, Change(request, removes=process_id), deadline)
        except (NotFound, Conflict):
            return False
        return True

    def _registration(self, request: Request[Entry], name: str, process_id: int) -> Change[Entry]:
        generation = self._generation

        def on_refusal(error: Error) -> None:
            holder = error.current if isinstance(error, Conflict) else None
            is_inconclusive = (isinstance(error, OutcomeUnknown)
                               or error.code in (*NO_LEASE, "write_superseded"))
            if holder and self._holds(holder, process_id):
                self._keep(name, process_id, generation)
            elif (holder and holder.node_id == self.node_id and self._keeps(name, process_id)
                  and self._is_past(name)):
                self._repair_due.set()  # the holder may come from a backup
            elif not is_inconclusive:
                self._lose(name, process_id, error)
            elif not request.serial.is_frozen:
                self._keep(name, process_id, _UNSENT)
            elif not self._keeps(name, process_id):  # else an earlier put may still hold
                self._lose(name, process_id, error)

        return Change(request, lambda _: self._keep(name, process_id, generation), on_refusal)

    async def _describe(self, attributes: dict[str, str], deadline: float) -> None:
        generation = self._generation

        def keep(sent_in: int) -> None:
            self._attributes, self._described = attributes, sent_in
            self._repair_if_past(sent_in)

        def on_refusal(error: Error) -> None:
            if isinstance(error, OutcomeUnknown) or error.code in NO_LEASE:
                keep(_UNSENT)
            else:
                self._scope.log(logging.WARNING, f"{self} keeps its old attributes: {error}")

        request = _requests.describe_node(
            self.node_id, self.incarnation, self._ttl, self._address, self._published(attributes)
        )
        await self._changes.send(_NODE, Change(request, lambda _: keep(generation), on_refusal),
                                 deadline)

    def _published(self, attributes: dict[str, str]) -> dict[str, str]:
        if self._uses_locks.is_set():
            return with_identity(attributes)
        return attributes

    def _holds(self, entry: Entry, process_id: int) -> bool:
        return (entry.node_id, entry.process_id) == (self.node_id, process_id)

    def _keeps(self, name: str, process_id: int) -> bool:
        return name in self._kept and self._kept[name].process_id == process_id

    def _keep(self, name: str, process_id: int, generation: int) -> None:
        self._kept[name] = Kept(process_id, generation)
        self._repair_if_past(generation)

    def _repair_if_past(self, generation: int) -> None:
        if generation != self._generation:
            self._repair_due.set()

    def _lose(self, name: str, process_id: int, error: Error) -> None:
        if self._keeps(name, process_id):
            del self._kept[name]
        self._scope.log(logging.WARNING, f"{self} has lost the name {name!r}: {error}")
        if self._on_lost is not None:
            self._scope.call_back(self._on_lost, name, error)

    async def _run(self) -> None:
        await self._take_lease()
        self._started.set_result(None)
        await race(self._keep_lease(), self._keep_names(), self._name_check.run(),
                   self._keep_locks())

    async def _release(self) -> None:
        self._ended = True
        cause = self._error if isinstance(self._error, Error) else None
        self._tickets.refuse_waiters(cause or Closed("closed", "the session has ended"))
        for ticket in self._tickets.working:
            if cause and cause.code in NO_LEASE:
                ticket.lose("lease_ended")
            elif self._stopping or self._error:
                ticket.lose("closed")
            else:
                ticket.run_out()
        if self._tickets.working:
            await self._tickets.flush()
        elif self.incarnation and not self._dropped:
            self._dropped = True
            await send_last(self._scope, self._tickets.last_requests(), self._scope.timeout)
        self._tickets.drop_releases()

    def _on_later_change(self, name: str, node_id: int | None, process_id: int | None) -> None:
        change = self._changes.abandoned(name)
        if change is None:
            return
        # A removal can only undo a registration for its own process.
        is_same_owner = change.removes == process_id and node_id in (None, self.node_id)
        if change.removes is None or is_same_owner:
            self._scope.transport.writer.freeze(change.request.serial)

    def _on_move(self) -> None:
        self._renewed, self._has_moved = -self._ttl, True
        self._tickets.leave_cluster()

    def _on_failure(self, error: BaseException) -> None:
        super()._on_failure(error)
        if isinstance(error, Error):
            self._health.end(error)

    async def _take_lease(self) -> None:
        """Begins an incarnation. Only the first one of the session can fail."""
        request = None
        while True:
            # An undecided request is repeated with its key, so that no late copy of it can end
            # the next incarnation. The lease counts from the first copy.
            if request is None or request.response is not None or not request.copies:
                sent = now()
                attributes = self._published(self._attributes)
                request = _requests.take_lease(
                    self.node_id, self._ttl, self._address, attributes, incarnate=True
                )
            try:
                self.incarnation = await self._scope.send(request)
                break
            except (Refused, Unavailable, OutcomeUnknown) as error:
                if self._started.done():
                    self._health.fail("lease", error)
                    self._tickets.note_failure(error)
                elif isinstance(error, OutcomeUnknown):  # a node without names expires unnoticed
                    raise Unavailable("unreachable", error.message) from error
                else:
                    raise
            await asyncio.sleep(_RETRY)
        self._sharing = Sharing(self._scope, self.incarnation)
        self._renewed, self._revision = sent, _requests.revision_of(request) or 0
        self._tickets.renew(self.incarnation, sent, self._ttl, request)
        self._begin_generation()

    def _begin_generation(self) -> None:
        self._generation += 1
        self._name_check.begin_generation(self._generation)
        self._repair_due.set()

    async def _await_heartbeat(self, retry: float | None) -> None:
        """Sleeps until `retry`, or for an interval, which the first lock shortens."""
        if retry is None and not self._uses_locks.is_set():
            due = self._renewed + self._tickets.ttl / _HEARTBEATS
            await race(sleep_until(due), self._uses_locks.wait())
        await self._tickets.await_heartbeat(retry)

    async def _keep_lease(self) -> None:
        retry = None
        while True:
            await race(self._await_heartbeat(retry), self._heartbeat_due.wait())
            self._heartbeat_due.clear()
            sent, urgency = now(), self._tickets.begin_heartbeat()
            retry = sent + min(_RETRY, urgency.ttl / _HEARTBEATS / 2)
            timeout = min(self._scope.timeout, urgency.ttl / 2)
            request = _requests.heartbeat(self.node_id, self.incarnation, urgency)
            try:
                ttl, summary, names_changed = await self._scope.send(request, timeout)
            except (Refused, Unavailable) as error:
                if error.code == "incarnation_ended":
                    raise  # another program uses the id, and must not be evicted
                self._health.fail("lease", error)
                self._tickets.note_failure(error)
                if error.code == "node_not_found":
                    self._renewed = -self._ttl
                    self._has_moved = False
                    self._tickets.end_lease()
                    await self._take_lease()
                    self._health.fail("names", error)  # the outage lasts until they are back
                    self._health.recover("lease")
                continue
            self._renewed, retry = sent, None
            self._tickets.renew(self.incarnation, sent, ttl, request)
            self._tickets.prove(summary)
            self._health.recover("lease")
            before = self._revision
            self._revision = _requests.revision_of(request) or before
            if self._has_moved or self._revision - before >= _requests.RESTORE_REVISIONS_MIN:
                self._has_moved = False
                self._begin_generation()
            self._name_check.note_heartbeat(sent, names_changed)

    async def _keep_locks(self) -> None:
        await self._uses_locks.wait()
        self._described = _UNSENT  # the attributes get the host name and pid
        try:
            await self._repair(_NODE)
        except Error:
            self._repair_due.set()
        await self._tickets.run()

    async def _keep_names(self) -> None:
        """Decides open changes, and sends again what belongs to a past generation."""
        while True:
            await self._repair_due.wait()
            self._repair_due.clear()
            due = {name for name in (_NODE, *self._kept) if self._is_past(name)}
            due.update(self._changes.open)
            names, errors = iter(due), list[Error]()
            async with asyncio.TaskGroup() as group:
                for _ in range(min(len(due), _NAMES_AT_ONCE)):
                    group.create_task(self._repair_each(names, errors))
            if errors:
                self._repair_due.set()
                await asyncio.sleep(_RETRY)
            else:
                self._health.recover("names")

    def _is_past(self, name: str) -> bool:
        if name == _NODE:
            return self._described not in (None, self._generation)
        return name in self._kept and self._kept[name].generation != self._generation

    async def _repair_each(self, names: Iterator[str], errors: list[Error]) -> None:
        for name in names:
            try:
                await self._repair(name)
            except Error as error:
                errors.append(error)
                self._health.fail("names", error)
                if error.code in NO_LEASE:
                    self._heartbeat_due.set()

    async def _repair(self, name: str) -> None:
        deadline = now() + self._scope.timeout
        async with self._changes.turn(name, deadline):
            if not self._is_past(name):
                return
            if name == _NODE:
                await self._describe(self._attributes, deadline)
                return
            process_id = self._kept[name].process_id
            try:
                await self._register_again(name, process_id, deadline)
            except Conflict as error:
                if error.code != "name_taken":
                    raise
                self._lose(name, process_id, error)

    async def _register_again(self, name: str, process_id: int, deadline: float) -> None:
        try:
            await self._register(Put(name, self.node_id, process_id, if_absent=True), deadline)
        except Conflict as error:
            # A restore may have brought back an earlier process of this session. It gives the lease
            # the revision of the names, so a newer entry is that of another program.
            holder = error.current
            if holder is None or holder.node_id != self.node_id:
                raise
            request = _requests.get_lease_revision(self.node_id)
            if holder.revision > await self._scope.send(request):
                raise
            op = Put(name, self.node_id, process_id, if_revision=holder.revision)
            await self._register(op, deadline)


def _process_id(given: int | None) -> int:
    if given is None:
        return os.getpid()
    return given
