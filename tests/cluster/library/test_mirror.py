"""The guarantees of libcallsign's mirrors hold while replicas are killed and paused."""

import json
import os
import subprocess
import time

import cluster as clusters
from helpers.c_programs import needs_check, urls

MIRRORED = clusters.BUILD / "tests" / "client" / "mirrored"
SECONDS = int(os.environ.get("CALLSIGN_MIRROR_SECONDS", "12"))
PAUSE_S = 1.5  # longer than an election, and than the maximum age in the look-ups


def disturb(cluster, process):
    """Until the process ends: kills the leader, and pauses another replica, in turn. A paused
    replica keeps its event streams open."""
    turn = 0
    while process.poll() is None:
        replica = cluster.leader() if turn % 2 == 0 else cluster[1 + turn // 2 % 3]
        if turn % 2 == 0:
            replica.kill()
        else:
            replica.pause()
        time.sleep(PAUSE_S)
        if turn % 2 == 0:
            replica.start()
        else:
            replica.resume()
        cluster.wait_ready()
        turn += 1
    return turn


@needs_check
def test_keeps_its_promises_while_replicas_die(cluster):
    with subprocess.Popen([str(MIRRORED), str(SECONDS), *urls(cluster)], text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        turns = disturb(cluster, process)
        out, errors = process.communicate(timeout=clusters.LONG_WAIT_S)
    print(f"{turns} disturbances: {out}")
    assert process.returncode == 0, errors + out
    shown = json.loads(out)
    assert turns >= 2 and shown["done"] > 100 and shown["from_memory"] > 100
