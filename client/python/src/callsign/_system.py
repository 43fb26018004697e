"""The clock, random numbers, and what changes at fork()."""

import ctypes
import os
import random
import secrets
import time
import weakref
from collections.abc import Iterable

_CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
_ID_BITS = 53  # JavaScript misreads more
_random = random.Random()  # for times and orders; ids and keys come from the kernel
_protected: weakref.WeakSet[object] = weakref.WeakSet()
_forks = 0


def now() -> float:
    """Reads a clock that, like a lease, continues while the machine is suspended."""
    return time.clock_gettime(_CLOCK)


def random_id(bits: int = _ID_BITS) -> int:
    return 1 + secrets.randbelow((1 << bits) - 1)


def new_key() -> str:
    """Returns an Idempotency-Key."""
    return os.urandom(16).hex()


def between(low: float, high: float) -> float:
    return _random.uniform(low, high)


def shuffled[T](items: Iterable[T]) -> list[T]:
    result = list(items)
    _random.shuffle(result)
    return result


def backoff(failures: int) -> float:
    """Returns a random pause that grows with the number of failures, up to a second."""
    return min(0.05 * (1 << min(failures, 5)), 1.0) * _random.uniform(0.5, 1.0)


def process() -> tuple[int, int]:
    """Identifies this process. The counter tells it from an ancestor whose pid was reused."""
    return os.getpid(), _forks


def protect_in_children(owner: object) -> None:
    """Keeps a child process from ever finalizing `owner` and what it refers to.

    A child shares sockets and epoll instances with its parent. Finalizers would end TLS
    connections of the parent, and remove its sockets from its event loop.
    """
    _protected.add(owner)


def _on_fork() -> None:
    global _forks
    _forks += 1
    _random.seed()
    # A global variable is not enough, because the interpreter clears these when it exits.
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(list(_protected)))


os.register_at_fork(after_in_child=_on_fork)
