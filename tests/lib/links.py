"""TCP links on loopback that can be cut."""

import contextlib
import socket
import threading

import api

BEHIND = "127.0.0.2"


class Link:
    """Forwards TCP connections from one address to another. While the link is cut, no data arrives
    and no connection ends, as with an unplugged cable. Data that was sent meanwhile arrives after
    mend()."""

    def __init__(self, address, target):
        self._target = target
        self._whole = threading.Event()
        self._whole.set()
        self._listener = socket.create_server(address)
        self.port = self._listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def cut(self):
        self._whole.clear()

    def mend(self):
        self._whole.set()

    def close(self):
        """Accepts no new connections. Open ones continue until one side closes them."""
        self.mend()
        self._listener.shutdown(socket.SHUT_RDWR)  # close() alone does not end accept()
        self._listener.close()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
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
        self._pass(client, server)
        back.join()
        client.close()
        server.close()

    def _pass(self, source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                self._whole.wait()
                target.sendall(data)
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
