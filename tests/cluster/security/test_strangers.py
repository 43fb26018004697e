"""A replica that was removed still has its certificate, but cannot do anything with it. The tests
use the handshake of docs/internals/protocol.md on real connections."""

import shutil
import time

import pytest

import certs
import cluster as clusters
import watch
from cluster import eventually
from helpers.replicas import held_off
from members import Grown, join, put_member, remove_member, voters
from stranger import REFUSED, Link, Refuser

LATER = 10 ** 6  # the entry of a configuration that no replica has


def claim(replica, sender, context=None, **more):
    """Sends "you are a member of my cluster", and checks that the replica refuses this."""
    with Link(replica, context) as link:
        kind, reason = link.greet(replica, sender, member_at=LATER, **more)
    assert kind == REFUSED
    return reason


def test_the_last_voter_does_not_believe_a_removed_replica(folder):
    """The cluster was reduced to one replica, which has all names."""
    with Grown(folder, count=2, calm=False) as cluster:
        cluster.secure().start().wait_ready()
        kept = cluster.leader()
        removed = cluster[3 - kept.id]
        assert kept.ask("PUT", "/api/registry/n", {"node_id": 1, "process_id": 1}).status == 201
        remove_member(kept, removed.id)
        assert removed.wait_exit(clusters.LONG_WAIT_S) == 4
        context = certs.client(cluster.certs, f"replica-{removed.id}")
        for _ in range(2):
            for of_cluster in None, "ab" * 16, "":
                claim(kept, removed.id, context, of_cluster=of_cluster)
            claim(kept, removed.id, context, of_cluster="", has_data=False)
            eventually("it says so", lambda: "event=membership_denied" in kept.log)
            assert kept.ask("GET", "/api/registry/n").status == 200
            assert kept.ask("PUT", "/api/registry/n", {"node_id": 1, "process_id": 2}).status == 200
            assert "second_cluster" not in kept.log
            # The replica has stored nothing about this for its next start.
            assert kept.terminate() == 0
            kept.start()
            kept.wait_ready()


@pytest.fixture
def alone(new_cluster):
    return new_cluster(count=1, calm=False).start().wait_ready()[1]


def test_a_new_cluster_holds_off_and_keeps_its_names(alone):
    """The replica cannot know which of two clusters is the right one, so it stops serving requests.
    The operator then chooses this one."""
    assert alone.ask("PUT", "/api/registry/n", {"node_id": 1, "process_id": 1}).status == 201
    with watch.Stream(alone.http_port) as stream:
        claim(alone, 2, of_cluster="ab" * 16)
        assert "n" in [event.data.get("name") for event in stream]  # the stream ends
    eventually("it holds off", lambda: held_off(alone))
    assert alone.running and alone.ask("GET", "/api/registry/n").status == 503
    told = next(line for line in alone.log.splitlines() if "event=second_cluster" in line)
    assert "--join 2=ADDRESS" in told and "callsignd recover" in told
    assert "claimed_by=2" in told and "delete" not in told and "move" not in told
    alone.restart()
    eventually("it still does", lambda: held_off(alone))
    assert alone.terminate() == 0
    command = alone.command()
    assert clusters.run(command[0], "recover", *command[1:]).returncode == 0
    alone.start()
    alone.wait_ready()
    assert alone.ask("GET", "/api/registry/n").json()["process_id"] == 1
    claim(alone, 2, of_cluster="ab" * 16)
    assert alone.ask("GET", "/api/registry/n").status == 200


def test_an_old_copy_of_an_initial_member_holds_off(folder):
    """The cluster has grown since the copy was made, and both have the same cluster identity."""
    with Grown(folder, count=1, calm=False) as cluster:
        founder = cluster[1]
        cluster.start().wait_ready()
        assert founder.ask("PUT", "/api/registry/n", {"node_id": 1, "process_id": 1}).status == 201
        assert founder.terminate() == 0
        shutil.copytree(founder.data_dir, folder / "copy")
        founder.start()
        founder.wait_ready()
        others = [cluster.another(i, [founder]) for i in (2, 3)]
        for other in others:
            join(cluster, other, founder)
        founder.kill()
        founder.data_dir = folder / "copy"
        founder.start()
        eventually("it holds off", lambda: held_off(founder))
        assert others[0].ask("GET", "/api/registry/n").status == 200


