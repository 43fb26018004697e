"""Entries in responses and events. Each function raises ValueError if they are invalid."""

from collections.abc import Mapping
from typing import Any

import msgspec

from ._model import Entry


class _Node(msgspec.Struct, gc=False):
    address: str | None = None
    attributes: Mapping[str, str] | None = None


class _Listed(msgspec.Struct, gc=False):
    name: str
    node_id: int
    process_id: int
    revision: int
    node: _Node | None = None

    def to_entry(self) -> Entry:
        node = self.node or _NO_NODE
        return Entry(self.name, self.node_id, self.process_id, self.revision, node.address,
                     node.attributes)

    def to_entry_with_node(self) -> Entry:
        """Has an empty address and empty attributes if the node has no lease."""
        node = self.node or _NO_NODE
        return Entry(self.name, self.node_id, self.process_id, self.revision, node.address or "",
                     node.attributes or {})


class _Page[E](msgspec.Struct):
    entries: list[E]
    next: str | None = None


_NO_NODE = _Node()
# Without its node, an entry has the members of `Entry`, which msgspec fills in directly.
_ENTRY, _LISTED = msgspec.json.Decoder(Entry), msgspec.json.Decoder(_Listed)
_ENTRY_PAGE = msgspec.json.Decoder(_Page[Entry])
_LISTED_PAGE = msgspec.json.Decoder(_Page[_Listed])


def parse_entry(document: Any, name: str | None = None, with_node: bool = False) -> Entry:
    """Takes decoded JSON. The entry must be one of `name`, if that is given."""
    listed = msgspec.convert(document, _Listed)
    if name is not None and listed.name != name:
        raise ValueError("the entry of another name")
    return listed.to_entry_with_node() if with_node else listed.to_entry()


def decode_lines(data: bytes, with_nodes: bool) -> list[Entry]:
    """Takes one entry in each line."""
    if with_nodes:
        return [listed.to_entry_with_node() for listed in _LISTED.decode_lines(data)]
    return _ENTRY.decode_lines(data)


def decode_page(data: bytes, with_nodes: bool) -> tuple[list[Entry], str | None]:
    """Also returns the cursor of the next page."""
    if with_nodes:
        listed = _LISTED_PAGE.decode(data)
        return [entry.to_entry() for entry in listed.entries], listed.next
    page = _ENTRY_PAGE.decode(data)
    return page.entries, page.next
