"""How the work of a leader has ended: "Outcomes" in docs/internals/clients.md."""

import asyncio
import re

from ._errors import Cause, Closed, LeadershipLost, LockLost
from ._system import now

_REASON_MAX = 120
_STOPS = (asyncio.CancelledError, KeyboardInterrupt, GeneratorExit)


class Ending:
    """The thread of the work calls the methods. Any thread may read `headers`."""

    def __init__(self) -> None:
        self.headers = _headers("stopped", None, 0.0)  # for a grant whose work never begins
        self._failure: str | None = None

    def note_error(self, error: BaseException, cause: Cause | None) -> None:
        """The first failure stays."""
        if isinstance(error, BaseExceptionGroup):
            for member in error.exceptions:
                self.note_error(member, cause)
        elif self._failure is None and not _is_stop(error, cause):
            self._failure = re.sub("[^!-~]", "?", type(error).__name__[:_REASON_MAX])

    def finish(self, began: float, proven: float, cause: Cause | None) -> None:
        """`cause` is None if the work has come to its own end."""
        ended, failure = now(), self._failure
        if cause in ("no_proof", "lease_ended"):
            ended = min(ended, proven)  # the process may have been suspended since then
            failure = failure or "lease not renewed"
        if failure is not None:
            outcome = "failed"
        elif cause is not None:
            outcome = "stopped"
        else:
            outcome = "succeeded"
        self.headers = _headers(outcome, failure, ended - began)


def _is_stop(error: BaseException, cause: Cause | None) -> bool:
    if isinstance(error, SystemExit):
        return error.code in (None, 0)
    if isinstance(error, LeadershipLost | LockLost | Closed):
        # A guarded write can be refused before the client learns of the loss.
        return cause is not None or error.code == "lock_not_held"
    return isinstance(error, _STOPS) or type(error).__name__ == "GreenletExit"


def _headers(outcome: str, reason: str | None, seconds: float) -> dict[str, str]:
    duration_ms = max(int(seconds * 1000), 0)
    headers = {"Callsign-Outcome": outcome, "Callsign-Duration-Ms": str(duration_ms)}
    if reason:
        headers["Callsign-Reason"] = reason
    return headers
