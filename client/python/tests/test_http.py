"""The client's own HTTP code, with responses that are cut, chunked, split or invalid."""

import asyncio
import contextlib
import gzip
import json
import socket
import zlib

import pytest
from support import LIMIT

from callsign import AsyncClient, OutcomeUnknown, Unavailable
from callsign._http import Connection, HttpError, encode_request

BODY = "café \r\n0\r\n\r\nHTTP/1.1 200 OK\r\n".encode()
HEAD = b"HTTP/1.1 200 OK\r\nETag: \"7\" \r\ncontent-type: application/octet-stream; x=1\r\n"


def sized(body, headers=b""):
    return HEAD + headers + b"Content-Length: %d\r\n\r\n" % len(body) + body


def chunked(body, headers=b"", trailers=b""):
    parts = [body[start:start + 11] for start in range(0, len(body), 11)]
    chunks = b"".join(b"%x;note=1\r\n%s\r\n" % (len(part), part) for part in parts)
    return (HEAD + headers + b"Transfer-Encoding: chunked\r\n\r\n" + chunks + b"0\r\n" + trailers
            + b"\r\n")


GZIP = b"Content-Encoding: gzip\r\n"
FRAMED = {
    "length": sized(BODY),
    "chunked": chunked(BODY),
    "trailers": chunked(BODY, trailers=b'ETag: "8"\r\n'),
    "gzip": sized(gzip.compress(BODY), GZIP),
    "chunked gzip": chunked(gzip.compress(BODY), GZIP),
    "deflate": sized(zlib.compress(BODY), b"Content-Encoding: Deflate\r\n"),
    "interim": b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n" + sized(BODY),
}


class Wire:
    """Passes chosen parts to a connection, which TCP would join or split as it likes."""

    def __init__(self):
        self.connection, self.ends = Connection(memoryview(bytearray(1 << 20))), 0
        self.connection.connection_made(self)
        self.reply = self.connection.send(b"", self.on_end)

    def on_end(self):
        self.ends += 1

    def feed(self, *parts):
        for part in parts:
            if self.connection.is_open:
                self.connection.get_buffer(-1)[:len(part)] = part
                self.connection.buffer_updated(len(part))
        return self

    def end(self, error=None):
        self.connection.connection_lost(error)
        return self

    def read(self):
        async def read():
            with self.reply as reply:
                await reply.await_headers()
                return await reply.read()

        reading = read()
        try:
            reading.send(None)
        except StopIteration as stop:
            return stop.value
        pytest.fail("the reply waits for more")

    def is_closing(self):
        return False

    def write(self, data):
        pass

    def abort(self):
        pass

    def pause_reading(self):
        pass


def splits(data):
    yield [data[place:place + 1] for place in range(len(data))]
    for place in range(1, len(data)):
        yield [data[:place], data[place:]]


@pytest.mark.parametrize("form", FRAMED)
def test_response_that_is_split_at_each_byte(form):
    for parts in splits(FRAMED[form]):
        wire = Wire().feed(*parts)
        assert wire.read() == BODY
        assert (wire.reply.status, wire.reply.headers["Etag"]) == (200, '"7"')
        assert wire.reply.media_type == "application/octet-stream"
        assert "Link" not in wire.reply.headers
        assert wire.connection.is_open and wire.ends == 1


@pytest.mark.parametrize("form", FRAMED)
def test_response_that_is_cut_at_each_byte(form):
    for length in range(len(FRAMED[form])):
        wire = Wire().feed(FRAMED[form][:length]).end()
        with pytest.raises(HttpError):
            wire.read()
        assert wire.ends == 1


def test_body_without_a_length_needs_an_orderly_end():
    assert Wire().feed(HEAD + b"\r\n" + BODY).end().read() == BODY
    aborted = Wire().feed(HEAD + b"\r\n" + BODY)
    aborted.connection.abort()
    for wire in (
        Wire().feed(HEAD + b"\r\n" + BODY).end(ConnectionResetError()),
        Wire().feed(HEAD + GZIP + b"\r\n" + gzip.compress(BODY)[:-9]).end(),
        aborted.end(),
    ):
        with pytest.raises(HttpError):
            wire.read()


@pytest.mark.parametrize("parts", [
    [sized(BODY, b"Connection: close\r\n")],
    [sized(BODY) + sized(b"another")],
    [sized(BODY) + b"HTTP/1."],
    [sized(BODY), b"HTTP/1.1 408 Request Timeout\r\n\r\n"],
])
def test_connection_is_not_reused_after_more_than_one_response(parts):
    wire = Wire().feed(*parts)
    assert wire.read() == BODY and not wire.connection.is_open


