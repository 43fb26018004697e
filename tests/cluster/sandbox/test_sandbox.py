"""callsign sandbox, and the examples in docs/failover-testing.md."""

import contextlib
import json
import os
import pathlib
import re
import resource
import select
import signal
import socket
import subprocess
import time

import pytest

import api
import cluster as clusters
import sandboxes
from sandboxes import processes_in

pytestmark = pytest.mark.manual

PAGE = (clusters.TOP / "docs" / "failover-testing.md").read_text()
ENTRY = {"name": "a", "node_id": 1, "process_id": 1}


@pytest.fixture
def sandbox(folder):
    with sandboxes.Sandbox(folder) as one:
        yield one


def run(folder, *words, **options):
    return subprocess.run([clusters.COMMAND, "sandbox", *map(str, words)], cwd=folder, text=True,
                          env=sandboxes.environment(folder), capture_output=True, check=False,
                          stdin=subprocess.DEVNULL, timeout=2 * clusters.LONG_WAIT_S, **options)


def status_of_get(sandbox, replica):
    return sandbox.ask(replica, "GET", "/api/registry/a").status


def put(sandbox):
    assert sandbox.callsign("put", "a", 1, 1).returncode == 0


@pytest.mark.smoke
def test_a_killed_replica_refuses_connections(sandbox):
    put(sandbox)
    killed = int(sandbox("kill", "leader"))
    with pytest.raises(api.NotSent):
        status_of_get(sandbox, killed)
    assert int(sandbox("leader")) != killed
    assert sandbox("status").splitlines()[killed - 1].split("\t")[2:4] == ["0", "down"]
    sandbox("heal")
    assert status_of_get(sandbox, killed) == 200


def test_a_paused_replica_is_silent(sandbox):
    put(sandbox)
    sandbox("pause", 2)
    with pytest.raises(api.Lost):
        sandbox.ask(2, "GET", "/livez", timeout=0.5)
    sandbox("resume", 2)
    clusters.eventually("it serves", lambda: status_of_get(sandbox, 2) == 200)


def test_restart_keeps_the_data_and_wipe_does_not(sandbox):
    put(sandbox)
    marker = sandbox.dir / "replica-1" / "marker"
    marker.touch()
    for command, stays in ("restart", True), ("wipe", False):
        before = sandbox("status").split("\t")[2]
        sandbox(command, 1)
        assert sandbox("status").split("\t")[2] not in (before, "0")
        assert marker.exists() == stays
        sandbox("heal")
        assert status_of_get(sandbox, 1) == 200


def test_replicas_do_not_go_around_a_cut(sandbox):
    """Each of these requests waits for longer than a replica needs to try another address."""
    put(sandbox)
    isolated = int(sandbox("isolate", "leader"))
    assert [status_of_get(sandbox, isolated) for _ in range(2)] == [503, 503]
    assert status_of_get(sandbox, int(sandbox("leader"))) == 200
    sandbox("lose-quorum")
    assert [status_of_get(sandbox, replica) for replica in (1, 2, 3)] == [503] * 3
    sandbox("heal")
    clusters.eventually("all serve",
                        lambda: {status_of_get(sandbox, i) for i in (1, 2, 3)} == {200})


@pytest.mark.parametrize("options", [[], ["--one-way"]])
def test_one_link_is_cut(sandbox, options):
    def member(seen_by, replica):
        return sandbox.ask(seen_by, "GET", "/api/cluster").json()["members"][replica - 1]
    assert sandbox("cut", 1, 2, *options) == "1 2"
    clusters.eventually("the link is down", lambda: not member(2, 1)["connected"])
    assert member(3, 1)["connected"] and member(3, 2)["connected"]
    clusters.eventually("only a one-way cut lets 2 reach 1",
                        lambda: (member(1, 2)["last_contact_ms"] < 2000) == bool(options))
    put(sandbox)


def test_latency_is_added_in_both_directions(sandbox):
    sandbox("latency", 3, 150)
    began = time.monotonic()
    assert sandbox.ask(3, "GET", "/livez").status == 200
    assert time.monotonic() - began >= 0.29


def test_one_response_is_lost(sandbox):
    assert sandbox.callsign("node", "up", 1, "--ttl", 600).returncode == 0
    sandbox("lose-response")
    assert sandbox.ask(1, "POST", "/api/nodes/1/heartbeat").status in (200, 503)

    def is_lost():
        try:
            assert sandbox.ask(1, "POST", "/api/registry", ENTRY).status == 503
        except api.Lost:
            return True
        return False
    clusters.eventually("a response is lost", is_lost)
    assert sandbox.callsign("get", "a").returncode == 0
    assert sandbox.ask(1, "POST", "/api/registry", ENTRY).status in (200, 503)


