"""/api/drains: a drain keeps the majority, and nobody changes the drain of another token."""

import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from cluster import eventually
from helpers.tokens import bearer, new_token
from helpers.upgrades import wait_switched

HOUR_MS = 3600 * 1000


def place(cluster: Any, hosts: Any) -> Any:
    """Starts each replica on the host that its letter names, or with None on this machine."""
    for replica, host in zip(cluster, hosts, strict=True):
        if host is not None:
            replica.wrapper = ["env", f"CALLSIGN_HOLDER_HOST={host}"]
    return cluster.start().wait_healthy()


def start(new_cluster: Any, hosts: Any, flags: Any = ()) -> Any:
    cluster = place(new_cluster(len(hosts), flags), hosts)
    wait_switched(cluster)
    return cluster


def post(replica: Any, host: str, headers: Any = None, **more: Any) -> Any:
    return replica.ask("POST", "/api/drains", {"host": host, "ttl_ms": HOUR_MS} | more, headers)


def majority(replica: Any, host: str, **more: Any) -> str:
    answer = post(replica, host, **more)
    assert answer.status == 200, answer
    return str(answer.json()["majority"])


def refusal(replica: Any, host: str, **more: Any) -> str:
    answer = post(replica, host, **more)
    assert (answer.status, answer.code) == (409, "majority_at_risk"), answer
    return str(answer.json()["message"])


def end(replica: Any, query: str, headers: Any = None) -> bool:
    answer = replica.ask("DELETE", f"/api/drains?{query}", None, headers)
    assert answer.status == 200, answer
    return bool(answer.json()["ended"])


def drains(replica: Any, headers: Any = None) -> Any:
    return replica.ask("GET", "/api/drains", None, headers).json()["drains"]


def hosts_of(replica: Any) -> list[str | None]:
    return [member.get("host") for member in replica.state()["members"]]


def test_each_replica_shows_the_hosts_that_it_has_heard(new_cluster: Any) -> None:
    cluster = start(new_cluster, ["a", "b", None, "", "two words"])
    expected = ["a", "b", socket.gethostname(), None, None]
    eventually("all hosts are known", lambda: all(hosts_of(r) == expected for r in cluster))
    cluster[2].kill()
    eventually("the loss", lambda: not cluster[1].state()["members"][1]["connected"])
    assert hosts_of(cluster[1]) == expected


def test_a_second_drain_is_refused_until_the_first_ends(new_cluster: Any) -> None:
    cluster = start(new_cluster, "abc")
    follower = cluster.followers()[0]
    assert majority(follower, "a") == "kept"
    assert majority(follower, "a", reason="disk") == "kept"
    assert majority(follower, "worker") == "kept"
    before = drains(follower)
    for replica in cluster:
        assert refusal(replica, "b", headers={"Idempotency-Key": "first"}) == (
            "without b, 1 of 3 voters would remain, and a majority needs 2; drained already: a")
    assert drains(follower) == before
    assert end(follower, "host=a&all=true")
    assert majority(follower, "b", headers={"Idempotency-Key": "second"}) == "kept"


def test_force_and_plain_renewals_are_not_checked(new_cluster: Any) -> None:
    follower = start(new_cluster, "abc").followers()[0]
    assert majority(follower, "a") == "kept"
    assert majority(follower, "a", existing=True, check=True) == "kept"
    assert majority(follower, "b", force=True, check=True) == "unchecked"
    assert majority(follower, "a") == "unchecked"
    assert majority(follower, "a", existing=True) == "unchecked"
    before = drains(follower)
    assert "drained already: b" in refusal(follower, "a", existing=True, check=True)
    assert drains(follower) == before


def test_one_of_simultaneous_drains_succeeds(new_cluster: Any) -> None:
    cluster = start(new_cluster, "abc")
    with ThreadPoolExecutor() as pool:
        for _ in range(10):
            answers = pool.map(post, cluster, "abc")
            assert sorted(answer.status for answer in answers) == [200, 409, 409]
            winner, = drains(cluster[1])
            assert end(cluster[1], f"host={winner['host']}")


def test_a_host_with_most_voters_cannot_keep_the_majority(new_cluster: Any) -> None:
    one = start(new_cluster, "aab")[1]
    assert "1 of 3 voters would remain" in refusal(one, "a")
    assert majority(one, "a", force=True) == "unchecked"
    assert refusal(one, "b").endswith("0 of 3 voters would remain, and a majority needs 2; "
                                      "drained already: a")


def test_a_voter_that_has_just_frozen_does_not_count(new_cluster: Any) -> None:
    cluster = start(new_cluster, "abc")
    cluster.lead(cluster[1])
    assert majority(cluster[1], "worker") == "kept"
    cluster[3].pause()
    assert refusal(cluster[2], "b").endswith("; replica 3 is unreachable")
    assert majority(cluster[2], "c") == "kept"