# --- A replica without a leader --------------------------------------------------


SILENCE_S = 0.4 * 12  # a replica that is refused ends after ten election timeouts


def no_leader(replica):
    return replica.state().get("leader", 0) is None


def stays_out(kept, removed, context=None):
    """Checks that there is no leader, while the removed replica tries to connect for long enough to
    be taken for a leader."""
    eventually("nobody leads", lambda: no_leader(kept))
    until = time.monotonic() + SILENCE_S
    while time.monotonic() < until:
        claim(kept, removed.id, context, address=removed.peer_address)


def test_one_voter_cannot_say_that_another_was_removed(folder):
    """The replica that says so may have been removed itself while the third one was away."""
    with Grown(folder, calm=False) as cluster:
        cluster.start().wait_ready()
        kept, dead, liar = cluster
        identity = kept.state()["identity"]
        dead.kill()
        liar.kill()
        with Refuser(liar, identity, LATER) as refuser:
            eventually("it is told", lambda: refuser.told >= 2 and no_leader(kept))
            until = time.monotonic() + SILENCE_S
            eventually("it would have ended", lambda: not kept.running or time.monotonic() > until)
            assert kept.running and refuser.told > 3
            # If both other replicas say so, it is true.
            with Refuser(dead, identity, LATER):
                assert kept.wait_exit() == 4


def test_a_removed_replica_is_no_leader(folder):
    """Without a leader, a replica accepts members that it does not know, because its log may be
    old. The removed replica is still in its flags, but is refused."""
    with Grown(folder, calm=False) as cluster:
        cluster.secure().start().wait_ready()
        kept, dead, removed = cluster
        remove_member(kept, removed.id)
        assert removed.wait_exit(clusters.LONG_WAIT_S) == 4
        eventually("it is known", lambda: voters(kept) == [1, 2])
        dead.kill()
        stays_out(kept, removed, certs.client(cluster.certs, f"replica-{removed.id}"))
        told = next(line for line in kept.log.splitlines() if "event=unknown_member" in line)
        assert f"peer={removed.id}" in told
        dead.start()
        cluster.wait_ready()


def test_a_member_is_let_in_on_the_word_of_another(folder):
    """Replica 3 was away while most of the others were replaced. It knows only one of them."""
    with Grown(folder, calm=False) as cluster:
        cluster.start().wait_ready()
        first, second, away = cluster
        remove_member(second, away.id)
        assert away.wait_exit(clusters.LONG_WAIT_S) == 4
        new = [cluster.another(i, [first, second]) for i in (4, 5)]
        for replica in new:
            join(cluster, replica, second)
        remove_member(second, 1)
        assert first.wait_exit(clusters.LONG_WAIT_S) == 4
        cluster.lead(new[0])
        assert put_member(second, away).status == 200
        away.start()
        eventually("it votes", lambda: voters(second) == [2, 3, 4, 5] and away.is_ready(),
                   clusters.LONG_WAIT_S)
        # What others have said about members no longer counts when the log has them. Replica 4 is
        # removed now, and is refused although the other members are down.
        remove_member(second, 4)
        assert new[0].wait_exit(clusters.LONG_WAIT_S) == 4
        eventually("it is known", lambda: voters(away) == [2, 3, 5])
        second.kill()
        new[1].kill()
        stays_out(away, new[0])


def test_a_new_replica_needs_a_present_member_in_join(folder):
    with Grown(folder, calm=False) as cluster:
        cluster.start().wait_ready()
        first, _, gone = cluster
        new = cluster.another(4, [gone])
        remove_member(first, gone.id)
        assert gone.wait_exit(clusters.LONG_WAIT_S) == 4
        assert put_member(first, new).status == 200
        new.start()
        eventually("a member has tried in vain", lambda: "event=peer_stranger_closed" in new.log)
        assert new.state()["why"].endswith("waiting once for replica 3")
        assert voters(first) == [1, 2]

        new.kill()
        new.flags[-1] = f"1={first.peer_address}"
        new.start()
        eventually("it votes", lambda: voters(first) == [1, 2, 4] and new.is_ready(),
                   clusters.LONG_WAIT_S)
