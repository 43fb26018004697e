"""Client for callsign, a replicated name registry.

`Client` blocks, and `AsyncClient` has the same methods for asyncio. All times are in seconds.
Events such as a lost lease go to the logger "callsign".
"""

import importlib
import sys
from typing import TYPE_CHECKING

from ._errors import (
    Cause,
    Closed,
    ConfigError,
    Conflict,
    Error,
    LeadershipLost,
    LockLost,
    NotFound,
    OutcomeUnknown,
    Refused,
    Unavailable,
)
from ._model import (
    BatchResult,
    CheckValue,
    Claim,
    Entry,
    Event,
    Get,
    Guard,
    Node,
    Put,
    Remove,
    RemoveValue,
    Role,
    SetValue,
    Value,
    ValuePage,
)

# pytest imports this package for every project, so asyncio and ssl are loaded on first use.
_LAZY = {
    "AsyncClient": "_client",
    "AsyncElection": "_background",
    "AsyncLeadership": "_election",
    "AsyncLock": "_lock",
    "AsyncLockSet": "_lock",
    "AsyncSession": "_session",
    "AsyncWatch": "_watch",
    "Client": "_blocking",
    "Election": "_background",
    "Leadership": "_blocking",
    "Lock": "_blocking",
    "LockSet": "_blocking",
    "Session": "_blocking",
    "Settings": "_settings",
    "Watch": "_blocking",
}
_OWN = f"{__name__}._"

if TYPE_CHECKING:
    from ._background import AsyncElection, Election
    from ._blocking import Client, Leadership, Lock, LockSet, Session, Watch
    from ._client import AsyncClient
    from ._election import AsyncLeadership
    from ._lock import AsyncLock, AsyncLockSet
    from ._session import AsyncSession
    from ._settings import Settings
    from ._watch import AsyncWatch
else:

    def __getattr__(name):
        if name not in _LAZY:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        module = importlib.import_module(f".{_LAZY[name]}", __name__)
        if sys.get_lazy_imports() == "all":
            _resolve_imports()
        return getattr(module, name)

    def _resolve_imports():
        """A cleanup may be the first to use a name, when the interpreter can no longer import."""
        resolved = set()
        while pending := {one for one in sys.modules.copy() if one.startswith(_OWN)} - resolved:
            for one in pending:
                module = importlib.import_module(one)
                for name in list(vars(module)):
                    getattr(module, name)
            resolved |= pending

    def __dir__():
        return [*globals(), *_LAZY]


__all__ = [
    "AsyncClient",
    "AsyncElection",
    "AsyncLeadership",
    "AsyncLock",
    "AsyncLockSet",
    "AsyncSession",
    "AsyncWatch",
    "BatchResult",
    "Cause",
    "CheckValue",
    "Claim",
    "Client",
    "Closed",
    "ConfigError",
    "Conflict",
    "Election",
    "Entry",
    "Error",
    "Event",
    "Get",
    "Guard",
    "Leadership",
    "LeadershipLost",
    "Lock",
    "LockLost",
    "LockSet",
    "Node",
    "NotFound",
    "OutcomeUnknown",
    "Put",
    "Refused",
    "Remove",
    "RemoveValue",
    "Role",
    "Session",
    "SetValue",
    "Settings",
    "Unavailable",
    "Value",
    "ValuePage",
    "Watch",
]
