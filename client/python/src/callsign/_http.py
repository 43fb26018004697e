"""One connection of HTTP/1.1, with one request at a time. httptools parses the responses."""

import asyncio
import zlib
from collections.abc import Callable, Mapping
from typing import Self, cast

import httptools

# A proxy that compresses changes or removes the ETag, and may hold back events.
_FIXED_HEADERS = "User-Agent: callsign-python\r\nAccept-Encoding: identity\r\n"
_HEAD_BYTES_MAX = 64 << 10
_BODY_BYTES_MAX = 8 << 20  # that `read` returns, or that one part of a stream is inflated to
_UNREAD_BYTES_MAX = 256 << 10  # with more, a stream is not read from its connection
_ANY_ZLIB_HEADER = zlib.MAX_WBITS | 32


class HttpError(OSError):
    """A response is invalid, or does not count."""


class Disconnected(HttpError):
    """The connection has ended before the response."""


class Unreachable(HttpError):
    """No connection was made."""


def encode_request(method: str, target: str, headers: Mapping[str, str], body: bytes) -> bytes:
    """Raises ValueError if the target or a header could end its line."""
    lines = [f"{method} {target} HTTP/1.1", *map(": ".join, headers.items())]
    if body or method != "GET":
        lines.append(f"Content-Length: {len(body)}")
    head = "\r\n".join(lines)
    if head.count("\n") >= len(lines) or head.count("\r") >= len(lines):
        raise ValueError("a header must not contain a line break")
    return f"{head}\r\n{_FIXED_HEADERS}\r\n".encode() + body


class Reply:
    """A response that is arriving. The names of its headers are in title case, such as "Etag".

    The methods whose names begin with `on_` are for the parser.
    """

    def __init__(self, connection: Connection, on_end: Callable[[], None]) -> None:
        self.status = 0  # until the headers are complete
        self.headers: dict[str, str] = {}
        self.has_begun = False
        self._connection, self._on_end = connection, on_end
        self._raw_headers: dict[bytes, bytes] = {}
        self.on_header = self._raw_headers.__setitem__
        self._parser: httptools.HttpResponseParser | None = httptools.HttpResponseParser(self)
        self._head_bytes = 0
        self._unread = bytearray()
        self._unread_max = _UNREAD_BYTES_MAX
        self._inflater: zlib._Decompress | None = None
        self._is_complete = self._is_reusable = self._is_paused = False
        self._error: HttpError | None = None
        self._waiter: asyncio.Future[None] | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def media_type(self) -> str:
        return self.headers.get("Content-Type", "").partition(";")[0].strip().lower()

    async def await_headers(self) -> None:
        while not self.status:
            await self._progress()

    async def read(self) -> bytes:
        """Returns the whole body."""
        self._unread_max = _BODY_BYTES_MAX
        while not self._is_complete:
            if len(self._unread) > _BODY_BYTES_MAX:
                raise HttpError("the response is too long")
            await self._progress()
        return bytes(self._unread)

    async def read_some(self) -> bytes:
        """Returns the next part of the body, or nothing at its end."""
        while not self._unread and not self._is_complete:
            await self._progress()
        data = bytes(self._unread)
        self._unread.clear()
        return data

    def close(self) -> None:
        """Gives the connection back, or ends it unless the response is complete."""
        if self._parser is None:
            return
        self._parser = self._connection.reply = None
        if not self._is_reusable:
            self._connection.abort()
        self._on_end()

    def feed(self, data: memoryview) -> None:
        assert self._parser is not None
        self.has_begun = True
        try:
            self._parser.feed_data(data)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade) as error:
            self._fail(HttpError(f"an invalid response: {error.__context__ or error}"))
            return
        if self._is_complete:
            self.close()
        elif not self.status:
            self._head_bytes += len(data)
            if self._head_bytes > _HEAD_BYTES_MAX:
                self._fail(HttpError("the headers of the response are too long"))
        elif len(self._unread) > self._unread_max:
            self._is_paused = True
            self._connection.transport.pause_reading()
        self._wake()

    def feed_end(self, error: Exception | None) -> None:
        """Takes the end of the connection, which is also that of a body without a length."""
        has_length = "Content-Length" in self.headers or "Transfer-Encoding" in self.headers
        if self.status and not has_length and error is None:
            self._is_complete = self._is_inflated()
        self._fail(Disconnected(str(error or "") or "the connection has ended"))

    def on_message_begin(self) -> None:
        if self._is_complete:
            raise HttpError("there is a second response")

    def on_headers_complete(self) -> None:
        assert self._parser is not None
        status = self._parser.get_status_code()
        if status < 200:  # the final response follows
            self._raw_headers.clear()
            return
        self.headers = {name.title().decode(): value.rstrip().decode("latin-1")
                        for name, value in self._raw_headers.items()}
        encoding = self.headers.get("Content-Encoding", "identity").lower()
        if encoding in ("gzip", "deflate"):
            self._inflater = zlib.decompressobj(_ANY_ZLIB_HEADER)
        elif encoding != "identity":
            raise HttpError(f"its encoding is {encoding}, which was not requested")
        self.status = status

    def on_body(self, data: bytes) -> None:
        if self._inflater is not None:
            data = self._inflater.decompress(data, _BODY_BYTES_MAX)
            if len(self._unread) + len(data) >= _BODY_BYTES_MAX:
                raise HttpError("it is too long")
        self._unread += data

    def on_message_complete(self) -> None:
        assert self._parser is not None
        if not self.status:
            return
        if not self._is_inflated():
            raise HttpError("its compressed body is incomplete")
        self._is_complete, self._is_reusable = True, self._parser.should_keep_alive()

    def _is_inflated(self) -> bool:
        return self._inflater is None or self._inflater.eof

    def _progress(self) -> asyncio.Future[None]:
        if self._error is not None:
            raise self._error
        if self._is_paused:
            self._is_paused = False
            self._connection.transport.resume_reading()
        self._waiter = asyncio.Future()
        return self._waiter

    def _fail(self, error: HttpError) -> None:
        """A response that is already complete stays valid."""
        self._error, self._is_reusable = error, False
        self.close()
        self._wake()

    def _wake(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)


class Connection(asyncio.BufferedProtocol):
    """The connections of one event loop can share `buffer`, because none keeps data in it."""

    transport: asyncio.Transport

    def __init__(self, buffer: memoryview) -> None:
        self.reply: Reply | None = None
        self._buffer = buffer
        self._is_connected = False

    @property
    def is_open(self) -> bool:
        return self._is_connected and not self.transport.is_closing()

    def send(self, request: bytes, on_end: Callable[[], None]) -> Reply:
        """`on_end` is called when the response no longer needs the connection."""
        self.reply = reply = Reply(self, on_end)
        self.transport.write(request)
        return reply

    def abort(self) -> None:
        """Ends the connection immediately, without waiting for the end of TLS."""
        if self._is_connected:
            self._is_connected = False
            self.transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport, self._is_connected = cast(asyncio.Transport, transport), True

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        if self.reply is None:  # such as a balancer's notice that it closes an idle connection
            self.abort()
        else:
            self.reply.feed(self._buffer[:nbytes])

    def eof_received(self) -> None:
        if self.reply is not None:  # TLS would first wait for the rest of its shutdown
            self.reply.feed_end(None)

    def connection_lost(self, error: Exception | None) -> None:
        was_aborted, self._is_connected = not self._is_connected, False
        if self.reply is not None:
            self.reply.feed_end(error or (ConnectionAbortedError() if was_aborted else None))
