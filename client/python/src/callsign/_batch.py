"""One request for the writes of several callers (docs/decisions/0146-shared-writes.md).

    gathering --> running --> stopped --> settled

Each state may also lead directly to "settled", in which the outcome is known.

    to running   the gathering ends                                       start
    to stopped   a caller leaves, or the request ends without a result    _leave, _on_sent
    to settled   the request succeeds, or no copy of it can take effect   _send, _on_sent, _leave
                 the fence takes the key, or the replay has a result      _inquire

While all callers wait, the request is retried like any write. A stopped batch begins no further
attempt, and the client's floor has passed its number. The remaining callers then send the *fence*,
a harmless request with the same Idempotency-Key. If that gets the key, the batch will never take
effect. Otherwise it was decided, and its *replay* only returns the results.
"""

import asyncio
import dataclasses
from typing import NamedTuple

from . import _requests
from ._activity import Scope
from ._changes import SEND_MIN
from ._errors import Error, OutcomeUnknown, Refused
from ._gathering import pause_after
from ._model import BatchResult, Entry, Get, Put, SetValue
from ._system import backoff, now
from ._transport import REPEAT_MAX, Request
from ._writer import Caller

# A conflict or a cancellation costs the other callers further requests, and often recurs.
_PAUSE_AFTER_FAILURE = 1.0


class _Member(NamedTuple):
    op: Put | SetValue
    caller: Caller
    deadline: float


