"""Creates faults with real daemons. For each one, callsign doctor has to name the cause. Its
command is pasted into a shell, in a folder like that of ./quickstart."""

import functools
import http.server
import json
import os
import shutil
import socket
import subprocess
import threading

import pytest

import api
import certs
import cluster as clusters
from cluster import eventually

HEALTHY, WARNING, BROKEN = 0, 1, 4
COUNT = 3


def free_ports(locks):
    """Returns the first of COUNT consecutive free ports."""
    while True:
        taken = []
        first = clusters.free_port(taken)
        if all(clusters.take_port(first + i, taken) for i in range(1, COUNT)):
            locks += taken
            return first


class Desk:
    """The folder of an operator, with three replicas of deploy/local-cluster. `start` starts them
    correctly, `launch` one of them with other options."""

    def __init__(self, folder, secure=False):
        self.folder = folder
        self.data = folder / "callsign-local"
        self.secure = secure
        self.locks = []
        self.base = free_ports(self.locks)
        self.peers = free_ports(self.locks)
        self.data.mkdir(parents=True)
        (folder / "deploy").symlink_to(clusters.TOP / "deploy")
        if secure:
            self.make_certificates()
        self.configure()
        self.env = {k: v for k, v in os.environ.items() if not k.startswith("CALLSIGN_")}
        self.env["PATH"] = f"{folder}:{clusters.BUILD}:{self.env['PATH']}"
        self.trust = ["--ca", self.data / "certs/ca.crt"] if secure else []
        self.options = [*self.trust, "--token-file", self.data / "admin.token"] if secure else []

    def make_certificates(self):
        certs.make(self.data / "certs", "replica", 1, 2, 3)
        certs.make(self.data / "certs", "http", "localhost", api.HOST)
        self.new_token("admin", "admin")

    def new_token(self, name, role):
        path = self.data / f"{name}.token"
        path.touch(mode=0o600)
        path.write_text(certs.new_token(clusters.DAEMON, self.data / "tokens", name, role) + "\n")
        return path

    def configure(self, *flags):
        """Sets options for replicas that local-cluster starts from now on."""
        lines = [f"bin={clusters.DAEMON}", f"replicas={COUNT}", f"base_http={self.base}",
                 f"base_peer={self.peers}", f"secure={'yes' if self.secure else 'no'}",
                 *[f"flag={flag}" for flag in flags]]
        (self.data / "cluster.conf").write_text("\n".join(lines) + "\n")

    def local(self, *words):
        done = clusters.run("deploy/local-cluster", *words, cwd=self.folder, env=self.env)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def start(self, *ids):
        for i in ids or (1, 2, 3):
            self.local("restart", i)
        return self

    def wait(self):
        self.local("wait")

    def url(self, replica, scheme=None):
        return f"{scheme or ('https' if self.secure else 'http')}://{api.HOST}:" \
               f"{self.base + replica - 1}"

    def peer(self, replica):
        return f"{api.HOST}:{self.peers + replica - 1}"

    def members(self, *ids):
        return ",".join(f"{i}={self.peer(i)}" for i in ids)

    def links(self, replica, folder="certs"):
        return certs.peer_flags(self.data / folder, replica) if self.secure else []

    def launch(self, replica, *flags, members=None, links=None):
        """Starts a replica. `flags` override the usual ones, because the last value of an option
        counts."""
        command = [clusters.DAEMON, "--id", replica, "--data-dir", self.data / f"replica-{replica}",
                   "--peer", self.peer(replica), "--http", f"{api.HOST}:{self.base + replica - 1}",
                   *(["--initial-cluster", members] if members else []),
                   *(self.links(replica) if links is None else links)]
        if self.secure:
            command += [*certs.http_flags(self.data / "certs"), "--tokens", self.data / "tokens"]
        self.run_daemon([*map(str, command), *map(str, flags)], f"replica-{replica}")

    def run_daemon(self, command, name):
        with open(self.data / f"{name}.log", "ab") as log:
            # Started by the shell, so that local-cluster can end it.
            subprocess.run(["bash", "-c", 'setsid "$@" & echo $! >"$0"', self.data / f"{name}.pid",
                            *command], stdin=subprocess.DEVNULL, stdout=log, stderr=log, check=True,
                           env=self.env)
        eventually(f"{name} listens", lambda: " event=started " in self.log(name))

    def log(self, name):
        return (self.data / f"{name}.log").read_text(errors="replace")

    def state(self, replica):
        access = api.Access()
        if self.secure:
            access = certs.access(self.data / "certs",
                                  (self.data / "admin.token").read_text().strip())
        try:
            with api.Api(self.base + replica - 1, 2, access) as a:
                return a.cluster()
        except (api.NotSent, api.Lost, ValueError):
            return {}

    def leader(self):
        return int(self.local("leader"))

    def paste(self, command, status=0):
        """Runs the command in the folder and returns its output."""
        done = clusters.run("bash", "-c", command, cwd=self.folder, env=self.env)
        assert done.returncode == status, (command, done.stdout, done.stderr)
        return done.stdout + done.stderr

    def ask(self, *endpoints, options=None, timeout=10):
        """Returns the exit status and the findings by code."""
        words = ["doctor", "--json", "--timeout", timeout]
        for endpoint in endpoints or (1, 2, 3):
            words += ["--endpoint",
                      self.url(endpoint) if isinstance(endpoint, int) else endpoint]
        done = clusters.run(clusters.COMMAND, *words,
                            *(self.options if options is None else options),
                            cwd=self.folder, env=self.env)
        shown = json.loads(done.stdout)
        return done.returncode, {f["code"]: f for f in shown["findings"]}

    def expect(self, status, code, *words, also=(), endpoints=(), **more):
        """Waits until doctor reports this finding and those in `also`, and no others, and checks
        that it names the cause."""
        def reported():
            got, found = self.ask(*endpoints, **more)
            if (got, set(found)) == (status, {code, *also}):
                return found
            print(json.dumps(found, indent=1))
            return None
        found = eventually(f"doctor reports {code}", reported)
        text = " ".join(found[code][part] for part in ("what", "why", "advice"))
        for word in words:
            assert str(word) in text, (word, found[code])
        return found[code]["command"]

    def expect_health(self):
        self.wait()
        eventually("all is well", lambda: self.ask() == (HEALTHY, {}))

    def stop(self):
        self.local("stop")
        for log in self.data.glob("*.log"):
            found = clusters.FATAL.search(log.read_text(errors="replace"))
            assert found is None, f"{found.group()!r} is in {log}"


