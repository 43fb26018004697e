"""Replicas refuse programs before 0.12.0, and raise the level of such a cluster when they can.

For the new replicas, a refused one is like one that does not run. So the stored data of the old
releases stands for their clusters.
"""

import json

import pytest

import cluster as clusters
import release
import stored
import stranger
from command import DONE, UNAVAILABLE, callsign

TOO_OLD = "a program that is too old for this cluster: start a newer one"
IMPATIENT = ["--request-timeout-ms", "1500"]
OWNER = {"node_id": 1, "process_id": 1}


def findings(cluster):
    report = json.loads(callsign("doctor", "--json", endpoints=cluster.running()).stdout)
    return {finding["code"]: finding for finding in report["findings"]}


def start_listening(*replicas):
    for replica in replicas:
        replica.start()
    clusters.eventually("they listen", lambda: all("event=started" in r.log for r in replicas))


@pytest.mark.parametrize("level", [1, release.LEVEL - 1])
def test_an_older_program_is_refused_at_any_level_of_the_cluster(folder, new_cluster, level):
    replica = stored.Scene("0.1.0", "three", folder).adopt(new_cluster(3))[1]
    start_listening(replica)
    state = replica.state()
    assert state["level"] == 1
    with stranger.Link(replica) as link:
        link.sock.sendall(stranger.hello(state["cluster_id"], 2, replica.id, level=level))
        if level > 1:
            assert link.receive()[0] == stranger.IDENTITY
            link.sock.sendall(stranger.identity(None, level=level))
        kind, reason = link.receive()
    assert kind == stranger.REFUSED and TOO_OLD.encode() in reason
    clusters.eventually("it logs the reason", lambda: TOO_OLD in replica.log)


@pytest.mark.parametrize("version", ["0.2.0", "0.11.0"])
def test_a_majority_raises_the_level_without_the_rest(version, folder, new_cluster):
    scene = stored.Scene(version, "three", folder)
    cluster = scene.adopt(new_cluster(3, IMPATIENT))
    start_listening(cluster[1])
    assert cluster[1].ask("PUT", "/api/registry/early", OWNER).status == 503
    assert cluster[1].state()["level"] < release.LEVEL

    cluster[2].start()
    cluster.wait_ready()
    assert [replica.state()["level"] for replica in cluster.running()] == [release.LEVEL] * 2
    stored.check_responses(cluster[2], scene.record["reads"])
    assert cluster[2].ask("GET", "/api/registry/early").status == 404

    cluster[3].start()
    stored.wait_upgraded(cluster)
    stored.check_responses(cluster[3], scene.record["reads"])


@pytest.mark.parametrize("remedy", ["start", "remove"])
def test_a_cluster_without_an_identity_waits_for_all_members(remedy, folder, new_cluster):
    scene = stored.Scene("0.1.0", "three", folder)
    cluster = scene.adopt(new_cluster(3, IMPATIENT))
    start_listening(cluster[1], cluster[2])
    clusters.eventually("both say why they wait", lambda: all(
        replica.state()["code"] == "level_too_low" for replica in cluster.running()))
    for replica in cluster.running():
        assert not replica.is_ready() and replica.state()["level"] == 1
        for request in (("GET", "/api/registry/none"), ("PUT", "/api/registry/early", OWNER),
                        ("GET", "/api/registry/none?consistency=stale")):
            response = replica.ask(*request)
            assert (response.status, response.code) == (503, "not_caught_up")
    assert callsign("health", endpoints=cluster.running()).returncode == UNAVAILABLE
    found = findings(cluster)
    assert found["level_too_low"]["severity"] == "broken"
    assert "callsign member remove 3" in json.dumps(found["level_held"])

    if remedy == "start":
        cluster[3].start()
    else:
        clusters.eventually("it is removed", lambda: callsign(
            "member", "remove", 3, endpoints=cluster.running()).returncode == DONE)
    stored.wait_upgraded(cluster)
    stored.check_responses(cluster[1], scene.record["reads"])
    assert cluster[1].ask("GET", "/api/registry/early").status == 404


def test_the_first_request_waits_for_the_level_of_a_new_cluster(new_cluster):
    cluster = new_cluster(flags=["--request-timeout-ms", "30000"])
    start_listening(*cluster)
    assert cluster[2].ask("PUT", "/api/values/first", "1").status == 201
