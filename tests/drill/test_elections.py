"""The examples on the clients for Java and Node.js, also in what the drill does not cover."""

import json
import operator
import os
import pathlib
import re
import signal
import socket
import subprocess
import time

import pytest

from cluster import BUILD, CALM, LONG_WAIT_S, TOP, eventually
from managed import Managed
from sandboxes import Sandbox, drill, environment

TTL_S = 10  # of the examples
STEP_S = 0.2
# Compiling at each start would starve the drills that run at the same time.
COMMANDS = {
    "java": ["java", "-XX:TieredStopAtLevel=1", f"@{BUILD}/drill/java-options", "Election"],
    "typescript": [BUILD / "drill/node", TOP / "client/examples/election.mts"],
}


class Candidates:
    """Instances of an example. They share one log, which shows the order of their steps."""

    def __init__(self, command, folder):
        self.command = command
        self.log = folder / "candidates.log"
        self.processes = []

    def start(self, env):
        with self.log.open("a") as log:
            self.processes.append(subprocess.Popen(self.command, env=env, stdout=log, stderr=log))

    def tokens(self):
        return [int(token) for token in re.findall(r"work scheduler (\d+)", self.log.read_text())]

    def wait_for_token_above(self, former):
        eventually("a new holder works", lambda: max(self.tokens(), default=0) > former,
                   LONG_WAIT_S)
        return max(self.tokens())

    def wait_for_text(self, pattern):
        eventually(pattern, lambda: re.search(pattern, self.log.read_text()), LONG_WAIT_S)

    def wait_for_work(self, seconds):
        """Returns when they have done further steps that take this long together."""
        wanted = len(self.tokens()) + seconds / STEP_S
        eventually("the work continues", lambda: len(self.tokens()) >= wanted, LONG_WAIT_S)


@pytest.fixture(params=COMMANDS)
def command(request):
    return COMMANDS[request.param]


@pytest.fixture
def candidates(command, folder):
    created = Candidates(command, folder)
    yield created
    for process in created.processes:
        process.kill()
        process.wait()


@pytest.fixture
def secure(folder):
    with Sandbox(folder, "--secure", "--", *CALM) as sandbox:
        yield sandbox


@pytest.fixture
def single(folder):
    with Sandbox(folder, "--replicas", "1", "--", "--http-name", "replica.test") as sandbox:
        yield sandbox


@pytest.fixture
def managed(folder):
    """Unlike a sandbox, it can rotate its tokens and its CA."""
    with Managed(folder / "cluster") as cluster:
        yield cluster.init()


def as_on_windows(text):
    return "\ufeff" + text.replace("\n", "\r\n")


def replace(path, text):
    path.with_suffix(".new").write_text(text, encoding="utf-8")
    path.with_suffix(".new").replace(path)


def files_for(cluster, folder):
    """Writes the files "token" and "ca", and returns an environment that names them."""
    replace(folder / "token", cluster.output("token", "create", "shop", "write"))
    replace(folder / "ca", cluster.ca_file.read_text())
    return environment(folder) | {"CALLSIGN_ENDPOINTS": f"127.0.0.1:{cluster[1].http_port}",
                                  "CALLSIGN_TOKEN_FILE": str(folder / "token"),
                                  "CALLSIGN_CA": str(folder / "ca")}


def fingerprint(cluster):
    rows = map(str.split, cluster.output("token", "list").splitlines())
    return next(row[0] for row in rows if row[1] == "shop")


def report_of(sandbox, token):
    """Waits until the holder with this token has said how its work ended, and returns its row."""
    def find():
        holders = json.loads(output_of(sandbox, "history", "scheduler", "--json"))["holders"]
        return [row for row in holders if row["token"] == token and "outcome" in row]
    eventually("the holder reports", find, LONG_WAIT_S)
    return find()[0]


def output_of(sandbox, *words):
    done = sandbox.callsign(*words)
    assert done.returncode == 0, done.stderr
    return done.stdout


def singleton(sandbox):
    return json.loads(output_of(sandbox, "ps", "--json"))


def test_it_passes_the_strict_drill(folder, command):
    report = drill(folder, "--strict", "--", *command)
    assert report["verdict"] == "passed", (report.get("scene"), report["message"])


