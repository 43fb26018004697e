"""Several teams with their own tokens, in one cluster."""

import concurrent.futures
import json

import api
import certs
import cluster as clusters
import command

TTL_MS = 600_000
RIGHTS = {"admin": "admin", "shop": "write env=1 own-leases", "faulty": "write env=7 own-leases"}


def request_bytes(method, target, body=b""):
    if not isinstance(body, bytes):
        body = json.dumps(body).encode()
    head = f"{method} {target} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n"
    return head.encode() + body


class Team:
    """A token. Its requests go to the first running replica, unless `via` is set."""

    def __init__(self, cluster, token):
        self.cluster = cluster
        self.via = None
        self.access = api.Access(token=token)
        self.token_file = cluster.folder / f"{token[-12:]}.token"
        self.token_file.touch(0o600)
        self.token_file.write_text(token)

    @property
    def replica(self):
        return self.via or self.cluster.running()[0]

    def connect(self):
        return api.Api(self.replica.http_port, clusters.WAIT_S, self.access)

    def ask(self, *request):
        with self.connect() as connection:
            return connection.request(*request)

    def send(self, stack, request):
        """Returns the socket without reading from it."""
        sock = stack.enter_context(api.connect(self.replica.http_port))
        sock.sendall(self.access.sign(request))
        return sock

    def flood(self, requests, connections=16):
        """Returns the statuses."""
        def send(first):
            answers = api.pipeline(self.replica.http_port, requests[first::connections],
                                   window=16, access=self.access)
            return [answer.status for answer in answers]

        with concurrent.futures.ThreadPoolExecutor(connections) as pool:
            return [status for part in pool.map(send, range(connections)) for status in part]

    def lease(self, node_id, **terms):
        return self.ask("PUT", f"/api/nodes/{node_id}", {"ttl_ms": TTL_MS, **terms})

    def lock(self, node_id, name, env_id=1, kind="acquire"):
        body = {"node_id": node_id, "env_id": env_id, kind: [{"name": name, "process_id": 1}]}
        return self.ask("POST", "/api/locks", body)

    def variables(self):
        return {"CALLSIGN_TOKEN_FILE": str(self.token_file),
                "CALLSIGN_ENDPOINTS": ",".join(map(command.url, self.cluster.running()))}

    def callsign(self, *words):
        return command.callsign(*words, env=self.variables(), timeout=120)

    def usage_of(self, client):
        rows = self.ask("GET", "/api/usage").json()["clients"]
        return next((row for row in rows if row["client"] == client), {})

    def create(self, name, bindings):
        """Returns the team with a replicated token."""
        made = self.ask("POST", "/api/tokens",
                        {"name": name, "role": "write", "bindings": bindings})
        assert made.json().get("bindings") == bindings, made
        team = Team(self.cluster, made.json()["token"])
        clusters.eventually("it is valid", lambda: team.ask("GET", "/api/cluster").status == 200)
        return team


def start(cluster, rights=RIGHTS):
    """Starts the replicas, and returns a team for each name. The first is that of the operator."""
    path = cluster.folder / "tokens"
    teams = [Team(cluster, certs.new_token(clusters.DAEMON, path, name, *words.split()))
             for name, words in rights.items()]
    for replica in cluster:
        replica.flags += ["--tokens", str(path)]
        replica.access = teams[0].access
    cluster.start().wait_ready()
    for replica in cluster:
        clusters.eventually("the level is raised", lambda r=replica: r.state().get("level", 0) > 1)
    return teams
