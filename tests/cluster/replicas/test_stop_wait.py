"""With --stop-wait-s, a voter does not stop while another one is missing."""

import shutil
import signal
from collections.abc import Callable

import pytest

from cluster import Cluster, Replica, eventually


@pytest.fixture
def three(new_cluster: Callable[..., Cluster]) -> Cluster:
    return new_cluster(flags=["--stop-wait-s", "600"]).start().wait_ready()


def check_waits(replica: Replica, missing: Replica) -> None:
    replica.signal(signal.SIGTERM)
    eventually("it waits", lambda: "event=stop_waits" in replica.log)
    with replica.api() as a:
        assert a.put(f"without-{missing.id}", 1, 1).status == 201


def test_it_serves_until_a_voter_with_a_lost_disk_votes_again(three: Cluster) -> None:
    missing, stopping = three.followers()
    missing.kill()
    shutil.rmtree(missing.data_dir)
    check_waits(stopping, missing)
    missing.start()
    assert stopping.wait_exit() == 0
    with missing.api() as a:
        assert a.put("afterwards", 1, 1).status == 201


def test_two_voters_stop_one_after_the_other(three: Cluster) -> None:
    both = three.followers()
    for replica in both:
        replica.signal(signal.SIGTERM)
    first, = eventually("one has stopped", lambda: [r for r in both if not r.running])
    second, = (r for r in both if r is not first)
    with second.api() as a:
        assert a.put("meanwhile", 1, 1).status == 201
    first.start()
    assert second.wait_exit() == 0


def test_all_voters_can_be_stopped(three: Cluster) -> None:
    leader = three.leader()
    first, second = three.followers()
    assert first.terminate() == 0
    check_waits(second, first)
    assert leader.terminate() == 0
    assert second.wait_exit() == 0


def test_no_wait_after_a_second_signal_or_without_a_quorum(three: Cluster) -> None:
    leader = three.leader()
    missing, stopping = three.followers()
    missing.kill()
    check_waits(stopping, missing)
    assert stopping.terminate() == 0
    assert leader.terminate() == 0


def test_one_of_five_waits_too_but_only_for_the_given_time(
        new_cluster: Callable[..., Cluster]) -> None:
    five = new_cluster(5, flags=["--stop-wait-s", "1"]).start().wait_ready()
    missing, stopping, *_ = five.followers()
    missing.kill()
    assert stopping.terminate() == 0
    assert "event=stop_wait_expired" in stopping.log
