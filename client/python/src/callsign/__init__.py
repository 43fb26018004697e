"""Client for callsign, a replicated name registry.

`Client` blocks, and `AsyncClient` has the same methods for asyncio. All times are in seconds.
Events such as a lost lease go to the logger "callsign".
"""

import importlib
from typing import TYPE_CHECKING

from ._errors import (
    Closed,
    ConfigError,
    Conflict,
    Error,
    LeadershipLost,
    NotFound,
    OutcomeUnknown,
    Refused,
    Unavailable,
)
from ._model import BatchResult, Claim, Entry, Event, Get, Node, Put, Remove

# pytest imports this package for every project, so aiohttp and ssl are loaded on first use.
_LAZY = {
    "AsyncClient": "_client",
    "AsyncLeadership": "_election",
    "AsyncSession": "_session",
    "AsyncWatch": "_watch",
    "Client": "_blocking",
    "Leadership": "_blocking",
    "Session": "_blocking",
    "Settings": "_settings",
    "Watch": "_blocking",
}

if TYPE_CHECKING:
    from ._blocking import Client, Leadership, Session, Watch
    from ._client import AsyncClient
    from ._election import AsyncLeadership
    from ._session import AsyncSession
    from ._settings import Settings
    from ._watch import AsyncWatch
else:

    def __getattr__(name):
        if name not in _LAZY:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(importlib.import_module(f".{_LAZY[name]}", __name__), name)

    def __dir__():
        return [*globals(), *_LAZY]


__all__ = [
    "AsyncClient",
    "AsyncLeadership",
    "AsyncSession",
    "AsyncWatch",
    "BatchResult",
    "Claim",
    "Client",
    "Closed",
    "ConfigError",
    "Conflict",
    "Entry",
    "Error",
    "Event",
    "Get",
    "Leadership",
    "LeadershipLost",
    "Node",
    "NotFound",
    "OutcomeUnknown",
    "Put",
    "Refused",
    "Remove",
    "Session",
    "Settings",
    "Unavailable",
    "Watch",
]
