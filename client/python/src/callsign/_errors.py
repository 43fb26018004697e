"""The exceptions. Each says what a caller may conclude about the registry."""

from typing import Literal

from ._model import Entry

Cause = Literal["removed", "lease_ended", "no_proof", "closed", "released"]
"""Why a lock or leadership has ended."""


class Error(Exception):
    """Base of all exceptions of this package. `code` is stable, such as "name_taken"."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(code, message)
        self.code = code
        self.message = message

    def __str__(self) -> str:
        return f"{self.message} ({self.code})"


class NotFound(Error):
    """A replica has confirmed that there is no such name or value. An outage never raises this."""


class Unavailable(Error):
    """No replica could serve the request in time. Nothing was changed, so a retry is safe."""


class OutcomeUnknown(Error):
    """The write may have taken effect, or may still. Read the name to find out."""


class Refused(Error):
    """The request is invalid or not allowed, or exceeds a limit. Nothing was changed."""


class Conflict(Refused):
    """A condition was not met, or the state of a node or claim does not permit the request."""

    current: Entry | None = None
    """The conflicting entry, if there is one."""
    index: int | None = None
    """The operation of a batch that was refused."""
    reason: str | None = None
    """The code of that operation."""


class LeadershipLost(Error):
    """The leadership has ended, so a guarded write was refused, or its body was cancelled."""

    cause: Cause | None = None


class LockLost(Error):
    """The lock has ended, so a guarded write was refused, or its block was skipped or cancelled."""

    cause: Cause | None = None


class Closed(Error):
    """The object has ended, or belongs to the parent process. Nothing was sent."""


class ConfigError(Error, ValueError):
    """A setting is invalid, or a file that it names cannot be used."""

    def __init__(self, message: str, code: str = "bad_setting") -> None:
        super().__init__(code, message)
        self.args = (message, code)
