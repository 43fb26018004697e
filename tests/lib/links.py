"""TCP links on loopback that can be cut or slowed down."""

import contextlib
import queue
import socket
import threading
import time

import api
from cluster import WAIT_S, eventually

BEHIND = "127.0.0.2"


def is_lock_poll(data):
    line = data.partition(b"\r\n")[0]
    is_poll = all(part in line for part in (b"/locks?", b"wait=", b"after="))
    return is_poll and b"after=0" not in line


class Link:
    """Forwards TCP connections from one address to another. While the link is cut, no data arrives
    and no connection ends, as with an unplugged cable. Data that was sent meanwhile arrives after
    mend()."""

    def __init__(self, address, target):
        self._target = target
        self._whole = threading.Event()
        self._whole.set()
        self._tap = None
        self.rate: int | None = None  # bytes per second towards the target, over all connections
        self.delay_s = 0.0  # in each direction
        self.delivered_bytes = 0  # towards the target
        self.connections = 0  # accepted so far
        self._wire = threading.Lock()
        self._listener = socket.create_server(address)
        self.port = self._listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def cut(self):
        self._whole.clear()

    def mend(self):
        self._whole.set()

    def await_lock_poll(self):
        """Returns when a new long poll for locks has passed. Replicas notice the death of a waiter
        only during such a poll. One that begins at 0 does not count, because it ends early."""
        self._tap = queue.SimpleQueue()
        eventually("a long poll begins", lambda: is_lock_poll(self._tap.get(timeout=WAIT_S)))
        self._tap = None

    def close(self):
        """Accepts no new connections. Open ones continue until one side closes them."""
        self.mend()
        self._listener.shutdown(socket.SHUT_RDWR)  # close() alone does not end accept()
        self._listener.close()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                self.connections += 1
                threading.Thread(target=self._connect, args=(client,), daemon=True).start()

    def _connect(self, client):
        self._whole.wait()
        try:
            server = socket.create_connection(self._target)
        except OSError:
            client.close()
            return
        back = threading.Thread(target=self._pass, args=(server, client), daemon=True)
        back.start()
        self._pass(client, server, is_inbound=True)
        back.join()
        client.close()
        server.close()

    def _occupy(self, size: int) -> None:
        with self._wire:
            if rate := self.rate:
                time.sleep(size / rate)
            self.delivered_bytes += size

    def _pass(self, source, target, is_inbound=False):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 13 if self.rate else 1 << 16):
                if is_inbound:
                    self._occupy(len(data))
                if self.delay_s:
                    time.sleep(self.delay_s)
                self._whole.wait()
                target.sendall(data)
                if tap := self._tap:
                    tap.put(data)
        self._whole.wait()
        for end in (source, target):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)


@contextlib.contextmanager
def interposed(cluster):
    """Before the start of a cluster: gives {replica id: the link through which it receives}. The
    replicas listen on BEHIND, and their links have the same ports on localhost."""
    with contextlib.ExitStack() as stack:
        links = {}
        for replica in cluster:
            replica.members = ",".join(f"{r.id}=localhost:{r.peer_port}" for r in cluster)
            replica.flags += ["--peer", f"{BEHIND}:{replica.peer_port}"]
            links[replica.id] = Link((api.HOST, replica.peer_port), (BEHIND, replica.peer_port))
            stack.callback(links[replica.id].close)
        yield links
