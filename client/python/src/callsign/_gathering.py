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


class Group(Protocol):
    error: Error | None  # of its request

    def start(self) -> asyncio.Task[None] | None:
        """Sends the request. None: the callers send their own."""


class Gathering[G: Group]:
    """`new_group` gets the deadline of the first caller."""

    def __init__(self, transport: Transport, new_group: Callable[[float], G]) -> None:
        self._transport, self._new_group = transport, new_group
        self._in_flight = 0
        self._next: tuple[G, asyncio.TimerHandle] | None = None
        self._names = self._size = 0  # of the next group
        self._refused_until = 0.0

    def join(self, name: str, deadline: float) -> G | None:
        """Returns an unsent group with space for the name, or None if the call should go alone."""
        if self._in_flight < _BUSY or now() < self._refused_until:
            return None
        size = len(name.encode())
        if self._names == NAMES_MAX or self._size + size > BYTES_MAX:
            self._flush()
        if self._next is None:
            timer = self._transport.loop.call_later(GATHER_MAX, self._flush)
            self._next = self._new_group(deadline), timer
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
            task.add_done_callback(lambda _: self._on_done(group.error))

    def _on_done(self, error: Error | None) -> None:
        is_refused = isinstance(error, Refused) and not isinstance(error, Conflict)
        if is_refused or (error is not None and error.code == "bad_answer"):
            self._refused_until = now() + _REFUSAL_LASTS
        self._end_request()
