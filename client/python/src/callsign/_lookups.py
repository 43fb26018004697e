"""Lets concurrent lookups share requests.

A lookup joins only a request that is not sent yet, so it stays linearizable. If a shared request
fails, each caller sends its own in the rest of its time.
"""

import asyncio
from dataclasses import dataclass, field

from . import _requests
from ._errors import Error, NotFound, Refused, Unavailable
from ._model import Entry
from ._system import now
from ._transport import Transport

_NAMES_MAX = 128
_BYTES_MAX = 32 << 10
_BUSY = 2  # with fewer requests in flight, a lookup is sent immediately
_GATHER_MAX = 0.002  # a group waits this long for an earlier request to end
_REFUSAL_LASTS = 30.0


@dataclass
class _Group:
    deadline: float  # of the first caller
    timer: asyncio.TimerHandle
    names: list[str] = field(default_factory=list)
    size: int = 0
    done: asyncio.Event = field(default_factory=asyncio.Event)
    entries: dict[str, Entry | None] = field(default_factory=dict)
    error: Error | None = None


class Lookups:
    """The lookups of one client that have the same options."""

    def __init__(self, transport: Transport, env_id: int, stale: bool, addresses: bool) -> None:
        self._transport, self._env_id = transport, env_id
        self._stale, self._addresses = stale, addresses
        self._in_flight = 0
        self._group: _Group | None = None
        self._refused_until = 0.0

    async def get(self, name: str, timeout: float) -> Entry:
        deadline = now() + timeout
        if self._in_flight >= _BUSY and now() >= self._refused_until:
            group = self._join(_requests.check_name(name), deadline)
            await group.done.wait()
            entry = group.entries.get(name)
            if entry is not None:
                return entry
            if name in group.entries:
                raise NotFound("process_not_found", "the name is not registered")
            if isinstance(group.error, Unavailable) and now() + _GATHER_MAX >= deadline:
                raise Unavailable(group.error.code, group.error.message)
        request = _requests.get(self._env_id, name, 0, self._stale, self._addresses)
        self._in_flight += 1
        try:
            return await self._transport.send(request, deadline - now())
        finally:
            self._end_request()

    def _join(self, name: str, deadline: float) -> _Group:
        size, group = len(name.encode()), self._group
        if group is None or len(group.names) == _NAMES_MAX or group.size + size > _BYTES_MAX:
            self._flush()
            timer = self._transport.loop.call_later(_GATHER_MAX, self._flush)
            group = self._group = _Group(deadline, timer)
        group.names.append(name)
        group.size += size
        return group

    def _end_request(self) -> None:
        self._in_flight -= 1
        if not self._transport.loop.is_closed():  # else the garbage collector calls
            self._flush()

    def _flush(self) -> None:
        group, self._group = self._group, None
        if group is None:
            return
        group.timer.cancel()
        if len(group.names) == 1 or self._transport.closed:
            group.done.set()
            return

        def on_done(_: object) -> None:
            group.done.set()
            self._end_request()

        self._in_flight += 1
        self._transport.spawn(self._send(group)).add_done_callback(on_done)

    async def _send(self, group: _Group) -> None:
        request = _requests.lookup(self._env_id, group.names, self._stale, self._addresses)
        try:
            group.entries = await self._transport.send(request, group.deadline - now())
        except Error as error:
            group.error = error
            if isinstance(error, Refused) or error.code == "bad_answer":
                self._refused_until = now() + _REFUSAL_LASTS
