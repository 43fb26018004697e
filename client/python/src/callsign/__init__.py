"""Client for callsign, a replicated name registry.

`Client` blocks, and `AsyncClient` has the same methods for asyncio. All times are in seconds.
Events such as a lost lease go to the logger "callsign".
"""

from ._blocking import Client, Leadership, Session, Watch
from ._client import AsyncClient
from ._election import AsyncLeadership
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
from ._session import AsyncSession
from ._settings import Settings
from ._watch import AsyncWatch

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