@pytest.mark.parametrize("options", [[], ["--secure"]])
def test_a_lease_expires_although_it_is_renewed(folder, options):
    with sandboxes.Sandbox(folder, *options) as sandbox:
        with subprocess.Popen([clusters.COMMAND, "node", "keep", "1", "--ttl", "3"],
                              env=sandbox.env,
                              stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as keeper:
            try:
                clusters.eventually("the keeper has its lease",
                                    lambda: sandbox.callsign("node", "list").stdout)
                put(sandbox)
                sandbox("expire", 1)
                assert sandbox.callsign("get", "a").returncode == 1
            finally:
                keeper.kill()


def test_large_bodies_pass_unchanged(sandbox, folder):
    lines = "".join(f"put {'n' * 1000}{i} 1 1\n" for i in range(2000))
    assert sandbox.callsign("batch", "--chunk", "--timeout", 60, input=lines).returncode == 0
    sandbox("latency", 1, 20)
    assert sandbox.callsign("snapshot", "save", folder / "backup").returncode == 0
    assert sandbox.callsign("snapshot", "restore", "--replace", folder / "backup").returncode == 0
    assert len(sandbox.callsign("list", "--timeout", 60).stdout.splitlines()) == 2000


@contextlib.contextmanager
def limited_sandbox(folder, limits):
    """Yields a sandbox of one replica that starts with `ulimit LIMITS`, its directory and port."""
    script = f'ulimit {limits} && exec "$0" sandbox start --json --until-eof --replicas 1'
    with subprocess.Popen(["sh", "-c", script, clusters.COMMAND], env=sandboxes.environment(folder),
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE) as process:
        found = json.loads(process.stdout.readline())
        yield process, found["dir"], int(found["endpoints"][0].rpartition(":")[2])


def send_livez(stack, port):
    connection = stack.enter_context(socket.create_connection(("127.0.0.1", port), clusters.WAIT_S))
    connection.sendall(b"GET /livez HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
    return connection


def test_idle_connections_cost_nothing(folder):
    """They also need more descriptors than the soft limit allows."""
    if resource.getrlimit(resource.RLIMIT_NOFILE)[1] < 4096:
        pytest.skip("the hard limit of open files is too low")
    with limited_sandbox(folder, "-Sn 256") as (process, _, port), contextlib.ExitStack() as stack:
        supervisor = pathlib.Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text()

        def used_ticks():
            stat = pathlib.Path(f"/proc/{int(supervisor)}/stat").read_text()
            return sum(map(int, stat.rpartition(")")[2].split()[11:13]))

        def cost():
            before = used_ticks()
            with api.Api(port) as one:
                for _ in range(1000):
                    assert one.request("GET", "/livez").status == 200
            return used_ticks() - before

        alone = cost()
        for _ in range(800):
            assert send_livez(stack, port).recv(4096).startswith(b"HTTP/1.1 200")
        assert cost() <= 4 * max(alone, 4)


def test_without_descriptors_connections_wait(folder):
    """The replica has the same low limit, at which it closes connections that it has not read yet.
    So the test opens a connection only after the previous one has got its response."""
    with limited_sandbox(folder, "-n 512") as (box, path, port), contextlib.ExitStack() as stack:
        served = []
        while True:
            waiting = send_livez(stack, port)
            ready, _, _ = select.select([waiting, box.stderr], [], [], clusters.WAIT_S)
            if box.stderr in ready:
                break
            assert waiting.recv(4096).startswith(b"HTTP/1.1 200")
            served.append(waiting)
            assert len(served) < 256
        assert b"no file descriptors left" in box.stderr.readline()
        later = [send_livez(stack, port) for _ in range(5)]
        assert run(folder, "status", "--dir", path).returncode == 0
        for connection in served:
            connection.close()
        for connection in waiting, *later:
            assert connection.recv(4096).startswith(b"HTTP/1.1 200")


def test_the_command_keeps_its_limit_of_files(folder):
    script = 'ulimit -Sn 300 && exec "$0" sandbox run --replicas 1 -- sh -c "ulimit -Sn"'
    done = subprocess.run(["sh", "-c", script, clusters.COMMAND], env=sandboxes.environment(folder),
                          capture_output=True, text=True, check=True, timeout=clusters.LONG_WAIT_S)
    assert done.stdout == "300\n"


def test_a_directory_keeps_the_data_and_has_one_sandbox(folder):
    data = folder / ("long " * 30)
    with sandboxes.Sandbox(folder, "--secure", "--dir", data) as sandbox:
        put(sandbox)
        assert sandbox.callsign("get", "a", "--token-file", "/dev/null").returncode != 0
        second = run(folder, "start", "--dir", data)
        assert second.returncode == 1 and "another sandbox runs there" in second.stderr
    with sandboxes.Sandbox(folder, "--secure", "--dir", data) as sandbox:
        assert sandbox.callsign("get", "a").returncode == 0


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM])
def test_nothing_is_left_behind(folder, number):
    script = 'callsign sandbox pause 1; setsid sleep 1000 & echo "$CALLSIGN_SANDBOX" >dir; wait'
    with subprocess.Popen([clusters.COMMAND, "sandbox", "run", "--", "sh", "-c", script],
                          cwd=folder,
                          env=sandboxes.environment(folder), start_new_session=True,
                          stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as first:
        path = clusters.eventually("the command runs", lambda: (folder / "dir").exists()
                                   and (folder / "dir").read_text().strip(), clusters.LONG_WAIT_S)
        # A process shows no environment while it is in exec().
        clusters.eventually("all have started", lambda: len(processes_in(folder)) >= 7)
        os.killpg(first.pid, number)
    clusters.eventually("all have ended", lambda: not processes_in(folder))
    assert not os.path.exists(path)


def test_the_status_is_that_of_the_command(folder):
    for script, status in ("exit 0", 0), ("exit 7", 7), ("kill -9 $$", 137):
        assert run(folder, "run", "--replicas", 1, "--", "sh", "-c", script).returncode == status
    assert run(folder, "run", "--replicas", 1, "--", "no-such-program").returncode == 127
    assert run(folder, "run", "--daemon", "/bin/false", "--", "true").returncode == 125
    assert not processes_in(folder)


def test_the_command_gets_exactly_the_descriptors_of_the_caller(folder):
    with socket.socket() as passed:
        done = run(folder, "run", "--", "sh", "-c", "ls /proc/$$/fd; true",
                   pass_fds=[passed.fileno()])
        assert sorted(map(int, done.stdout.split())) == [0, 1, 2, passed.fileno()]


def test_a_seed_repeats_the_faults(folder):
    def faults(seed):
        script = "callsign put a 1 1 --timeout 30 && sleep 8"
        done = run(folder, "run", "--faults", "kill,latency,lose-quorum", "--seed", seed, "--",
                   "sh", "-c", script)
        assert done.returncode == 0 and re.search(r"holder +a: process 1 of node 1", done.stderr)
        return re.findall(r"fault +(?!heal)([a-z0-9 -]+?)(?: \(\d\))?$", done.stderr, re.M)
    first, second = faults(5), faults(5)
    assert first and second and all(a == b for a, b in zip(first, second, strict=False))


def test_the_timeline_has_outages(folder):
    script = "callsign sandbox lose-quorum; callsign get a --timeout 1; callsign sandbox heal"
    done = run(folder, "run", "--", "sh", "-c", script)
    assert re.search(r"fault +lose-quorum\n", done.stderr), done.stderr
    assert max(map(float, re.findall(r"outage +([\d.]+) s", done.stderr))) >= 0.9


@pytest.mark.parametrize(("words", "status", "message"), [
    ([], 2, "needs a command"),
    (["explode"], 2, "'explode' is not a command"),
    (["kill", "1"], 2, "--dir or CALLSIGN_SANDBOX"),
    (["kill", "--dir", "."], 2, "takes REPLICA"),
    (["kill", "1", "--dir", "."], 1, "no sandbox runs in ."),
    (["start", "--replicas", "16"], 2, "--replicas cannot be '16'"),
    (["start", "--seed", "1"], 2, "does not take --seed"),
    (["start", "--", "--no-such-option"], 1, "no-such-option"),
    (["run", "true"], 2, "its command after --"),
    (["run", "--secure", "--faults", "lose-response", "--", "true"], 2, "not a fault of this"),
])
def test_mistakes_are_explained(folder, words, status, message):
    done = run(folder, *words)
    assert done.returncode == status and message in done.stderr, done.stderr


def test_a_wrong_replica_is_refused(sandbox):
    for words in (["kill", "4"], ["kill", "0"], ["cut", "1", "1"], ["latency", "1", "x"],
                  ["expire", "9"]):
        done = sandbox.callsign("sandbox", *words)
        assert done.returncode == 1 and done.stderr.startswith("callsign: "), words
    assert json.loads(sandbox.callsign("status", "--json").stdout)


def blocks_after(heading):
    return re.findall(r"^```sh\n(.*?)^```", PAGE.partition(heading)[2], re.M | re.S)


def test_the_page_starts_and_stops_one(folder):
    done = subprocess.run(["sh", "-e", "-c", blocks_after("## Cause a fault")[0]], cwd=folder,
                          env=sandboxes.environment(folder), capture_output=True, text=True,
                          check=False, timeout=clusters.LONG_WAIT_S)
    assert done.returncode == 0 and done.stdout.endswith("\tgreeter\n"), done.stderr
    assert not list(folder.glob("callsign-sandbox-*"))
    clusters.eventually("all have ended", lambda: not processes_in(folder))