@pytest.mark.parametrize("parts", [
    [b"SSH-2.0-OpenSSH\r\n"],
    [b"\x15\x03\x03\x00\x02\x02\x16"],
    [b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: h2c\r\n\r\n"],
    [HEAD + b"Content-Length: -1\r\n\r\n"],
    [HEAD + b"Transfer-Encoding: chunked\r\n\r\nxyz\r\n"],
    [HEAD, *[b"Filler: " + b"x" * 1000 + b"\r\n"] * 100],
    [sized(BODY, GZIP)],
    [sized(gzip.compress(BODY)[:-9], GZIP)],
    [sized(gzip.compress(bytes(9 << 20)), GZIP)],
    [sized(BODY, b"Content-Encoding: br\r\n")],
    [HEAD + b"\r\n", *[bytes(1 << 20)] * 9],
], ids=range(11))
def test_invalid_response(parts):
    wire = Wire().feed(*parts)
    with pytest.raises(HttpError):
        wire.read()
    assert not wire.connection.is_open and wire.ends == 1


@pytest.mark.parametrize("value", ["1\r\nHost: b", "1\n", "1\r"])
def test_header_cannot_end_its_line(value):
    with pytest.raises(ValueError, match="line break"):
        encode_request("GET", "/", {"If-Match": value}, b"")


@contextlib.asynccontextmanager
async def serving(respond, timeout=LIMIT):
    """Yields a client. `respond(writer, number)` gets each request of a connection, from 0."""

    async def serve(reader, writer):
        writer.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with contextlib.closing(writer), contextlib.suppress(EOFError, OSError):
            for number in range(1000):
                head = await reader.readuntil(b"\r\n\r\n")
                length = head.partition(b"Content-Length: ")[2].partition(b"\r")[0]
                await reader.readexactly(int(length or 0))
                await respond(writer, number)

    async with await asyncio.start_server(serve, "127.0.0.1") as server:
        port = server.sockets[0].getsockname()[1]
        async with AsyncClient(f"127.0.0.1:{port}", timeout=timeout) as client:
            yield client


async def trickle(writer, data):
    for place in range(len(data)):
        writer.write(data[place:place + 1])
        for _ in range(3):  # the client reads meanwhile
            await asyncio.sleep(0)


@pytest.mark.parametrize("form", FRAMED)
def test_value_that_arrives_byte_by_byte(form):
    async def main():
        async with serving(lambda writer, _: trickle(writer, FRAMED[form])) as client:
            return [await client.get_value("key") for _ in range(2)]

    assert {(value.data, value.revision) for value in asyncio.run(main())} == {(BODY, 7)}


def test_cut_response_is_no_result():
    async def respond(writer, _):
        writer.write(sized(b'{"key":"key","revision":12} ')[:-1])
        writer.close()

    async def main():
        async with serving(respond, timeout=2) as client:
            with pytest.raises(Unavailable):
                await client.get_value("key")
            with pytest.raises(OutcomeUnknown):
                await client.set_value("key", b"")

    asyncio.run(main())


@pytest.mark.parametrize("end", ["close", "abort"])
def test_connection_that_was_closed_while_idle_costs_no_pause(monkeypatch, end):
    async def respond(writer, number):
        if number == 0:
            writer.write(sized(b'{"key":"key","revision":12}'))
        else:
            getattr(writer.transport, end)()

    async def main():
        async with serving(respond) as client:
            for _ in range(3):
                assert (await client.get_value("key")).revision == 7
                assert await client.set_value("key", b"") == 12

    monkeypatch.setattr("callsign._transport._Call._pause", lambda *_: pytest.fail("a pause"))
    asyncio.run(main())


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
@pytest.mark.parametrize("addresses", [False, True])
def test_listing_that_is_split_at_each_byte(line_end, addresses):
    names = "a", "event: put", "é\n"
    node = {"node": {"address": "host:1", "attributes": {"a": "b"}}} if addresses else {}
    events = [("put", {"name": name, "node_id": 1, "process_id": 2, "revision": 3, **node}, "")
              for name in names]
    events += [("remove", {"name": "a", "revision": 4}, ""), ("synced", {"revision": 4}, "id: 4\n")]
    text = "".join(f"event: {kind}\ndata: {json.dumps(data, ensure_ascii=False)}\n{id_line}\n"
                   for kind, data, id_line in events)
    stream = text.replace("\n", line_end).encode()

    async def respond(writer, _):
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n")
        for part in parts:
            writer.write(part)
            for _ in range(5):
                await asyncio.sleep(0)

    async def copy_of(client):
        async with client.watch(addresses=addresses) as watch:
            while (await watch.next(LIMIT)).kind != "synced":
                pass
            return {name: entry.address for name, entry in watch.entries.items()}

    async def main():
        async with serving(respond) as client:
            for parts[:] in splits(stream):
                assert await copy_of(client) == dict.fromkeys(names[1:], address)

    parts, address = [], "host:1" if addresses else None
    asyncio.run(main())
