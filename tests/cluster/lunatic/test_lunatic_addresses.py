"""Two lunatic nodes with the same address: either one was restarted, or both run on different
machines."""

import time

import cluster as clusters
import lunatic


def test_a_restarted_node_replaces_the_old_one(shared, folder):
    old = lunatic.Node(shared[1], lunatic.new_registration(folder)).start(shared[1], "10.0.0.1:1")
    put = {"name": "singleton", "node_id": old.id, "process_id": 1}
    assert old.ask(shared[1], "POST", "/api/registry", put).status == 201
    new = lunatic.Node(shared[2], lunatic.new_registration(folder)).start(shared[2], "10.0.0.1:1")
    began = time.monotonic()
    clusters.eventually("the old node ends", lambda: old.id not in new.nodes(shared[3]))
    assert time.monotonic() - began > 5  # one request of the node may be missing
    assert new.ask(shared[1], "GET", "/api/registry/singleton").status == 404
    # The node was only unreachable, and both nodes run now.
    assert {old.id, new.id} <= set(old.nodes(shared[1]))


def test_nodes_that_share_an_address_are_reported(cluster, folder):
    one, other = (lunatic.Node(cluster[1], lunatic.new_registration(folder)).start(cluster[1])
                  for _ in range(2))

    def warned():
        assert one.id in one.nodes(cluster[2])
        assert {one.id, other.id} <= set(other.nodes(cluster[2]))
        return any(f"event=address_shared node={one.id}" in replica.log for replica in cluster)

    clusters.eventually("the leader warns", warned)
