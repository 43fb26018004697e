"""One replica, sessions with locks that reach it through a gateway, and their rivals."""

import itertools
import time

import drivers
import gateway as gateways

import cluster as clusters
import sandboxes

# Patterns of requests.
HEARTBEAT = r"^POST /api/nodes/\d+/heartbeat"
LEASE = r"^PUT /api/nodes/"
REVOKE = r"^DELETE /api/nodes/"
LIST = r"^GET /api/nodes/\d+/locks"
POLL = LIST + r"\S*wait=[0.]*[1-9]"
ACQUIRE = r'"acquire": ?\[\{'
WAIT = POLL + r"|^POST /api/locks\S*wait=[0.]*[1-9]"  # a poll, or an acquire that waits
RELEASE = r'"release": ?\[\{'

# With this ttl, no periodic heartbeat repairs anything during a test.
LONG_TTL_S = 600
RIVAL = 900  # a node that uses plain HTTP


def let_pass(seconds, since):
    """For rules that are about time."""
    time.sleep(max(0, since + seconds - time.monotonic()))


def make_crowd(replica, leases):
    lease = {"ttl_ms": LONG_TTL_S * 1000}
    with replica.api() as connection:
        for node in range(1, leases + 1):
            response = connection.request("PUT", f"/api/nodes/{node}", lease)
            assert response.status == 200, response


class LockScene:
    def __init__(self, stack, folder, daemon=clusters.DAEMON):
        self.stack, self.folder = stack, folder
        cluster = stack.enter_context(clusters.Cluster(folder, 1))
        cluster[1].daemon = daemon
        self.replica = cluster.start().wait_ready()[1]
        self.gateways = []
        self.gateway = self.add_gateway()
        self.numbers = itertools.count()
        self.ask("PUT", f"/api/nodes/{RIVAL}", {"ttl_ms": LONG_TTL_S * 1000})

    def add_gateway(self):
        """To later sessions, it is another replica."""
        gateway = gateways.Gateway(f"http://127.0.0.1:{self.replica.http_port}")
        self.gateways.append(self.stack.enter_context(gateway))
        return gateway

    def environment(self, timeout_s=clusters.WAIT_S):
        return {**sandboxes.environment(self.folder), "DRIVER_TIMEOUT_MS": str(timeout_s * 1000),
                "CALLSIGN_ENDPOINTS": ",".join(one.endpoint for one in self.gateways)}

    def start(self, client, ttl_s, *node, timeout_s=clusters.WAIT_S):
        env = self.environment(timeout_s)
        path = self.folder / f"locker-{next(self.numbers)}"
        locker = self.stack.enter_context(drivers.Locker(client, env, path, ttl_s, *node))
        locker.wait_for("ready")
        return locker

    def ask(self, method, target, body=None):
        response = self.replica.ask(method, target, body)
        assert response.status == 200, response
        return response

    def tickets(self, name):
        return self.ask("GET", f"/api/locks?name={name}").json()["locks"]

    def states(self, name):
        return [ticket["state"] for ticket in self.tickets(name)]

    def wait_states(self, name, *states):
        clusters.eventually(f"the tickets on {name} are {states}",
                            lambda: self.states(name) == list(states))

    def node_of(self, name):
        """That of the last ticket."""
        return self.tickets(name)[-1]["node_id"]

    def acquire(self, name, process=1, node=RIVAL):
        body = {"node_id": node, "acquire": [{"name": name, "process_id": process}]}
        return self.ask("POST", "/api/locks", body).json()["acquire"][0]["state"]

    def release(self, name):
        body = {"node_id": RIVAL, "release": [{"name": name, "process_id": 1}]}
        self.ask("POST", "/api/locks", body)

    def queue(self, locker, name):
        """Lets the session wait behind the rival."""
        assert self.acquire(name) == "held"
        locker.tell("lock", name)
        self.wait_states(name, "held", "waiting")

    def remove(self, name):
        self.ask("DELETE", f"/api/registry/{name}")

    def backup(self):
        return self.ask("GET", "/api/snapshot").body

    def restore(self, backup):
        self.ask("PUT", "/api/snapshot?replace=true", backup)

    def renewals(self, since=0):
        """The exchanges that have renewed a lease."""
        return [one for one in self.gateway.seen(f"{HEARTBEAT}|{LEASE}", since)
                if one.status == 200]

    def wait_heartbeats(self, count):
        """Returns the next ones that succeed."""
        since = time.monotonic()
        clusters.eventually(f"{count} heartbeats succeed",
                            lambda: len(self.renewals(since)) >= count)
        return self.renewals(since)

    def wait_requests(self, pattern, count, since=0):
        clusters.eventually(f"{count} requests are like {pattern}",
                            lambda: len(self.gateway.seen(pattern, since)) >= count)

    def deadline(self):
        """The latest time that the replica has promised to the session."""
        return max(one.arrived + one.json()["ttl_ms"] / 1000 for one in self.renewals())
