"""Numbers the writes of a client, so that a late copy of one cannot replace a later change.

Each attempt carries the number of its call and the client's floor. The replicas keep the highest
floor, and refuse a write with an Idempotency-Key whose number is below it. A call that ends
undecided raises the floor above its own number. Calls that are still running then take new
numbers, and keep their keys.

The key stops the late copies of a decided call until it is evicted, so for those the floor waits
until it passes no running call. On a slow link, most writes have such copies.

A session repeats a request after its call has ended. Once a later change of that name has begun,
the request is frozen: its copies keep their number, which is below the floor.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass

from . import _system

# Each write_superseded puts the new numbers of a call this much further ahead, so that a series of
# cancelled calls cannot starve it.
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
        self._wanted = 0  # the floor is to rise to this, and is never above it
        self._last = 0
        # The running calls with a key, in the order of their numbers without the lead.
        self._running: OrderedDict[Write, int] = OrderedDict()
        self._watched: set[Write] = set()  # running, and not known to be cancelled

    def begin(
        self, serial: Serial, has_key: bool, may_replace: bool,
        is_abandoned: Callable[[], bool] | None = None,
    ) -> Write:
        """Begins a call of the current task. `may_replace`: a late copy could undo a change.

        `is_abandoned` tells whether a caller in another task has given it up.
        """
        # A program that cancels a task has given up its call, before that task runs again.
        for cancelled in [write for write in self._watched if write.is_given_up]:
            self.end(cancelled, may_arrive=True, is_decided=False)
        write = Write(serial, is_abandoned)
        if not serial.is_frozen:
            serial.number = self._take_number()
            if has_key:
                self._running[write] = serial.number
        if may_replace:
            self._watched.add(write)
        return write

    def next_header(self, write: Write) -> str:
        """Returns Callsign-Writer for an attempt that begins now."""
        oldest = next(iter(self._running.values()), self._wanted)
        self.floor = max(self.floor, min(self._wanted, oldest))
        serial = write.serial
        if serial.number < self.floor and not serial.is_frozen:
            base = self._take_number()
            serial.number = base + write.supersessions * _LEAD
            if write in self._running:
                self._running[write] = base
                self._running.move_to_end(write)
        return f"{self.id:016x} {serial.number} {min(self.floor, serial.number)}"

    def end(self, write: Write, *, may_arrive: bool, is_decided: bool) -> None:
        """Ends a call. `may_arrive`: a copy can still reach a replica. May be called again."""
        self._watched.discard(write)
        self._running.pop(write, None)
        if may_arrive and is_decided:
            self._wanted = max(self._wanted, write.serial.number + 1)
        elif may_arrive:
            self._pass(write.serial)

    def freeze(self, serial: Serial) -> None:
        """Puts all copies of a request, also future ones, before the calls that begin from now."""
        serial.is_frozen = True
        self._pass(serial)

    def _pass(self, serial: Serial) -> None:
        self.floor = max(self.floor, serial.number + 1)
        self._wanted = max(self._wanted, self.floor)

    def _take_number(self) -> int:
        self._last = max(self._last + 1, self._wanted)
        return self._last


class Write:
    """One call. It needs `Writer.end`, before its caller continues."""

    def __init__(self, serial: Serial, is_abandoned: Callable[[], bool] | None) -> None:
        self.serial = serial
        self.supersessions = 0  # its responses write_superseded
        self._caller, self._is_abandoned = Caller(), is_abandoned

    @property
    def is_given_up(self) -> bool:
        """Whether a caller has left. A further attempt could then overtake its later call."""
        return self._caller.has_given_up or bool(self._is_abandoned and self._is_abandoned())
