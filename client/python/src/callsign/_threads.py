"""Threads of the client and of the program, with and without gevent.

The client's own threads are always those of the operating system, so that a busy greenlet delays
no heartbeat. They never wait for the program, and run none of its code. Only the garbage collector
can break that rule, which is why `is_own` exists.
"""

import collections
import functools
import importlib
import logging
import math
import os
import queue
import signal
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

# A signal does not interrupt a wait if it arrives just before the wait, or in another thread. Its
# handler runs only when the main thread wakes up, so that thread does so after this many seconds.
_SIGNAL_CHECK = 0.25

log = logging.getLogger("callsign")
_own: set[int] = set()  # native ids
os.register_at_fork(after_in_child=_own.clear)


def _gevent() -> Any:
    """Returns the package if it has patched this process, else None."""
    monkey = sys.modules.get("gevent.monkey")
    return sys.modules["gevent"] if monkey and monkey.is_anything_patched() else None


def original(module: str, name: str) -> Any:
    """Returns a part of the standard library as it is without gevent."""
    gevent = _gevent()
    if gevent:
        return gevent.monkey.get_original(module, name)
    return getattr(importlib.import_module(module), name)


def is_own() -> bool:
    """Whether the caller runs in a thread of any client."""
    return threading.get_native_id() in _own


def may_wait() -> bool:
    """Whether the caller can wait for a client. A finalizer may find that it cannot."""
    return not is_own() and not sys.is_finalizing()


def start_for_program(function: Callable[[], None]) -> None:
    """Starts a thread or greenlet for code of the program. Call it in a thread of the program."""
    gevent = _gevent()
    if gevent:
        gevent.spawn(function)
    else:
        _start_thread(function)


def start_own(function: Callable[[], None]) -> None:
    """Raises RuntimeError if no thread can be started."""

    def run() -> None:
        # Only a signal that reaches the main thread interrupts its wait.
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT, signal.SIGTERM, signal.SIGALRM})
        _own.add(threading.get_native_id())
        try:
            function()
        finally:
            gevent = _gevent()
            if gevent:
                gevent.get_hub().destroy()  # patched sockets have created it for this thread
            _own.discard(threading.get_native_id())

    # A `threading.Thread` would fail at its end if gevent patches the process while it runs.
    original("_thread", "start_new_thread")(run, ())


def _start_thread(function: Callable[[], None]) -> None:
    if _gevent():  # it would make a greenlet of the client's thread
        original("_thread", "start_new_thread")(function, ())
    else:
        threading.Thread(target=function, name="callsign", daemon=True).start()


class Waiter:
    """Lets one thread or greenlet wait once. Any thread may call `wake`, also more than once."""

    def __init__(self) -> None:
        gevent = _gevent()
        self._hub = gevent.get_hub() if gevent else None
        if gevent and gevent.getcurrent() is self._hub:
            self._hub = None  # a signal handler or finalizer there cannot switch greenlets
        if self._hub is None:
            self._queue = original("queue", "SimpleQueue")()
        else:
            self._event = importlib.import_module("gevent.event").Event()

    def wake(self) -> None:
        if self._hub is None:
            self._queue.put(None)
        elif loop := self._hub.loop:
            loop.run_callback_threadsafe(self._event.set)

    def wait(self, timeout: float | None = None) -> None:
        if self._hub is not None:
            # The timer also keeps gevent from concluding that nothing can end the wait.
            with self._hub.loop.timer(_SIGNAL_CHECK, _SIGNAL_CHECK) as timer:
                timer.start(lambda: None)
                self._event.wait(timeout)
        elif threading.get_ident() == threading.main_thread().ident:
            self._wait_in_steps(math.inf if timeout is None else timeout)
        else:
            self._is_woken_within(timeout)

    def _wait_in_steps(self, left: float) -> None:
        deadline = time.monotonic() + left
        while left > 0 and not self._is_woken_within(min(left, _SIGNAL_CHECK)):
            left = deadline - time.monotonic()

    def _is_woken_within(self, timeout: float | None) -> bool:
        try:
            self._queue.get(timeout=timeout)
        except queue.Empty:
            return False
        return True


class Courier:
    """Runs code of the program in order, in a thread or greenlet that exists while there is some.

    Create it in a thread of the program. It takes the signal mask and the hub from there.
    """

    def __init__(self) -> None:
        self._calls = collections.deque[Callable[[], object]]()
        self._running = original("_thread", "allocate_lock")()
        self._mask = signal.pthread_sigmask(signal.SIG_BLOCK, ())
        gevent = _gevent()
        self._hub = gevent.get_hub() if gevent else None

    def post(self, function: Callable[..., object], *arguments: object) -> None:
        """Never waits. If no thread can be started, the call is made with the next one."""
        self._calls.append(functools.partial(function, *arguments))
        if not self._running.acquire(blocking=False):
            return
        try:
            if self._hub is None:
                _start_thread(self._serve_thread)
            elif loop := self._hub.loop:
                loop.run_callback_threadsafe(_gevent().spawn, self._serve)
        except RuntimeError:
            self._running.release()

    def flush(self) -> None:
        """Waits up to half a second until all calls have returned."""
        for _ in range(50):
            if not self._running.locked():
                return
            Waiter().wait(0.01)

    def _serve_thread(self) -> None:
        signal.pthread_sigmask(signal.SIG_SETMASK, self._mask)  # child processes inherit it
        self._serve()

    def _serve(self) -> None:
        while True:
            try:
                while self._calls:
                    self._calls.popleft()()
            except Exception:
                log.exception("a callback has failed")
            finally:
                self._running.release()
            if not self._calls or not self._running.acquire(blocking=False):
                return
