"""The connections of a client.

The pool of aiohttp ends a handshake with its request, cannot close chosen connections, and in some
versions takes turns among the idle ones, which keeps all of them open. So each connection has a
connector of its own, a line, and this module chooses the line for a request.
"""

import asyncio
import contextlib
import errno
import math
import socket
import ssl
import weakref
from collections.abc import Awaitable, Callable, Iterator, Sequence
from types import SimpleNamespace
from typing import Any

import aiohttp
from aiohttp.client_proto import ResponseHandler
from aiohttp.connector import Connection

from . import _green
from ._members import Endpoint
from ._resolver import Host, Resolver, format_address
from ._system import now
from ._tasks import Cleanup

NETWORK_ERRORS = (aiohttp.ClientError, aiohttp.http.HttpProcessingError, OSError)
_HANDSHAKE_MAX = 10.0  # after its request has ended
_ADOPT_MAX = 1.0  # an older handshake may be with a frozen replica, so no request waits for it
_ORPHANS_MAX = 8  # handshakes without a request, in one pool
_IDLE_MAX = 3.0
_SWEEP_EVERY = 2.0


def is_shortage(error: Exception) -> bool:
    """Whether this process has no file descriptor left."""
    return isinstance(error, OSError) and error.errno in (errno.EMFILE, errno.ENFILE)


def _new_socket(address_info: tuple[Any, ...]) -> socket.socket:
    """A patched socket needs a hub, and gevent can deadlock if two threads make its first ones."""
    family, kind, protocol, *_ = address_info
    unpatched: type[socket.socket] = _green.original("socket", "socket")
    return unpatched(family, kind, protocol)


class _Line(aiohttp.TCPConnector):
    """Has at most one connection."""

    def __init__(self, host: Host | None) -> None:
        self.resolver = Resolver(host)
        super().__init__(
            limit=0, resolver=self.resolver, use_dns_cache=False, socket_factory=_new_socket
        )
        self.dialed = 0.0
        self.used = 0.0  # infinite during a request
        self._own_protocol: ResponseHandler | None = None
        self._own_transport: asyncio.Transport | None = None

    @property
    def is_open(self) -> bool:
        return self._own_protocol is not None and self._own_protocol.is_connected()

    async def connect(self, *args: Any, **kwargs: Any) -> Connection:
        connection = await super().connect(*args, **kwargs)
        transport = connection.transport
        if transport and transport is not self._own_transport:
            self.abort()
            self._own_protocol, self._own_transport = connection.protocol, transport
            peer = transport.get_extra_info("peername")
            if peer:
                self.resolver.note_connection(format_address(peer))
            context = transport.get_extra_info("sslcontext")
            if context and context.verify_mode == ssl.CERT_NONE:
                # aiohttp's choice if a patch has replaced `ssl.SSLContext` during the attempt
                connection.close()
                raise ssl.SSLError("the certificate was not verified")
        return connection

    def abort(self) -> None:
        """Ends the connection immediately, whereas `close` may leave TLS to finish."""
        if self._own_transport is not None:
            with contextlib.suppress(AttributeError):  # asyncio has already taken it apart
                self._own_transport.abort()
        self._own_protocol = self._own_transport = None