def test_it_moves_and_pauses_with_tls_and_a_token(secure, candidates):
    candidates.start({**secure.env, "CALLSIGN_HOLDER_HOST": "host-a"})
    candidates.start({**secure.env, "CALLSIGN_HOLDER_HOST": "invalid\n"})
    first = candidates.wait_for_token_above(0)
    eventually("the other waits", lambda: singleton(secure)["standbys"], LONG_WAIT_S)
    standby = singleton(secure)["standbys"][0]
    hosts = {singleton(secure)["holder"]["host"], standby["host"]}
    assert hosts == {"host-a", socket.gethostname()}

    output_of(secure, "move", "scheduler")
    second = candidates.wait_for_token_above(first)
    assert singleton(secure)["holder"]["pid"] == standby["pid"]

    output_of(secure, "pause", "scheduler")
    steps = candidates.tokens()
    eventually("both wait", lambda: singleton(secure)["standby_count"] == 2)
    assert candidates.tokens() == steps

    output_of(secure, "resume", "scheduler")
    candidates.wait_for_token_above(second)
    steps = candidates.tokens()
    assert steps == sorted(steps)

    for token, cause in (first, "moved"), (second, "paused"):
        report = report_of(secure, token)
        assert (report["cause"], report["outcome"]) == (cause, "stopped")
        assert not report.get("bad")


@pytest.mark.parametrize("options", [[], ["--secure"]])
def test_it_takes_addresses_without_a_scheme(folder, candidates, options):
    with Sandbox(folder, "--replicas", "1", *options) as sandbox:
        address = sandbox.env["CALLSIGN_ENDPOINTS"].partition("://")[2]
        candidates.start(sandbox.env | {"CALLSIGN_ENDPOINTS": address})
        candidates.wait_for_token_above(0)


def test_it_reports_an_unknown_ca_and_a_missing_token(secure, candidates):
    candidates.start(secure.env | {"CALLSIGN_CA": ""})
    candidates.wait_for_text("certificat(e|ion)")
    candidates.start(secure.env | {"CALLSIGN_TOKEN_FILE": ""})
    candidates.wait_for_text("unauthorized")
    assert not candidates.tokens()


def test_it_keeps_its_lock_while_the_token_and_the_ca_are_rotated(managed, folder, candidates):
    candidates.start(files_for(managed, folder))
    token = candidates.wait_for_token_above(0)

    former = fingerprint(managed)
    created = managed.output("token", "create", "shop", "write")
    replace(folder / "token", as_on_windows(created + "\n"))
    managed.output("token", "revoke", former)

    managed.output("ca", "rotate")
    managed.output("ca", "update")
    replace(folder / "ca", as_on_windows(managed.ca_file.read_text()))
    managed.load_ca()
    managed.output("ca", "rotate", "--grace", "0")
    managed.wait_phase("steady")
    managed[1].restart()  # an open connection would hide the new certificate

    candidates.wait_for_work(TTL_S + 2)
    assert set(candidates.tokens()) == {token}


def test_it_stops_trusting_a_ca_that_has_left_the_file(secure, managed, folder, candidates):
    ca = folder / "ca"
    trusted = pathlib.Path(secure.env["CALLSIGN_CA"]).read_text()
    replace(ca, trusted)
    candidates.start(secure.env | {"CALLSIGN_CA": str(ca)})
    token = candidates.wait_for_token_above(0)

    replace(ca, managed.ca_file.read_text())
    candidates.wait_for_text("giving up")
    replace(ca, trusted)
    candidates.wait_for_token_above(token)


def test_it_works_again_when_a_refused_token_is_replaced(managed, folder, candidates):
    candidates.start(files_for(managed, folder))
    token = candidates.wait_for_token_above(0)

    managed.output("token", "revoke", "shop")
    candidates.wait_for_text("(?s)unauthorized.*giving up")
    replace(folder / "token", managed.output("token", "create", "shop", "write"))
    candidates.wait_for_token_above(token)


