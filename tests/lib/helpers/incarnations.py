"""Begins incarnations of nodes."""

import uuid

import cluster as clusters


def begin(replica, node_id, key=None, ttl_ms=60000, **more):
    """Begins a new incarnation and returns the answer. A new cluster supports this only after a
    moment."""
    headers = {"Idempotency-Key": key or str(uuid.uuid4())}

    def asked():
        answer = replica.ask("PUT", f"/api/nodes/{node_id}?incarnation=new",
                             {"ttl_ms": ttl_ms, **more}, headers)
        return answer if answer.status != 503 else None
    answer = clusters.eventually("an incarnation", asked)
    assert answer.status == 200, answer
    return answer


def put(replica, name, node_id, incarnation, process_id=1):
    return replica.ask("PUT", f"/api/registry/{name}?incarnation={incarnation}",
                       {"node_id": node_id, "process_id": process_id})
