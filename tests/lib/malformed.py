"""Malformed requests, most of which would change the name "evil" if a replica accepted them."""

import socket
import ssl

import api

HOST = b"Host: localhost\r\n"
BODY = b'{"name":"evil","node_id":6,"process_id":6}'
LENGTH = b"Content-Length: %d\r\n" % len(BODY)
OWNER = b'{"node_id":6,"process_id":6}'
EVIL = b"POST /api/registry HTTP/1.1\r\n" + HOST + LENGTH + b"\r\n" + BODY


def converse(sock, message):
    """Sends a message, ends the sending direction, and returns the statuses of all answers until
    the daemon closes the connection. It is an error if it does not. Bytes after an answer with
    "Connection: close" are ignored: libmicrohttpd 0.9.75 sends the headers of some refusals twice.
    """
    with sock:
        try:
            sock.sendall(message)
            socket.socket.shutdown(sock, socket.SHUT_WR)  # that of SSLSocket would end TLS
        except OSError:
            pass  # the daemon refused the message before it was complete
        statuses = []
        with sock.makefile("rb") as stream:
            try:
                while (answer := api.read_answer(stream)) is not None:
                    statuses.append(answer.status)
                    if answer.headers.get("Connection") == "close":
                        stream.read()  # fails if the daemon does not close the connection
                        break
            except (ConnectionError, ssl.SSLError):
                pass  # the daemon closed the connection before it had read all bytes
        return statuses


def post(*headers, body=b"", line=b"POST /api/registry HTTP/1.1", host=HOST):
    return line + b"\r\n" + host + b"".join(h + b"\r\n" for h in headers) + b"\r\n" + body


def to(target, body, method=b"POST"):
    length = [b"Content-Length: %d" % len(body)] if body else []
    return post(*length, line=method + b" " + target + b" HTTP/1.1", body=body)


def chunked(body, *headers):
    return post(b"Transfer-Encoding: chunked", *headers, body=body)


def chunk(data):
    return b"%x\r\n%s\r\n" % (len(data), data)


# Every listener has to refuse each of these, and to ignore everything that follows.
BAD_HTTP = {
    # The length of the message: a proxy and the daemon could disagree about it.
    "length and coding": post(LENGTH[:-2], b"Transfer-Encoding: chunked", body=b"0\r\n\r\n" + EVIL),
    "coding and length": post(b"Transfer-Encoding: chunked", b"Content-Length: 4",
                              body=b"5c\r\n" + EVIL + b"\r\n0\r\n\r\n"),
    "two lengths": post(b"Content-Length: 0", LENGTH[:-2], body=EVIL),
    "the same length twice": post(LENGTH[:-2], LENGTH[:-2], body=BODY),
    "a list of lengths": post(b"Content-Length: 42, 42", body=BODY),
    "a signed length": post(b"Content-Length: +42", body=BODY),
    "a negative length": post(b"Content-Length: -42", body=BODY),
    "a hexadecimal length": post(b"Content-Length: 0x2a", body=BODY),
    "a length of 2^64": post(b"Content-Length: 18446744073709551616", body=BODY),
    "a length of 2^64 + 42": post(b"Content-Length: 18446744073709551658", body=BODY),
    "a length of 2^63": post(b"Content-Length: 9223372036854775808", body=BODY),
    "an empty length": post(b"Content-Length:", body=EVIL),
    "an unknown coding": post(b"Transfer-Encoding: xchunked", body=chunk(BODY) + b"0\r\n\r\n"),
    "two codings": post(b"Transfer-Encoding: gzip, chunked", body=chunk(BODY) + b"0\r\n\r\n"),
    "chunked is not the last": post(b"Transfer-Encoding: chunked, identity",
                                    body=chunk(BODY) + b"0\r\n\r\n"),
    "coding twice": post(b"Transfer-Encoding: chunked", b"Transfer-Encoding: identity", LENGTH[:-2],
                         body=EVIL),
    "a space before the colon": post(b"Transfer-Encoding : chunked", LENGTH[:-2], body=BODY + EVIL),
    "a tab in the coding": post(b"Transfer-Encoding: \x0bchunked", LENGTH[:-2], body=BODY + EVIL),
    "a header without a colon": post(b"Content-Length 42", body=BODY),
    "a header without a name": post(b": 42", LENGTH[:-2], body=BODY),
    "a header name that is no token": post(b"Content\x7fLength: 42", LENGTH[:-2], body=BODY),
    "a control character in a value": post(b"X: a\x01b", LENGTH[:-2], body=BODY),
    "chunk size of 2^64": chunked(b"10000000000000000\r\n" + BODY + b"\r\n0\r\n\r\n"),
    "negative chunk size": chunked(b"-2a\r\n" + BODY + b"\r\n0\r\n\r\n"),
    "no chunk size": chunked(b"\r\n" + BODY + b"\r\n0\r\n\r\n"),
    "a chunk longer than it says": chunked(b"5\r\n" + BODY + b"\r\n0\r\n\r\n"),
    "chunks without an end": chunked(chunk(BODY)),
    "half a body": post(b"Content-Length: 100", body=BODY),
    # The request line.
    "version 0.9": b"GET /livez\r\n",
    "version 2.0 by prior knowledge": b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    "version 9.9": post(LENGTH[:-2], line=b"POST /api/registry HTTP/9.9", body=BODY),
    "no host": post(LENGTH[:-2], host=b"", body=BODY),
    "two hosts": post(b"Host: y", LENGTH[:-2], body=BODY),
    "a NUL in the target": to(b"/api/registry\0x", BODY),
    "a TLS hello": bytes.fromhex("160301020001000001fc0303") + bytes(64),
    "a line of 9 KiB": to(b"/api/registry?" + b"a" * 9000, BODY),
    "a line of 1 MiB": to(b"/api/registry?" + b"a" * 2**20, BODY),
    "headers of 40 KiB": post(*[b"X-%d: %s" % (i, b"v" * 1000) for i in range(40)], LENGTH[:-2],
                              body=BODY),
    "100,000 headers": post(*[b"a: b"] * 100000, LENGTH[:-2], body=BODY),
    "100,000 cookies": post(b"Cookie: " + b"a=b; " * 8000, LENGTH[:-2], body=BODY),
    "chunks of 1 MiB": chunked(chunk(BODY) + chunk(b" " * 4096) * 256 + b"0\r\n\r\n"),
    "a length of 4 GiB": post(b"Content-Length: 4294967296", body=BODY),
    "an expectation": post(b"Expect: 200-ok", LENGTH[:-2], body=BODY),
}

