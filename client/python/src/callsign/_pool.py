"""The connections of a client. A handshake outlives the request that has begun it."""

import asyncio
import contextlib
import errno
import math
import socket
import ssl
import weakref
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import aiohappyeyeballs

from . import _green
from ._http import Connection, Disconnected, Reply, Unreachable
from ._members import Endpoint
from ._resolver import Host, Resolver, format_address
from ._system import now
from ._tasks import Cleanup

_NEXT_ADDRESS = 0.25  # of silence, until the next address of a host name is tried as well
_HANDSHAKE_MAX = 10.0  # after its request has ended
_ADOPT_MAX = 1.0  # an older handshake may be with a frozen replica, so no request waits for it
_ORPHANS_MAX = 8  # handshakes without a request, in one pool
_IDLE_MAX = 3.0
_SPARE_IDLE_MAX = 15.0  # a firewall may forget an older connection without a word
_SWEEP_EVERY = 2.0
_BUFFER_BYTES = 128 << 10


def is_shortage(error: Exception) -> bool:
    """Whether this process has no file descriptor left."""
    return isinstance(error, OSError) and error.errno in (errno.EMFILE, errno.ENFILE)


def _new_socket(address_info: aiohappyeyeballs.AddrInfoType) -> socket.socket:
    """A patched socket needs a hub, and gevent can deadlock if two threads make its first ones."""
    family, kind, protocol, *_ = address_info
    unpatched: type[socket.socket] = _green.original("socket", "socket")
    return unpatched(family, kind, protocol)


class _Line:
    """Has at most one connection."""

    def __init__(self, endpoint: Endpoint, host: Host | None, buffer: memoryview) -> None:
        self.resolver = Resolver(endpoint.hostname, endpoint.address.port, host)
        self.connection = Connection(buffer)
        self.tls: ssl.SSLContext | None = None
        self.dialed = 0.0
        self.used = 0.0  # infinite during a request
        self._endpoint, self._buffer = endpoint, buffer

    @property
    def is_open(self) -> bool:
        return self.connection.is_open

    async def connect(self) -> None:
        try:
            sock = await aiohappyeyeballs.start_connection(
                await self.resolver.resolve(), happy_eyeballs_delay=_NEXT_ADDRESS,
                socket_factory=_new_socket,
            )
            name = self._endpoint.hostname.rstrip(".") if self.tls else None
            transport, self.connection = await asyncio.get_running_loop().create_connection(
                lambda: Connection(self._buffer), sock=sock, ssl=self.tls, server_hostname=name
            )
        except OSError as error:
            reason = str(error) or "the connection has ended"
            failure = Unreachable(f"Cannot connect to host {self._endpoint.authority}: {reason}")
            failure.errno = error.errno
            raise failure from error
        if peer := transport.get_extra_info("peername"):
            self.resolver.note_connection(format_address(peer))

    def abort(self) -> None:
        self.connection.abort()


