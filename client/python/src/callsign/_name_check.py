"""Notices that another program has replaced or removed a name of a session.

    a heartbeat has another `names_changed`    all names become unchecked
    a lookup finds the session's own entry     the name is checked
    it finds another entry, or none            the name is suspect
    a later heartbeat succeeds                 the name is lost

The last step tells a loss from the end of the lease or a restore, after which the session registers
its names again. A name that the session changes meanwhile becomes unchecked again.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from . import _requests
from ._activity import Scope
from ._changes import Changes
from ._errors import Conflict, Error, NotFound
from ._gathering import BYTES_MAX, NAMES_MAX
from ._model import Entry
from ._system import now


@dataclass(frozen=True, slots=True, eq=False)
class Kept:
    """One registration of a name. The next one is another object, even for the same process."""

    process_id: int
    generation: int


class _Suspect(NamedTuple):
    kept: Kept
    found: Entry | None
    since: float  # the end of the lookup


class NameCheck:
    """`on_doubt` asks the session for a heartbeat. `on_lost` gets the name and its process id."""

    def __init__(
        self, scope: Scope, node_id: int, kept: Mapping[str, Kept], changes: Changes,
        on_doubt: Callable[[], None], on_lost: Callable[[str, int, Error], None],
    ) -> None:
        self._scope, self._node_id = scope, node_id
        self._kept, self._changes = kept, changes
        self._on_doubt, self._on_lost = on_doubt, on_lost
        self._generation = 0
        self._names_changed = 0
        self._unchecked: set[str] = set()
        self._suspects: dict[str, _Suspect] = {}
        self._due = asyncio.Event()

    def begin_generation(self, generation: int) -> None:
        self._generation, self._names_changed = generation, 0

    def note_heartbeat(self, sent: float, names_changed: int) -> None:
        """Takes a successful heartbeat, after any generation that it has begun."""
        self._judge_suspects(sent)
        if names_changed != self._names_changed:
            self._names_changed = names_changed
            # A put may have been applied and replaced, although its response has not arrived.
            self._unchecked.update(self._kept, self._changes.names())
        if self._unchecked:
            self._due.set()

    async def run(self) -> None:
        """Works until it is cancelled. What it leaves unchecked waits for the next heartbeat."""
        while True:
            await self._due.wait()
            self._due.clear()
            try:
                for names in _split(list(self._unchecked)):
                    await self._look_up(names)
            except Error as error:
                message = f"the names of node {self._node_id} are not checked yet: {error}"
                self._scope.log(logging.INFO, message)
            if self._suspects:
                self._on_doubt()

    def _is_changing(self, name: str) -> bool:
        kept = self._kept.get(name)
        awaits_repair = kept is not None and kept.generation != self._generation
        return awaits_repair or self._changes.is_running(name)

    async def _look_up(self, names: list[str]) -> None:
        steady = [name for name in names if not self._is_changing(name)]
        self._unchecked.difference_update(steady)
        expected = {name: self._kept[name] for name in steady if name in self._kept}
        if not expected:
            return
        request = _requests.lookup(self._scope.env_id, list(expected), stale=False, address=False)
        try:
            entries = await self._scope.send(request)
        except Error:
            self._unchecked.update(expected)
            raise
        for name, kept in expected.items():
            found = entries[name]
            owner = None if found is None else (found.node_id, found.process_id)
            if owner == (self._node_id, kept.process_id):
                continue
            earlier = self._suspects.get(name)
            if earlier is None or earlier.kept is not kept:  # a later `since` would delay it
                self._suspects[name] = _Suspect(kept, found, now())

    def _judge_suspects(self, heartbeat_sent: float) -> None:
        for name, suspect in list(self._suspects.items()):
            if suspect.since > heartbeat_sent:
                continue
            del self._suspects[name]
            if self._kept.get(name) is suspect.kept and not self._is_changing(name):
                self._on_lost(name, suspect.kept.process_id, _describe_loss(suspect.found))
            else:
                self._unchecked.add(name)


def _describe_loss(found: Entry | None) -> Error:
    if found is None:
        return NotFound("process_not_found", "the name was removed")
    error = Conflict("name_taken", "another process has registered the name")
    error.current = found
    return error


def _split(names: Iterable[str]) -> Iterator[list[str]]:
    """Yields lists that each fit into one lookup."""
    part: list[str] = []
    part_size = 0
    for name in names:
        size = len(name.encode())
        if len(part) == NAMES_MAX or part_size + size > BYTES_MAX:
            yield part
            part, part_size = [], 0
        part.append(name)
        part_size += size
    if part:
        yield part