@pytest.fixture
def desk(folder):
    made = []

    def make(**more):
        made.append(Desk(folder / f"desk-{len(made)}", **more))
        return made[-1]

    yield make
    for one in made:
        one.stop()


# --- A cluster that ran well ---------------------------------------------------------------------

def follower(d):
    return next(i for i in (1, 2, 3) if i != d.leader())


def test_replicas_that_fail(desk):
    d = desk().start()
    d.wait()

    dead = follower(d)
    d.local("kill", dead)
    alive = next(i for i in (1, 2, 3) if i != dead)
    eventually("it is missed", lambda: not next(
        m for m in d.state(d.leader())["members"] if m["id"] == dead)["connected"])
    d.paste(d.expect(WARNING, "replica_unreachable", f"replica {dead} ({d.url(dead)})",
                     also=["no_failure_left"], endpoints=[alive]))
    d.wait()

    stuck = follower(d)
    d.local("pause", stuck)
    d.paste(d.expect(WARNING, "replica_stuck", f"replica {stuck} ", "does not answer",
                     also=["no_failure_left"], timeout=4))
    d.wait()

    survivor = follower(d)
    for i in {1, 2, 3} - {survivor}:
        d.local("kill", i)
    eventually("it knows no leader", lambda: d.state(survivor).get("leader") is None)
    d.paste(d.expect(BROKEN, "majority_lost", "1 of 3 voters answer",
                     also=["replica_unreachable"], endpoints=[survivor]))
    d.wait()

    lost = follower(d)
    shutil.rmtree(d.data / f"replica-{lost}")
    eventually("it ends", lambda: d.state(lost) == {})
    d.paste(d.expect(WARNING, "replica_unreachable", f"replica {lost} ",
                     also=["no_failure_left"]))
    d.wait()

    wiped = follower(d)
    dead = next(i for i in (1, 2, 3) if i not in (wiped, d.leader()))
    for i in wiped, dead:
        d.local("kill", i)
    shutil.rmtree(d.data / f"replica-{wiped}")
    d.start(wiped)
    eventually("it waits", lambda: "waiting once" in d.state(wiped).get("why", ""))
    eventually("there is no leader", lambda: d.state(6 - wiped - dead).get("leader") is None)
    d.paste(d.expect(BROKEN, "no_leader", f"replica {wiped} ", f"waiting once for replica {dead}",
                     also=["replica_unreachable"]))
    d.expect_health()


