"""Fills a cluster with names."""


BATCH = 100


def names(start):
    """Returns operations of a batch with about 0.1 MiB of names."""
    return [{"op": "put", "name": f"{i:07d}" + "x" * 1000, "node_id": 1, "process_id": i}
            for i in range(start, start + BATCH)]


def fill(replica):
    """Registers names until one is refused. Returns the number of names."""
    count = 0
    with replica.api() as one:
        while (answer := one.request("POST", "/api/batch", {"ops": names(count)})).status == 200:
            count += BATCH
    assert answer.json()["reason"] == "registry_full", answer
    return count
