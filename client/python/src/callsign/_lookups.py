"""Lets concurrent lookups share requests.

A lookup joins only a request that is not sent yet, so it stays linearizable. If a shared request
fails, each caller sends its own in the rest of its time.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field

from . import _requests
from ._errors import Error, NotFound, Unavailable
from ._gathering import GATHER_MAX, Gathering, pause_after
from ._model import Entry
from ._system import now
from ._transport import LACKS_FEATURE, Request, Transport


@dataclass
class _Group:
    transport: Transport
    make_request: Callable[[list[str]], Request[dict[str, Entry | None]]]
    deadline: float
    names: list[str] = field(default_factory=list)
    done: asyncio.Event = field(default_factory=asyncio.Event)
    entries: dict[str, Entry | None] = field(default_factory=dict)
    error: Error | None = None
    pause: float = 0.0

    def start(self) -> asyncio.Task[None] | None:
        if len(self.names) == 1 or self.transport.closed:
            self.done.set()
            return None
        task = self.transport.spawn(self._send())
        task.add_done_callback(lambda _: self.done.set())
        return task

    async def _send(self) -> None:
        request = self.make_request(self.names)
        try:
            self.entries = await self.transport.send(request, self.deadline - now())
        except Error as error:
            self.error, self.pause = error, pause_after(error)


class Lookups:
    """The lookups of one client that have the same options."""

    def __init__(self, transport: Transport, env_id: int, stale: bool, addresses: bool) -> None:
        self._env_id, self._stale, self._addresses = env_id, stale, addresses
        self._gathering = Gathering(transport, lambda end: _Group(transport, self._request, end))

    async def get(self, name: str, timeout: float) -> Entry:
        deadline = now() + timeout
        if self._gathering.is_busy:
            group = self._gathering.join(len(_requests.check_name(name).encode()), deadline)
            group.names.append(name)
            await group.done.wait()
            entry = group.entries.get(name)
            if entry is not None:
                return entry
            if name in group.entries:
                raise NotFound("process_not_found", "the name is not registered")
            if isinstance(group.error, Unavailable):
                is_late = now() + GATHER_MAX >= deadline
                if is_late or group.error.code == LACKS_FEATURE:
                    raise Unavailable(group.error.code, group.error.message)
        request = _requests.get(self._env_id, name, 0, self._stale, self._addresses)
        return await self._gathering.send_alone(request, deadline - now())

    def _request(self, names: list[str]) -> Request[dict[str, Entry | None]]:
        return _requests.lookup(self._env_id, names, self._stale, self._addresses)