def test_a_voter_that_has_never_been_heard_may_be_anywhere(new_cluster: Any) -> None:
    cluster = start(new_cluster, "abc")
    cluster.stop()
    cluster[1].start()
    cluster[2].start()
    cluster.wait_ready()
    assert hosts_of(cluster[1])[2] is None
    assert refusal(cluster[1], "a").endswith("; replica 3 is unreachable")
    assert majority(cluster[1], "a", force=True) == "unchecked"
    assert refusal(cluster[1], "c").endswith("drained already: a; replica 3 is unreachable")
    cluster[3].start()
    cluster.wait_healthy()
    assert majority(cluster[1], "a", check=True) == "kept"


def test_a_voter_that_delays_its_stop_does_not_count(new_cluster: Any) -> None:
    cluster = start(new_cluster, "abcde", ["--stop-wait-s", "600"])
    cluster.lead(cluster[1])
    cluster[5].kill()
    eventually("the loss", lambda: not cluster[4].state()["members"][4]["connected"])
    assert majority(cluster[1], "a") == "kept"
    cluster[4].signal(signal.SIGTERM)
    eventually("the signal", lambda: "stopping" in cluster[4].log)
    assert refusal(cluster[1], "a", check=True).endswith("; replica 4 is stopping")


def remove(leader: Any, replica: Any) -> Any:
    return leader.ask("DELETE", f"/api/cluster/members/{replica.id}")


@pytest.mark.parametrize(("host", "reason"), [("a", "replica 1 is on a drained host"),
                                              ("", "replica 1 needs CALLSIGN_HOLDER_HOST")])
def test_a_removal_keeps_the_majority_of_a_drain(new_cluster: Any, host: str, reason: str) -> None:
    cluster = start(new_cluster, [host, "b", "c"])
    leader = cluster[3]
    cluster.lead(leader)
    assert majority(leader, "a") == "kept"
    for replica in cluster[2], leader:
        refused = remove(leader, replica)
        assert refused.code == "would_lose_quorum" and reason in refused.json()["message"]
    assert end(leader, "host=a")
    assert remove(leader, cluster[2]).status == 200


def test_a_removal_may_take_a_voter_that_the_drain_can_spare(new_cluster: Any) -> None:
    cluster = start(new_cluster, "abcde")
    cluster.lead(cluster[5])
    assert majority(cluster[5], "a") == "kept"
    assert remove(cluster[5], cluster[2]).status == 200


def test_a_drained_or_dead_voter_can_always_be_removed(new_cluster: Any) -> None:
    cluster = start(new_cluster, "abcd")
    leader = cluster[4]
    cluster.lead(leader)
    for host in "ab":
        assert majority(leader, host, force=True) == "unchecked"
    cluster[3].kill()
    eventually("the loss", lambda: not leader.state()["members"][2]["connected"])
    assert remove(leader, cluster[3]).status == 200
    assert remove(leader, cluster[1]).status == 200


def test_a_drain_without_a_reason_belongs_to_its_token(new_cluster: Any, folder: Any) -> None:
    ann, bob = (bearer(new_token(folder / "tokens", name, "write")) for name in ("ann", "bob"))
    one = new_cluster(1, ["--tokens", str(folder / "tokens")]).start()[1]
    one.wait_ready()
    eventually("the level", lambda: one.ask("GET", "/api/cluster", None, ann).json()["level"] > 18)
    assert one.ask("GET", "/api/drains", None, bob).json()["token_name"] == "bob"
    anns = post(one, "a", ann).json()["drain"]
    assert post(one, "a", bob, existing=True).code == "drain_not_found"
    assert not end(one, "host=a", bob)
    bobs = post(one, "a", bob, ttl_ms=60000).json()["drain"]
    assert drains(one, ann) == [anns, bobs]
    assert end(one, "host=a", bob) and drains(one, ann) == [anns]
    assert post(one, "a", ann, reason="disk").json()["created"]
    assert not post(one, "a", bob, reason="disk").json()["created"]
    other = post(one, "b", ann).json()["drain"]
    assert one.ask("DELETE", "/api/drains?host=a&all=true&reason=disk", None, bob).status == 400
    assert end(one, "host=a&all=true", bob) and not end(one, "host=a&all=true", bob)
    assert drains(one, ann) == [other]


def test_drains_are_checked_during_an_upgrade(new_cluster: Any, released: Any) -> None:
    cluster = new_cluster(3)
    cluster[2].daemon = cluster[3].daemon = released.DAEMON
    place(cluster, ["", "b", "c"])
    eventually("the level", lambda: all(r.state()["level"] >= released.LEVEL for r in cluster))
    for leader in cluster[1], cluster[3]:
        cluster.lead(leader)
        assert majority(cluster[2], "a", check=True) == "kept"
        assert refusal(cluster[1], "b").endswith("set its CALLSIGN_HOLDER_HOST")
    cluster.wait_same()
    assert not any("peer_nonsense" in replica.log for replica in cluster)
