"""Looks up host names without the executor of the event loop, which the program can exhaust."""

import asyncio
import contextlib
import socket
from typing import TYPE_CHECKING

from aiohttp.abc import AbstractResolver

from . import _green, _threads
from ._system import now

if TYPE_CHECKING:
    from aiohttp.abc import ResolveResult

_FRESH = 1.0  # for this long, a result serves further connections
_PATIENCE = 0.1  # after this, a connection uses the last known addresses


class _Host:
    """One host and port, with at most one lookup at a time."""

    def __init__(self, name: str, port: int) -> None:
        self._name, self._port = name, port
        self._loop = asyncio.get_running_loop()
        self._addresses: list[ResolveResult] = []
        self._failure = ""
        self._expires = 0.0
        self._lookup: asyncio.Future[None] | None = None

    async def resolve(self) -> "list[ResolveResult]":
        if self._lookup is None and now() >= self._expires:
            try:
                _threads.start_own(self._look_up)
                self._lookup = self._loop.create_future()
            except RuntimeError as error:
                self._failure = str(error)
        if self._lookup is not None:
            await asyncio.wait([self._lookup], timeout=_PATIENCE if self._addresses else None)
        if not self._addresses:
            raise OSError(None, f"cannot look up the name: {self._failure}")
        return list(self._addresses)

    def _look_up(self) -> None:
        """Runs in a thread."""
        addresses: list[ResolveResult] = []
        failure = "it has no address"
        try:
            getaddrinfo = _green.original("socket", "getaddrinfo")
            for family, _, proto, _, address in getaddrinfo(self._name, self._port,
                                                            type=socket.SOCK_STREAM):
                scope = f"%{address[3]}" if family == socket.AF_INET6 and address[3] else ""
                addresses.append({
                    "hostname": self._name, "host": address[0] + scope, "port": self._port,
                    "family": family, "proto": proto, "flags": socket.AI_NUMERICHOST,
                })
        except Exception as error:
            failure = str(error)
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self._on_result, addresses, failure)

    def _on_result(self, addresses: "list[ResolveResult]", failure: str) -> None:
        assert self._lookup is not None
        self._lookup.set_result(None)
        self._lookup, self._failure = None, failure
        if addresses:
            self._addresses, self._expires = addresses, now() + _FRESH


class Resolver(AbstractResolver):
    """Keeps the last addresses of each endpoint, so that an outage of DNS costs no lease."""

    def __init__(self) -> None:
        self._hosts: dict[tuple[str, int], _Host] = {}
        self._turn = 0

    def rotate(self) -> None:
        """Prefers the next address of each host, because a frozen replica accepts connections."""
        self._turn += 1

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_UNSPEC
    ) -> "list[ResolveResult]":
        if (host, port) not in self._hosts:
            self._hosts[host, port] = _Host(host, port)
        addresses = await self._hosts[host, port].resolve()
        first = self._turn % len(addresses)
        return addresses[first:] + addresses[:first]

    async def close(self) -> None:
        """A lookup cannot be interrupted. Its thread ends by itself."""
