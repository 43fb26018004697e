"""callsign ps, callsign forget, and the holders in callsign history."""

import json
import re
import socket
import time

import pytest

import cluster as clusters
from cluster import eventually
from command import DONE, NOT_FOUND, USAGE, callsign, wait_renewed
from helpers.holders import FAILED, SERVICE, SUCCEEDED, Runner, acquire, lease, piped, shown
from helpers.lock_metrics import verdict
from helpers.run import run, start
from helpers.upgrades import wait_switched


@pytest.fixture
def replica(new_cluster):
    cluster = new_cluster(1).start().wait_ready()
    wait_switched(cluster)
    return cluster[1]


def test_six_incidents_are_explained_after_a_restart(new_cluster):
    cluster = new_cluster(3).start().wait_ready()
    wait_switched(cluster)
    replica = cluster.leader()

    def incident(cause, *options):
        with start(replica, "a", SERVICE, *options) as process:
            assert process.stdout.readline() == "started\n"
            cause(process)
            process.wait(clusters.WAIT_S)

    def crash(process):
        wait_renewed(replica, replica.ask("GET", "/api/registry/a").json()["node_id"])
        process.kill()

    run(replica, "a", "--", "sh", "-c", "exit 9")
    run(replica, "a", "--", "sh", "-c", "kill -KILL $$")
    run(replica, "a", "--health-cmd", "false", "--health-interval", "0.1", "--", "sleep", "600")
    incident(lambda process: process.terminate())
    incident(lambda _: piped(replica, "remove", "a"))
    incident(crash, "--ttl", "4")
    assert run(replica, "a", "--", "true").returncode == DONE

    before = shown(replica, "history", "a")
    for one in cluster:
        one.kill()
    cluster.start().wait_ready()
    explanations = ["exit status 9", "SIGKILL", "health check", "stopped .*by SIGTERM", "removed",
                    r"went silent; up to \S+ without a holder", "exit status 0"]
    for one in cluster:
        lines = shown(one, "history", "a")
        assert lines == before
        for row, explanation in zip(lines[1:-1], explanations, strict=True):
            assert socket.gethostname() in row and re.search(explanation, row), lines
    assert float(before[-2].partition("s ")[0]) >= 3.9
    done = callsign("history", "a", endpoints=cluster)
    assert [line.count("\t") for line in done.stdout.splitlines()] == [6] * 14
    assert "exit status 9" in done.stderr


def test_ps_selects_and_forget_removes(replica):
    def names(*words):
        return [json.loads(line)["name"] for line in piped(replica, "ps", "--json", *words)]

    assert shown(replica, "ps")[0].startswith("no singletons") and piped(replica, "ps") == []
    for node, host in enumerate("abcdef", 1):
        lease(replica, node, host)
        acquire(replica, "service", node)
    heading, row = shown(replica, "ps")
    assert heading == "NAME STATE HOST SINCE STANDBYS LAST END"
    assert re.fullmatch(r"service running a \S+ ago b, c, d, \+2 -", row)
    run(replica, "job", "--env", "7", "--", "sh", "-c", "exit 9")
    assert re.match(r"job 7 free - \S+ ago - failed on .*: exit status 9", shown(replica, "ps")[2])
    assert [line.count("\t") for line in piped(replica, "ps", "serv", "--headers")] == [6, 6]
    assert names("j") == names("--env", 7) == ["job"]
    assert names("--host", "a") == names("--host", "f") == ["service"]
    assert shown(replica, "ps", "--host", "g") == ["no singleton matches"]
    assert callsign("ps", "--host", "", endpoints=[replica]).returncode == USAGE

    assert callsign("forget", "job", endpoints=[replica]).returncode == NOT_FOUND
    piped(replica, "forget", "job", "--env", 7)
    piped(replica, "node", "down", "--force", 1)
    piped(replica, "forget", "service")
    assert names() == ["service"]


def test_history_says_where_it_is_incomplete(replica):
    for node in 1, 2:
        lease(replica, node, "h")
        acquire(replica, "a", node)
    assert shown(replica, "history", "a")[1].startswith("- before 2")
    for node in 1, 2:
        piped(replica, "node", "down", "--force", node)
    for _ in range(20):
        run(replica, "a", "--", "true")
    piped(replica, "put", "a", 77, 88)
    lines = shown(replica, "history", "a")
    assert lines[-1].endswith("no longer kept: 2")
    assert len(lines) == 22
    puts = [line for line in shown(replica, "history", "a", "--changes") if " put " in line]
    assert len(puts) == 23 and puts[-1].split()[3] == "77"


def test_only_the_option_adds_the_value_to_the_holders(replica):
    run(replica, "a", "--", "true")
    piped(replica, "value", "set", "a", "checkpoint")
    assert len(shown(replica, "history", "a")) == 3
    assert "the value with this key:" in shown(replica, "history", "a", "--changes")
    assert piped(replica, "history", "a", "--changes") == piped(replica, "history", "a")


