"""The addresses of host names, in the order in which to try them.

They are kept for the whole process and refreshed in the background, so only a first connection
waits for a name server. Lookups have their own threads, because the program can exhaust the
executor of an event loop. Nothing here takes a lock, which fork() could leave locked.
"""

import _socket
import asyncio
import contextlib
import ipaddress
import math
import os
import socket
from typing import Any

from aiohappyeyeballs import AddrInfoType
from yarl import URL

from . import _green, _threads
from ._system import now

_FRESH = 1.0  # for this long after a lookup, a new connection begins no other

_hosts: dict[tuple[str, int], Host] = {}
_lookups: dict[Host, set[asyncio.Future[None]]] = {}  # the running ones, with their waiters
os.register_at_fork(after_in_child=_lookups.clear)  # their threads stay with the parent


class Host:
    """One host name and port, with at most one lookup at a time. Any thread may use it."""

    def __init__(self, name: str, port: int) -> None:
        self._name, self._port = name, port
        self._addresses: dict[str, AddrInfoType] = {}
        self._failed: dict[str, float] = {}  # when each address has last failed
        self._failure = ""
        self.looked_up = -math.inf  # when the last lookup ended
        self._begun = self._changed = -math.inf

    @property
    def addresses(self) -> list[str]:
        """The result of the last successful lookup."""
        return list(self._addresses)

    def split(self) -> dict[str, Host]:
        """Returns a copy for each address, which has only that one and never looks up another."""
        copies = {}
        for address, result in self._addresses.items():
            copy = copies[address] = Host(self._name, self._port)
            copy._addresses, copy.looked_up = {address: result}, math.inf
        return copies

    def refresh(self) -> None:
        """Begins a lookup, unless one is running or recent."""
        if self._addresses and now() - self.looked_up < _FRESH:
            return
        waiters: set[asyncio.Future[None]] = set()
        if _lookups.setdefault(self, waiters) is not waiters:
            return
        self._begun = now()
        try:
            _threads.start_own(self._look_up)
        except RuntimeError as error:
            self._on_result({}, str(error))

    async def await_refresh(self, limit: float) -> None:
        """Waits until the running lookup has ended, or has taken `limit`."""
        await self._await_lookup(self._begun + limit - now())

    async def resolve(self) -> dict[str, AddrInfoType]:
        """Returns the addresses in the order in which to try them."""
        self.refresh()
        if not self._addresses:
            await self._await_lookup()
        if not self._addresses:
            raise OSError(f"cannot look up the name: {self._failure}")
        return dict(sorted(self._addresses.items(), key=lambda a: self._failed.get(a[0], 0.0)))

    def try_last(self, address: str) -> None:
        self._failed[address] = now()

    def may_have_moved(self, since: float) -> bool:
        """Whether a connection that began at this time may have used outdated addresses."""
        is_refreshing = bool(self._addresses) and self in _lookups
        return is_refreshing or self._changed >= since

    async def _await_lookup(self, timeout: float | None = None) -> None:
        waiters = _lookups.get(self, set())
        waiter = asyncio.get_running_loop().create_future()
        waiters.add(waiter)
        try:
            if _lookups.get(self) is waiters:  # otherwise it has ended meanwhile
                await asyncio.wait([waiter], timeout=timeout)
        finally:
            waiters.discard(waiter)

    def _look_up(self) -> None:
        """Runs in a thread."""
        addresses: dict[str, AddrInfoType] = {}
        failure = "it has no address"
        try:
            for info in _get_addresses(self._name, self._port):
                addresses[format_address(info[4])] = info
        except Exception as error:
            failure = str(error)
        self._on_result(addresses, failure)

    def _on_result(self, addresses: dict[str, AddrInfoType], failure: str) -> None:
        if addresses:
            if self._addresses and addresses != self._addresses:
                self._changed = now()
            self._addresses = addresses
            for gone in self._failed.copy().keys() - addresses.keys():
                del self._failed[gone]
        self.looked_up, self._failure = now(), failure
        for waiter in _lookups.pop(self).copy():
            with contextlib.suppress(RuntimeError):  # its loop is closed
                waiter.get_loop().call_soon_threadsafe(waiter.set_result, None)


def _get_addresses(name: str, port: int) -> list[AddrInfoType]:
    getaddrinfo = _green.original("socket", "getaddrinfo")
    found = getaddrinfo(name, port, type=socket.SOCK_STREAM)
    return [(family, kind, protocol, "", (address[0], port, *address[2:]))
            for family, kind, protocol, _, address in found]


def _parse_number(name: str, port: int) -> list[AddrInfoType]:
    """Takes an IP address, for which no name server is asked."""
    # Neither gevent nor eventlet patches this module.
    return list(_socket.getaddrinfo(name.encode(), port, 0, socket.SOCK_STREAM, 0,
                                    socket.AI_NUMERICHOST))


def format_address(address: tuple[Any, ...]) -> str:
    """Returns a socket address without its port."""
    if len(address) == 4 and address[3]:
        return f"{address[0]}%{address[3]}"
    return str(address[0])


def find_host(endpoint: str, keep: bool) -> Host | None:
    """Returns None unless the endpoint has a host name. With `keep`, later clients share it."""
    url = URL(endpoint, encoded=True)
    name, port = url.raw_host or "", url.port or 0
    with contextlib.suppress(ValueError):
        ipaddress.ip_address(name)
        return None
    if not keep:
        return Host(name, port)
    return _hosts.setdefault((name, port), Host(name, port))


class Resolver:
    """Serves one connection. `address` is the one that it has, or else that it tries first."""

    def __init__(self, name: str, port: int, host: Host | None) -> None:
        self.address: str | None = None
        self._name, self._port, self._host = name, port, host

    async def resolve(self) -> list[AddrInfoType]:
        if self._host is None:
            return _parse_number(self._name, self._port)
        addresses = await self._host.resolve()
        self.address = next(iter(addresses))
        return list(addresses.values())

    def note_connection(self, address: str) -> None:
        if address != self.address:
            self.note_failure()
        self.address = address

    def note_failure(self) -> None:
        if self._host and self.address:
            self._host.try_last(self.address)
