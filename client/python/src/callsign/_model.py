"""The data that requests take and return."""

import base64
from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass, field
from typing import TYPE_CHECKING, Any, Literal

if TYPE_CHECKING:
    from ._errors import Error

Role = Literal["job", "service"]
"""The work of a leader: a job ends by itself, and a service should always run."""


@dataclass(frozen=True, slots=True)
class Entry:
    """A registered name. Each new holder of a name has a higher `revision`."""

    name: str
    node_id: int
    process_id: int
    revision: int
    address: str | None = None
    """The address of the node, if it was requested; "" if the node has none."""
    attributes: Mapping[str, str] | None = field(default=None, hash=False)
    """The attributes of the node, if they were requested."""


@dataclass(frozen=True, slots=True)
class Value:
    """Up to 32 KiB under a key. `revision` is that of the last write."""

    key: str
    data: bytes = field(repr=False)
    revision: int


@dataclass(frozen=True, slots=True)
class ValuePage:
    """Up to 1 MiB of values at one revision. `next` is the cursor of the next page, or None.

    `keys`, `sizes` and `revisions` are always filled in; with `keys_only`, `values` is empty.
    """

    keys: tuple[str, ...]
    sizes: tuple[int, ...]
    revisions: tuple[int, ...]
    values: tuple[Value, ...]
    revision: int
    next: str | None


@dataclass(frozen=True, slots=True)
class Node:
    """A node. `state` is "up", "down" or "unleased"; `ttl` is 0 without a lease."""

    node_id: int
    state: str
    ttl: float
    address: str
    attributes: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class Claim:
    """The right to register a name. Confirm or abort it well within `expires_in` seconds."""

    name: str
    claim_id: str
    expires_in: float


@dataclass(frozen=True, slots=True)
class Event:
    """A change that a watch reports.

    "put": `entry` is the new holder, or its node has a new address or new attributes.
    "remove": `entry` is the holder that has lost the name.
    "synced": the events so far add up to all names at `revision`; `name` is empty.

    Only with `values=True`:
    "set", "unset": `value` is the new value, or the removed one. `more` is true for any event that
    others of the same batch or listing follow.

    Only with `outages=True`:
    "disconnected": no endpoint serves the watch, because of `error`. The watch keeps trying.
    "reconnected": that outage is over. The changes made meanwhile follow.
    """

    kind: Literal["put", "remove", "synced", "disconnected", "reconnected", "set", "unset"]
    revision: int
    entry: Entry | None = None
    error: "Error | None" = None  # noqa: UP037 (inspect.signature would evaluate it)
    value: Value | None = None
    more: bool = False

    @property
    def name(self) -> str:
        """The name or key that has changed."""
        if self.value:
            return self.value.key
        return self.entry.name if self.entry else ""


@dataclass(frozen=True, slots=True)
class Put:
    """An operation of a batch that registers a name."""

    name: str
    node_id: int
    process_id: int
    _: KW_ONLY
    if_absent: bool = False
    if_revision: int | None = None


@dataclass(frozen=True, slots=True)
class Remove:
    """An operation of a batch that removes a name. `if_owner` is (node_id, process_id)."""

    name: str
    _: KW_ONLY
    if_revision: int | None = None
    if_owner: tuple[int, int] | None = None


@dataclass(frozen=True, slots=True)
class Get:
    """An operation of a batch that reads a name. Its conditions guard the whole batch."""

    name: str
    _: KW_ONLY
    if_absent: bool = False
    if_revision: int | None = None
    if_owner: tuple[int, int] | None = None


@dataclass(frozen=True, slots=True)
class SetValue:
    """An operation of a batch that stores a value. Those of a batch may have 64 KiB in all."""

    key: str
    data: bytes = field(repr=False)
    _: KW_ONLY
    if_absent: bool = False
    if_revision: int | None = None


@dataclass(frozen=True, slots=True)
class RemoveValue:
    """An operation of a batch that removes a value."""

    key: str
    _: KW_ONLY
    if_revision: int | None = None


@dataclass(frozen=True, slots=True)
class CheckValue:
    """An operation of a batch that reads the revision of a value, or requires one."""

    key: str
    _: KW_ONLY
    if_absent: bool = False
    if_revision: int | None = None


@dataclass(frozen=True, slots=True)
class Guard:
    """An operation of a batch that raises `LockLost` unless a lock is held with this token."""

    name: str
    token: int
    # The cluster that has granted the lock, unless the program has made this object.
    _cluster: str | None = field(default=None, kw_only=True, compare=False, repr=False)


ValueOp = SetValue | RemoveValue | CheckValue
Op = Put | Remove | Get | Guard | ValueOp


@dataclass(frozen=True, slots=True)
class BatchResult:
    """The entry of each operation, or None for a value or a name that was not registered."""

    revision: int
    entries: tuple[Entry | None, ...]
    revisions: tuple[int | None, ...] = field(default=(), compare=False)
    """That of each entry or value that was written, removed or read; None if there was none."""


def member[T](document: Any, key: str, kind: type[T]) -> T:
    """Returns a member of a JSON object. Raises ValueError unless it exists and has this type."""
    value = document.get(key) if isinstance(document, dict) else None
    if not isinstance(value, kind) or (isinstance(value, bool) and kind is not bool):
        raise ValueError(f"no valid {key!r}")
    return value


def parse_value(document: Any) -> Value:
    data = base64.b64decode(member(document, "value", str), validate=True)
    return Value(member(document, "key", str), data, member(document, "revision", int))


def parse_node(document: Any) -> Node:
    return Node(
        member(document, "node_id", int),
        member(document, "state", str),
        (document.get("long_ttl_ms") or document.get("ttl_ms") or 0) / 1000,
        document.get("address") or "",
        document.get("attributes") or {},
    )