def test_only_a_terminal_has_the_phases(replica):
    Runner(replica, 1, "a", start="checked").send("acquire", "mailer")
    job = Runner(replica, 2, "b", role="job")
    job.run("report", SUCCEEDED)
    job.send("acquire", "report")
    job.report("report", FAILED)
    for lines, states in ((shown(replica, "ps")[1:], ["starting", "holding"]),
                          (piped(replica, "ps"), ["running", "running"])):
        assert all(state in line.split()[:3] for line, state in zip(lines, states, strict=True))
        assert "exit status 9" in lines[1]
    assert "(holding)" in shown(replica, "history", "report")[2]


def test_a_crash_loop_is_one_row_and_counts_as_unstable(replica):
    runners = [Runner(replica, 1, "a"), Runner(replica, 2, "b")]
    for runner in runners * 4:
        runner.run("a", FAILED)
    _, _, folded, _ = shown(replica, "history", "a")
    assert re.match(r"- .* \(several\) .*\b7 short failures", folded)
    backup = replica.ask("GET", "/api/snapshot").body
    assert replica.ask("PUT", "/api/snapshot?replace=true", backup).status == 200
    done = callsign("health", "--lock", "a", "--json", endpoints=[replica])
    assert json.loads(done.stdout)["changes"] == 7


def test_the_first_pass_within_a_node_is_no_change(replica):
    for node, passes in (1, 1), (2, 1), (3, 3):
        Runner(replica, node, "h").send("acquire", "a")
        for process in range(2, 2 + passes):
            token = json.loads(piped(replica, "ps", "--json")[0])["holder"]["token"]
            item = {"name": "a", "process_id": process, "replaces": token}
            replica.ask("POST", "/api/locks", {"node_id": node, "acquire": [item]})
        piped(replica, "node", "down", "--force", node)
    done = callsign("health", "--lock", "a", "--json", endpoints=[replica])
    assert json.loads(done.stdout)["changes"] == 4


def test_stale_data_has_a_warning(new_cluster):
    def warns(*words):
        done = callsign(*words, "--consistency", "stale", endpoints=[cluster[1]])
        return done.returncode == DONE and "may be stale" in done.stderr

    cluster = new_cluster(3).start().wait_ready()
    wait_switched(cluster)
    Runner(cluster[1], 1, "h").send("acquire", "a")
    assert callsign("ps", "--fixed-endpoints", endpoints=[cluster[1]]).stderr == ""
    eventually("it is up to date", lambda: not warns("ps"))
    cluster[2].kill()
    cluster[3].kill()
    eventually("ps warns", lambda: warns("ps"))
    assert warns("ps", "--json") and warns("history", "a")


def test_health_counts_changes_that_only_the_records_have(replica):
    for _ in range(6):
        run(replica, "a", "--", "true")
    backup = replica.ask("GET", "/api/snapshot").body
    assert replica.ask("PUT", "/api/snapshot?replace=true", backup).status == 200
    lease(replica, 1, "h")
    acquire(replica, "a", 1)
    eventually("it is unstable", lambda: verdict(replica, "a") == "unstable")


def test_hosts_and_names_are_only_text(replica):
    name = "n\x1b[2J\u202e" + "x" * 900
    for node in 1, 2, 3:
        lease(replica, node, "h\x1b[2J\x9b\u202e\t")
        acquire(replica, name, node)
    piped(replica, "node", "down", "--force", 1)
    for words in ["ps"], ["ps", "--json"], ["history", name], ["list"], ["node", "list"]:
        text = "".join(shown(replica, *words))
        assert text.isprintable() and re.search(r"h\S+\[2J", text), words
    row, = piped(replica, "ps")
    assert row.count("\t") == 6 and "x" * 900 in row


def test_only_a_terminal_has_hosts_and_counts_dead_nodes(replica):
    for node in range(1, 301):
        lease(replica, node, f"h{node}")
        if node not in (1, 300):
            assert replica.ask("DELETE", f"/api/nodes/{node}").status == 200
    acquire(replica, "a", 300)
    _, first, last, dead = shown(replica, "node", "list")
    assert first.endswith(" 10 h1") and last.endswith(" 3000 h300") and "down: 298" in dead
    assert [line.count("\t") for line in piped(replica, "node", "list", "--headers")] == [5] * 301
    assert shown(replica, "list")[1].endswith(" h300 a")
    assert [line.count("\t") for line in piped(replica, "list", "--headers")] == [4, 4]


def test_ten_thousand_singletons(replica):
    """The first hundred have a former holder and many standbys, which gives the largest pages."""
    names = [f"shard/{i:05}" for i in range(10000)]
    for node in range(1, 13):
        lease(replica, node, f"host-{node}")
        for first in range(0, len(names) if node <= 3 else 100, 100):
            items = [{"name": name, "process_id": 1} for name in names[first:first + 100]]
            answer = replica.ask("POST", "/api/locks", {"node_id": node, "acquire": items})
            assert answer.status == 200, answer
    piped(replica, "node", "down", "--force", 1)
    eventually("all have moved",
               lambda: all("\trunning\thost-2\t" in line for line in piped(replica, "ps")))
    began = time.monotonic()
    lines = shown(replica, "ps")
    print(f"ps took {time.monotonic() - began:.2f} s")
    assert [line.split()[0] for line in lines[1:]] == names
    assert len(piped(replica, "ps", "--host", "host-12")) == 100
