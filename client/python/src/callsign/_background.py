"""Elections in the background: a task or thread of the program that calls `lead` in a loop.

So closing the client, fork() and the exit of the interpreter have the same effects as on `lead`.
"""

import asyncio
import inspect
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import TYPE_CHECKING, Self

from . import _system, _threads
from ._election import AsyncLeadership
from ._errors import Closed, Error, LeadershipLost
from ._threads import log

if TYPE_CHECKING:
    from ._blocking import Leadership

OnCandidate = Callable[[AsyncLeadership], AsyncLeadership]  # returns its argument

_PAUSE = 1.0  # before the next campaign, after a failed callback
_tasks: set[asyncio.Task[None]] = set()  # an event loop has only weak references


class _Election:
    """The methods of an election that any thread may call."""

    def __init__(self, name: str) -> None:
        self.name = name
        self._process = _system.process()
        self._leadership: AsyncLeadership | None = None  # the current or most recent one
        self._resigned = False

    @property
    def leading(self) -> bool:
        """Whether this candidate leads at the moment."""
        return self._elected() is not None

    @property
    def token(self) -> int | None:
        """The fencing token, or None unless this candidate leads."""
        leadership = self._elected()
        return leadership.token if leadership else None

    @property
    def error(self) -> Error | None:
        """Why the candidate cannot campaign or renew its leadership at the moment, or None."""
        return self._leadership.error if self._leadership else None

    def resign(self) -> None:
        """Ends the leadership or campaign, and the election. `leading` is false immediately.

        It never waits, so any thread, callback or signal handler may call it. The name is freed
        when the callbacks have returned.
        """
        self._resigned = True
        leadership = self._leadership
        if leadership:
            leadership._interrupt()

    def step_down(self) -> None:
        """As `resign`, but only ends a present leadership. The candidate then queues again."""
        leadership = self._elected()
        if leadership:
            leadership._interrupt()

    def _elected(self) -> AsyncLeadership | None:
        leadership = self._leadership
        if leadership is None or not leadership._started.done():
            return None
        return leadership if leadership.leading else None

    @property
    def _inherited(self) -> bool:
        return self._process != _system.process()

    def _on_candidate(self, leadership: AsyncLeadership) -> AsyncLeadership:
        leadership._candidate.persistent = True
        self._leadership = leadership
        if self._resigned:
            leadership._interrupt()
        return leadership


class AsyncElection(_Election):
    """A candidate that campaigns until it resigns. `async with` resigns and waits at the end."""

    def __init__(
        self, name: str,
        lead: Callable[[OnCandidate], AbstractAsyncContextManager[AsyncLeadership]],
        on_elected: Callable[[AsyncLeadership], object] | None,
        on_ended: Callable[[AsyncLeadership], object] | None,
    ) -> None:
        super().__init__(name)
        self._lead, self._on_elected, self._on_ended = lead, on_elected, on_ended
        self._task = asyncio.create_task(self._serve(), name="callsign.election")
        _tasks.add(self._task)
        self._task.add_done_callback(_tasks.discard)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.resign()
        if asyncio._get_running_loop() is self._task.get_loop():  # else the garbage collector calls
            await self.wait()

    async def wait(self, timeout: float | None = None) -> bool:
        """Waits until the election has ended and freed its name. Returns False after `timeout`."""
        if self._inherited:
            return True
        await asyncio.wait([self._task], timeout=timeout)
        return self._task.done()

    async def _serve(self) -> None:
        while not self._resigned:
            try:
                succeeded = await self._serve_term()
            except Closed:
                return
            if not succeeded and not self._resigned:
                await asyncio.sleep(_PAUSE)

    async def _serve_term(self) -> bool:
        """Returns False if `on_elected` has failed."""
        async with self._lead(self._on_candidate) as leadership:
            if not leadership.leading:
                return True
            try:
                async with leadership._limit():
                    if not await _call_async(self._on_elected, leadership):
                        return False
                    await leadership.wait_lost()
            except LeadershipLost:
                pass
            finally:
                leadership._interrupt()
                await _call_async(self._on_ended, leadership)
        return True


class Election(_Election):
    """A candidate that campaigns until it resigns. `with` resigns and waits at the end."""

    def __init__(
        self, name: str, lead: Callable[[OnCandidate], AbstractContextManager[Leadership]],
        on_elected: Callable[[Leadership], object] | None,
        on_ended: Callable[[Leadership], object] | None,
    ) -> None:
        super().__init__(name)
        self._lead, self._on_elected, self._on_ended = lead, on_elected, on_ended
        self._waiters: set[_threads.Waiter] = set()
        self._ended = False
        _threads.start_for_program(self._serve)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.resign()
        if _threads.may_wait():
            self.wait()

    def wait(self, timeout: float | None = None) -> bool:
        """Waits until the election has ended and freed its name. Returns False after `timeout`.

        That includes its callbacks, so they must not call this.
        """
        waiter = _threads.Waiter()
        try:
            self._waiters.add(waiter)
            if not self._ended and not self._inherited:
                waiter.wait(timeout)
        finally:
            self._waiters.discard(waiter)
        return self._ended or self._inherited

    def _serve(self) -> None:
        try:
            self._campaign()
        finally:
            self._ended = True
            for waiter in self._waiters.copy():
                waiter.wake()

    def _campaign(self) -> None:
        while not self._resigned and not self._inherited:  # a greenlet survives fork()
            try:
                succeeded = self._serve_term()
            except Closed:
                return
            if not succeeded and not self._resigned:
                _threads.Waiter().wait(_PAUSE)

    def _serve_term(self) -> bool:
        """Returns False if `on_elected` has failed."""
        with self._lead(self._on_candidate) as leadership:
            if not leadership.leading:
                return True
            try:
                if not _call(self._on_elected, leadership):
                    return False
                leadership.wait_lost()
            finally:
                leadership._core._interrupt()
                if not self._inherited:
                    _call(self._on_ended, leadership)
        return True


def _call(callback: Callable[..., object] | None, leadership: Leadership) -> bool:
    """Returns whether the callback has succeeded."""
    try:
        if callback is not None:
            callback(leadership)
    except Exception as error:
        leadership._core._note_error(error)
        log.exception("a callback has failed")
        return False
    return True


async def _call_async(callback: Callable[..., object] | None, leadership: AsyncLeadership) -> bool:
    if callback is None:
        return True
    try:
        result = callback(leadership)
        if inspect.isawaitable(result):
            await result
    except Exception as error:
        leadership._note_error(error)
        log.exception("a callback has failed")
        return False
    return True
