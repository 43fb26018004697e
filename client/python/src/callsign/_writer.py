"""Numbers the writes of a client, so that a late copy of one cannot replace a later change.

Each attempt carries the number of its call and the client's floor. The replicas keep the highest
floor, and refuse a write with an Idempotency-Key whose number is below it. A call that ends while
a copy may still arrive raises the floor above its own number. Calls that are still running then
take new numbers, and keep their keys.
"""

import asyncio

from . import _system

# A renumbered call gets this far ahead, so that a series of cancelled calls cannot starve it.
_LEAD = 1 << 20


class Writer:
    """The numbers of one client in one process."""

    def __init__(self) -> None:
        self.id = _system.random_id(bits=64)
        self.floor = 0
        self.watched: set[Write] = set()  # running, and not known to be cancelled
        self._last = 0

    def begin(self, may_replace: bool) -> Write:
        """Begins a call of the current task. `may_replace`: a late copy could undo a change."""
        # A program that cancels a task has given up its call, before that task runs again.
        for cancelled in [write for write in self.watched if write.is_given_up]:
            cancelled.end(settled=False)
        write = Write(self, self.take_number())
        if may_replace:
            self.watched.add(write)
        return write

    def take_number(self) -> int:
        self._last = max(self._last + 1, self.floor)
        return self._last


class Write:
    """One call. It needs an `end`, before its caller continues."""

    def __init__(self, writer: Writer, number: int) -> None:
        task = asyncio.current_task()
        assert task is not None
        self.number = number
        self._writer = writer
        self._task, self._cancellations = task, task.cancelling()
        self._renumberings = 0

    @property
    def is_given_up(self) -> bool:
        """Whether its task was cancelled. A further attempt could then overtake a later call."""
        return self._task.cancelling() > self._cancellations

    def next_header(self) -> str:
        """Returns Callsign-Writer for an attempt that begins now."""
        writer = self._writer
        if self.number < writer.floor:
            self._renumberings += 1
            self.number = writer.take_number() + self._renumberings * _LEAD
        return f"{writer.id:016x} {self.number} {writer.floor}"

    def end(self, settled: bool) -> None:
        """A call is settled if no copy of it can arrive any more. May be called again."""
        self._writer.watched.discard(self)
        if not settled:
            self._writer.floor = max(self._writer.floor, self.number + 1)
