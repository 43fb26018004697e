"""The endpoints of a client, and its credentials, which follow their files."""

import dataclasses
import math
import os
import ssl
from pathlib import Path

from ._errors import ConfigError
from ._members import Members
from ._settings import Settings, has_fixed_endpoints, make_tls, make_urls, read_token
from ._system import now

_RETRY = 1.0  # until files that could not be used are read again


class Target:
    """The checked settings. Unlike connections, they can be used in a child process.

    While a file cannot be used, as in the middle of a replacement, its last content applies.
    """

    def __init__(self, settings: Settings) -> None:
        urls = make_urls(settings)
        # The program may change its working directory before the files are read again.
        self._settings = dataclasses.replace(
            settings, token_file=_absolute(settings.token_file), ca=_absolute(settings.ca),
            cert=_absolute(settings.cert), key=_absolute(settings.key),
        )
        files = self._settings.ca, self._settings.cert, self._settings.key
        self._tls_files = [os.fsencode(path) for path in files if path]
        self._stamp = self._read_stamp()
        self._retry_at = math.inf
        self._tls = make_tls(self._settings)
        self.token = read_token(self._settings)
        fixed = has_fixed_endpoints(settings)
        self.members = Members(urls, has_token=bool(self.token), fixed=fixed)
        self.tls_problem: ConfigError | None = None  # why the present files are not in use

    def reload_token(self) -> None:
        self.token = self.peek_token()

    def peek_token(self) -> str | None:
        """Returns the token that a reload would give."""
        try:
            return read_token(self._settings)
        except ConfigError:
            return self.token

    def load_tls(self) -> ssl.SSLContext | None:
        """Returns the context for the present files, or None if no endpoint needs TLS."""
        stamp = self._read_stamp()
        if stamp != self._stamp or now() >= self._retry_at:
            self._stamp = stamp
            try:
                self._tls = make_tls(self._settings)
                self.tls_problem, self._retry_at = None, math.inf
            except ConfigError as error:
                self.tls_problem, self._retry_at = error, now() + _RETRY
        if self._tls is not None and not isinstance(self._tls, ssl.SSLContext):
            # gevent has replaced the class. asyncio refuses this context.
            raise ssl.SSLError(str(self.tls_problem))
        return self._tls

    def _read_stamp(self) -> list[object]:
        """Returns a value that changes whenever a new context is needed."""
        stamp: list[object] = [ssl.SSLContext]
        for path in self._tls_files:
            try:
                status = os.stat(path)
            except OSError:
                continue
            stamp.append((status.st_ino, status.st_size, status.st_ctime_ns))
        return stamp


def _absolute(path: str | os.PathLike[str] | None) -> Path | None:
    if path:
        return Path(path).absolute()
    return None
