"""The thread and the event loop behind a blocking client.

Nothing here takes a lock, because a signal handler or a finalizer may use the client at any point.
"""

import asyncio
import atexit
import contextlib
import sys
from collections.abc import Callable, Coroutine
from typing import Any

from . import _green, _system, _threads
from ._errors import Closed, Unavailable
from ._tasks import start_now

_running: set[Runner] = set()


class _Call[T]:
    """A coroutine for the event loop. Its caller creates it, and reads `outcome` after `waiter`."""

    def __init__(self, function: Callable[[], Coroutine[Any, Any, T]]) -> None:
        self._function = function
        self._task: asyncio.Task[None] | None = None
        self.waiter = _threads.Waiter()
        self.outcome: tuple[T] | BaseException | None = None

    def begin(self) -> None:
        self._task = start_now(self._run())

    def cancel(self) -> None:
        if self._task is not None:
            self._task.cancel()

    async def _run(self) -> None:
        try:
            self.outcome = (await self._function(),)
        except (Exception, asyncio.CancelledError) as error:
            self.outcome = error
        finally:
            self.waiter.wake()


class Runner:
    """Belongs to one client in one process. `on_exit` runs when the interpreter exits."""

    def __init__(self, on_exit: Callable[[], Coroutine[Any, Any, None]]) -> None:
        if sys.is_finalizing():
            raise Closed("closed", "the interpreter is exiting")
        self.logs = _threads.Courier()
        self._on_exit = on_exit
        self._on_close: Callable[[], Coroutine[Any, Any, None]] | None = None
        self._process = _system.process()
        self._waiters: set[_threads.Waiter] = set()  # woken when the thread ends
        self._stop = asyncio.Event()
        self._ended = False
        try:
            self._loop = asyncio.SelectorEventLoop(_green.new_selector())
            _threads.start_own(self._serve)
        except (OSError, RuntimeError) as error:
            raise Unavailable("no_resources", f"cannot start the client: {error}") from error
        _system.protect_in_children(self)

    def call[T](self, function: Callable[[], Coroutine[Any, Any, T]]) -> T:
        if self._process != _system.process():
            raise Closed("forked", "this object belongs to the parent process")
        if sys.is_finalizing():  # other threads no longer run
            raise Closed("closed", "the interpreter is exiting")
        if _threads.is_own():
            raise Unavailable("own_thread", "a finalizer in a thread of the client cannot wait")
        call = _Call(function)
        try:
            self.post(self._begin, call)
            self._wait(call.waiter)
        except BaseException:  # such as Ctrl-C
            # The loop gets this before the caller's next call, which then overtakes this one.
            try:
                self.post(call.cancel)
            except BaseException:  # of a signal handler
                self.post(call.cancel)
                raise
            raise
        if isinstance(call.outcome, tuple):
            return call.outcome[0]
        raise call.outcome or Closed("closed", "the client is closed")

    def post(self, function: Callable[..., object], *arguments: object) -> None:
        """Calls a function in the event loop, unless that has ended. Never waits."""
        if self._process == _system.process():
            try:
                self._loop.call_soon_threadsafe(function, *arguments)
            except RuntimeError:
                return

    def close(self, on_close: Callable[[], Coroutine[Any, Any, None]] | None = None) -> None:
        """Lets the thread run `on_close` and end. Never waits."""
        self._on_close = on_close
        self.post(self._stop.set)

    def join(self) -> None:
        if _threads.may_wait():
            self._wait(_threads.Waiter())
            self.logs.flush()

    def _wait(self, waiter: _threads.Waiter) -> None:
        try:
            self._waiters.add(waiter)
            if not self._ended:
                waiter.wait()
        finally:
            self._waiters.discard(waiter)

    def _begin(self, call: _Call[Any]) -> None:
        if not self._stop.is_set():  # otherwise the end of the thread wakes the caller
            call.begin()

    def _serve(self) -> None:
        _running.add(self)
        try:
            with contextlib.closing(self._loop):
                self._loop.run_until_complete(self._main())
        finally:
            _running.discard(self)
            self._ended = True
            for waiter in self._waiters.copy():
                waiter.wake()

    async def _main(self) -> None:
        await self._stop.wait()
        if self._on_close is not None:
            await self._on_close()
        # Calls of other threads end by themselves, with the error that fits their outcome.
        while others := asyncio.all_tasks() - {asyncio.current_task()}:
            await asyncio.wait(others)


def run_once(function: Callable[[], Coroutine[Any, Any, None]]) -> None:
    """Runs a cleanup in a new thread, if one can be started."""
    with contextlib.suppress(Closed, Unavailable):
        runner = Runner(function)
        runner.close(function)
        runner.join()


@atexit.register
def _exit_all() -> None:
    """The clients stay usable, for handlers that run later."""
    runners = [runner for runner in _running.copy() if runner._process == _system.process()]
    calls = [_Call(runner._on_exit) for runner in runners]
    for runner, call in zip(runners, calls, strict=True):
        runner.post(runner._begin, call)
    for runner, call in zip(runners, calls, strict=True):
        runner._wait(call.waiter)
        runner.logs.flush()
