"""Entries in responses and events. Each function raises ValueError if they are invalid."""

from collections.abc import Iterable, Mapping
from typing import Any

import msgspec

from ._model import Entry, Event


class _Node(msgspec.Struct, gc=False):
    address: str | None = None
    attributes: Mapping[str, str] | None = None


class _Listed(msgspec.Struct, gc=False):
    name: str
    node_id: int
    process_id: int
    revision: int
    node: _Node | None = None


class _Page(msgspec.Struct):
    entries: list[_Listed]
    next: str | None = None


# The constructor of a frozen dataclass would take half of the time of a list. So an object is
# filled in while it has one of these classes, and then gets its own.
class _OpenEntry:
    __slots__ = Entry.__slots__


class _OpenEvent:
    __slots__ = Event.__slots__


_NO_NODE = _Node()
_LISTED, _PAGE = msgspec.json.Decoder(_Listed), msgspec.json.Decoder(_Page)


def _to_entry(listed: _Listed, with_node: bool) -> Entry:
    """`with_node` gives an empty address and empty attributes if the node has no lease."""
    node = listed.node or _NO_NODE
    entry: Any = _OpenEntry()
    entry.name, entry.revision = listed.name, listed.revision
    entry.node_id, entry.process_id = listed.node_id, listed.process_id
    if with_node:
        entry.address, entry.attributes = node.address or "", node.attributes or {}
    else:
        entry.address, entry.attributes = node.address, node.attributes
    entry.__class__ = Entry
    result: Entry = entry
    return result


def parse_entry(document: Any, name: str | None = None, with_node: bool = False) -> Entry:
    """Takes decoded JSON. The entry must be one of `name`, if that is given."""
    listed = msgspec.convert(document, _Listed)
    if name is not None and listed.name != name:
        raise ValueError("the entry of another name")
    return _to_entry(listed, with_node)


def decode_lines(data: bytes, with_nodes: bool) -> dict[str, Entry]:
    """Takes one entry in each line."""
    return {listed.name: _to_entry(listed, with_nodes) for listed in _LISTED.decode_lines(data)}


def decode_page(data: bytes) -> tuple[list[Entry], str | None]:
    """Also returns the cursor of the next page."""
    page = _PAGE.decode(data)
    return [_to_entry(listed, False) for listed in page.entries], page.next


def put_events(entries: Iterable[Entry]) -> list[Event]:
    events: list[Event] = []
    for entry in entries:
        event: Any = _OpenEvent()
        event.kind, event.revision, event.entry = "put", entry.revision, entry
        event.error, event.value, event.more = None, None, False
        event.__class__ = Event
        events.append(event)
    return events