class Pool:
    """Lines to one endpoint. A request gets the one that was used last."""

    def __init__(
        self, endpoint: Endpoint, host: Host | None, buffer: memoryview, on_idle: Callable[[], None]
    ) -> None:
        self.lines: list[_Line] = []
        self.last_lines = weakref.WeakKeyDictionary[object, _Line]()  # by task
        self.disconnected = -math.inf  # no connection that began before is used
        self._endpoint, self._host, self._buffer, self._on_idle = endpoint, host, buffer, on_idle
        self._idle: list[_Line] = []
        self._empty: list[_Line] = []
        self._handshakes: set[asyncio.Task[None]] = set()
        self._orphans: dict[asyncio.Task[None], tuple[_Line, asyncio.TimerHandle]] = {}

    async def request(
        self, message: bytes, tls: ssl.SSLContext | None, on_send: Callable[[], None] | None = None
    ) -> Reply:
        """Returns when the headers of the response have arrived.

        The other side may close an idle connection just when it is used. The request is then sent
        again on a new one. `on_send` precedes each copy, and prevents it by raising an exception.
        """
        if not self._endpoint.is_secure:
            tls = None
        began = now()
        line = self._take_idle(tls, began)
        while True:
            is_reused = line is not None
            line = line or await self._dial(tls)
            reply = self._send(line, message, on_send)
            try:
                await reply.await_headers()
                return reply
            except BaseException as error:
                reply.close()
                was_stale = is_reused and isinstance(error, Disconnected) and not reply.has_begun
                if not was_stale or began <= self.disconnected:
                    raise
            line = None

    async def close_lines(self) -> None:
        for handshake in self._handshakes:
            handshake.cancel()
        if self._handshakes:
            await asyncio.wait(self._handshakes)
        for line in self.lines:
            line.abort()
        await asyncio.sleep(0)  # in which asyncio closes the sockets

    def _take_idle(self, tls: ssl.SSLContext | None, moment: float) -> _Line | None:
        while self._idle:
            line = self._idle.pop()
            if line.is_open and line.tls is tls and moment - line.used < _SPARE_IDLE_MAX:
                line.used = math.inf
                self.last_lines[asyncio.current_task()] = line
                return line
            line.abort()
            self._empty.append(line)
        return None

    def _send(self, line: _Line, message: bytes, on_send: Callable[[], None] | None) -> Reply:
        try:
            if on_send is not None:
                on_send()
        except BaseException:
            self._put_back(line)
            raise
        return line.connection.send(message, lambda: self._put_back(line))

    def _put_back(self, line: _Line) -> None:
        line.used = now()
        self._idle.append(line)
        self._on_idle()

    async def _dial(self, tls: ssl.SSLContext | None) -> _Line:
        line, handshake = self._adopt() or self._begin_handshake(tls)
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
            handshake.result()
            if line.dialed < self.disconnected or not line.is_open:
                line.abort()
                raise Disconnected("the connection has ended")
            return line
        except BaseException:
            self._put_back(line)
            raise

    def _begin_handshake(self, tls: ssl.SSLContext | None) -> tuple[_Line, asyncio.Task[None]]:
        if self._empty:
            line = self._empty.pop()
        else:
            line = _Line(self._endpoint, self._host, self._buffer)
            self.lines.append(line)
        line.dialed, line.used, line.tls = now(), math.inf, tls
        handshake = asyncio.create_task(line.connect())
        self._handshakes.add(handshake)
        handshake.add_done_callback(self._handshakes.discard)
        return line, handshake

    def _adopt(self) -> tuple[_Line, asyncio.Task[None]] | None:
        for handshake, (line, timer) in self._orphans.items():
            is_running = not handshake.done() and not handshake.cancelling()
            if is_running and now() - line.dialed < _ADOPT_MAX:
                del self._orphans[handshake]
                timer.cancel()
                handshake.remove_done_callback(self._on_orphan_done)
                return line, handshake
        return None

    def _on_orphan_done(self, handshake: asyncio.Task[None]) -> None:
        line, timer = self._orphans.pop(handshake)
        timer.cancel()
        if not handshake.cancelled():
            handshake.exception()  # otherwise asyncio logs it
        if line.dialed < self.disconnected:
            line.abort()
        self._put_back(line)


class Pools:
    """Two pools for each endpoint.

    Vital requests have their own connections, which also serve while the program has used up all
    file descriptors. That needs a heartbeat every 15 s, after which an idle one is closed.
    """

    def __init__(self, endpoints: Sequence[Endpoint]) -> None:
        self._loop = asyncio.get_running_loop()
        self._pools: dict[tuple[Endpoint, bool], Pool] = {}
        self._buffer = memoryview(bytearray(_BUFFER_BYTES))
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

    def pool(self, endpoint: Endpoint, vital: bool) -> Pool:
        key = endpoint, vital
        if key not in self._pools:
            self._pools[key] = Pool(endpoint, endpoint.host, self._buffer, self._plan_sweep)
        return self._pools[key]

    @contextlib.contextmanager
    def separate(self, endpoint: Endpoint, host: Host | None) -> Iterator[Pool]:
        """Provides a new connection, which no other request uses."""
        pool = Pool(endpoint, host, self._buffer, lambda: None)
        try:
            yield pool
        finally:
            self._dispose(pool)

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
        self._dispose(self._pools.pop(key))

    def _dispose(self, pool: Pool) -> None:
        task = Cleanup(pool.close_lines())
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
        """Closes unused connections. The one for heartbeats and one spare stay longer."""
        self._timer = None
        self._close_dropped()
        for_heartbeats = self._open_lines(lambda _, vital: vital)[-1:]
        idle = [line for line in self._open_lines(lambda *_: True) if line.used < math.inf]
        spare = [line for line in idle if line not in for_heartbeats][-1:]
        for line in idle:
            limit = _SPARE_IDLE_MAX if line in (*for_heartbeats, *spare) else _IDLE_MAX
            if now() - line.used > limit:
                line.abort()
            else:
                self._plan_sweep()
