"""Real nodes that were given one replica, and no proxy, follow the members of their cluster."""

import contextlib
import pathlib
import time
from collections.abc import Callable

import pytest
from visits import record, revisions, visit_each_other, wait_for_poll

import api
import cluster as clusters
import command
import lunatic_node
import managed
from links import Link
from lunatic_node import Node

LEASE_S = 10
LEASE = {"CALLSIGN_LEASE_MS": str(LEASE_S * 1000)}

NewNode = Callable[..., Node]


class Nodes:
    """A node with a name, one with a lock, and one that sends only lunatic's own requests."""

    def __init__(self, new_node: NewNode, url: str, env: dict[str, str]) -> None:
        self.holder = new_node("hold", url, env | LEASE)
        self.leader = new_node("lead", url, env | LEASE)
        self.visitor = new_node("visit", url, env)
        self.all = [self.holder, self.leader, self.visitor]
        self.holder.wait_for(r"holds (.+)", timeout=clusters.LONG_WAIT_S)
        self.leader.wait_for(r"leads (.+)", timeout=clusters.LONG_WAIT_S)
        assert self.visitor.id

    def possessions(self, replica: clusters.Replica) -> list[int]:
        """The revisions of the leases, the name and the lock. A loss changes them."""
        entries = replica.ask("GET", "/api/registry").json()["entries"]
        assert {entry["node_id"] for entry in entries} == {self.holder.id, self.leader.id}
        return revisions(replica, self.all) + [entry["revision"] for entry in entries]

    def outlast_a_lease(self, replica: clusters.Replica) -> None:
        """Waits until the first leader has worked for a whole lease, and the visitor has polled."""
        end_ms = (time.time() + LEASE_S) * 1000
        wait_for_poll(replica, [self.visitor], time.monotonic() + LEASE_S)
        clusters.eventually("the leader still works",
                            lambda: int(self.leader.wait_for(r"rules until (\d+)")) > end_ms)
        assert len(self.leader.printed(r"leads (.+)")) == 1

    def stop(self, replica: clusters.Replica) -> None:
        """Each node must reach the cluster to end its lease."""
        for node in self.all:
            assert node.terminate() == 0
            assert record(replica, node).get("state") != "up"


def heartbeats(replica: clusters.Replica) -> int:
    lines = replica.ask("GET", "/metrics").body.decode().splitlines()
    start = 'callsign_http_requests_total{route="/api/nodes/{node_id}/heartbeat"'
    return sum(int(line.split()[-1]) for line in lines if line.startswith(start))


@pytest.mark.parametrize("fault", [clusters.Replica.kill, clusters.Replica.pause])
def test_nodes_outlive_their_replica(cluster: clusters.Cluster, new_node: NewNode,
                                     fault: Callable[[clusters.Replica], None]) -> None:
    given = cluster.wait_healthy().leader()
    others = cluster.followers()
    nodes = Nodes(new_node, command.url(given), {})
    before = nodes.possessions(given)

    fault(given)
    clusters.eventually("another replica leads",
                        lambda: any(other.state().get("state") == "leader" for other in others))
    survivor = cluster.leader(among=others)
    nodes.outlast_a_lease(survivor)
    assert nodes.possessions(survivor) == before
    visit_each_other([nodes.visitor, new_node("visit", command.url(survivor))])
    nodes.stop(survivor)


def test_nodes_outlive_the_replacement_of_all_replicas(folder: pathlib.Path,
                                                       new_node: NewNode) -> None:
    """With TLS and tokens. The nodes join while the cluster has one replica."""
    with managed.Managed(folder) as cluster:
        given = cluster.init()[1]
        token = cluster.output("token", "create", "nodes", "join")
        trust = {"SSL_CERT_FILE": str(cluster.ca_file)}
        origin = f"https://join:{token}@{api.HOST}"
        nodes = Nodes(new_node, f"{origin}:{given.http_port}/", trust)
        before = nodes.possessions(given)

        for old in [given, cluster.join(), cluster.join()]:
            new = cluster.join()
            cluster.lead(new)
            # A new leader begins all leases again, which looks like a poll.
            wait_for_poll(new, [nodes.visitor], time.monotonic() + 1)
            cluster.output("member", "remove", str(old.id))
            old.kill()
        nodes.outlast_a_lease(new)
        assert nodes.possessions(new) == before

        # The old node must download a module that it has not seen.
        lunatic_node.pad(folder / "visit.wasm", 1 << 20)
        visit_each_other([nodes.visitor, new_node("visit", f"{origin}:{new.http_port}/", trust)])
        nodes.stop(new)


def test_a_node_returns_to_its_replica(cluster: clusters.Cluster, new_node: NewNode) -> None:
    given, other = cluster.wait_healthy().followers()
    others = [other, cluster.leader()]
    node = new_node("hold", command.url(given), {"CALLSIGN_LEASE_MS": "4000"})
    node.wait_for(r"holds (.+)", timeout=clusters.LONG_WAIT_S)
    given.kill()
    before = sum(map(heartbeats, others))
    clusters.eventually("the node moves", lambda: sum(map(heartbeats, others)) > before)
    given.start()
    given.wait_ready()
    clusters.eventually("the node returns and stays", lambda: heartbeats(given) >= 5)


def test_a_node_behind_a_proxy_learns_nothing(cluster: clusters.Cluster, new_node: NewNode) -> None:
    replica = cluster.wait_healthy()[1]
    with contextlib.closing(Link((api.HOST, 0), (api.HOST, replica.http_port))) as link:
        node = new_node("hold", f"http://{api.HOST}:{link.port}/", {"CALLSIGN_LEASE_MS": "3000"})
        node.wait_for(r"holds (.+)", timeout=clusters.LONG_WAIT_S)
        link.cut()
        clusters.eventually("the lease expires", lambda: record(replica, node).get("state") != "up")
