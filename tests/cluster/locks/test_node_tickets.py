"""The summary of a node's tickets, and if_unlocked (docs/api/locks.md, docs/api/nodes.md)."""


import api
from helpers.locks import TTL_MS, Node, entry, queue


def delete_unlocked(node: Node) -> api.Answer:
    return node.ask("DELETE", f"/api/nodes/{node.id}?if_unlocked=true")


def test_the_last_page_sums_up_all_tickets(shared, name: str) -> None:
    node = Node(shared.followers()[0])
    assert node.tickets().json()["summary"] == {"held": 0, "waiting": 0, "lost": 0, "tokens": 0}
    names = [f"{name}-{i}".ljust(1000, "x") for i in range(40)]
    node.change(acquire=[{"name": each, "process_id": 1} for each in names])
    page = node.tickets().json()
    assert page["more"] and "summary" not in page
    page = node.tickets(f"?after={page['after']}").json()
    assert page["summary"] == node.proof()

    entry(node.replica, names[0], "DELETE")
    node.release(names[1])
    node.acquire(names[2], 2)
    for states in ["lost", "waiting"], []:
        page = node.tickets(f"?after={page['after']}&wait=1").json()
        assert [ticket["state"] for ticket in page["locks"]] == states
        assert page["summary"] == node.proof()
        assert page["summary"]["held"] == 38
    node.delete()


def test_each_kind_of_ticket_keeps_the_lease(shared, name: str) -> None:
    holder, waiter = (Node(replica) for replica in shared.followers())
    for node in holder, waiter:
        node.acquire(name)
        assert delete_unlocked(node).code == "locks_held"
    entry(holder.replica, name, "DELETE")
    assert delete_unlocked(holder).status == 409
    assert queue(shared[1], name) == [(holder.id, "lost"), (waiter.id, "waiting")]
    holder.release(name)
    entry(holder.replica, f"{name}-plain", "PUT", {"node_id": holder.id, "process_id": 1})
    assert delete_unlocked(holder).json()["removed"] == 1
    waiter.delete("?if_unlocked=false")


def test_if_unlocked_ends_no_expiring_lock(shared, name: str) -> None:
    node = Node(shared[1])
    node.acquire(name)
    node.lease(TTL_MS, "?incarnation=new")
    for _ in range(2):
        assert delete_unlocked(node).status == 200
        assert queue(shared[1], name) == [(node.id, "expiring")]
    node.delete()
    assert queue(shared[1], name) == []
