"""Gathers concurrent calls into groups that share a request. A lone call does not wait."""

import asyncio
from collections.abc import Callable
from typing import Protocol

from ._errors import Conflict, Error, Refused
from ._system import now
from ._transport import Request, Transport

GATHER_MAX = 0.002  # a group waits this long for an earlier request to end
NAMES_MAX = 128
BYTES_MAX = 32 << 10
_BUSY = 2  # with fewer requests in flight, a call is sent immediately
_REFUSAL_LASTS = 30.0
_SLACK = 0.02  # a group has one deadline, which may cost a caller this part of its time


def pause_after(error: Error) -> float:
    """Returns for how long calls go alone, because the endpoints may not accept shared requests."""
    is_refused = isinstance(error, Refused) and not isinstance(error, Conflict)
    return _REFUSAL_LASTS if is_refused or error.code == "bad_answer" else 0.0


class Group(Protocol):
    pause: float  # after its request, calls go alone for this long

    def start(self) -> asyncio.Task[None] | None:
        """Sends the request. None: the callers send their own."""


class Gathering[G: Group]:
    """`new_group` gets the deadline of the first caller."""

    def __init__(self, transport: Transport, new_group: Callable[[float], G]) -> None:
        self._transport, self._new_group = transport, new_group
        self._in_flight = 0
        self._next: tuple[G, asyncio.TimerHandle] | None = None
        self._names = self._size = 0  # of the next group
        self._deadline = 0.0  # of its first caller
        self._paused_until = 0.0

    @property
    def is_busy(self) -> bool:
        """Whether a call should join a group. Otherwise it goes alone."""
        return self._in_flight >= _BUSY and now() >= self._paused_until

    def join(self, size: int, deadline: float) -> G:
        """Returns an unsent group with space for a name or value of this many bytes."""
        is_full = self._names == NAMES_MAX or self._size + size > BYTES_MAX
        if is_full or abs(deadline - self._deadline) > _SLACK * (deadline - now()):
            self._flush()
        if self._next is None:
            timer = self._transport.loop.call_later(GATHER_MAX, self._flush)
            self._next, self._deadline = (self._new_group(deadline), timer), deadline
        self._names += 1
        self._size += size
        return self._next[0]

    async def send_alone[T](self, request: Request[T], timeout: float) -> T:
        self._in_flight += 1
        try:
            return await self._transport.send(request, timeout)
        finally:
            self._end_request()

    def _end_request(self) -> None:
        self._in_flight -= 1
        if not self._transport.loop.is_closed():  # else the garbage collector calls
            self._flush()

    def _flush(self) -> None:
        if self._next is None:
            return
        group, timer = self._next
        self._next, self._names, self._size = None, 0, 0
        timer.cancel()
        task = group.start()
        if task is not None:
            self._in_flight += 1
            task.add_done_callback(lambda _: self._on_done(group.pause))

    def _on_done(self, pause: float) -> None:
        if pause:
            self._paused_until = max(self._paused_until, now() + pause)
        self._end_request()
