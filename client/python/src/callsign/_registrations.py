"""Lets concurrent registrations of one incarnation share a batch.

A batch takes effect completely or not at all. If it definitely has no effect, as after a conflict
of one name, each caller sends its own request. While its outcome is unknown, only the batch itself
is sent again, with its Idempotency-Key.
"""

import asyncio

from . import _requests
from ._activity import Scope
from ._changes import SEND_MIN, Change
from ._errors import Error, OutcomeUnknown
from ._gathering import Gathering
from ._model import BatchResult, Entry, Put
from ._system import now
from ._tasks import wait_at_most
from ._transport import Request
from ._writer import Writer


class Batch:
    def __init__(self, scope: Scope, incarnation: int, deadline: float) -> None:
        self.ops: dict[str, Put] = {}
        self.error: Error | None = None
        self._scope, self._incarnation, self._deadline = scope, incarnation, deadline
        self._request: Request[BatchResult] | None = None  # from its start, unless it has no effect
        self._entries: dict[str, Entry | None] = {}
        self._idle = asyncio.Event()  # it is neither gathered nor being sent

    @property
    def may_take_effect(self) -> bool:
        return self._request is not None

    def start(self) -> asyncio.Task[None] | None:
        if len(self.ops) < 2:
            self._idle.set()
            return None
        request = _requests.batch(self._scope.env_id, list(self.ops.values()), self._incarnation)
        request.optional = True
        self._request = request
        return self._begin(request, self._deadline)

    def freeze(self, writer: Writer, name: str) -> None:
        """Keeps the put of a name from taking effect after a change that begins now."""
        if self._request is None:
            self.ops.pop(name, None)
        else:
            writer.freeze(self._request.serial)

    async def outcome(self, name: str, deadline: float) -> Entry | None:
        """Returns None if the batch will never register the name. May raise `OutcomeUnknown`."""
        if self._request and not self._entries and self._idle.is_set():
            self._begin(self._request, deadline)
        try:
            await wait_at_most(self._idle, deadline + SEND_MIN - now())
        finally:
            if self._request is None:
                self.ops.pop(name, None)
        if self._request and not self._entries:
            why = self._scope.transport.last_failure or "no response"
            raise OutcomeUnknown("outcome_unknown", f"the write may have taken effect: {why}")
        return self._entries.get(name)

    def _begin(self, request: Request[BatchResult], deadline: float) -> asyncio.Task[None]:
        def on_done(_: object) -> None:
            is_refused = request.response is not None and request.response.is_refusal
            if is_refused or not request.copies:
                self._request = None
            self._idle.set()

        self._idle.clear()
        task = self._scope.transport.spawn(self._send(request, deadline))
        task.add_done_callback(on_done)
        return task

    async def _send(self, request: Request[BatchResult], deadline: float) -> None:
        try:
            result = await self._scope.send(request, max(deadline - now(), SEND_MIN))
        except Error as error:
            self.error = error
        except TypeError:
            pass  # an argument is not JSON, which its caller learns from its own request
        else:
            self._entries = dict(zip(self.ops, result.entries, strict=True))


def gather_batches(scope: Scope, incarnation: int) -> Gathering[Batch]:
    return Gathering(scope.transport, lambda deadline: Batch(scope, incarnation, deadline))


class Registration(Change[Entry]):
    """A change that first tries to join a batch. `alone` has the same effect as `op`."""

    def __init__(self, alone: Change[Entry], op: Put, batches: Gathering[Batch]) -> None:
        super().__init__(alone.request, alone.on_result, alone.on_refusal)
        self._op, self._batches = op, batches
        self._batch: Batch | None = None

    @property
    def may_take_effect(self) -> bool:
        if self._batch is not None:
            return self._batch.may_take_effect
        return super().may_take_effect

    def freeze(self, writer: Writer) -> None:
        super().freeze(writer)
        if self._batch is not None:
            self._batch.freeze(writer, self._op.name)

    async def send(self, scope: Scope, deadline: float) -> Entry:
        name = self._op.name
        # A batch has one deadline, which must suit all of its callers.
        has_full_time = deadline - now() > scope.timeout - SEND_MIN
        must_go_alone = self.request.copies > 0 or self.request.serial.is_frozen
        if self._batch is None and has_full_time and not must_go_alone:
            self._batch = self._batches.join(name, deadline)
            if self._batch is not None:
                self._batch.ops[name] = self._op
        if self._batch is not None:
            entry = await self._outcome(self._batch, deadline)
            if entry is not None:
                return entry
        return await self._batches.send_alone(self.request, max(deadline - now(), SEND_MIN))

    async def _outcome(self, batch: Batch, deadline: float) -> Entry | None:
        try:
            return await batch.outcome(self._op.name, deadline)
        finally:
            if not batch.may_take_effect:
                self._batch = None