def test_replicas_that_do_not_start(desk):
    """The reason is only in the log. The suggested command shows it."""
    d = desk().start()
    d.wait()
    dead = follower(d)
    unreachable = functools.partial(d.expect, WARNING, "replica_unreachable", f"replica {dead} ",
                                    also=["no_failure_left"])

    d.local("kill", dead)
    d.configure("--heartbeat-ms", "5000")
    assert "must be at most a third of the election timeout" in d.paste(unreachable(), status=1)
    d.configure()

    identity = d.data / f"replica-{dead}" / "identity"
    right = identity.read_bytes()
    identity.write_bytes(right[:-9] + b"#" + right[-8:])
    assert "identity is damaged" in d.paste(unreachable(), status=1)
    identity.write_bytes(right)

    d.configure("--cluster-name", "other")
    assert "correct --id, --cluster-name" in d.paste(unreachable(), status=1)
    d.configure()

    with socket.create_server((api.HOST, d.peers + dead - 1)):
        assert "address already in use" in d.paste(unreachable(), status=1).lower()
    d.paste(unreachable())
    d.expect_health()


# --- Endpoints, certificates and tokens ----------------------------------------------------------

class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_error(404)

    def log_message(self, *_):
        pass


def test_wrong_endpoints(desk):
    d = desk().start()
    d.wait()
    d.paste(d.expect(BROKEN, "wrong_scheme", "must be http", "does not use TLS",
                     endpoints=[d.url(i, "https") for i in (1, 2, 3)]))
    d.paste(d.expect(WARNING, "not_a_replica", "the port for the other replicas of replica 2",
                     endpoints=[1, f"http://{d.peer(2)}"]))
    assert str(d.peers) in d.paste(d.expect(
        BROKEN, "not_a_replica", "not that of peer", endpoints=[f"http://{d.peer(1)}"]))

    server = http.server.ThreadingHTTPServer((api.HOST, 0), Page)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    port = server.server_address[1]
    assert str(port) in d.paste(d.expect(BROKEN, "not_a_replica", "it answers 404",
                                         endpoints=[f"http://{api.HOST}:{port}"]))
    server.shutdown()
    server.server_close()

    other = desk().start()
    other.expect_health()
    shown = d.paste(d.expect(BROKEN, "two_clusters", "different clusters",
                             endpoints=[1, other.url(1)]))
    for one in d, other:
        assert one.peer(1) in shown


def test_wrong_access_to_a_secured_cluster(desk):
    d = desk(secure=True).start()
    d.wait()
    with_token = ["--token-file", d.data / "admin.token"]
    certs.make(d.folder / "strangers", "http", "localhost")
    d.paste(d.expect(BROKEN, "wrong_scheme", "must be https", d.url(3, "http"),
                     endpoints=[d.url(i, "http") for i in (1, 2, 3)]))
    d.paste(d.expect(BROKEN, "certificate_refused", "--ca is missing", options=with_token))
    d.paste(d.expect(BROKEN, "certificate_refused", "not in the file of --ca",
                     options=["--ca", d.folder / "strangers/ca.crt", *with_token]))
    d.paste(d.expect(WARNING, "not_a_replica", "the port for the other replicas of replica 2",
                     endpoints=[1, f"https://{d.peer(2)}"]))


