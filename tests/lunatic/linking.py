"""Links between processes on lunatic nodes."""

import concurrent.futures

# What each waiting command returns when it is told that its process has failed. Unless the
# node of that process is lost, "call" first waits for the length of its own node's lease.
TOLD = {"link": "died", "trap": "done", "watch": "done", "call": "died"}


def begin_waits(node, name, verbs=TOLD):
    """Starts the commands, and returns their futures when all of them wait."""
    pool = concurrent.futures.ThreadPoolExecutor(len(verbs))
    before = {verb: len(node.printed(f"{verb} waits")) for verb in verbs}
    waits = {verb: pool.submit(node, f"{verb} {name}") for verb in verbs}
    pool.shutdown(wait=False)
    for verb in verbs:
        node.wait_for(f"{verb} waits", before[verb] + 1)
    return waits


def results(waits):
    # Shorter than the time after which lunatic itself gives up on a node.
    return {verb: future.result(20) for verb, future in waits.items()}
