"""A leadership depends on proof, and not on the absence of an event: docs/safety.md, "Leaders"."""

import contextlib
import os

import pytest

import api
import cluster as clusters
from cluster import eventually
from command import DONE, REFUSED, UNAVAILABLE, callsign, url
from helpers.run_candidates import WORK, after, await_waiters, candidate, proxy, tickets
from links import Link


def test_a_leader_without_events_notices_its_removal(shared, name):
    """Its heartbeats are still answered."""
    with proxy(shared[1]) as way, candidate(way.url, name, *WORK) as leader:
        leader.stdout.readline()
        assert callsign("remove", name, endpoints=[shared[2]]).returncode == DONE
        assert leader.wait(clusters.WAIT_S) == UNAVAILABLE


def test_a_new_candidate_waits_for_a_leader_whose_name_was_removed(shared, name):
    """The leader gets no answer any more, so it works until its time is over."""
    with proxy(shared[1]) as way, candidate(way.url, name, "--ttl", "3", *WORK) as leader:
        ended = after(leader)
        way.drops = lambda _: True
        assert callsign("remove", name, endpoints=[shared[2]]).returncode == DONE
        assert callsign("run", name, "--endpoint", url(shared[2]), *ended).returncode == DONE


def test_a_grant_whose_answer_was_lost(shared, name):
    """The candidate does not wait for itself."""
    lost = []

    def drops(request):
        if request.path == "/api/locks" and not lost:
            lost.append(shared[1].ask("GET", f"/api/registry/{api.quote(name)}").json())
            return True
        return False
    with proxy(shared[1]) as way:
        way.drops = drops
        done = callsign("run", name, "--ttl", 600, "--endpoint", way.url, "--", "printenv",
                        "CALLSIGN_REVISION")
    assert int(done.stdout) == lost[0]["revision"]
    assert shared[1].ask("GET", f"/api/nodes/{lost[0]['node_id']}").json()["state"] == "down"


def test_waiters_are_served_in_order_and_a_dead_one_is_skipped(shared, name):
    """Its lease would outlast the test."""
    with contextlib.ExitStack() as stack:
        leader = stack.enter_context(candidate(url(shared[1]), name, *WORK))
        leader.stdout.readline()
        node = shared[1].ask("GET", f"/api/nodes/{tickets(shared[1], name)[0]['node_id']}").json()
        assert node["attributes"] == {"callsign.lead": "1", "callsign.host": os.uname().nodename,
                                      "callsign.pid": str(leader.pid)}
        link = Link((api.HOST, 0), (api.HOST, shared[1].http_port))
        stack.callback(link.close)
        others = [url(shared[i]) for i in (2, 3, 1, 2)]
        waiters = []
        for endpoint in f"http://{api.HOST}:{link.port}", *others:
            waiters.append(stack.enter_context(candidate(
                endpoint, name, "--ttl", "600", "--", "printenv", "CALLSIGN_REVISION")))
            await_waiters(shared[1], name, len(waiters))
        link.await_lock_poll()
        waiters.pop(0).kill()
        eventually("it is passed over",
                   lambda: tickets(shared[1], name)[1].get("connected") is False)
        leader.terminate()
        assert [waiter.wait(clusters.WAIT_S) for waiter in waiters] == [DONE] * 4
        tokens = [int(waiter.stdout.read()) for waiter in waiters]
    assert tokens == sorted(tokens)


def test_waiters_keep_their_order_during_an_outage(new_cluster):
    replica = new_cluster(1).start().wait_ready()[1]
    token = ["--ttl", "30", "--", "printenv", "CALLSIGN_REVISION"]
    with contextlib.ExitStack() as stack:
        leader = stack.enter_context(candidate(url(replica), "a", "--ttl", "1", *WORK))
        leader.stdout.readline()
        waiters = []
        for count in 1, 2:
            waiters.append(stack.enter_context(candidate(url(replica), "a", *token)))
            await_waiters(replica, "a", count)
        replica.kill()
        assert leader.wait(clusters.WAIT_S) == UNAVAILABLE
        replica.start()
        first, second = (int(waiter.stdout.read()) for waiter in waiters)
    assert first < second


def test_a_leader_releases_a_lock_that_has_outlasted_its_lease(new_cluster):
    """The backup lacks its node. The next candidate does not wait for the rest of ten minutes."""
    replica = new_cluster(1).start().wait_ready()[1]
    backup = replica.ask("GET", "/api/snapshot").body
    with candidate(url(replica), "a", "--ttl", "600", *WORK) as leader:
        ended = after(leader)
        assert replica.ask("PUT", "/api/snapshot?replace=true", backup).status == 200
        assert callsign("run", "a", "--endpoint", url(replica), *ended).returncode == DONE
        assert leader.wait(clusters.WAIT_S) == UNAVAILABLE


def test_a_waiter_whose_lease_was_revoked_queues_again(shared, name):
    with candidate(url(shared[1]), name, *WORK) as leader:
        with candidate(url(shared[2]), name, *after(leader)) as second:
            await_waiters(shared[1], name, 1)
            node_id = tickets(shared[1], name)[1]["node_id"]
            done = callsign("node", "down", "--force", node_id, endpoints=[shared[3]])
            assert done.returncode == DONE
            await_waiters(shared[1], name, 1)
            leader.terminate()
            assert second.wait(clusters.WAIT_S) == DONE


@pytest.mark.parametrize("first", ["released", "new"])
def test_candidates_of_a_release_and_of_this_version(shared, released, name, first):
    """The second one waits for the first one, although its name was removed."""
    programs = [released.COMMAND, clusters.COMMAND][::1 if first == "released" else -1]
    with proxy(shared[1]) as way, candidate(way.url, name, "--ttl", "4", *WORK,
                                            program=programs[0]) as leader:
        with candidate(url(shared[2]), name, *after(leader), program=programs[1]) as second:
            await_waiters(shared[2], name, 1)
            way.drops = lambda _: True
            assert callsign("remove", name, endpoints=[shared[3]]).returncode == DONE
            assert second.wait(clusters.WAIT_S) == DONE


def test_wait_0_tries_once(shared, name):
    once = ["run", name, "--wait", 0, "--endpoint", url(shared[2]), "--", "echo", "ran"]
    assert callsign(*once).stdout == "ran\n"
    with candidate(url(shared[1]), name, *WORK) as leader:
        leader.stdout.readline()
        refused = callsign(*once)
    assert refused.returncode == REFUSED and "ran" not in refused.stdout.splitlines()