class Batch:
    """Its writes have different names or keys, and deadlines that are close together."""

    def __init__(self, scope: Scope, incarnation: int | None) -> None:
        self.pause = 0.0
        self._scope, self._incarnation = scope, incarnation
        self._leaving = scope.transport.leaving
        self._members: dict[str, _Member] = {}
        self._request: Request[BatchResult] | None = None
        self._results: dict[str, Entry | int | None] = {}
        self._sender: asyncio.Task[None] | None = None
        self._inquiry: asyncio.Task[None] | None = None
        self._forgotten_at = 0.0  # from then on, its key may no longer show the outcome
        self._is_decided = False  # the cluster has its key
        self._waiting = 0  # callers
        self._stopped = asyncio.Event()  # also set when it is settled
        self._settled: asyncio.Future[None] = scope.transport.loop.create_future()

    @property
    def is_out_of_reach(self) -> bool:
        """Whether the client has moved or is closed, so that an unknown outcome stays unknown."""
        return self._leaving.done() and not self._settled.done()

    def add(self, name: str, op: Put | SetValue, deadline: float) -> bool:
        """Takes a write of the current task, unless the batch has one of that name."""
        if name in self._members:
            return False
        self._members[name] = _Member(op, Caller(), deadline)
        return True

    def may_apply(self, name: str) -> bool:
        """Whether the write of this name has taken effect, or may still."""
        if self._settled.done():
            return name in self._results
        return self._request is not None and name in self._members

    def start(self) -> asyncio.Task[None] | None:
        self._members = {
            name: member for name, member in self._members.items() if not member.caller.has_given_up
        }
        if len(self._members) < 2 or self._leaving.done():
            self._settle(None)
            return None
        ops = [member.op for member in self._members.values()]
        self._request = request = _requests.batch(self._scope.env_id, ops, self._incarnation)
        self._forgotten_at = now() + REPEAT_MAX
        request.optional = request.stays = True
        request.is_abandoned = self._is_abandoned
        self._sender = self._scope.transport.spawn(self._send(request), now=True)
        self._sender.add_done_callback(lambda _: self._on_sent(request))
        return self._sender

    async def outcome(self, name: str, deadline: float) -> Entry | int | None:
        """Returns the entry of a put, or the revision of a value. May raise `OutcomeUnknown`.

        None means that the batch will never apply the write. A session may call this again.
        """
        self._waiting += 1
        try:
            await self._stopped.wait()
            if not self._settled.done():
                await self._await_inquiries(min(deadline, self._forgotten_at))
            return self._results.get(name)
        finally:
            self._waiting -= 1
            if not self._settled.done():
                self._leave(name)

    def _is_abandoned(self) -> bool:
        """A program that cancels a task has given up its write, before that task runs again."""
        callers = (member.caller for member in self._members.values())
        return self._stopped.is_set() or any(caller.has_given_up for caller in callers)

    async def _send(self, request: Request[BatchResult]) -> None:
        deadline = min(member.deadline for member in self._members.values())
        try:
            self._settle(await self._scope.send(request, deadline - now()))
        except Error as error:
            self.pause = max(pause_after(error), _PAUSE_AFTER_FAILURE)
        except Exception:
            pass  # an argument is not JSON, which its caller learns from its own request

    def _on_sent(self, request: Request[BatchResult]) -> None:
        if not self._settled.done():
            self._stop(request)

    def _leave(self, name: str) -> None:
        if self._request is None:
            self._members.pop(name, None)
        elif name in self._members:
            self._stop(self._request)
        if not self._waiting:
            self._cancel_tasks()

    def _stop(self, request: Request[BatchResult]) -> None:
        self.pause = max(self.pause, _PAUSE_AFTER_FAILURE)
        self._stopped.set()
        if request.copies:
            self._scope.transport.writer.freeze(request.serial)
        else:
            self._settle(None)

    def _settle(self, result: BatchResult | None) -> None:
        if self._settled.done():
            return
        if result is not None:
            outcomes = zip(self._members, result.entries, result.revisions, strict=True)
            self._results = {name: entry or revision for name, entry, revision in outcomes}
        self._settled.set_result(None)
        self._stopped.set()
        self._cancel_tasks()

    def _cancel_tasks(self) -> None:
        if self._scope.transport.loop.is_closed():  # the garbage collector calls
            return
        for task in self._sender, self._inquiry:
            if task is not None and task is not asyncio.current_task(task.get_loop()):
                task.cancel()

    async def _await_inquiries(self, deadline: float) -> None:
        transport = self._scope.transport
        while not self._settled.done():
            if self.is_out_of_reach or deadline - now() < SEND_MIN:
                why = transport.last_failure or "no response"
                raise OutcomeUnknown("outcome_unknown", f"the write may have taken effect: {why}")
            if self._inquiry is None or self._inquiry.done():
                self._inquiry = transport.spawn(self._inquire(deadline))
            awaited = self._inquiry, self._settled
            await asyncio.wait(awaited, timeout=deadline - now(),
                               return_when=asyncio.FIRST_COMPLETED)

    async def _inquire(self, deadline: float) -> None:
        assert self._request is not None
        failures = 0
        while not self.is_out_of_reach and deadline - now() >= SEND_MIN:
            try:
                if not self._is_decided:
                    await self._send_fence(self._request, deadline)
                if self._is_decided:
                    await self._replay(self._request, deadline)
                return
            except Error:
                pause = min(backoff(failures), deadline - now())
                await asyncio.wait([self._leaving], timeout=pause)
                failures += 1

    async def _send_fence(self, request: Request[BatchResult], deadline: float) -> None:
        # Each token that may write in an environment may also read a name there.
        fence = _requests.batch(self._scope.env_id, [Get(next(iter(self._members)))])
        fence.key, fence.stays = request.key, True
        try:
            await self._scope.send(fence, deadline - now())
        except Refused as error:
            if error.code != "idempotency_mismatch":
                raise
            self._is_decided = True
        else:
            self._settle(None)

    async def _replay(self, request: Request[BatchResult], deadline: float) -> None:
        """Its number is below the floor, so it has no effect even if the key was evicted."""
        replay = dataclasses.replace(request, optional=False, is_abandoned=None, response=None,
                                     copies=0)
        try:
            self._settle(await self._scope.send(replay, deadline - now()))
        except Refused:
            if replay.response is None or "Idempotent-Replayed" not in replay.response.headers:
                raise
            self._settle(None)
