"""A session: a node with a lease, and names that are registered again after it was lost.

A generation is a time in which the cluster keeps the names of the node. It ends with the lease,
or when a backup is restored. Each kept name records the generation in which its registration was
sent, so a registration that races with the end of a generation is repeated as well.
"""

import asyncio
import contextlib
import os
import weakref
from collections.abc import Mapping

from . import _requests
from ._activity import Activity, Scope, race, sleep_until
from ._errors import Conflict, Error, NotFound, OutcomeUnknown, Refused, Unavailable
from ._model import Claim, Entry, Put, Remove
from ._system import backoff, now, random_id
from ._threads import log

_HEARTBEATS = 3  # in the time of a lease
_RETRY = 0.5
_NAMES_AT_ONCE = 16


class AsyncSession(Activity):
    """A node with a random id and a lease that is renewed in the background.

    Its names are removed when the session is closed, or `ttl` after the process has died. If the
    lease is lost, the session begins a new incarnation and registers its names again, except
    those that others have taken meanwhile. A name that another client removes or replaces during
    the lease is not registered again before that.
    """

    def __init__(
        self, scope: Scope, ttl: float, address: str | None, attributes: Mapping[str, str] | None
    ) -> None:
        super().__init__(scope)
        self.node_id = random_id()
        self.incarnation = 0
        self._ttl, self._address, self._attributes = ttl, address, attributes
        self._renewed = -ttl  # when the last successful heartbeat was sent
        self._ended = False
        self._revision = 0
        self._generation = 0
        self._kept: dict[str, tuple[int, int]] = {}  # name: process id, generation
        self._locks = weakref.WeakValueDictionary[str, asyncio.Lock]()
        self._doubted = asyncio.Event()  # a request was refused because there is no lease
        self._names_due = asyncio.Event()

    @property
    def time_left(self) -> float:
        """How long the lease lasts at least. It can grow again after it was 0."""
        if self._stopping or self._ended or self._scope.transport.inherited:
            return 0.0
        return max(self._renewed + self._ttl - now(), 0.0)

    @property
    def names(self) -> frozenset[str]:
        """The names that the session keeps."""
        return frozenset(self._kept.copy())

    async def put(
        self, name: str, process_id: int | None = None, *, if_absent: bool = False,
        if_revision: int | None = None,
    ) -> Entry:
        """Registers a name and keeps it. `process_id` is by default that of this process.

        The name is kept only if the call returns. After `OutcomeUnknown`, repeat it: `if_absent`
        also accepts a name that this session has already registered for the same process.
        """
        self._check_open()
        op = Put(name, self.node_id, os.getpid() if process_id is None else process_id,
                 if_absent=if_absent, if_revision=if_revision)
        async with self._lock(name):
            deadline, failures = now() + self._scope.timeout, 0
            while True:
                generation = self._generation
                try:
                    return self._keep(await self._register(op), generation)
                except Conflict as error:
                    if error.code not in ("node_down", "incarnation_ended"):
                        raise
                await asyncio.sleep(backoff(failures := failures + 1))
                self._check_open()
                if now() >= deadline:
                    raise Unavailable("node_down", "the session has no lease at the moment")

    async def remove(self, name: str) -> None:
        """Stops keeping a name, and removes it if this session has it.

        After an exception, the name may stay registered until the call is repeated.
        """
        self._check_open()
        async with self._lock(name):
            self._kept.pop(name, None)
            with contextlib.suppress(NotFound, Conflict):
                entry = await self._scope.send(_requests.get(self._scope.env_id, name))
                op = Remove(name, if_owner=(self.node_id, entry.process_id))
                await self._scope.send(_requests.remove(self._scope.env_id, op))

    async def claim(self, name: str, *, ttl: float = 10.0, wait: float = 0) -> Entry | Claim:
        """As the `claim` of the client, for the node of this session."""
        self._check_open()
        return await self._scope.send(
            _requests.claim(self._scope.env_id, name, self.node_id, ttl, wait, self.incarnation)
        )

    async def confirm(self, claim: Claim, process_id: int | None = None) -> Entry:
        """Registers the name of a claim of this session, and keeps it."""
        self._check_open()
        async with self._lock(claim.name):
            generation = self._generation
            request = _requests.confirm(claim, os.getpid() if process_id is None else process_id)
            return self._keep(await self._scope.send(request), generation)

    def _lock(self, name: str) -> asyncio.Lock:
        return self._locks.setdefault(name, asyncio.Lock())

    def _keep(self, entry: Entry, generation: int) -> Entry:
        self._kept[entry.name] = entry.process_id, generation
        if generation != self._generation:
            self._names_due.set()
        return entry

    async def _register(self, op: Put) -> Entry:
        try:
            return await self._scope.send(_requests.put(self._scope.env_id, op, self.incarnation))
        except Conflict as error:
            if error.code in ("node_down", "incarnation_ended"):
                self._doubted.set()
            held = error.current
            ours = held and (held.node_id, held.process_id) == (op.node_id, op.process_id)
            if held and ours and op.if_absent:
                return held
            raise

    async def _run(self) -> None:
        await self._take_lease()
        self._started.set_result(None)
        await race(self._keep_lease(), self._keep_names())

    async def _release(self) -> None:
        leased, self._ended = self.incarnation and not self._ended, True
        if leased:
            try:
                await self._scope.send(_requests.drop_lease(self.node_id, self.incarnation))
            except Error as error:
                log.info("the lease of node %d is left to expire: %s", self.node_id, error)

    async def _take_lease(self) -> None:
        """Begins an incarnation. Only the first one of the session can fail."""
        request = None
        while True:
            # An undecided request is repeated with its key, so that no late copy of it can end
            # the next incarnation. The lease counts from the first copy.
            if request is None or request.response is not None:
                sent = now()
                request = _requests.take_lease(
                    self.node_id, self._ttl, self._address, self._attributes, incarnate=True
                )
            try:
                self.incarnation = await self._scope.send(request)
                break
            except (Refused, Unavailable, OutcomeUnknown) as error:
                if self._started.done():
                    log.info("node %d cannot take a lease: %s", self.node_id, error)
                elif isinstance(error, OutcomeUnknown):  # a node without names expires unnoticed
                    raise Unavailable("unreachable", error.message) from error
                else:
                    raise
            await asyncio.sleep(_RETRY)
        self._renewed, self._revision = sent, _requests.revision_of(request) or 0
        self._begin_generation()

    def _begin_generation(self) -> None:
        self._generation += 1
        self._names_due.set()

    async def _keep_lease(self) -> None:
        period = self._ttl / _HEARTBEATS
        due = self._renewed + period
        while True:
            await race(sleep_until(due), self._doubted.wait())
            self._doubted.clear()
            sent = now()
            due = sent + min(_RETRY, period)
            request = _requests.heartbeat(self.node_id, self.incarnation)
            try:
                await self._scope.send(request, min(self._scope.timeout, period))
            except (Refused, Unavailable) as error:
                if error.code == "incarnation_ended":
                    raise  # another program uses the id, and must not be evicted
                log.info("a heartbeat of node %d has failed: %s", self.node_id, error)
                if error.code == "node_not_found":
                    log.warning("node %d has lost its lease, and takes a new one", self.node_id)
                    self._renewed = -self._ttl
                    await self._take_lease()
                continue
            self._renewed, due = sent, sent + period
            before = self._revision
            self._revision = _requests.revision_of(request) or before
            if self._revision - before >= _requests.RESTORE_REVISIONS_MIN:
                self._begin_generation()

    async def _keep_names(self) -> None:
        while True:
            await self._names_due.wait()
            self._names_due.clear()
            lost = [name for name, kept in self._kept.items() if kept[1] != self._generation]
            for start in range(0, len(lost), _NAMES_AT_ONCE):
                async with asyncio.TaskGroup() as group:
                    for name in lost[start : start + _NAMES_AT_ONCE]:
                        group.create_task(self._register_again(name))
            if self._names_due.is_set():
                await asyncio.sleep(_RETRY)

    async def _register_again(self, name: str) -> None:
        async with self._lock(name):
            generation = self._generation
            if name not in self._kept or self._kept[name][1] == generation:
                return
            try:
                op = Put(name, self.node_id, self._kept[name][0], if_absent=True)
                self._keep(await self._register(op), generation)
            except Error as error:
                if error.code == "name_taken":
                    log.warning("node %d has lost the name %r to another", self.node_id, name)
                    del self._kept[name]
                else:
                    log.info("%r is not registered again yet: %s", name, error)
                    self._names_due.set()