class _Pool(aiohttp.BaseConnector):
    """Lines to one endpoint. A request gets the one that was used last."""

    def __init__(self, host: Host | None, on_idle: Callable[[], None]) -> None:
        super().__init__()
        self.lines: list[_Line] = []
        self.last_lines = weakref.WeakKeyDictionary[object, _Line]()  # by task
        self.disconnected = -math.inf  # no connection that began before is used
        self._own_host, self._on_idle = host, on_idle
        self._idle: list[_Line] = []
        self._empty: list[_Line] = []
        self._handshakes: set[asyncio.Task[Connection]] = set()
        self._orphans: dict[asyncio.Task[Connection], tuple[_Line, asyncio.TimerHandle]] = {}

    async def connect(self, *args: Any, **kwargs: Any) -> Connection:
        line = self._take_idle()
        if line is None:
            line, connection = await self._dial(lambda new: new.connect(*args, **kwargs))
        else:
            self.last_lines[asyncio.current_task()] = line
            try:
                connection = await line.connect(*args, **kwargs)
            except BaseException:
                self._put_back(line)
                raise
        line.used = math.inf
        connection.add_callback(lambda: self._put_back(line))
        if line.dialed < self.disconnected:
            line.abort()
        if not line.is_open:  # closed right after the handshake
            connection.close()
            raise aiohttp.ServerDisconnectedError()
        return connection

    async def close_lines(self) -> None:
        for handshake in self._handshakes:
            handshake.cancel()
        if self._handshakes:
            await asyncio.wait(self._handshakes)
        for line in self.lines:
            line.abort()
        for line in self.lines:
            await line.close()

    def _take_idle(self) -> _Line | None:
        while self._idle:
            line = self._idle.pop()
            if line.is_open:
                return line
            self._empty.append(line)
        return None

    def _put_back(self, line: _Line) -> None:
        line.used = now()
        self._idle.append(line)
        self._on_idle()

    async def _dial(
        self, connect: Callable[[_Line], Awaitable[Connection]]
    ) -> tuple[_Line, Connection]:
        line, handshake = self._adopt() or self._begin_handshake(connect)
        self.last_lines[asyncio.current_task()] = line
        try:
            await asyncio.wait([handshake])
        except asyncio.CancelledError:
            limit = _HANDSHAKE_MAX if len(self._orphans) < _ORPHANS_MAX else 0
            timer = handshake.get_loop().call_later(limit, handshake.cancel)
            self._orphans[handshake] = line, timer
            handshake.add_done_callback(self._on_orphan_done)
            raise
        try:
            return line, handshake.result()
        except BaseException:
            self._put_back(line)
            raise

    def _begin_handshake(
        self, connect: Callable[[_Line], Awaitable[Connection]]
    ) -> tuple[_Line, asyncio.Task[Connection]]:
        if self._empty:
            line = self._empty.pop()
        else:
            line = _Line(self._own_host)
            self.lines.append(line)
        line.dialed, line.used = now(), math.inf
        handshake = asyncio.ensure_future(connect(line))
        self._handshakes.add(handshake)
        handshake.add_done_callback(self._handshakes.discard)
        return line, handshake

    def _adopt(self) -> tuple[_Line, asyncio.Task[Connection]] | None:
        for handshake, (line, timer) in self._orphans.items():
            is_running = not handshake.done() and not handshake.cancelling()
            if is_running and now() - line.dialed < _ADOPT_MAX:
                del self._orphans[handshake]
                timer.cancel()
                handshake.remove_done_callback(self._on_orphan_done)
                return line, handshake
        return None

    def _on_orphan_done(self, handshake: asyncio.Task[Connection]) -> None:
        line, timer = self._orphans.pop(handshake)
        timer.cancel()
        if not handshake.cancelled() and handshake.exception() is None:
            handshake.result().release()
        self._put_back(line)


async def _on_send(_: object, context: SimpleNamespace, __: object) -> None:
    if context.trace_request_ctx is not None:
        context.trace_request_ctx()


def _make_http(pool: _Pool) -> aiohttp.ClientSession:
    # The type of an exception does not show whether a request was sent: aiohttp may have sent it
    # on an old connection before it fails to make a new one.
    trace = aiohttp.TraceConfig()
    trace.on_request_headers_sent.append(_on_send)
    return aiohttp.ClientSession(
        connector=pool,
        # A proxy that compresses changes or removes the ETag, and may hold back events.
        headers={"Accept-Encoding": "identity"},
        timeout=aiohttp.ClientTimeout(),
        cookie_jar=aiohttp.DummyCookieJar(),
        trace_configs=[trace],
        trust_env=False,
    )


async def _close_pool(pool: _Pool, http: aiohttp.ClientSession) -> None:
    await pool.close_lines()
    await http.close()


