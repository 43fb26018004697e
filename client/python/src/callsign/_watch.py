"""A watch: the queue between an event stream and the program."""

import asyncio
import collections
import dataclasses
from collections.abc import Mapping
from types import MappingProxyType
from typing import Literal, Self

from ._activity import Activity, Scope, race
from ._election import AsyncLeadership
from ._errors import Error
from ._health import Health
from ._lock import AsyncGuard
from ._model import Entry, Event, Value
from ._requests import check_name
from ._stream import Stream

_QUEUED_MAX = 1000  # beyond this, the stream is not read until the program has caught up


class AsyncWatch(Activity):
    """An iterator over a "put" for each current name, "synced", and then every change.

    It continues on another replica by itself, waits during an outage, and reports each name of a
    dead node as removed. If the cluster no longer has the changes that it has missed, it reports
    the difference to the current names, and "synced" again. Cancelling a wait loses no event.
    """

    def __init__(
        self, scope: Scope, prefix: str, name: str | None,
        during: AsyncLeadership | AsyncGuard | None, *, exact: bool, addresses: bool, outages: bool,
        values: bool,
    ) -> None:
        super().__init__(scope)
        if prefix and name is not None:
            raise ValueError("a watch has a prefix or a name, not both")
        self._subject = prefix if name is None else name
        query = {"node": "true"} if addresses else {}
        if values:
            query["values"] = "true"
        if exact or name is not None:
            query["name"] = check_name(self._subject)
        elif prefix:
            query["prefix"] = check_name(prefix)
        self._stream = Stream(scope, query, self._enqueue, self._on_outage)
        self._health = Health(scope, str(self), None)
        self._reports_outages = outages
        self._during = during
        self._queue = collections.deque[Event]()
        self._entries: dict[str, Entry] = {}
        self._values: dict[str, Value] = {}
        self._with_values = values
        self._filled, self._drained = asyncio.Event(), asyncio.Event()
        self._ended = False

    def __str__(self) -> str:
        return f"the watch of {self._subject!r}"

    @property
    def error(self) -> Error | None:
        """Why no endpoint serves the watch, or None. Meanwhile, `entries` may be outdated."""
        return self._error if isinstance(self._error, Error) else self._health.error

    @property
    def entries(self) -> Mapping[str, Entry]:
        """The names, as of the last event that the program has received."""
        return MappingProxyType(self._entries)

    @property
    def values(self) -> Mapping[str, Value]:
        """The values, as of the last event that the program has received."""
        return MappingProxyType(self._values)

    @property
    def connected(self) -> bool:
        """Whether a replica serves the watch at the moment."""
        return self._stream.connected and not self._scope.transport.inherited

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        event = await self.next()
        if event:
            return event
        raise StopAsyncIteration

    async def next(self, timeout: float | None = None) -> Event | None:
        """Returns the next event, or None if the watch has ended. May raise TimeoutError."""
        while not self._is_over():
            event = self._take()
            if event:
                return event
            await self._await_event(timeout)
        return None

    def _is_over(self) -> bool:
        if self._scope.transport.inherited or (self._error and not self._queue):
            self._check_open()
        if self._during is not None and self._during.time_left == 0:
            return True
        return self._stopping or (self._ended and not self._queue)

    def _take(self) -> Event | None:
        """Runs in the thread of the program, so that an interrupted wait loses nothing."""
        if not self._queue:
            return None
        event = self._queue[0]
        if event.kind == "put" and event.entry:
            self._entries[event.entry.name] = event.entry
        elif event.kind == "remove":
            self._entries.pop(event.name, None)
        elif event.kind == "unset":
            self._values.pop(event.name, None)
        elif event.value:
            self._values[event.name] = event.value
        return self._queue.popleft()

    async def _await_event(self, timeout: float | None) -> None:
        if not self._queue and not self._ended:
            self._filled.clear()
            self._drained.set()
            try:
                async with asyncio.timeout(timeout):
                    await self._filled.wait()
            except TimeoutError:
                cause = self.error or self._stream.last_cause
                why = f": {cause}" if cause else ""
                raise TimeoutError(f"{self} had no event in time{why}") from None

    def _on_outage(self, cause: Error | None) -> None:
        changed = (cause is None) != (self._health.error is None)
        if cause is None:
            self._health.recover("stream")
        else:
            self._health.fail("stream", cause)
        if changed and self._reports_outages:
            kind: Literal["disconnected", "reconnected"]
            kind = "disconnected" if cause else "reconnected"
            self._queue.append(Event(kind, self._stream.revision, error=cause))
            self._filled.set()

    async def _enqueue(self, events: list[Event]) -> None:
        if self._with_values:
            events[:-1] = [dataclasses.replace(event, more=True) for event in events[:-1]]
        if events:
            self._queue.extend(events)
            self._filled.set()
        if len(self._queue) > _QUEUED_MAX:
            self._drained.clear()
            await self._drained.wait()

    async def _run(self) -> None:
        self._started.set_result(None)
        if self._during is None:
            await self._stream.follow()
        else:
            await race(self._stream.follow(), self._during.wait_lost())

    async def _release(self) -> None:
        self._ended = True
        self._filled.set()
