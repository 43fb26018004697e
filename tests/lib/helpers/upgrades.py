"""Upgrades replicas of the last release, while clients of every kind work."""

import re

import cluster as clusters
import release
import watch
from contents import names
from helpers.claims import Claimant, claim, end
from helpers.leases import Heart, put_names
from keyed import KeyedWriter
from writers import Register, Writers

# More entries than the load writes, so that no snapshot ends the history of a watch.
WITHOUT_SNAPSHOTS = ["--snapshot-threshold", "1000000"]
_FEATURE_H = (clusters.TOP / "raft_fsm/feature.h").read_text(encoding="utf-8")
# False until this version gets a feature level that the last release lacks.
HAS_NEW_LEVEL = int(re.search(r"FEATURE_LEVEL_MAX = (\d+)", _FEATURE_H)[1]) > release.LEVEL


def upgrade(replica):
    """Upgrades a replica as docs/operations/backup-and-upgrade.md describes."""
    assert replica.terminate() == 0
    replica.daemon = clusters.DAEMON
    replica.start()
    replica.wait_ready()


def wait_switched(cluster):
    """Waits until the cluster has an identity and uses all features of its programs."""
    def switched():
        states = [r.state() for r in cluster]
        understood = {m["level"] for s in states for m in s.get("members", [{"level": None}])}
        used = {s.get("level") for s in states}
        identities = {s.get("identity") for s in states}
        return used == understood and min(used) > 1 and len(identities) == 1 and identities.pop()
    return clusters.eventually("all use the new level, and know one identity", switched)


def check_not_switched(cluster):
    """The cluster uses no feature that the release lacks."""
    for state in (r.state() for r in cluster):
        assert state["level"] <= release.LEVEL


class Load:
    """Clients of every kind, which must not notice the upgrade. A context manager."""

    def __init__(self, cluster, rng):
        self.cluster = cluster
        self.held = claim(cluster[1], "awaited", ttl_ms=600_000)
        assert self.held.status == 201
        self.hearts = [Heart(cluster, 601 + i, 3000) for i in range(3)]
        put_names(cluster[2], 602, 200)
        self.claimants = [Claimant(cluster, "awaited", 10 + i, rng) for i in range(6)]
        replicas = list(cluster)
        self.followers = [watch.Follower(replicas[i:] + replicas[:i]) for i in range(3)]
        self.keyed = [KeyedWriter(cluster) for _ in range(2)]
        self.writers = Writers(cluster, per_replica=1)
        self.register = Register(cluster)

    def __enter__(self):
        for thread in self.followers + self.keyed:
            thread.start()
        self.writers.__enter__()
        self.register.__enter__()
        return self

    def __exit__(self, *_):
        self.stop_writes()
        for follower in self.followers:
            follower.stop()
        for heart in self.hearts:
            heart.stop()

    def stop_writes(self):
        self.register.__exit__()
        self.writers.stop()
        for writer in self.keyed:
            writer.stop()

    def wait_progress(self, keyed=5):
        """Waits until every client has got more answers, through every replica."""
        repeated = [k.repeated for k in self.keyed]
        self.register.wait_progress(20)
        self.writers.wait_progress(20)
        clusters.eventually("keyed writes", lambda: all(
            k.error or k.repeated > before + keyed
            for k, before in zip(self.keyed, repeated, strict=True)))
        for writer in self.keyed:
            writer.pace.hurry()

    def check(self):
        """Stops the writes, and checks that nothing was lost, applied twice or ended."""
        self.stop_writes()
        assert self.register.violations == []
        self.writers.check(self.cluster)
        for writer in self.keyed:
            for replica in self.cluster:
                writer.check(replica)
        self._check_claims()
        self._check_watches()
        for heart in self.hearts:
            assert heart.lost == [] and heart.granted > 0

    def _check_claims(self):
        """The claim is given to one of the waiting clients, and the others get the entry."""
        assert not any(c.told or c.entry or c.error for c in self.claimants)
        assert end(self.cluster[3], self.held, "abort").status == 200
        for claimant in self.claimants:
            claimant.join(clusters.WAIT_S)
            assert claimant.error is None and claimant.entry, claimant.error
        told = [c.node_id for c in self.claimants if c.told]
        assert len(told) == 1 and {c.entry["node_id"] for c in self.claimants} == set(told)

    def _check_watches(self):
        entries = {(e["env_id"], e["name"]): watch.owner(e) for e in names(self.cluster[1], 1)}
        assert len([owner for owner in entries.values() if owner[0] == 602]) == 200
        revision = self.cluster[1].state()["revision"]
        for follower in self.followers:
            follower.wait(revision, 20)
            assert follower.copy.resets == 0 and follower.copy.changes > 0
            assert follower.copy.names == entries
