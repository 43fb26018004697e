"""gevent and eventlet: the standard library without their patches, and the ways into their hubs.

A program can patch itself at any time, so the result of `find_hub` or `original` can change.
"""

import collections
import contextlib
import importlib
import posix
import select
import selectors
import sys
import weakref
from collections.abc import Callable
from typing import Any, Protocol

from . import _system

# A signal does not interrupt a wait if it arrives just before the wait, or in another thread. Its
# handler runs only when the main thread wakes up, so that thread does so after this many seconds.
SIGNAL_CHECK = 0.25


def _gevent() -> Any:
    """Returns the package if it has patched this process, else None."""
    monkey = sys.modules.get("gevent.monkey")
    if getattr(monkey, "saved", None):  # another thread may be in the middle of the import
        return sys.modules["gevent"]
    return None


def _eventlet() -> Any:
    """Returns the package eventlet if it has patched this process, else None."""
    patcher = sys.modules.get("eventlet.patcher")
    if getattr(patcher, "already_patched", None):
        return sys.modules["eventlet"]
    return None


def original(module: str, name: str) -> Any:
    """Returns a part of the standard library as it is without patches."""
    if gevent := _gevent():
        return gevent.monkey.get_original(module, name)
    if eventlet := _eventlet():
        return getattr(eventlet.patcher.original(module), name)
    return getattr(importlib.import_module(module), name)


def has_green_threads() -> bool:
    """Whether a `threading.Thread` is a greenlet."""
    if gevent := _gevent():
        return bool(gevent.monkey.is_module_patched("threading"))
    if eventlet := _eventlet():
        return bool(eventlet.patcher.is_monkey_patched("thread"))
    return False


def new_selector() -> selectors.BaseSelector:
    """Returns a selector that blocks its thread."""
    if not _eventlet():
        kind: type[selectors.BaseSelector] = original("selectors", "DefaultSelector")
        return kind()

    # eventlet deletes PollSelector, and its "original" module is built on the patched `select`.
    class PollSelector(selectors._PollLikeSelector):
        _selector_cls = original("select", "poll")
        _EVENT_READ = select.POLLIN
        _EVENT_WRITE = select.POLLOUT

    return PollSelector()


def _gevent_hub() -> Any:
    """Returns the hub of this thread, or None. Only the main thread gets a new one."""
    gevent = _gevent()
    if not gevent:
        return None
    if original("_thread", "get_ident")() == gevent.hub.MAIN_THREAD_IDENT:
        return gevent.get_hub()
    return gevent.hub._get_hub()


def free_hub() -> None:
    """Frees the hub that patched sockets have created for a thread. eventlet's is collected."""
    hub = _gevent_hub()
    if hub is not None:
        hub.destroy()


def join_greenlets() -> None:
    """Lets the greenlets finish that a callback has spawned in a real thread under gevent."""
    hub = _gevent_hub()
    if hub is not None:
        hub.join()


class Event(Protocol):
    def set(self) -> None: ...

    def wait(self, timeout: float) -> None: ...


class Hub(Protocol):
    """The scheduler of the greenlets of one thread."""

    is_main: bool

    def post(self, function: Callable[..., object], *arguments: object) -> None:
        """Calls a function in that thread, where it must not block. Any thread may call this."""

    def spawn(self, function: Callable[[], None]) -> None: ...

    def new_event(self) -> Event | None:
        """Returns None in the hub itself, where a signal handler or finalizer cannot switch."""


class _GeventEvent:
    def __init__(self, hub: Any) -> None:
        self._hub, self._event = hub, importlib.import_module("gevent.event").Event()

    def set(self) -> None:
        self._event.set()

    def wait(self, timeout: float) -> None:
        # After the exception of a signal handler, gevent's own timeout could hit a later wait.
        with self._hub.loop.timer(timeout, timeout) as timer:
            timer.start(self.set)
            self._event.wait()
        self._event.clear()


