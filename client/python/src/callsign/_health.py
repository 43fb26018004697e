"""Tells the log and the program when an activity cannot work, and when it works again."""

import logging
from collections.abc import Callable

from ._activity import Scope
from ._errors import Error

OnError = Callable[[Error], object]


class Health:
    """An outage lasts while any part of `subject` fails. It is one warning and one recovery."""

    def __init__(self, scope: Scope, subject: str, on_error: OnError | None) -> None:
        self.error: Error | None = None  # the present cause
        self._scope, self._subject, self._on_error = scope, subject, on_error
        self._causes: dict[str, Error] = {}  # by part, the oldest first
        self._told: set[str] = set()  # the codes that the program has got in this outage

    def fail(self, part: str, error: Error) -> None:
        if not self._causes:
            self._scope.log(logging.WARNING, f"{self._subject} does not work: {error}")
        self._causes[part] = error
        self.error = next(iter(self._causes.values()))
        self._tell(error)

    def recover(self, part: str) -> None:
        if self._causes.pop(part, None) is None:
            return
        self.error = next(iter(self._causes.values()), None)
        if self.error is None:
            self._told.clear()
            # This is a warning because Python hides lower levels unless logging is configured.
            self._scope.log(logging.WARNING, f"{self._subject} works again")

    def end(self, error: Error) -> None:
        """Reports an error from which the activity will not recover."""
        self.error = error
        self._tell(error)

    def _tell(self, error: Error) -> None:
        if self._on_error is not None and error.code not in self._told:
            self._told.add(error.code)
            self._scope.call_back(self._on_error, error)
