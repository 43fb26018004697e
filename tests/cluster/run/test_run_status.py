"""What callsign run tells a service manager."""

import socket
from collections.abc import Callable, Iterator

import pytest

import cluster as clusters
from cluster import Cluster
from command import DONE, callsign, url
from helpers.run_candidates import WORK, await_waiters, candidate, proxy
from helpers.run_services import Manager
from helpers.run_signals import Run, occupy


@pytest.fixture
def manager() -> Iterator[Manager]:
    with Manager() as listener:
        yield listener


def test_the_status_follows_the_holder(shared: Cluster, name: str, manager: Manager) -> None:
    endpoint = url(shared[1])
    with candidate(endpoint, name, *WORK) as first:
        first.stdout.readline()
        with candidate(endpoint, name, *WORK) as second:
            await_waiters(shared[1], name, 1)
            with Run(endpoint, name, wrapper=manager.wrapper) as run:
                for holder in first, second:
                    manager.await_status(f"Waits for the lock {name}, held by host "
                                         f"{socket.gethostname()}, pid {holder.pid}")
                    holder.terminate()
                manager.await_status(f"Holds the lock {name}")
                run.await_job()
                occupy(shared[1], name)
                manager.await_status("Stopping")
                run.end_job()
                manager.await_status(f"Waits for the lock {name}, held by node ")
                run.terminate()
                manager.await_status("Stopping")


@pytest.mark.parametrize("status", ["Holds", "Waits"])
def test_outages(new_cluster: Callable, manager: Manager, status: str) -> None:
    replica = new_cluster(1).start().wait_ready()[1]
    if status == "Waits":
        occupy(replica, "a")
    replica.kill()
    with Run(url(replica), "a", "--timeout", "1", wrapper=manager.wrapper) as run:
        for _ in range(2):
            assert str(replica.http_port) in manager.await_status("Cannot reach the cluster: ")
            replica.start()
            manager.await_status(status)
            replica.kill()
        run.terminate()
        manager.await_status("Stopping")


def test_an_attribute_stays_on_its_line(new_cluster: Callable, manager: Manager) -> None:
    replica = new_cluster(1).start().wait_ready()[1]
    for words in (["node", "up", 5, "--ttl", 600, "--attribute", "callsign.host=a\nREADY=1",
                   "--attribute", "callsign.pid=7"], ["put", "a", 5, 1]):
        assert callsign(*words, endpoints=[replica]).returncode == DONE
    with Run(url(replica), "a", wrapper=manager.wrapper):
        manager.await_status(r"Waits for the lock a, held by host a\x0AREADY=1, pid 7")


def test_the_job_keeps_the_socket(shared: Cluster, name: str, manager: Manager) -> None:
    done = clusters.run(*manager.wrapper, clusters.COMMAND, "run", name, "--endpoint",
                        url(shared[1]), "--", "printenv", "NOTIFY_SOCKET")
    assert (done.returncode, done.stdout) == (DONE, manager.address + "\n")
    manager.await_status("Stopping")


def test_no_lookup_without_a_manager(shared: Cluster, name: str) -> None:
    paths: list[str] = []
    with proxy(shared[1]) as way:
        way.drops = lambda request: paths.append(request.path)
        with Run(way.url, name, "--fixed-endpoints", wrapper=["env", "-u", "NOTIFY_SOCKET"]) as run:
            run.await_job()
    assert paths and not any(path.startswith("/api/registry") for path in paths)
