"""Clients that repeat each write with its idempotency key, and check that it is applied once."""

import itertools
import threading
import uuid

import api
from pace import Pace

_numbers = itertools.count(1)


class KeyedWriter(threading.Thread):
    """Registers new names and removes every second one. Sends each request at least twice, to
    different replicas. If a registration were applied again, it would fail because the name is
    taken, or register a removed name again; both are noticed."""

    def __init__(self, replicas):
        super().__init__(daemon=True)
        self._connections = [replica.api() for replica in replicas]
        self.prefix = f"keyed-{next(_numbers)}"
        self.kept = {}  # name -> entry
        self.removed = []
        self.repeated = 0
        self.error = None
        self.pace = Pace()
        self._turn = 0
        self._stopping = threading.Event()

    def run(self):
        try:
            for serial in itertools.count():
                if not self.pace.wait(self._stopping):
                    return
                self._step(f"{self.prefix}-{serial}", serial)
        except Exception as error:  # for stop(), which raises it
            self.error = error
        finally:
            for connection in self._connections:
                connection.close()

    def _step(self, name, serial):
        put = ("PUT", f"/api/registry/{name}", {"node_id": 1, "process_id": serial},
               {"Idempotency-Key": str(uuid.uuid4()), "If-None-Match": "*"})
        entry = self._twice(put, 201)
        if serial % 2 == 0:
            self.kept[name] = entry
            return
        remove = ("DELETE", f"/api/registry/{name}", None, {"Idempotency-Key": str(uuid.uuid4())})
        assert self._twice(remove, 200) == entry
        assert self._ask(put).json() == entry
        self.removed.append(name)

    def _twice(self, request, status):
        first, second = self._ask(request), self._ask(request)
        assert (first.status, second.status) == (status, status), (first, second)
        assert second.headers["Idempotent-Replayed"] == "true", second
        assert first.json() == second.json(), (first, second)
        self.repeated += 1
        return first.json()

    def _ask(self, request):
        """Sends the request to one replica after the other, until one knows the outcome."""
        while True:
            self._turn += 1
            try:
                answer = self._connections[self._turn % len(self._connections)].request(*request)
                if answer.status not in (503, 504):
                    return answer
            except api.Lost:
                continue  # such as the first request after a restart of that replica
            except api.NotSent:
                pass
            assert not self._stopping.wait(0.02), f"stopped before a replica answered {request}"

    def stop(self):
        self._stopping.set()
        self.join(30)
        assert not self.is_alive(), "a request hangs"
        if self.error is not None:
            raise self.error

    def check(self, replica):
        with replica.api() as one:
            for name, entry in self.kept.items():
                assert one.get(name).json() == entry
            for name in self.removed:
                assert one.get(name).status == 404, name