def test_it_keeps_the_last_valid_content_of_its_files(managed, folder, candidates):
    candidates.start(files_for(managed, folder))
    token = candidates.wait_for_token_above(0)
    secret, pem = (folder / "token").read_text(), (folder / "ca").read_text()

    def count_warnings():
        log = candidates.log.read_text()
        return [log.count(f"keeping the former content of {folder / name}")
                for name in ("token", "ca")]

    # A client warns once for each problem.
    for contents in (None, None), ("", ""), (f"{secret} {secret}", pem[:len(pem) // 2]):
        before = count_warnings()
        for name, content in zip(("token", "ca"), contents, strict=True):
            if content is None:
                (folder / name).unlink()
            else:
                replace(folder / name, content)
        eventually("it warns of both files", lambda former=before: all(
            map(operator.gt, count_warnings(), former, strict=True)), LONG_WAIT_S)

    # Only the cluster can tell that a token is incomplete.
    replace(folder / "token", secret[:len(secret) // 2])
    candidates.wait_for_text("unauthorized")
    replace(folder / "token", secret)

    candidates.wait_for_work(TTL_S)
    assert set(candidates.tokens()) == {token}
    assert secret not in candidates.log.read_text()


@pytest.mark.parametrize("variable", ["CALLSIGN_TOKEN_FILE", "CALLSIGN_CA"])
def test_it_does_not_start_with_an_empty_file(single, folder, candidates, variable):
    (folder / "empty").touch()
    candidates.start(single.env | {variable: str(folder / "empty")})
    assert candidates.processes[0].wait(LONG_WAIT_S) == 1
    candidates.wait_for_text("the file must contain")


def test_it_reads_a_pipe_only_once(managed, folder, candidates):
    env = files_for(managed, folder)
    os.mkfifo(folder / "pipe")
    candidates.start(env | {"CALLSIGN_TOKEN_FILE": str(folder / "pipe")})
    subprocess.run(["cp", folder / "token", folder / "pipe"], check=True, timeout=LONG_WAIT_S)
    candidates.wait_for_token_above(0)


def test_it_reports_a_shutdown_as_stopped(single, candidates):
    before = time.monotonic()
    candidates.start(single.env)
    token = candidates.wait_for_token_above(0)
    candidates.wait_for_work(1)
    candidates.processes[0].terminate()
    report = report_of(single, token)
    assert (report["outcome"], report.get("reason", "")) == ("stopped", "")
    assert STEP_S * 1000 <= report["duration_ms"] <= (time.monotonic() - before) * 1000


def test_it_reports_a_lease_that_was_not_renewed(single, candidates):
    before = time.monotonic()
    candidates.start(single.env)
    token = candidates.wait_for_token_above(0)
    candidates.processes[0].send_signal(signal.SIGSTOP)
    awake_ms = (time.monotonic() - before) * 1000
    eventually("the lease expires", lambda: singleton(single)["state"] == "free", LONG_WAIT_S)
    candidates.processes[0].send_signal(signal.SIGCONT)
    report = report_of(single, token)
    assert (report["outcome"], report["reason"]) == ("failed", "lease not renewed")
    assert report.get("duration_ms", 0) <= awake_ms


def test_it_reports_only_the_type_of_an_error(single, folder, candidates, command):
    if command[0] == "java":
        source, step = TOP / "client/examples/Election.java", "Thread.sleep(200);"
        reason, runner = "java.lang.IllegalStateException", command[:3]
    else:
        source, step = command[1], "await sleep(200);"
        reason, runner = "RangeError", command[:1]
    failing = folder / source.name
    text = source.read_text().replace('"../node/', f'"{TOP}/client/node/')
    assert step in text
    failing.write_text(text.replace(step, f'throw new {reason}("secret");'))
    candidates.command = [*runner, failing]
    candidates.start(single.env)
    report = report_of(single, candidates.wait_for_token_above(0))
    assert (report["outcome"], report["reason"]) == ("failed", reason)
    assert candidates.processes[0].wait(LONG_WAIT_S) == 1


@pytest.mark.parametrize("command", [COMMANDS["java"]], ids=["java"])
def test_java_stops_in_time_while_a_lookup_hangs(single, folder, candidates, command):
    hosts, record = folder / "hosts", "127.0.0.1 replica.test\n"
    replace(hosts, record)
    candidates.command = ["java", f"-Djdk.net.hosts.file={hosts}", "-Dsun.net.inetaddr.ttl=1",
                          *command[1:]]
    endpoint = single.endpoints[0].replace("127.0.0.1", "replica.test")
    candidates.start(single.env | {"CALLSIGN_ENDPOINTS": endpoint})
    token = candidates.wait_for_token_above(0)

    # A pipe without data blocks each lookup, as a silent name server does.
    os.mkfifo(folder / "pipe")
    with open(folder / "pipe", "r+b", buffering=0):
        (folder / "pipe").replace(hosts)
        eventually("the lease expires", lambda: singleton(single)["state"] == "free", LONG_WAIT_S)
        steps = candidates.tokens()
        candidates.wait_for_text("giving up scheduler: NO_PROOF")  # after a try to release
        assert candidates.tokens() == steps
        replace(hosts, record)
    candidates.wait_for_token_above(token)


@pytest.mark.parametrize("command", [COMMANDS["typescript"]], ids=["typescript"])
def test_typescript_exits_while_a_lookup_hangs(folder, candidates, command):
    silent = folder / "silent.cjs"
    silent.write_text('require("node:dns").lookup = () => setInterval(() => {}, 1000);\n')
    candidates.command = [command[0], "--require", silent, command[1]]
    candidates.start(environment(folder) | {"CALLSIGN_ENDPOINTS": "replica.test:8101"})
    candidates.wait_for_text("timed out")
    candidates.processes[0].terminate()
    assert candidates.processes[0].wait(LONG_WAIT_S) == 0


def test_it_waits_for_one_ttl_in_a_rebuilt_cluster(folder, candidates):
    with Sandbox(folder, "--replicas", "1") as sandbox:
        for number in range(20):
            output_of(sandbox, "put", f"name{number}", 1, 1)
        candidates.start(sandbox.env)
        former = candidates.wait_for_token_above(0)

        before = time.monotonic()
        sandbox("wipe", 1)
        eventually("it works again", lambda: min(candidates.tokens()) < former, LONG_WAIT_S)
        assert time.monotonic() - before >= TTL_S