def test_refused_tokens(desk):
    d = desk(secure=True).start(1)
    copy = shutil.copy(d.data / "tokens", d.data / "copied-tokens")
    d.configure("--tokens", copy)
    d.start(2, 3).wait()
    d.paste(d.expect(BROKEN, "token_refused", "there is no --token-file", options=d.trust))
    (d.folder / "wrong").write_text("wrong\n")
    d.paste(d.expect(BROKEN, "token_refused", "is not valid",
                     options=[*d.trust, "--token-file", d.folder / "wrong"]))

    metrics = d.new_token("metrics", "metrics")
    d.paste('kill -HUP "$(cat callsign-local/replica-1.pid)"')
    eventually("it is known to replica 1", lambda: "event=http_reloaded" in d.log("replica-1"))
    again = d.expect(BROKEN, "token_refused", "lacks the role read", endpoints=[1],
                     options=[*d.trust, "--token-file", metrics])
    assert "tokens_differ" in d.paste(again, WARNING)
    reader = d.new_token("reader", "read")
    d.paste('kill -HUP "$(cat callsign-local/replica-1.pid)"')
    options = [*d.trust, "--token-file", reader]
    eventually("replica 1 knows it", lambda: "event=http_reloaded tokens=3 " in d.log("replica-1"))
    command = d.expect(BROKEN, "token_refused", "replica 2 ", "replica 3 ",
                       "the token is valid only for other replicas", options=options)
    shutil.copy(d.data / "tokens", copy)
    d.paste(command)


def test_certificates_that_do_not_fit(desk):
    d = desk(secure=True)
    certs.make(d.data / "certs", "http", "other.example")
    d.start(3)
    assert "other.example" in d.paste(d.expect(
        BROKEN, "certificate_refused", f"not valid for {api.HOST}", endpoints=[3]))
    certs.make(d.data / "certs", "http", "localhost", api.HOST, days=3)
    own = shutil.copytree(d.data / "certs", d.data / "certs-3")
    d.configure(*certs.http_flags(own))
    d.start(3)
    d.configure()
    certs.make(d.data / "certs", "http", "localhost", api.HOST)
    d.start(1, 2)
    d.wait()
    command = d.expect(WARNING, "certificate_ends", "replica 3 ", "for HTTPS expires in 2 days")
    certs.make(own, "http", "localhost", api.HOST)
    d.paste(command)
    eventually("it is new", lambda: d.ask() == (HEALTHY, {}))
    certs.make(d.data / "certs", "replica", 2, days=3)
    d.start(2)
    d.wait()
    command = d.expect(WARNING, "certificate_ends", "replica 2 ", "for the links expires in 2 days")
    certs.make(d.data / "certs", "replica", 2)
    d.paste(command)
    eventually("it is new", lambda: d.ask() == (HEALTHY, {}))


def test_members_of_a_secured_cluster(desk):
    """The suggested commands contain the endpoint, the authority and the token."""
    d = desk(secure=True).start()
    d.wait()
    stuck = follower(d)
    d.local("pause", stuck)
    d.paste(d.expect(WARNING, "replica_stuck", f"replica {stuck} ", also=["no_failure_left"],
                     timeout=4))
    d.wait()

    gone = follower(d)
    callsign = [clusters.COMMAND, "--endpoint", d.url(d.leader()), *d.options]
    left = [i for i in (1, 2, 3) if i != gone]
    removed = clusters.run(callsign[0], "member", "remove", gone, *callsign[1:])
    assert removed.returncode == 0, removed.stderr
    eventually("it ends", lambda: d.state(gone) == {})
    command = d.expect(HEALTHY, "even_voters", "stops if 1 of its 2 voters fails", endpoints=left)
    assert "--ca" in command and "--token-file" in command
    assert d.peer(left[0]) in d.paste(command)

    # A replica that was removed, and one that was never added.
    shutil.rmtree(d.data / f"replica-{gone}")
    d.launch(gone, "--cluster-id", d.state(left[0])["cluster_id"], "--join", d.members(*left))
    eventually("it knows why", lambda: "member add" in d.state(gone).get("why", ""))
    d.paste(d.expect(WARNING, "not_a_member", f"replica {gone} ", "belongs to no cluster yet",
                     also=["even_voters"], endpoints=[gone, *left]))
    d.expect_health()


