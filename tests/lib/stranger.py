"""Connects to the peer port of a replica and pretends to be another replica, with or without a
certificate. docs/internals/protocol.md describes the messages."""

import contextlib
import re
import socket
import ssl
import struct
import threading

import api
import cluster as clusters

HELLO, WELCOME, REFUSED, PING, IDENTITY = range(1, 6)
LEVEL = max(int(level) for level in re.findall(
    r"^FEATURE\(\w+, (\d+),", (clusters.TOP / "raft_fsm/feature.def").read_text(), re.MULTILINE))

ENDS_S = 12  # a replica closes such connections after 6 s, or later on a busy machine


def crc32c(data):
    crc = 0xffffffff
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82f63b78 if crc & 1 else 0)
    return crc ^ 0xffffffff


def frame(kind, payload, frame_id=0):
    rest = struct.pack("<BBHIQ", kind, 1, 0, 0, frame_id) + payload
    return struct.pack("<II", len(payload), crc32c(rest)) + rest


def text(value):
    return struct.pack("<H", len(value)) + value.encode()


def hello(cluster_id, sender, receiver, member_at=0, level=1, address="y"):
    payload = (b"CALLSIGN" + struct.pack("<HHI", 1, level, 0) + bytes.fromhex(cluster_id)
               + struct.pack("<QQQQ", sender, receiver, member_at, 1) + text("x") + text(address))
    return frame(HELLO, payload)


def identity(of_cluster, has_data=True, level=LEVEL):
    return frame(IDENTITY, struct.pack("<HHI", level, int(has_data), 0)
                 + bytes.fromhex(of_cluster or "00" * 16))


def all_of(sock):
    """All bytes that arrive until the other side closes the connection. Fails if it does not."""
    sock.settimeout(ENDS_S)
    said = b""
    try:
        while piece := sock.recv(4096):
            said += piece
    except (ssl.SSLError, ConnectionResetError):
        pass
    return said


class Link:
    """A connection to a replica's peer port."""

    def __init__(self, replica, context=None):
        self.sock = socket.create_connection((api.HOST, replica.peer_port), timeout=ENDS_S)
        self.bytes = b""
        if context is not None:
            context.check_hostname = False  # certificates of replicas have a URI instead of a host
            self.sock = context.wrap_socket(self.sock)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.sock.close()

    def _take(self, count):
        while len(self.bytes) < count:
            piece = self.sock.recv(4096)
            if not piece:
                raise EOFError(f"the link ended after {self.bytes!r}")
            self.bytes += piece
        taken, self.bytes = self.bytes[:count], self.bytes[count:]
        return taken

    def receive(self):
        """Returns the kind and the payload of the next frame."""
        length, _, kind = struct.unpack("<IIB", self._take(24)[:9])
        return kind, self._take(length)

    def greet(self, replica, sender, member_at=0, of_cluster=None, has_data=True, address="y"):
        """Performs the handshake. `of_cluster` is the cluster identity to send; None: that of
        `replica`. Returns (WELCOME, "") or (REFUSED, reason)."""
        state = replica.state()
        self.sock.sendall(hello(state["cluster_id"], sender, replica.id, member_at, LEVEL, address))
        kind, payload = self.receive()
        if kind == IDENTITY:
            told = payload[8:24].hex() if of_cluster is None else of_cluster
            self.sock.sendall(identity(told, has_data))
            kind, payload = self.receive()
        reason = payload[2:2 + struct.unpack("<H", payload[:2])[0]].decode() \
            if kind == REFUSED else ""
        return kind, reason


class Refuser:
    """Listens at the peer port of a replica that does not run. Tells each replica that connects
    that it is not a member, according to the configuration in log entry `at`."""

    def __init__(self, replica, of_cluster, at):
        self.told = 0
        self._answer = identity(of_cluster), frame(
            REFUSED, text("you are not a member of this cluster") + struct.pack("<Q", at))
        self._listener = socket.create_server((api.HOST, replica.peer_port))
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self._thread.join()

    def _run(self):
        with contextlib.suppress(OSError):
            while True:
                sock, _ = self._listener.accept()
                with sock, contextlib.suppress(OSError):
                    sock.settimeout(ENDS_S)
                    sock.recv(4096)  # HELLO
                    sock.sendall(self._answer[0])
                    sock.recv(4096)  # its IDENTITY
                    sock.sendall(self._answer[1])
                    self.told += 1
