"""Lets concurrent puts and sets share batches. Each caller keeps its own result.

If a batch has no effect, as after a conflict of one name, each of its callers sends its own
request. Writes share only with replicas that apply the client's floor. Otherwise the next write of
a caller could overtake its cancelled batch, even at the same replica.

A lone request is faster than a batch, so it would regularly overtake an earlier call. A change of
a name therefore waits while a call for that name shares, and then goes alone.
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import NamedTuple, cast

from ._activity import Scope
from ._batch import Batch
from ._changes import SEND_MIN, Change
from ._errors import Unavailable
from ._gathering import Gathering
from ._model import Entry, Op, Put, SetValue, ValueOp
from ._system import now
from ._tasks import wait_at_most
from ._transport import Request

_VALUE_BYTES_MAX = 4 << 10  # above that, base64 costs more than sharing saves
# As without sharing. That bounds their backlog in the cluster, and their excess over a soft limit.
_WRITES_MAX = 64
# The most that a write needs if another one spoils its batch: that request, the fence, the replay,
# its own request, and two new connections with TLS.
_RECOVERY_TRIPS = 10


class _Subject(NamedTuple):
    name: str
    is_value: bool


class _SharedCall:
    def __init__(self) -> None:
        self.end = asyncio.Event()
        self.is_awaited = False


class Sharing:
    """The writes of one client, or those of one incarnation of a session."""

    def __init__(self, scope: Scope, incarnation: int | None = None) -> None:
        self._scope, self._incarnation = scope, incarnation
        self._places = asyncio.Semaphore(_WRITES_MAX)
        self._gatherings: dict[tuple[type, bool], Gathering[Batch]] = {}
        self._shared: dict[_Subject, _SharedCall] = {}

    async def write[T: (Entry, int)](
        self, op: Put | SetValue, alone: Callable[[], Request[T]]
    ) -> T:
        """Applies a checked operation. `alone` makes a request with the same effect."""
        deadline, subject = now() + self._scope.timeout, _subject_of(op)
        await self._scope.transport.take_place(self._places, deadline)
        try:
            if subject in self._shared:
                await self._await_shared([subject], deadline)
            elif batch := self.join(op, deadline):
                return await self._write_shared(op, alone, batch, deadline)
            return await self.send_alone(op, alone(), deadline - now())
        finally:
            self._places.release()

    async def change[T](self, request: Request[T], ops: Iterable[Op]) -> T:
        """Sends a request that never shares, after the shared writes of the same names."""
        deadline = now() + self._scope.timeout
        await self._scope.transport.take_place(self._places, deadline)
        try:
            if self._shared:
                await self._await_shared(map(_subject_of, ops), deadline)
            return await self._scope.send(request, deadline - now())
        finally:
            self._places.release()

    async def _await_shared(self, subjects: Iterable[_Subject], deadline: float) -> None:
        for call in [self._shared[subject] for subject in subjects if subject in self._shared]:
            call.is_awaited = True
            await wait_at_most(call.end, deadline - now())
            self.check_time(deadline)

    async def _write_shared[T: (Entry, int)](
        self, op: Put | SetValue, alone: Callable[[], Request[T]], batch: Batch, deadline: float
    ) -> T:
        subject = _subject_of(op)
        call = self._shared[subject] = _SharedCall()
        try:
            result = await batch.outcome(subject.name, deadline)
            if result is None:
                self.check_time(deadline)
                result = await self.send_alone(op, alone(), deadline - now())
        finally:
            del self._shared[subject]
            if not self._scope.transport.loop.is_closed():  # else the garbage collector calls
                call.end.set()
        if call.is_awaited:
            await asyncio.sleep(0)  # the changes that have waited precede this caller's next one
        return cast(T, result)

    def join(self, op: Put | SetValue, deadline: float) -> Batch | None:
        """Adds a write to a batch, whose `outcome` the caller must await. None: it goes alone."""
        transport = self._scope.transport
        if self._scope.separate_writes or not transport.is_ordered:
            return None
        gathering = self._gathering(op)
        if not gathering.is_busy:
            return None
        if deadline - now() < _RECOVERY_TRIPS * transport.round_trip + SEND_MIN:
            return None
        name, value_bytes = _subject_of(op).name, len(op.data) if isinstance(op, SetValue) else 0
        if value_bytes > _VALUE_BYTES_MAX:
            return None
        batch = gathering.join(len(name.encode()) + value_bytes, deadline)
        return batch if batch.add(name, op, deadline) else None

    def check_time(self, deadline: float) -> None:
        """Raises `Unavailable` if a batch has left no time for another request."""
        if deadline - now() < SEND_MIN:
            why = self._scope.transport.last_failure or "no response"
            raise Unavailable("unreachable", f"no replica could serve the request: {why}")

    async def send_alone[T](self, op: Put | SetValue, request: Request[T], timeout: float) -> T:
        return await self._gathering(op).send_alone(request, timeout)

    def _gathering(self, op: Put | SetValue) -> Gathering[Batch]:
        """Conditions that often fail do not disturb the writes without any."""
        kind = type(op), bool(op.if_absent) or op.if_revision is not None
        if kind not in self._gatherings:
            self._gatherings[kind] = Gathering(
                self._scope.transport, lambda _: Batch(self._scope, self._incarnation)
            )
        return self._gatherings[kind]


def _subject_of(op: Op) -> _Subject:
    if isinstance(op, ValueOp):
        return _Subject(op.key, is_value=True)
    return _Subject(op.name, is_value=False)


class Registration(Change[Entry]):
    """A change of a session that first tries to join a batch. `alone` has the effect of `op`."""

    def __init__(self, alone: Change[Entry], op: Put, sharing: Sharing) -> None:
        super().__init__(alone.request, alone.on_result, alone.on_refusal)
        self._op, self._sharing = op, sharing
        self._batch: Batch | None = None
        self._is_repeated = False

    @property
    def may_take_effect(self) -> bool:
        is_shared = self._batch is not None and self._batch.may_apply(self._op.name)
        return is_shared or super().may_take_effect

    async def send(self, scope: Scope, deadline: float) -> Entry:
        if not self._is_repeated:
            self._is_repeated = True
            self._batch = self._sharing.join(self._op, deadline)
        elif self._batch is not None and self._batch.is_out_of_reach:
            self._batch = None  # the session continues in another cluster
        if self._batch is not None:
            entry = await self._batch.outcome(self._op.name, deadline)
            if isinstance(entry, Entry):
                return entry
            self._batch = None
            self._sharing.check_time(deadline)
        timeout = max(deadline - now(), SEND_MIN)
        return await self._sharing.send_alone(self._op, self.request, timeout)
