"""Commands for the incarnations and the address of a node, and for events about it."""

import json
import shutil
import signal
import subprocess

import pytest

import cluster as clusters
from command import DONE, NOT_FOUND, REFUSED, USAGE, callsign, on_terminal, url
from helpers.run import stuck_reader
from helpers.upgrades import wait_switched


@pytest.fixture
def ask(shared, folder):
    """Runs the command. `lines` are written to the file of a batch."""
    def run(*arguments, lines=None):
        if lines is not None:
            (folder / "lines").write_text(lines)
            arguments += (folder / "lines",)
        return callsign(*arguments, endpoints=[shared[2]])
    return run


def begin(ask, node_id, *options):
    """Begins a new incarnation and returns its number."""
    begun = ask("node", "up", node_id, "--ttl", 600, "--incarnation", "new", *options)
    assert begun.returncode == DONE, begun.stderr
    return int(begun.stdout)


def changes(node_id, name, number):
    """Returns all commands that accept an incarnation."""
    now = "--incarnation", number
    owner = f"{node_id}:1"
    return [("put", name, node_id, 1, *now), ("remove", name, "--if-owner", owner, *now),
            ("put", name, node_id, 1, *now), ("put", f"{name}/2", node_id, 1, *now),
            ("remove", name, f"{name}/2", "--if-owner", owner, *now),
            ("group", "join", name, node_id, 1, *now), ("group", "leave", name, node_id, 1, *now),
            ("claim", "take", f"{name}/claimed", node_id, *now),
            ("node", "up", node_id, "--ttl", 600, *now)]


def test_a_restart_under_the_same_id(ask, name):
    first = begin(ask, 31)
    for command in changes(31, name, first):
        assert ask(*command).returncode == DONE, command
    assert ask("batch", "--incarnation", first, lines=f"put '{name}' 31 1").returncode == DONE

    second = begin(ask, 31)
    assert second > first and ask("get", name).returncode == NOT_FOUND
    assert ask("put", name, 31, 2, "--incarnation", second).returncode == DONE
    late = [ask(*command) for command in changes(31, name, first)]
    late += [ask("batch", "--incarnation", first, lines=f"put '{name}' 31 1"),
             ask("node", "down", 31, "--incarnation", first)]
    for refused in late:
        assert refused.returncode == REFUSED, refused
        assert "incarnation" in refused.stderr, refused
    assert ask("get", name).stdout.split("\t")[:2] == ["31", "2"]
    assert ask("node", "down", 31, "--incarnation", second).stdout == "1\n"


def test_a_node_that_is_kept(shared, ask, name):
    """The command ends when another program begins a new incarnation of its node, and does not
    remove the names of that one."""
    with subprocess.Popen([clusters.COMMAND, "node", "keep", "32", "--ttl", "6", "--json",
                           "--incarnation", "new", "--endpoint", url(shared[1])], text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE) as keeper:
        kept = json.loads(keeper.stdout.readline())
        assert kept["outcome"] == "done"
        assert ask("put", name, 32, 1, "--incarnation", kept["incarnation"]).returncode == DONE
        assert ask("node", "down", 32).returncode == DONE
        again = json.loads(keeper.stdout.readline())["incarnation"]
        assert again > kept["incarnation"]
        later = begin(ask, 32)
        assert ask("put", name, 32, 2, "--incarnation", later).returncode == DONE
        assert keeper.wait(clusters.WAIT_S) == REFUSED
        assert "another program has begun a later incarnation" in keeper.stderr.read()
    assert ask("get", name).returncode == DONE


def test_a_reader_of_messages_that_is_stuck(shared, ask):
    """The message about the lost lease does not delay the next one."""
    def lease():
        found = shared[1].ask("GET", "/api/nodes/38")
        return found.json()["revision"] if found.json().get("state") == "up" else 0
    command = [clusters.COMMAND, "node", "keep", "38", "--ttl", "1", "--endpoint", url(shared[1])]
    with stuck_reader() as full, subprocess.Popen(command, stdout=subprocess.DEVNULL,
                                                  stderr=full) as keeper:
        try:
            first = clusters.eventually("the node is up", lease)
            assert ask("node", "down", 38).returncode == DONE
            clusters.eventually("it is up again", lambda: lease() > first)
        finally:
            keeper.kill()


