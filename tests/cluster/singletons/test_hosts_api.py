"""/api/hosts: the hosts on which a drain could have an effect."""

from typing import Any
from urllib.parse import quote

from cluster import eventually
from command import DONE, NOT_FOUND, callsign, url
from helpers.holders import Runner, acquire, lease
from helpers.openapi import check_answer
from helpers.singletons import start
from helpers.tokens import bearer, new_token
from helpers.upgrades import upgrade, wait_switched

FREQUENT_SNAPSHOTS = ["--snapshot-threshold", "8", "--snapshot-trailing", "2"]


def listed(replica: Any, query: str = "") -> Any:
    answer = replica.ask("GET", "/api/hosts" + query)
    assert answer.status == 200, answer
    check_answer("listHosts", "", answer)
    return answer.json()["hosts"]


def hosts(replica: Any) -> list[str]:
    return [one["host"] for one in listed(replica)]


def test_a_run_that_tries_in_vain_and_a_ticket_with_a_role_count(new_cluster: Any) -> None:
    replica = start(new_cluster)[1]
    assert hosts(replica) == []
    lease(replica, 1, "mutex")
    acquire(replica, "x", 1)
    lease(replica, 2, 'the "actor"')
    body = {"node_id": 2, "acquire": [{"name": "y", "process_id": 1}]}
    assert replica.ask("POST", "/api/locks", body, {"Callsign-Role": "service"}).status == 200
    done = callsign("run", "x", "--wait", "0", "--endpoint", url(replica), "--",
                    "echo", "started", env={"CALLSIGN_HOLDER_HOST": "loser"})
    assert done.stdout == ""
    assert hosts(replica) == ["loser", 'the "actor"']


def test_hosts_outlast_an_election_and_a_restart_from_a_snapshot(new_cluster: Any) -> None:
    cluster = start(new_cluster, 3, *FREQUENT_SNAPSHOTS)
    leader, follower = cluster.leader(), cluster.followers()[0]
    Runner(follower, 1, "a").run("x", None)
    before = listed(follower)
    assert [one["host"] for one in before] == ["a"]
    applied = leader.metric("callsign_applied_index")

    def is_in_snapshot() -> bool:
        leader.ask("PUT", "/api/registry/other", {"node_id": 9, "process_id": 1})
        return bool(leader.metric("callsign_snapshot_index") > applied)

    eventually("a snapshot", is_in_snapshot)
    assert leader.terminate() == 0
    leader.start()
    cluster.wait_ready()
    assert listed(follower) == listed(leader) == listed(leader, "?consistency=stale") == before


def test_a_restore_keeps_the_hosts_of_the_cluster(new_cluster: Any) -> None:
    replica = start(new_cluster)[1]
    Runner(replica, 1, "earlier").run("x", None)
    backup = replica.ask("GET", "/api/snapshot").body
    Runner(replica, 2, "later").run("x", None)
    assert replica.ask("PUT", "/api/snapshot?replace=true", backup).status == 200
    assert hosts(replica) == ["earlier", "later"]


def test_the_longest_list_fits_and_records_keep_other_hosts_known(new_cluster: Any) -> None:
    replica = start(new_cluster)[1]
    Runner(replica, 2, "former").run("weekly", None)
    Runner(replica, 3, "last").run("weekly", None)
    names = [f"{number:04}".ljust(128, '"') for number in range(2050)]
    for name in names:
        Runner(replica, 1, name).send("acquire", "x")
    assert hosts(replica) == names[2:]
    for host in "former", "last", names[5]:
        assert [one["host"] for one in listed(replica, f"?host={quote(host)}")] == [host]
        assert callsign("drain", host, endpoints=[replica]).returncode == DONE
    assert listed(replica, "?host=form") == []
    assert callsign("drain", "form", endpoints=[replica]).returncode == NOT_FOUND


def test_bound_tokens_are_refused(new_cluster: Any, folder: Any) -> None:
    def token(*words: str) -> Any:
        return bearer(new_token(folder / "tokens", *words))

    reader = token("reader", "read")
    bound = token("node", "write", "node=0"), token("tenant", "write", "env=1")
    one = new_cluster(1, ["--tokens", str(folder / "tokens")]).start()[1]
    one.wait_ready()
    eventually("the level", lambda: one.ask("GET", "/api/hosts", None, reader).status == 200)
    for other in bound:
        assert one.ask("GET", "/api/hosts", None, other).status == 403


def test_an_upgrade_knows_the_earlier_hosts(released_cluster: Any) -> None:
    cluster = released_cluster().start().wait_ready()
    wait_switched(cluster)
    first, *others = cluster
    Runner(first, 1, "former").run("nightly", None)
    Runner(first, 2, "holder").send("acquire", "x")
    Runner(first, 3, "waiter").send("acquire", "x")
    upgrade(first)
    Runner(first, 4, "mixed").run("hourly", None)
    for replica in first, others[0]:
        assert callsign("drain", "typo", endpoints=[replica]).returncode == NOT_FOUND
    for replica in others:
        upgrade(replica)
    wait_switched(cluster)
    cluster.wait_same()
    assert hosts(first) == ["former", "holder", "mixed", "waiter"]
