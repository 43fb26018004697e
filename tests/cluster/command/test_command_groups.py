"""The commands for groups, environments and names without a lease, and waiting for names."""

import json
import os
import subprocess

import pytest

import cluster as clusters
from command import DONE, NOT_FOUND, REFUSED, USAGE, callsign, on_terminal, url


def start(replica, *arguments):
    """Starts a command that does not end by itself."""
    return subprocess.Popen([clusters.COMMAND, *map(str, arguments), "--endpoint", url(replica)],
                            text=True, stdout=subprocess.PIPE, stderr=subprocess.PIPE)


def names(done):
    assert done.returncode == DONE, done.stderr
    return [line.split("\t")[4] for line in done.stdout.splitlines()]


def test_a_group(shared):
    ask = [shared[2]]
    with start(shared[3], "group", "watch", "crew", "--json") as watcher:
        def told():
            event = {"event": "bookmark"}  # one comes every ten seconds
            while event["event"] == "bookmark":
                event = json.loads(watcher.stdout.readline())
            return event["event"], event.get("entry", event).get("name")

        assert told()[0] == "synced"
        for node, process in ((3, 1), (3, 2), (4, 1)):
            joined = callsign("group", "join", "crew", node, process, endpoints=ask)
            assert names(joined) == [f"crew/{node}/{process}"]
            assert told() == ("put", f"crew/{node}/{process}")
        again = callsign("group", "join", "crew", 4, 1, endpoints=ask)
        assert again.stdout == joined.stdout, "the revision is the same, too"
        # Members may choose their names. The last name only has a similar prefix.
        assert callsign("put", "crew/captain", 5, 9, endpoints=ask).returncode == DONE
        assert callsign("put", "crewman", 5, 9, endpoints=ask).returncode == DONE
        assert told() == ("put", "crew/captain")
        everybody = ["crew/3/1", "crew/3/2", "crew/4/1", "crew/captain"]
        assert names(callsign("group", "list", "crew", endpoints=ask)) == everybody
        assert names(callsign("group", "list", "crew/", endpoints=ask)) == everybody
        assert names(callsign("group", "list", "crew/3", endpoints=ask)) == everybody[:2]
        assert names(callsign("group", "list", "crew", "--node", 5, endpoints=ask)) == everybody[3:]

        assert callsign("group", "leave", "crew", 3, 1, endpoints=ask).returncode == DONE
        assert told() == ("remove", "crew/3/1")
        watcher.terminate()
    gone = callsign("group", "leave", "crew", 3, 1, endpoints=ask)
    assert gone.returncode == NOT_FOUND and "crew/3/1 is not registered" in gone.stderr
    assert names(callsign("group", "list", "nobody", endpoints=ask)) == []
    for command in (["list", ""], ["watch", ""], ["join", "", 3, 1], ["leave", "", 3, 1]):
        assert callsign("group", *command, endpoints=ask).returncode == USAGE


def test_waiting_for_names(shared, name):
    """Also works for names that were registered and removed before."""
    assert callsign("get", name, "--wait", 0.1, endpoints=[shared[1]]).returncode == NOT_FOUND
    assert callsign("put", name, 1, 1, endpoints=[shared[1]]).returncode == DONE
    assert callsign("remove", name, endpoints=[shared[1]]).returncode == DONE
    with shared[3].api() as a, start(shared[3], "get", name, f"{name}/2", "--wait", 20) as waiting:
        for i, each in enumerate((name, f"{name}/2")):
            clusters.eventually("it waits", lambda: a.metric("callsign_watches") == 1)
            put = callsign("put", each, 3, i, endpoints=[shared[2]])
            assert waiting.stdout.readline() == put.stdout
        assert waiting.wait(clusters.WAIT_S) == DONE
    late = callsign("get", name, f"{name}/3", "--wait", 0.1, endpoints=[shared[2]])
    assert late.returncode == NOT_FOUND and len(late.stdout.splitlines()) == 1
    assert f"{name}/3 is not registered" in late.stderr


def counts(replica):
    listed = callsign("env", "list", endpoints=[replica])
    assert listed.returncode == DONE, listed.stderr
    return dict(map(int, line.split("\t")) for line in listed.stdout.splitlines())


def test_environments(shared):
    """There is more than one page of environments, and one environment has more names than one
    request removes."""
    with shared[1].api() as a:
        for env_id in range(1000, 1120):
            assert a.put("n", 3, 1, env_id=env_id).status == 201
        for i in range(300):
            assert a.put(f"{i}", 3, 1, env_id=1000).status == 201
    found = counts(shared[2])
    assert [found[env_id] for env_id in range(1000, 1120)] == [301] + [1] * 119
    listed = callsign("env", "list", "--json", endpoints=[shared[2]]).stdout.splitlines()
    assert {"env_id": 1000, "names": 301} in map(json.loads, listed)
    heading, *rows = on_terminal(shared[2], "env", "list", "--color", "never")
    assert heading.split() == ["ENV", "NAMES", "VALUES"]
    assert ["1000", "301", "0"] in [r.split() for r in rows]
    assert rows[-1].startswith("names without a lease: ")

    removed = callsign("env", "remove", 1000, endpoints=[shared[3]])
    assert (removed.returncode, removed.stdout) == (DONE, "301\n"), removed.stderr
    assert 1000 not in counts(shared[2])
    again = callsign("env", "remove", 1000, "--json", endpoints=[shared[3]])
    assert (again.returncode, again.stdout) == (DONE, '{"removed":0}\n')


@pytest.fixture
def doctored(cluster):
    """Returns the findings of doctor and the commands that it suggests."""
    def ask():
        shown = callsign("doctor", "--json", endpoints=[cluster[2]])
        assert shown.returncode == DONE, shown.stdout
        findings = json.loads(shown.stdout)["findings"]
        if not findings:
            return None
        assert [f["code"] for f in findings] == ["names_unleased"]
        path = {"PATH": f"{clusters.BUILD}:{os.environ['PATH']}", "HOME": "/"}
        return names(clusters.run("bash", "-c", findings[0]["command"], env=path))
    return ask


def test_names_without_a_lease(cluster, doctored):
    ask = [cluster[1]]
    assert callsign("node", "up", 4, "--ttl", 600, endpoints=ask).returncode == DONE
    assert callsign("put", "kept", 4, 1, endpoints=ask).returncode == DONE
    cluster.wait_same()
    assert doctored() is None
    for env_id, each in ((7, "b"), (7, "a"), (1, "c")):
        assert callsign("put", each, 3, 1, "--env", env_id, endpoints=ask).returncode == DONE
    cluster.wait_same()
    assert doctored() == ["c", "a", "b"]
    assert names(callsign("list", "--unleased", "--env", 7, endpoints=ask)) == ["a", "b"]
    assert names(callsign("list", "b", "--unleased", endpoints=ask)) == ["b"]
    assert names(callsign("list", "--unleased", "--node", 4, endpoints=ask)) == []
    assert on_terminal(cluster[1], "list", "--unleased", "--env", "8") == ["all names have a lease"]


def test_leases_can_be_required(new_cluster):
    cluster = new_cluster(count=1, flags=["--require-leases"]).start().wait_ready()
    refused = callsign("group", "join", "crew", 3, 1, endpoints=[cluster[1]])
    assert refused.returncode == REFUSED and "node_down" in refused.stderr
