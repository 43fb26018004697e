"""Numbers the guarded changes of a client (docs/internals/clients.md, rule 24)."""

import asyncio
from typing import Any, NamedTuple

from . import _system

_SHARED = 1 << 52  # above all clocks, so that clients on several machines can agree on a number


class _Running(NamedTuple):
    number: int
    cancellations: int  # of its task, when the request began


class Sequence:
    """Each task has at most one request between `begin` and `end`."""

    def __init__(self) -> None:
        self._number = 0
        self._running: dict[asyncio.Task[Any], _Running] = {}

    def begin(self, least: int) -> int:
        """Returns the number for a request. `least` is the one that a refusal has named, or 0."""
        self._note_cancellations()
        now = int(_system.now() * 1_000_000)
        if least > max(self._number, now):
            self._number = max(least, _SHARED)
        elif least > self._number or not self._running:
            self._number = max(self._number, now)
        task = _current_task()
        self._running[task] = _Running(self._number, task.cancelling())
        return self._number

    def end(self, settled: bool) -> None:
        """A request is settled if no copy of it can arrive any more."""
        request = self._running.pop(_current_task())
        if not settled:
            self._overtake(request)

    def _note_cancellations(self) -> None:
        """A program that cancels a task has given up its request, before the task ends."""
        for task, request in self._running.items():
            if task.cancelling() > request.cancellations:
                self._overtake(request)

    def _overtake(self, request: _Running) -> None:
        """Requests that share a number raise it once, so that they rarely overtake each other."""
        self._number = max(self._number, request.number + 1)


def _current_task() -> asyncio.Task[Any]:
    task = asyncio.current_task()
    assert task is not None
    return task