class _GeventHub:
    def __init__(self, gevent: Any) -> None:
        self._gevent, self._hub = gevent, gevent.get_hub()
        self.is_main: bool = self._hub.main_hub

    def post(self, function: Callable[..., object], *arguments: object) -> None:
        if loop := self._hub.loop:
            loop.run_callback_threadsafe(function, *arguments)

    def spawn(self, function: Callable[[], None]) -> None:
        self._gevent.spawn(function)

    def new_event(self) -> Event | None:
        if self._gevent.getcurrent() is self._hub:
            return None
        return _GeventEvent(self._hub)


class _EventletEvent:
    def __init__(self, eventlet: Any, on_wait: Callable[[], None]) -> None:
        self._event, self._on_wait = eventlet.Event(), on_wait

    def set(self) -> None:
        if not self._event.ready():
            self._event.send(True)

    def wait(self, timeout: float) -> None:
        self._on_wait()
        self._event.wait(timeout)


class _EventletHub:
    """eventlet has no entry for other threads, so a greenlet waits for them at a pipe.

    `posix` has the functions of `os` without patches.
    """

    def __init__(self, eventlet: Any) -> None:
        self._eventlet, self._hub = eventlet, eventlet.hubs.get_hub()
        self._process = _system.process()
        threading = eventlet.patcher.original("threading")
        self.is_main: bool = threading.get_ident() == threading.main_thread().ident
        self._calls = collections.deque[Callable[[], object]]()
        self._greenlet: Any = None
        self._reader, self._writer = posix.pipe()
        for end in self._reader, self._writer:
            posix.set_blocking(end, False)
            eventlet.hubs.notify_opened(end)
            weakref.finalize(self, posix.close, end).atexit = False
        _system.protect_in_children(self)
        self._listen()

    def is_current(self) -> bool:
        """False after fork(), and if the program has replaced the hub."""
        return self._process == _system.process() and self._hub is self._eventlet.hubs.get_hub()

    def post(self, function: Callable[..., object], *arguments: object) -> None:
        self._calls.append(lambda: function(*arguments))
        with contextlib.suppress(BlockingIOError):
            posix.write(self._writer, b"\0")

    def spawn(self, function: Callable[[], None]) -> None:
        self._eventlet.spawn_n(function)

    def new_event(self) -> Event | None:
        if self._eventlet.getcurrent() in (self._hub.greenlet, self._greenlet):
            return None
        return _EventletEvent(self._eventlet, self._listen)

    def _listen(self) -> None:
        """Starts the greenlet, also after the exception of a signal handler has ended it."""
        if self._greenlet is None or self._greenlet.dead:
            self._greenlet = self._eventlet.spawn_n(self._serve, weakref.ref(self), self._reader)

    @staticmethod
    def _serve(reference: weakref.ref[_EventletHub], reader: int) -> None:
        """Keeps no reference while it waits, so that the end of the thread closes the pipe."""
        while (hub := reference()) and hub.is_current():
            with contextlib.suppress(BlockingIOError):
                posix.read(reader, 4096)
            while hub._calls:
                hub._calls.popleft()()
            del hub
            # The timeout renews the registration, which a child can remove from a shared epoll.
            with contextlib.suppress(TimeoutError):
                _eventlet().hubs.trampoline(reader, read=True, timeout=SIGNAL_CHECK,
                                            timeout_exc=TimeoutError)


_thread_state = original("_thread", "_local")()


def find_hub() -> Hub | None:
    """Returns the hub of the calling thread, or None if it has no greenlets to run."""
    if _gevent_hub() is not None:
        return _GeventHub(_gevent())
    eventlet = _eventlet()
    if not eventlet:
        return None
    hub: _EventletHub | None = getattr(_thread_state, "hub", None)
    if hub is None or not hub.is_current():
        hub = _thread_state.hub = _EventletHub(eventlet)
    return hub


def find_program_hub() -> Hub | None:
    """Returns a hub that can be trusted to run greenlets for the program, or None.

    With real threads, the caller may block without running its hub, or end.
    """
    if not has_green_threads():
        return None
    hub = find_hub()
    return hub if hub and hub.is_main else None
