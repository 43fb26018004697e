"""Takes leases for nodes, and keeps them."""

import threading
import time

import api

TTL_MS = 4000  # longer than a busy machine delays a program


def put_node(replica, node_id, ttl_ms=TTL_MS, **more):
    answer = replica.ask("PUT", f"/api/nodes/{node_id}", {"ttl_ms": ttl_ms, **more})
    assert answer.status == 200, answer
    return answer.json()


def put_names(replica, node_id, count, env_id=1):
    with replica.api() as one:
        for first in range(0, count, 128):
            ops = [{"op": "put", "name": f"{node_id}/{i}", "node_id": node_id, "process_id": i,
                    "env_id": env_id} for i in range(first, min(first + 128, count))]
            answer = one.request("POST", "/api/batch", {"ops": ops})
            assert answer.status == 200, answer


def node(replica, node_id, query=""):
    return replica.ask("GET", f"/api/nodes/{node_id}{query}")


class Heart:
    """A node that sends heartbeats through all replicas until it is stopped."""

    def __init__(self, cluster, node_id, ttl_ms=TTL_MS, gap_s=None):
        self.cluster = cluster
        self.node_id = node_id
        self.gap_s = gap_s or ttl_ms / 1000 / 8
        self.last_sent = 0.0  # the last heartbeat that was answered with 200
        self.lost = []  # answers that say that the lease has ended
        self.granted = 0
        self._stop = threading.Event()
        put_node(cluster.leader(), node_id, ttl_ms)
        self.last_sent = time.monotonic()
        self._threads = [threading.Thread(target=self._run, args=(replica,))
                         for replica in cluster]
        for thread in self._threads:
            thread.start()

    def _run(self, replica):
        # With its own connection and a short timeout, so that a paused replica does not delay the
        # next heartbeat.
        with replica.api(timeout=1) as one:
            while not self._stop.wait(self.gap_s):
                sent = time.monotonic()
                try:
                    answer = one.request("POST", f"/api/nodes/{self.node_id}/heartbeat")
                except (api.NotSent, api.Lost):
                    continue
                if answer.status == 200:
                    self.granted += 1
                    self.last_sent = max(self.last_sent, sent)
                elif answer.status == 404:
                    self.lost.append((sent, answer))
                else:
                    assert answer.status == 503, answer

    def stop(self):
        self._stop.set()
        for thread in self._threads:
            thread.join()
        return self.last_sent
