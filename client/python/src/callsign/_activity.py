"""The life cycle of sessions, leaderships and watches."""

import asyncio
import contextlib
import inspect
import logging
from collections.abc import AsyncIterator, Callable, Collection, Coroutine
from dataclasses import dataclass, field
from typing import Any

from . import _system
from ._errors import Closed, Error
from ._lookups import Lookups
from ._tasks import Cleanup, cancel_all
from ._threads import log
from ._transport import Request, Transport

# Timers stop while the machine is suspended, so the lease clock is read at this interval.
CLOCK_POLL_INTERVAL = 0.5
_NOT_YET = ("process_not_found", "name_claimed")  # results that a wait would have delayed
_ASK_INTERVAL = 0.5  # of a waiting call that has no connection of its own
_ASKS_PER_SECOND = 100  # of all such calls together


@dataclass(eq=False)
class Scope:
    """The state of a client that belongs to one process."""

    transport: Transport
    env_id: int
    timeout: float
    separate_writes: bool
    post_log: Callable[..., None] | None = None  # calls a function where it may block
    activities: set[Activity] = field(default_factory=set)
    closing: bool = False
    _asking: int = 0  # waiting calls without a connection of their own
    _lookups: dict[tuple[bool, bool], Lookups] = field(default_factory=dict)
    _callbacks: set[asyncio.Task[None]] = field(default_factory=set)

    @property
    def is_idle(self) -> bool:
        return not self.activities

    def on_move(self) -> None:
        for activity in self.activities:
            activity._on_move()

    def overtake(
        self, name: str, node_id: int | None = None, process_id: int | None = None
    ) -> None:
        """Keeps the repeats of the sessions from undoing a change of a name that begins now.

        A change that registers the name gives its process, and its node if that is known.
        """
        for activity in self.activities:
            activity._on_later_change(name, node_id, process_id)

    def log(self, level: int, message: str) -> None:
        if self.post_log is None:
            log.log(level, "%s", message)
        else:
            self.post_log(log.log, level, "%s", message)

    def call_back(self, function: Callable[..., object], *arguments: object) -> None:
        """Calls the program in a task of its own, and awaits the result if that is possible."""

        async def call() -> None:
            try:
                result = function(*arguments)
                if inspect.isawaitable(result):
                    await result
            except Exception:
                log.exception("a callback has failed")

        task = asyncio.create_task(call(), name="callsign.callback")
        self._callbacks.add(task)
        task.add_done_callback(self._callbacks.discard)

    def lookups(self, stale: bool, addresses: bool) -> Lookups:
        if (stale, addresses) not in self._lookups:
            self._lookups[stale, addresses] = Lookups(self.transport, self.env_id, stale, addresses)
        return self._lookups[stale, addresses]

    async def send[T](self, request: Request[T], timeout: float | None = None) -> T:
        if timeout is None:
            timeout = self.timeout
        return await self.transport.send(request, timeout)

    async def send_waiting[T](self, make: Callable[[float], Request[T]], wait: float) -> T:
        """Sends `make(wait)`. While too many requests are held, it asks at intervals instead."""
        request, end = make(wait), _system.now() + wait
        while request.wait and not self.transport.can_hold:
            try:
                return await self.send(make(0))
            except Error as error:
                if error.code not in _NOT_YET:
                    raise
            await self._pause_asking(end)
            request = make(max(end - _system.now(), 0))
        return await self.send(request)

    async def _pause_asking(self, end: float) -> None:
        self._asking += 1
        try:
            pause = max(_ASK_INTERVAL, self._asking / _ASKS_PER_SECOND)
            await asyncio.wait([self.transport.closing], timeout=min(pause, end - _system.now()))
        finally:
            self._asking -= 1


class Activity:
    """An object whose work is one task. A second task releases its resources afterwards.

    The caller only starts and stops them, and the second one ignores cancellation. So the caller
    can be interrupted at any point, and the program can cancel all tasks, without leaving a lease.
    """

    def __init__(self, scope: Scope) -> None:
        self._scope = scope
        self._work: asyncio.Task[None] | None = None
        self._cleanup: Cleanup | None = None
        self._started: asyncio.Future[None] = scope.transport.loop.create_future()
        self._stopping = False
        self._error: BaseException | None = None  # that has ended the work

    async def _run(self) -> None:
        """Does the work until it is cancelled. Resolves `_started` when the object is usable."""
        raise NotImplementedError

    async def _release(self) -> None:
        """Called when the work has ended, and again if the object is stopped only after that."""

    def _abandon(self) -> None:
        """Called before `_stop` if the client is closed while the object is still in use."""

    def _on_later_change(self, name: str, node_id: int | None, process_id: int | None) -> None:
        """Called by `Scope.overtake`."""

    def _on_move(self) -> None:
        """Called when the client moves to another cluster, before it sends anything there."""

    async def _supervise(self, work: asyncio.Task[None]) -> None:
        await asyncio.wait([work])
        if not work.cancelled():
            self._error = work.exception()
        if self._error and self._started.done():
            self._on_failure(self._error)
        await self._release()

    def _on_failure(self, error: BaseException) -> None:
        self._scope.log(logging.WARNING, f"{self} has ended: {error}")

    def _begin_cleanup(self, coroutine: Coroutine[Any, Any, None]) -> Cleanup:
        def on_done(task: object) -> None:
            if task is self._cleanup:
                self._scope.activities.discard(self)

        self._cleanup = Cleanup(coroutine, name="callsign.cleanup")
        self._cleanup.add_done_callback(on_done)
        self._scope.activities.add(self)
        return self._cleanup

    async def _start(self) -> None:
        if not self._stopping and not self._scope.closing:
            self._work = asyncio.create_task(self._run(), name=f"callsign.{type(self).__name__}")
            cleanup = self._begin_cleanup(self._supervise(self._work))
            await asyncio.wait([cleanup, self._started], return_when=asyncio.FIRST_COMPLETED)
        if not self._started.done():
            raise self._error or Closed("closed", "the client was closed")

    def _request_stop(self) -> None:
        if self._stopping:
            return
        self._stopping = True
        if self._work is not None and self._cleanup is not None:
            self._work.cancel()
            if self._cleanup.done():
                self._begin_cleanup(self._release())

    async def _stop(self) -> None:
        transport = self._scope.transport
        if transport.inherited:
            return
        if asyncio._get_running_loop() is not transport.loop:  # called by the garbage collector
            with contextlib.suppress(RuntimeError):
                transport.loop.call_soon_threadsafe(self._request_stop)
            return
        self._request_stop()
        if self._cleanup is not None:
            await asyncio.wait([self._cleanup])

    def _check_open(self) -> None:
        if self._scope.transport.inherited:
            raise Closed("forked", "this object belongs to the parent process")
        if self._error is not None:
            raise self._error
        if self._stopping:
            raise Closed("closed", "this object is closed")


async def stop_all(activities: Collection[Activity]) -> None:
    for activity in activities:
        activity._request_stop()
    for activity in activities:
        await activity._stop()


@contextlib.asynccontextmanager
async def running[A: Activity](activity: A) -> AsyncIterator[A]:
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
    while True:
        left = moment - _system.now()
        if left <= 0:
            return
        await asyncio.sleep(min(left, CLOCK_POLL_INTERVAL))
