"""Threads of the client and of the program, with and without gevent or eventlet.

The client's own threads are always those of the operating system, so that a busy greenlet delays
no heartbeat. They never wait for the program, and run none of its code. Only the garbage collector
can break that rule, which is why `is_own` exists.
"""

import _queue
import collections
import contextlib
import functools
import logging
import math
import os
import signal
import sys
import threading
import time
from collections.abc import Callable

from . import _green
from ._green import SIGNAL_CHECK, original

log = logging.getLogger("callsign")
_own: set[int] = set()  # native ids
os.register_at_fork(after_in_child=_own.clear)


def is_own() -> bool:
    """Whether the caller runs in a thread of any client."""
    return threading.get_native_id() in _own


def may_wait() -> bool:
    """Whether the caller can wait for a client. A finalizer may find that it cannot."""
    return not is_own() and not sys.is_finalizing()


def start_for_program(function: Callable[[], None]) -> None:
    """Starts a thread or greenlet for code of the program. Call it in a thread of the program."""
    hub = _green.find_program_hub()
    if hub:
        hub.spawn(function)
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
            _green.free_hub()
            _own.discard(threading.get_native_id())

    original("_thread", "start_new_thread")(run, ())


class _Thread(threading.Thread):
    """Ends without an error even if a patch has changed the ids of threads since its start."""

    def _delete(self) -> None:
        with contextlib.suppress(KeyError):
            super()._delete()  # type: ignore[misc]


def _start_thread(function: Callable[[], None]) -> None:
    def run() -> None:
        function()
        _green.join_greenlets()

    if _green.has_green_threads():
        original("_thread", "start_new_thread")(run, ())
    else:
        _Thread(target=run, name="callsign", daemon=True).start()


class Waiter:
    """Lets one thread or greenlet wait once. Any thread may call `wake`, also more than once."""

    def __init__(self) -> None:
        self._hub = _green.find_hub()
        self._event = self._hub.new_event() if self._hub else None
        self._queue = _queue.SimpleQueue[None]()  # the one in `queue` may be patched

    def wake(self) -> None:
        self._queue.put(None)
        if self._hub and self._event:
            self._hub.post(self._event.set)

    def wait(self, timeout: float | None = None) -> None:
        # Steps also keep gevent from concluding that nothing can end the wait.
        if self._hub or threading.get_ident() == threading.main_thread().ident:
            self._wait_in_steps(math.inf if timeout is None else timeout)
        else:
            self._block_thread(timeout)

    def _wait_in_steps(self, left: float) -> None:
        deadline = time.monotonic() + left
        while left > 0 and not self._is_woken_within(min(left, SIGNAL_CHECK)):
            left = deadline - time.monotonic()

    def _is_woken_within(self, timeout: float) -> bool:
        if self._event is None:
            return self._block_thread(timeout)
        self._event.wait(timeout)
        return not self._queue.empty()

    def _block_thread(self, timeout: float | None) -> bool:
        try:
            self._queue.get(timeout=timeout)
        except _queue.Empty:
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
        self._hub = _green.find_program_hub()

    def post(self, function: Callable[..., object], *arguments: object) -> None:
        """Never waits. If no thread can be started, the call is made with the next one."""
        self._calls.append(functools.partial(function, *arguments))
        if not self._running.acquire(blocking=False):
            return
        try:
            if self._hub is None:
                _start_thread(self._serve_thread)
            else:
                self._hub.post(self._hub.spawn, self._serve)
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