# A replica also has to refuse what breaks the rules of its API.
REFUSED = {
    **BAD_HTTP,
    "a body of 64 KiB and a byte": post(b"Content-Length: 65537", body=BODY + b" " * (65537 - 42)),
    # Names.
    "a name of 1025 bytes": to(b"/api/registry/" + b"n" * 1025, OWNER, b"PUT"),
    "an empty name": to(b"/api/registry/", OWNER, b"PUT"),
    **{f"escape {e!r}": to(b"/api/registry/evil" + e, OWNER, b"PUT")
       for e in (b"%", b"%2", b"%zz", b"%00", b"%ff", b"%c0%80", b"%ed%a0%80", b"%f4%90%80%80")},
    # Bodies.
    **{f"body {b[:40]!r}": to(b"/api/registry", b) for b in (
        b"", b"null", b"[]", b'"evil"', b"{", BODY[:-1], BODY + b"x", BODY + BODY,
        b"\xef\xbb\xbf" * 2 + BODY, BODY.replace(b"{", b'{"name":"evil",'),
        b'{"name":"evil\\u0000","node_id":6,"process_id":6}',
        b'{"name":"\\ud800","node_id":6,"process_id":6}',
        b'{"name":"\xff","node_id":6,"process_id":6}',
        b'{"name":"' + b"\\u00e9" * 10000 + b'","node_id":6,"process_id":6}',
        BODY[:-1] + b',"x":' + b"[" * 5000 + b"]" * 5000 + b"}",
        b"name=evil&node_id=6&process_id=6")},
    **{f"id {i[:24]!r}": to(b"/api/registry", BODY.replace(b"6", i, 1)) for i in (
        b"18446744073709551616", b"-1", b"6.0", b"6e0", b"06", b"+6", b"0x6", b"NaN", b"true",
        b"null", b"[6]", b'"6 "', b'"-6"', b"6" * 60000)},
    # Conditions: a malformed one must not be ignored.
    **{f"guard {g!r}": post(LENGTH[:-2], g, body=BODY) for g in (
        b"If-None-Match: \"1\"", b"If-Match: *", b"If-Match: W/\"1\"", b"If-Match: \"1\", \"2\"",
        b"If-Match: \"18446744073709551616\"", b"If-Match: 1", b"If-Match:")},
    "a guard without its half": to(b"/api/registry/evil?node_id=6", b"", b"DELETE"),
    "a misspelt guard": to(b"/api/registry/evil?nodeid=6&process_id=6", b"", b"DELETE"),
    "a guard in a body": to(b"/api/registry/evil", BODY, b"DELETE"),
    "two environments": to(b"/api/registry/evil?env_id=1&env_id=2", b"", b"DELETE"),
    "an unknown method": post(LENGTH[:-2], line=b"EVIL /api/registry HTTP/1.1", body=BODY),
    "a method for a proxy": b"CONNECT x:80 HTTP/1.1\r\n" + HOST + b"\r\n",
}
