"""Numbers the writes of a client, so that a late copy of one cannot replace a later change.

Each attempt carries the number of its call and the client's floor. The replicas keep the highest
floor, and refuse a write with an Idempotency-Key whose number is below it. A call that ends while
a copy may still arrive raises the floor above its own number. Calls that are still running then
take new numbers, and keep their keys.

A session repeats a request after its call has ended. Once a later change of that name has begun,
the request is frozen: its copies keep their number, which is below the floor.
"""

import asyncio
from dataclasses import dataclass

from . import _system

# A renumbered call gets this far ahead, so that a series of cancelled calls cannot starve it.
_LEAD = 1 << 20


@dataclass
class Serial:
    """The number of one request in all its calls. No copy that may arrive has a higher one."""

    number: int = 1
    is_frozen: bool = False


class Caller:
    """The task that is running when this object is created."""

    def __init__(self) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._task, self._cancellations = task, task.cancelling()

    @property
    def has_given_up(self) -> bool:
        """Whether the task was cancelled since then, even if it has not run again."""
        return self._task.cancelling() > self._cancellations


class Writer:
    """The numbers of one client in one process."""

    def __init__(self) -> None:
        self.id = _system.random_id(bits=64)
        self.floor = 0
        self.watched: set[Write] = set()  # running, and not known to be cancelled
        self._last = 0

    def begin(self, serial: Serial, may_replace: bool) -> Write:
        """Begins a call of the current task. `may_replace`: a late copy could undo a change."""
        # A program that cancels a task has given up its call, before that task runs again.
        for cancelled in [write for write in self.watched if write.is_given_up]:
            cancelled.end(settled=False)
        if not serial.is_frozen:
            serial.number = self.take_number()
        write = Write(self, serial)
        if may_replace:
            self.watched.add(write)
        return write

    def take_number(self) -> int:
        self._last = max(self._last + 1, self.floor)
        return self._last

    def freeze(self, serial: Serial) -> None:
        """Puts all copies of a request, also future ones, before the calls that begin from now."""
        serial.is_frozen = True
        self.floor = max(self.floor, serial.number + 1)


class Write:
    """One call. It needs an `end`, before its caller continues."""

    def __init__(self, writer: Writer, serial: Serial) -> None:
        self._writer, self._serial = writer, serial
        self._caller = Caller()
        self._renumberings = 0

    @property
    def is_given_up(self) -> bool:
        """Whether its task was cancelled. A further attempt could then overtake a later call."""
        return self._caller.has_given_up

    def next_header(self) -> str:
        """Returns Callsign-Writer for an attempt that begins now."""
        writer, serial = self._writer, self._serial
        if serial.number < writer.floor and not serial.is_frozen:
            self._renumberings += 1
            serial.number = writer.take_number() + self._renumberings * _LEAD
        return f"{writer.id:016x} {serial.number} {min(writer.floor, serial.number)}"

    def end(self, settled: bool) -> None:
        """A call is settled if no copy of it can arrive any more. May be called again."""
        self._writer.watched.discard(self)
        if not settled:
            self._writer.floor = max(self._writer.floor, self._serial.number + 1)