# --- The first start -----------------------------------------------------------------------------

def repair(d, command):
    d.paste(command)
    d.expect_health()


@pytest.mark.parametrize("secure", [False, True])
def test_first_start_without_all(desk, secure):
    d = desk(secure=secure).start(1)
    d.expect(BROKEN, "no_leader", "waiting once for replica 2 3", "need all replicas once",
             also=["replica_unreachable"], endpoints=[1])
    d.start(2)
    repair(d, d.expect(BROKEN, "no_leader", "start replica 3", also=["replica_unreachable"],
                       endpoints=[1]))


@pytest.mark.parametrize("third, words", [
    (lambda d: d.launch(3), ["different values of initial-cluster"]),
    (lambda d: d.launch(3, members=f"{d.members(1, 2, 3)},4={api.HOST}:9"), ["4=127.0.0.1:9"]),
    (lambda d: d.launch(3, members=d.members(1, 3)), ["different values of initial-cluster"]),
    (lambda d: d.launch(3, "--id", 4, members=f"{d.members(1, 2)},4={d.peer(3)}"), ["set id = 3 "]),
    (lambda d: d.launch(3, "--cluster-name", "other", members=d.members(1, 2, 3)),
     ["cluster-name"]),
], ids=["alone", "one too many", "one is missing", "another id", "another name"])
def test_first_start_with_wrong_options_on_one_host(desk, third, words):
    """Doctor reports one finding, which names the host, the option and its correct value."""
    d = desk()
    third(d)
    d.start(1, 2)
    for endpoints in [1, 2, 3], [3, 2, 1]:
        command = d.expect(BROKEN, "stray_replica", d.url(3), *words, endpoints=endpoints)
    repair(d, command)


def test_first_start_seen_from_one_replica(desk):
    """The only information is the reason of the refused connection."""
    d = desk()
    d.launch(3, "--cluster-name", "other", members=d.members(1, 2, 3))
    d.start(1, 2)
    eventually("it was refused", lambda: any(
        m.get("code") == "other_cluster_id" for m in d.state(1)["members"]))
    shown = d.paste(d.expect(BROKEN, "link_down", f"replica 3 at {d.peer(3)} runs", "cluster-name",
                             endpoints=[1]), status=1)
    assert "use another data directory" in shown


def plain(_):
    return []


def strange(d):
    certs.make(d.data / "strangers", "replica", 3)
    return d.links(3, "strangers")


@pytest.mark.parametrize("links, words", [
    (plain, ["only one of them uses TLS"]),
    (strange, ["trust"]),
], ids=["without TLS", "another authority"])
def test_first_start_with_other_links(desk, links, words):
    d = desk(secure=True)
    d.launch(3, members=d.members(1, 2, 3), links=links(d))
    d.start(1, 2)
    eventually("both tried", lambda: all(
        m["why"] or m["id"] == i for i in (1, 3) for m in d.state(i)["members"] if m["id"] != 2))
    repair(d, d.expect(BROKEN, "link_down", "replica 3 ", *words))


def test_a_new_member_that_finds_nobody(desk):
    """Its option join names replicas that do not run."""
    d = desk()
    d.launch(3, "--cluster-id", "ab" * 16, "--join", d.members(1, 2))
    eventually("it waits", lambda: d.state(3).get("why", "") != "")
    d.expect(BROKEN, "no_leader", "replica 3 ", "in its option join", endpoints=[3])