class Pools:
    """Two pools for each endpoint.

    Vital requests have their own connections, which also serve while the program has used up all
    file descriptors. That needs a heartbeat every 15 s, after which aiohttp closes an idle one.
    """

    def __init__(self, endpoints: Sequence[Endpoint]) -> None:
        self._loop = asyncio.get_running_loop()
        self._pools: dict[tuple[Endpoint, bool], _Pool] = {}
        self._http: dict[tuple[Endpoint, bool], aiohttp.ClientSession] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._closing: set[asyncio.Task[None]] = set()
        self._endpoints: Sequence[Endpoint] = ()
        self.follow(endpoints)

    def follow(self, endpoints: Sequence[Endpoint]) -> None:
        """Sets the endpoints. The pools of others are closed when they are idle."""
        for endpoint in endpoints:
            if endpoint.host and endpoint not in self._endpoints:
                endpoint.host.refresh()  # a name server may fail together with the first replica
        self._endpoints = endpoints
        self._close_dropped()

    def http(self, endpoint: Endpoint, vital: bool) -> aiohttp.ClientSession:
        key = endpoint, vital
        if key not in self._http:
            self._pools[key] = _Pool(endpoint.host, self._plan_sweep)
            self._http[key] = _make_http(self._pools[key])
        return self._http[key]

    @contextlib.contextmanager
    def separate(self, host: Host | None) -> Iterator[aiohttp.ClientSession]:
        """Provides a new connection, which no other request uses."""
        pool = _Pool(host, lambda: None)
        http = _make_http(pool)
        try:
            yield http
        finally:
            self._dispose(pool, http)

    def peer(self, endpoint: Endpoint) -> str | None:
        """Returns the IP address at which the current task has last reached an endpoint."""
        return next((line.resolver.address for line in self._own_lines(endpoint)), None)

    def reject(self, endpoint: Endpoint) -> None:
        """Like `distrust`, but keeps the other connections, which may be all that still work."""
        for line in self._own_lines(endpoint):
            line.resolver.note_failure()
            if line.used < math.inf:
                line.abort()

    def disconnect(self) -> None:
        """Ends all connections, also those in use."""
        for pool in self._pools.values():
            pool.disconnected = now()
            for line in pool.lines:
                line.abort()

    def distrust(
        self, endpoint: Endpoint, since: float, task: asyncio.Task[Any] | None = None
    ) -> None:
        """Leaves the replica that has failed a task, by default the current one.

        Its address is tried last from now on. The connections to its endpoint are closed if they
        have been idle since the failure began, so that a balancer chooses again.
        """
        task = task or asyncio.current_task()
        for (its_endpoint, _), pool in self._pools.items():
            if its_endpoint == endpoint and task in pool.last_lines:
                pool.last_lines.pop(task).resolver.note_failure()
        for line in self._open_lines(lambda its_endpoint, _: its_endpoint == endpoint):
            if line.used <= since:
                line.abort()

    async def close(self) -> None:
        for key in list(self._pools):
            self._begin_close(key)
        if self._closing:
            await asyncio.wait(self._closing)
        if self._timer is not None:
            self._timer.cancel()

    def _begin_close(self, key: tuple[Endpoint, bool]) -> None:
        self._dispose(self._pools.pop(key), self._http.pop(key))

    def _dispose(self, pool: _Pool, http: aiohttp.ClientSession) -> None:
        task = Cleanup(_close_pool(pool, http))
        self._closing.add(task)
        task.add_done_callback(self._closing.discard)

    def _close_dropped(self) -> None:
        for key in [key for key in self._pools if key[0] not in self._endpoints]:
            if all(line.used < math.inf for line in self._pools[key].lines):
                self._begin_close(key)

    def _own_lines(self, endpoint: Endpoint) -> list[_Line]:
        """Returns the last line of the current task in each pool of an endpoint."""
        task = asyncio.current_task()
        pools = [pool for key, pool in self._pools.items() if key[0] == endpoint]
        return [pool.last_lines[task] for pool in pools if task in pool.last_lines]

    def _open_lines(self, selects: Callable[[Endpoint, bool], bool]) -> list[_Line]:
        """Returns them in the order of their last use."""
        pools = [pool for key, pool in self._pools.items() if selects(*key)]
        lines = [line for pool in pools for line in pool.lines if line.is_open]
        return sorted(lines, key=lambda line: line.used)

    def _plan_sweep(self) -> None:
        if self._timer is None and not self._loop.is_closed():
            self._timer = self._loop.call_later(_SWEEP_EVERY, self._sweep)

    def _sweep(self) -> None:
        """Closes unused connections, except the one for heartbeats and one spare."""
        self._timer = None
        self._close_dropped()
        for_heartbeats = self._open_lines(lambda _, vital: vital)[-1:]
        lines = self._open_lines(lambda *_: True)
        idle = [line for line in lines if line.used < math.inf and line not in for_heartbeats]
        for line in idle[:-1]:
            if now() - line.used > _IDLE_MAX:
                line.abort()
            else:
                self._plan_sweep()
