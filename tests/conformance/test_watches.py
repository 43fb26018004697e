"""The options of watches. Those of the C library have no addresses, and no event for the end of an
outage."""

import signal

import drivers
import pytest

import cluster as clusters
import sandboxes


@pytest.fixture
def sandbox(folder):
    with sandboxes.Sandbox(folder, "--replicas", "1") as one:
        yield one


def do(sandbox, *commands):
    for command in commands:
        done = sandbox.callsign(*command.split())
        assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("client", drivers.COMPLETE)
def test_an_exact_name_matches_no_longer_one(sandbox, folder, client):
    do(sandbox, "put leader 1 1", "put leaderboard 1 2")
    with drivers.Running(client, sandbox.env, folder / "watch", "watch", "leader",
                         "exact") as watcher:
        watcher.wait_for("synced")
        do(sandbox, "put leader/a 1 3", "remove leaderboard", "remove leader", "put leader 2 4")
        watcher.wait_for("put", "leader", "2")
        assert [line[:2] for line in watcher.lines() if line != ["reset"]] == [
            ["put", "leader"], ["synced"], ["remove", "leader"], ["put", "leader"]]


@pytest.mark.parametrize("client", drivers.COMPLETE)
def test_an_outage_is_an_event(sandbox, folder, client):
    with drivers.Running(client, sandbox.env, folder / "watch", "watch", "w/",
                         "outages") as watcher:
        watcher.wait_for("synced")
        sandbox("kill", 1)
        watcher.wait_for("disconnected")
        sandbox("heal")
        do(sandbox, "put w/a 1 1")
        watcher.wait_for("put")
        kinds = [line[0] for line in watcher.lines() if line[0] not in ("reset", "synced")]
        ends = ["reconnected"] if client in drivers.GO_AND_PYTHON else []
        assert kinds == ["disconnected", *ends, "put"]


def places(watcher):
    """The address and the zone, by name."""
    names = watcher.names()  # first, because more lines can arrive in between
    last = {line[1]: " ".join(line[5:]) for line in watcher.lines() if line[0] == "put"}
    return {name: last[name] for name in names}


@pytest.mark.parametrize("client", drivers.GO_AND_PYTHON)
def test_addresses_and_attributes_follow_their_nodes(sandbox, folder, client):
    def expect(a, b, c):
        clusters.eventually(f"the places are {a, b, c}",
                            lambda: places(watcher) == {"w/a": a, "w/b": b, "w/c": c})

    up = "node up --ttl 600"
    do(sandbox, f"{up} 1 --address one:1 --attribute zone=a", "put w/a 1 1", "put w/c 2 1")
    with drivers.Running(client, sandbox.env, folder / "watch", "watch", "w/",
                         "addresses") as watcher:
        watcher.wait_for("synced")
        do(sandbox, "put w/b 1 2")
        expect("one:1 a", "one:1 a", "- -")
        do(sandbox, f"{up} 1 --address one:1 --attribute zone=b")
        expect("one:1 b", "one:1 b", "- -")
        do(sandbox, f"{up} 2 --address two:1", f"{up} 3 --address three:1", "put w/b 3 1")
        expect("one:1 b", "three:1 -", "two:1 -")

        # A change that the watch has missed.
        watcher.process.send_signal(signal.SIGSTOP)
        sandbox("restart", 1)
        do(sandbox, f"{up} 1 --address one:2")
        watcher.process.send_signal(signal.SIGCONT)
        expect("one:2 -", "three:1 -", "two:1 -")

        # The fencing token of a holder does not change with its node.
        assert len({line[4] for line in watcher.lines() if line[:2] == ["put", "w/a"]}) == 1