def test_a_lost_lease_and_a_restore(new_cluster):
    """After an outage that cost the node its names, an operator restores a backup. No other program
    has begun an incarnation, so this one continues."""
    cluster = new_cluster(1).start().wait_ready()
    wait_switched(cluster)
    with subprocess.Popen([clusters.COMMAND, "node", "keep", "5", "--ttl", "1", "--incarnation",
                           "new", "--endpoint", url(cluster[1])], text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE) as keeper:
        begun = int(keeper.stdout.readline())
        backup = cluster[1].ask("GET", "/api/snapshot").body
        keeper.send_signal(signal.SIGSTOP)
        clusters.eventually("the lease has ended", lambda: cluster[1].ask(
            "GET", "/api/nodes/5").json()["state"] == "down")
        assert cluster[1].ask("PUT", "/api/snapshot?replace=true", backup).status == 200
        keeper.send_signal(signal.SIGCONT)
        assert int(keeper.stdout.readline() or 0) > begun, keeper.stderr.read()
        # The cluster is founded again, and restored when the node uses it.
        cluster[1].kill()
        shutil.rmtree(cluster[1].data_dir)
        cluster.start().wait_ready()
        assert 0 < int(keeper.stdout.readline() or 0) < begun + 10, keeper.stderr.read()
        assert cluster[1].ask("PUT", "/api/snapshot?replace=true", backup).status == 200
        assert int(keeper.stdout.readline() or 0) > begun, keeper.stderr.read()
        keeper.terminate()
        assert keeper.wait(clusters.WAIT_S) == DONE


def test_incarnations_on_a_terminal(shared):
    up, begun = on_terminal(shared[1], "node", "up", "33", "--incarnation", "new")
    assert up == "node 33 is up for 10.0 s" and begun.startswith("this is incarnation ")


@pytest.mark.parametrize("command", [
    ["put", "a", 1, 1, "--incarnation", "new"], ["put", "a", 1, 1, "--incarnation", "0"],
    ["node", "keep", 1, "--incarnation", "7"], ["remove", "a", "--incarnation", "7"],
    ["get", "a", "--incarnation", "7"], ["node", "up", 1, "--attribute", "zone"],
    ["node", "up", 1, "--attribute", "=a"], ["list", "--locate"]])
def test_what_is_refused(ask, command):
    assert ask(*command).returncode == USAGE


def test_an_incarnation_is_for_the_whole_batch(ask):
    wrong = ask("batch", lines="put a 1 1 --incarnation 7")
    assert wrong.returncode == USAGE and "for the whole batch" in wrong.stderr
    wrong = ask("batch", "--incarnation", 7, lines="remove a")
    assert wrong.returncode == USAGE and "line 1: with --incarnation" in wrong.stderr


def test_the_address_of_a_process(shared, ask, name):
    number = begin(ask, 34, "--address", "10.0.0.34:1", "--attribute", "zone=a=b",
                   "--attribute", "note=two words")
    entry = ask("put", name, 34, 1).stdout.rstrip("\n")
    assert ask("put", f"{name}/2", 35, 1).returncode == DONE
    found = ask("get", name, f"{name}/2", "--locate")
    assert found.stdout.splitlines()[0] == f"{entry}\t10.0.0.34:1\tnote=two words\tzone=a=b"
    assert found.stdout.splitlines()[1].endswith("/2\t-")
    node = json.loads(ask("get", name, "--locate", "--json").stdout)["node"]
    assert node == {"node_id": 34, "incarnation": number, "address": "10.0.0.34:1",
                    "attributes": {"zone": "a=b", "note": "two words"}}
    assert ask("get", name, "--locate", "--headers").stdout.splitlines()[0].endswith(
        "\tNAME\tADDRESS\tATTRIBUTES")
    shown = on_terminal(shared[1], "get", name, "--locate")
    assert shown[2] == "node 34 is at 10.0.0.34:1, note=two words, zone=a=b"
    assert ask("get", f"{name}/3", "--locate", "--wait", 0.1).returncode == NOT_FOUND


def test_waiting_for_an_address(shared, ask, name):
    begin(ask, 36, "--address", "h:1")
    with shared[1].api() as a, subprocess.Popen(
            [clusters.COMMAND, "get", name, "--locate", "--wait", "20", "--endpoint",
             url(shared[1])], text=True, stdout=subprocess.PIPE) as waiting:
        clusters.eventually("it waits", lambda: a.metric("callsign_watches") == 1)
        assert ask("put", name, 36, 1).returncode == DONE
        assert waiting.stdout.readline().endswith("\th:1\n")
        assert waiting.wait(clusters.WAIT_S) == DONE


@pytest.mark.parametrize("options, shown", [
    (["--json"], lambda line: json.loads(line)["event"]), ([], lambda line: line.split("\t")[0])])
def test_a_watch_shows_that_a_node_is_up(shared, ask, options, shown):
    with subprocess.Popen([clusters.COMMAND, "watch", "--node", "37", *options, "--endpoint",
                           url(shared[3])], text=True, stdout=subprocess.PIPE) as watcher:
        while shown(watcher.stdout.readline()) != "synced":
            pass
        number = begin(ask, 37)
        line = watcher.stdout.readline()
        while shown(line) != "node_up":
            line = watcher.stdout.readline()
        assert str(number) in line and "37" in line
        watcher.terminate()
