"""GET /metrics/locks, and the verdict of callsign health --lock."""

import json
import re

import pytest

import cluster as clusters
from cluster import eventually
from command import UNAVAILABLE, USAGE, callsign, url
from gateways import Gateway
from helpers.lock_metrics import gauges, scrape, verdict
from helpers.locks import Node, entry
from helpers.monitoring import needs
from helpers.run_candidates import WORK, candidate
from helpers.tokens import bearer, new_token


def test_the_life_of_a_lock(shared, name):
    def state():
        present = {gauge: value for gauge, value in gauges(shared[3], name).items()
                   if not gauge.startswith(("last_", "paused", "condition", "moved"))}
        return verdict(shared[2], name), present

    holder, standby = Node(shared[1]), Node(shared[1])
    assert state() == ("no_holder", {"held": 0, "standbys": 0})
    token = holder.acquire(name)["token"]
    assert state() == ("no_standby", {"held": 1, "standbys": 0, "holder": token})
    standby.acquire(name)
    assert state() == ("ok", {"held": 1, "standbys": 1, "holder": token})
    assert verdict(shared[2], name, "--env", 7) == "no_holder"

    # The former holder blocks the standby. So does an entry that no process keeps alive.
    entry(shared[1], name, "DELETE")
    assert state() == ("no_holder", {"held": 0, "standbys": 1})
    entry(shared[1], name, "PUT", {"node_id": 987654, "process_id": 1})
    holder.delete()
    assert state() == ("no_holder", {"held": 0, "standbys": 1})
    entry(shared[1], name, "DELETE")
    assert gauges(shared[3], name)["holder"] == standby.wait(name)["token"]
    standby.delete()
    assert state() == ("no_holder", {"held": 0, "standbys": 0})


def test_a_killed_standby_does_not_count(shared, name):
    Node(shared[1]).acquire(name)
    with candidate(url(shared[2]), name, "--ttl", "6", *WORK) as standby:
        assert verdict(shared[3], name, "--wait", clusters.WAIT_S) == "ok"
        standby.kill()
    eventually("it is missed", lambda: gauges(shared[3], name)["standbys"] == 0)
    assert verdict(shared[3], name) == "no_standby"


def test_the_sixth_change_is_unstable(shared, name):
    node = Node(shared[1])
    node.acquire(name, 0)
    node.acquire(name, 1)
    for change in range(1, 7):
        assert verdict(shared[2], name) == "ok"
        node.acquire(name, change + 1)
        node.release(name, change - 1)
    assert verdict(shared[2], name) == "unstable"
    printed = callsign("health", "--lock", name, "--json", endpoints=[shared[2]]).stdout
    assert json.loads(printed) == {"health": "unstable", "standbys": 1, "changes": 6}


def test_a_key_of_the_gateway(shared, folder):
    gateway = Gateway(folder, shared).start()
    try:
        holders = set()
        for session in gateway.session(), gateway.session():
            for _ in range(7):
                assert gateway.put(f"leader?acquire={session}")
                holders.add(gauges(shared[1], "leader")["holder"])
            assert "standbys" not in gauges(shared[1], "leader")
            assert verdict(shared[1], "leader") == "ok"
            assert gateway.put(f"leader?release={session}")
            assert verdict(shared[1], "leader") == "no_holder"
        assert len(holders) == 2 and max(holders) < 2**53
    finally:
        gateway.stop()


def test_an_outage_is_not_a_missing_holder(new_cluster):
    cluster = new_cluster(3, flags=["--request-timeout-ms", "500"]).start().wait_ready()
    survivor = cluster.leader()
    for follower in cluster.followers():
        follower.kill()
    assert scrape(survivor, "a").status == 503
    done = callsign("health", "--lock", "a", "--timeout", 1, endpoints=[survivor])
    assert (done.returncode, done.stdout) == (UNAVAILABLE, "")


def test_names_are_escaped_and_listed_once(shared):
    odd = 'a"} 0\ncallsign_lock_standbys{} 7\n\\ ü&+'
    Node(shared[1]).acquire(odd)
    page = scrape(shared[2], odd, "b", odd, "bb", "b").body.decode()
    labels = re.findall(r'(?m)^callsign_lock_held{env_id="1",lock=(".*")} (\d)$', page)
    assert [(json.loads(lock), held) for lock, held in labels] == [
        (odd, "1"), ("b", "0"), ("bb", "0")]
    assert verdict(shared[2], odd) == "no_standby"
    checked = clusters.run(needs("promtool"), "check", "metrics", input=page)
    assert (checked.returncode, checked.stderr) == (0, "")


def test_the_limits(shared):
    names = [f"{number:03}" + '"' * 17 for number in range(129)]
    assert scrape(shared[1], *names[:128]).body.count(b"\ncallsign_lock_held{") == 128
    assert scrape(shared[1], *names).code == "bad_query"
    assert scrape(shared[1]).code == "bad_query"
    assert scrape(shared[1], "a", "").code == "bad_name"
    assert scrape(shared[1], "a", "b\0c").code == "bad_name"
    assert scrape(shared[1], "a", consistency="stale").code == "bad_query"
    mixed = shared[1].ask("GET", "/metrics/locks?name=a&env_id=77&name=" + "b" * 1024)
    assert mixed.body.count(b'held{env_id="77"') == 2


def test_a_token_sees_only_its_environments(new_cluster, folder):
    token = bearer(new_token(folder / "tokens", "team", "metrics", "env=7"))
    replica = new_cluster(1, flags=["--tokens", str(folder / "tokens")]).start()[1]
    replica.wait_ready()
    assert scrape(replica, "a", env_id=7, headers=token).status == 200
    assert scrape(replica, "a", headers=token).status == 403
    assert scrape(replica, "a", env_id=7).status == 401


@pytest.mark.parametrize("options", [("--lock", ""), ("--lock", "a", "--lock", "b"), ("--env", 7),
                                     ("--wait", 1)])
def test_a_line_that_would_judge_something_else_is_refused(shared, options):
    done = callsign("health", *options, endpoints=[shared[1]])
    assert (done.returncode, done.stdout) == (USAGE, "")
