"""The life cycle of sessions, leaderships and watches."""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Coroutine
from dataclasses import dataclass, field
from typing import Any, TypeVar

from . import _system
from ._errors import Closed
from ._transport import Request, Transport, cancel_all

T = TypeVar("T")

log = logging.getLogger("callsign")
LOOK = 0.5  # timers stop while the machine is suspended, so the lease clock is read this often


@dataclass(eq=False)
class Scope:
    """What a client has in one process."""

    transport: Transport
    env_id: int
    timeout: float
    activities: set["Activity"] = field(default_factory=set)

    async def send(self, request: Request[T], timeout: float | None = None) -> T:
        return await self.transport.send(request, self.timeout if timeout is None else timeout)


class Activity:
    """An object with one task, which holds all its resources and releases them when it ends.

    The caller only starts and stops that task. So it can be cancelled or interrupted at any
    point without leaving a lease that is renewed forever.
    """

    def __init__(self, scope: Scope) -> None:
        self._scope = scope
        self._task: asyncio.Task[None] | None = None
        self._started: asyncio.Future[None] = scope.transport.loop.create_future()
        self._stopping = False
        self._error: Exception | None = None  # that has ended the task

    async def _run(self) -> None:
        """Does the work until it is cancelled. Resolves `_started` when the object is usable."""
        raise NotImplementedError

    def _on_end(self) -> None:
        """Called when the task has ended."""

    def _abandon(self) -> None:
        """Called before `_stop` if the client is closed while the object is still in use."""

    async def _main(self) -> None:
        try:
            await self._run()
        except Exception as error:
            self._error = error
            if self._started.done():
                log.warning("%s has ended: %s", type(self).__name__, error)

    def _finish(self, _: object) -> None:
        self._scope.activities.discard(self)
        self._on_end()

    async def _start(self) -> None:
        if not self._stopping:
            self._task = asyncio.create_task(self._main(), name=f"callsign.{type(self).__name__}")
            self._task.add_done_callback(self._finish)
            self._scope.activities.add(self)
            await asyncio.wait([self._task, self._started], return_when=asyncio.FIRST_COMPLETED)
        if not self._started.done():
            raise self._error or Closed("closed", "the client was closed")

    async def _stop(self) -> None:
        if self._scope.transport.inherited:
            return
        first, self._stopping = not self._stopping, True
        if self._task is not None:
            if first:
                self._task.cancel()
            await asyncio.wait([self._task])

    def _check_open(self) -> None:
        if self._scope.transport.inherited:
            raise Closed("forked", "this object belongs to the parent process")
        if self._error is not None:
            raise self._error
        if self._stopping:
            raise Closed("closed", "this object is closed")


A = TypeVar("A", bound=Activity)


@contextlib.asynccontextmanager
async def running(activity: A) -> AsyncIterator[A]:
    try:
        await activity._start()
        yield activity
    finally:
        await activity._stop()


async def race(*coroutines: Coroutine[Any, Any, object]) -> None:
    """Runs coroutines until the first one returns or raises."""
    tasks = [asyncio.create_task(coroutine) for coroutine in coroutines]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        await cancel_all(*tasks)
        for task in tasks:
            if not task.cancelled():
                task.exception()  # otherwise asyncio logs those that are not raised
    done.pop().result()


async def sleep_until(moment: float) -> None:
    """Sleeps until a time of the lease clock."""
    while (left := moment - _system.now()) > 0:
        await asyncio.sleep(min(left, LOOK))
