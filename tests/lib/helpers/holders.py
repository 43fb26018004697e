"""Holders of locks, for the tests of the commands that show and move them."""

from command import DONE, callsign, on_terminal

FAILED = {"Callsign-Outcome": "failed", "Callsign-Reason": "exit status 9"}
SUCCEEDED = {"Callsign-Outcome": "succeeded", "Callsign-Reason": "exit status 0"}
SERVICE = "echo started; exec cat"


class Runner:
    """A node whose locks are singletons. `more` are attributes, without "callsign."."""

    def __init__(self, replica, node, host, headers=None, ttl_ms=600000, **more):
        self.replica, self.node, self.host, self.headers = replica, node, host, headers or {}
        attributes = {"callsign.lead": "1", "callsign.host": self.host,
                      "callsign.pid": str(4700 + self.node)}
        attributes |= {f"callsign.{key}": value for key, value in more.items()}
        self.lease = {"ttl_ms": ttl_ms, "attributes": attributes}
        self.renew()

    def renew(self):
        answer = self.replica.ask("PUT", f"/api/nodes/{self.node}", self.lease, self.headers)
        assert answer.status == 200, answer

    def send(self, verb, *names, env=1, outcome=None):
        for i in range(0, len(names), 100):
            items = [{"name": name, "process_id": 1} for name in names[i:i + 100]]
            body = {"node_id": self.node, "env_id": env, verb: items}
            answer = self.replica.ask("POST", "/api/locks", body, self.headers | (outcome or {}))
            assert answer.status == 200, answer

    def run(self, name, outcome, env=1):
        self.send("acquire", name, env=env)
        self.send("release", name, env=env, outcome=outcome)

    def report(self, name, outcome=None):
        held = self.replica.ask("GET", f"/api/locks?name={name}").json()["locks"][0]
        body = {"name": name, "node_id": self.node, "token": held["token"]}
        answer = self.replica.ask("POST", "/api/singletons/report", body, outcome)
        assert answer.json()["changed"], answer


def lease(replica, node, host, ttl_ms=600000):
    """The pid is ten times the node's id."""
    attributes = {"callsign.host": host, "callsign.pid": str(10 * node)}
    answer = replica.ask("PUT", f"/api/nodes/{node}", {"ttl_ms": ttl_ms, "attributes": attributes})
    assert answer.status == 200, answer


def acquire(replica, name, node):
    answer = replica.ask("POST", "/api/locks",
                         {"node_id": node, "acquire": [{"name": name, "process_id": 1}]})
    assert answer.status == 200, answer


def shown(replica, *words, status=DONE):
    """The lines on a terminal, with single spaces."""
    lines = on_terminal(replica, *words, "--color", "never", status=status)
    return [" ".join(line.split()) for line in lines]


def piped(replica, *words):
    done = callsign(*words, endpoints=[replica])
    assert done.returncode == DONE, done.stderr
    return done.stdout.splitlines()
