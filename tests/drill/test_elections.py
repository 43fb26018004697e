"""The examples of docs/election-over-http.md, also in what the drill does not cover."""

import json
import re
import socket
import subprocess
import time

import pytest

from cluster import BUILD, CALM, LONG_WAIT_S, eventually
from sandboxes import Sandbox, drill

TTL_S = 10  # of the examples
# Compiling at each start would starve the drills that run at the same time.
COMMANDS = {
    "java": ["java", "-XX:TieredStopAtLevel=1", "-cp", BUILD / "drill/java", "Election"],
    "typescript": [BUILD / "drill/node", BUILD / "drill/election.mjs"],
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
    candidates.wait_for_text("401 .*unauthorized")
    assert not candidates.tokens()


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
