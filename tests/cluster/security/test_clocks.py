"""A wrong clock destroys no token, shortens no rotation, and locks nobody out."""

import re

import pytest

import cluster as clusters
from clocks import shifted
from managed import now


@pytest.fixture
def three(new_managed):
    cluster = new_managed().fake_clocks().init()
    cluster.join()
    cluster.join()
    return cluster


def wait_offsets(host, expected):
    clusters.eventually(f"replica {host.id} sees the clocks",
                        lambda: host.clock_offsets() == expected)


@pytest.mark.parametrize("days", [400, -400])
def test_one_wrong_clock_of_three_changes_nothing(three, days):
    token = three.output("token", "create", "tenant", "read", "--expires", "90d")
    switch_time = three.json("ca", "rotate")["switch_time"]
    three.load_ca()
    wrong = three.leader()
    right = three.followers()
    wrong.set_clock(days)
    wait_offsets(wrong, {host.id: -days for host in right})
    wait_offsets(right[0], {wrong.id: days, right[1].id: 0})
    shown = right[0].metric(f'callsign_peer_clock_offset_seconds{{peer="{wrong.id}"}}')
    assert round(shown / 86400) == days
    clusters.eventually("the warning", lambda: wrong.events("clock_differs"))

    assert three.status_with(token, wrong) == 404
    made = wrong.ask("POST", "/api/tokens", {"name": "new", "role": "read", "ttl_s": 60}).json()
    assert now() < made["expires"] < switch_time
    wrong.restart()
    three.wait_ready().join()
    assert three.json("ca", "status")["switch_time"] == switch_time


def test_a_rotation_on_a_replica_whose_clock_is_ahead(three):
    three[3].set_clock(10)
    wait_offsets(three[3], {1: -10, 2: -10})
    assert three[3].ask("POST", "/api/cluster/ca", {}).status == 200
    three.rotate()
    three.wait_phase("steady")
    three[3].set_clock(0)
    three.stop()
    three.start().wait_ready()
    for host in three:
        assert host.ask("GET", "/api/registry/absent").status == 404


def test_a_jump_of_the_only_clock_is_not_believed(new_managed):
    cluster = new_managed().fake_clocks().init()
    token = cluster.output("token", "create", "tenant", "read", "--expires", "90d")
    cluster.output("ca", "rotate")
    cluster[1].set_clock(365)
    refused = clusters.eventually("the token seems expired", lambda: re.search(
        r"expired at (\S+); the cluster's clock shows (\S+)",
        cluster.run("get", "a", token=token).stderr))
    assert refused[1] < refused[2]
    cluster[1].restart()
    cluster.wait_ready()
    renewals = cluster[1].events("certificate_renewed")
    cluster[1].set_clock(730)
    clusters.eventually("the replica has acted on its date",
                        lambda: cluster[1].events("certificate_renewed") > renewals)
    cluster[1].set_clock(0)
    clusters.eventually("the token is valid", lambda: cluster.status_with(token, cluster[1]) == 404)
    assert cluster.json("ca", "status")["phase"] == "trusting"


def test_a_grace_period_ends_when_the_clock_runs_over_it(new_managed):
    cluster = new_managed().init()
    cluster.output("ca", "rotate", "--grace", "2s")
    cluster.wait_phase("steady")


def test_two_clocks_that_disagree_decide_no_date(new_managed):
    cluster = new_managed().fake_clocks().init()
    cluster.join()
    token = cluster.output("token", "create", "tenant", "read", "--expires", "1d")
    cluster[2].set_clock(3)
    wait_offsets(cluster[1], {2: 3})
    clusters.eventually("it cannot tell", lambda: cluster.status_with(token, cluster[2]) == 503)
    assert cluster.status_with(token, cluster[1]) == 404
    for path, body in [("/api/tokens", {"name": "a", "role": "read", "ttl_s": 60}),
                       ("/api/cluster/invitations", {}), ("/api/cluster/ca", {})]:
        assert cluster[1].ask("POST", path, body).code == "clocks_differ"
    cluster.output("token", "create", "rescue", "admin")
    cluster.output("ca", "rotate", "--grace", "0")
    cluster.wait_phase("steady")


def test_a_cluster_that_is_created_with_a_wrong_clock(new_managed):
    cluster = new_managed()
    done = cluster[1].prepare("init", wrapper=shifted("+400d"))
    assert done.returncode == 0, done.stderr
    cluster.init().output("put", "a", "1", "2")


def test_expired_tokens_are_removed_when_days_have_really_passed(new_managed):
    cluster = new_managed().fake_clocks()
    cluster[1].wrapper[-1] = "FAKETIME_DONT_FAKE_MONOTONIC=0"
    cluster.init().output("token", "create", "brief", "read", "--expires", "1h")
    cluster.output("token", "create", "lasting", "read", "--expires", "9d")
    cluster[1].write_clock(2)
    clusters.eventually("the removal", lambda: [
        name for name in ("brief", "lasting") if name in cluster.run("token", "list").stdout
    ] == ["lasting"])


def test_a_host_that_has_joined_knows_the_levels_and_clocks_of_all_members(three):
    wait_offsets(three[3], {1: 0, 2: 0})
    assert None not in [member["level"] for member in three[3].state()["members"]]
