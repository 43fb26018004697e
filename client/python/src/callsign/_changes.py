"""Keeps the changes of one name in order, also if their outcome is unknown.

A change that may have been applied when its call fails or is cancelled stays open. It is sent
again with its Idempotency-Key until a replica decides it, and no later change of that name is sent
before. So a late copy cannot undo a later change. Different names do not wait for each other.

The client's other changes of that name do not wait either. They freeze the open change, so that it
takes effect before them or never.
"""

import asyncio
import contextlib
import weakref
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from typing import Any

from ._activity import Scope
from ._errors import Error, OutcomeUnknown, Unavailable
from ._system import now
from ._tasks import acquire
from ._transport import REPEAT_MAX, Request
from ._writer import Caller

SEND_MIN = 0.1  # a shorter attempt would only turn "unavailable" into "unknown"


@dataclass
class Change[T]:
    """`on_refusal` gets the error of an open change, which has no caller any more.

    That is `OutcomeUnknown` if the cluster may have forgotten the key. Without `on_refusal`, the
    request must be harmless to repeat at any time, unless it is frozen.
    """

    request: Request[T]
    on_result: Callable[[T], object] | None = None
    on_refusal: Callable[[Error], object] | None = None
    removes: int | None = None  # a removal requires this process of the session's node
    begun: float = field(default_factory=now)
    caller: Caller = field(default_factory=Caller)

    @property
    def may_take_effect(self) -> bool:
        return self.request.copies > 0

    async def send(self, scope: Scope, deadline: float) -> T:
        return await scope.send(self.request, max(deadline - now(), SEND_MIN))


class Changes:
    """`on_open` is called when a change stays open. Each turn of its name tries to decide it."""

    def __init__(self, scope: Scope, on_open: Callable[[], None]) -> None:
        self.open: dict[str, Change[Any]] = {}
        self._scope, self._on_open = scope, on_open
        self._sending: dict[str, Change[Any]] = {}
        self._locks = weakref.WeakValueDictionary[str, asyncio.Lock]()

    def names(self) -> set[str]:
        """Returns the names that have an open change, or whose turn is taken."""
        return {*self.open, *(name for name, lock in self._locks.items() if lock.locked())}

    def is_running(self, name: str) -> bool:
        """Whether the name is among `names`."""
        lock = self._locks.get(name)
        return name in self.open or (lock is not None and lock.locked())

    def abandoned(self, name: str) -> Change[Any] | None:
        """Returns the undecided change of a name, if its call has ended or was cancelled."""
        change = self._sending.get(name)
        if change is not None and change.caller.has_given_up:
            return change
        return self.open.get(name)

    @contextlib.asynccontextmanager
    async def turn(self, name: str, deadline: float) -> AsyncIterator[None]:
        """Waits until all earlier changes of a name are decided, or raises an `Error`."""
        is_new = name not in self._locks
        lock = self._locks.setdefault(name, asyncio.Lock())
        if is_new:  # so it needs no timer
            await lock.acquire()
        elif not await acquire(lock, deadline):
            why = self._scope.transport.last_failure or "it is still running"
            raise Unavailable("undecided", f"an earlier change is not decided: {why}")
        try:
            if name in self.open:
                await self._decide(name, deadline)
            yield
        finally:
            lock.release()

    async def send[T](self, name: str, change: Change[T], deadline: float) -> T:
        """Sends a change, within the turn of its name."""
        self._sending[name] = change
        try:
            result = await change.send(self._scope, deadline)
        except (OutcomeUnknown, asyncio.CancelledError):
            if change.may_take_effect:
                self.open[name] = change
                self._on_open()
            raise
        finally:
            del self._sending[name]
        if change.on_result is not None:
            change.on_result(result)
        return result

    async def _decide(self, name: str, deadline: float) -> None:
        change = self.open[name]
        change.request.response = None
        refusal: Error | None = None
        expires = change.on_refusal is not None or change.request.serial.is_frozen
        if expires and now() - change.begun > REPEAT_MAX:
            refusal = OutcomeUnknown("outcome_unknown", "the change was not decided in time")
        else:
            try:
                await self.send(name, change, deadline)
            except OutcomeUnknown as error:  # but the change that waits for its turn is not sent
                raise Unavailable("undecided", f"an earlier change: {error.message}") from error
            except Error as error:
                if change.request.response is None:
                    raise
                refusal = error
        del self.open[name]
        if refusal is not None and change.on_refusal is not None:
            change.on_refusal(refusal)
