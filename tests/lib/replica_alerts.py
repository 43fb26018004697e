"""Which alerts fire when replicas fail or vanish, in a Prometheus that watches two clusters."""

from pathlib import Path
from typing import Any

import yaml

import cluster as clusters

Target = dict[str, int]

MISSING = "CallsignReplicasMissing"
REPLICA_DOWN = "CallsignReplicaDown"
NO_LEADER = "CallsignNoLeader"
CANNOT_COMMIT = "CallsignCannotCommit"
WITHOUT_LEADER = "CallsignReplicaWithoutLeader"

DOWN = {"up": 0}


def old(links: int, **gauges: int) -> Target:
    """A replica of 0.8.0."""
    values = {"peers_connected": links, "has_leader": 1, "is_leader": 0} | gauges
    return {"up": 1} | {f"callsign_{name}": value for name, value in values.items()}


def follower(links: int, **gauges: int) -> Target:
    return old(links, **({"voters": 3, "is_voter": 1} | gauges))


def leader(links: int, **gauges: int) -> Target:
    return follower(links, is_leader=1, **gauges)


FIVE = [leader(4, voters=5), *[follower(4, voters=5)] * 4]
THREE = [leader(2), follower(2), follower(2)]

# The targets before and after a change, and all alerts that fire afterwards.
CHANGES = {
    "one vanishes": (THREE, [leader(1), follower(1)], [MISSING]),
    "two vanish": (THREE, [follower(0, has_leader=0)], [MISSING, NO_LEADER]),
    "all vanish": (THREE, [], [MISSING]),
    "none ever starts": ([], [], [MISSING]),
    "one is down": (THREE, [leader(1), follower(1), DOWN], [REPLICA_DOWN]),
    "all are down": (THREE, [DOWN] * 3, [REPLICA_DOWN] * 3),
    "one is down, and another vanishes": (
        FIVE, [leader(2, voters=5), *[follower(2, voters=5)] * 2, DOWN], [MISSING, REPLICA_DOWN]),
    "the leader cannot commit": (
        [leader(2, cannot_commit=0), old(2), old(2)],
        [leader(2, cannot_commit=1), old(2), old(2)], [CANNOT_COMMIT]),
    "0.8.0 works": ([old(2)] * 3, [old(2)] * 3, []),
    "two of 0.8.0 vanish": ([old(2)] * 3, [old(0, has_leader=0)], [NO_LEADER]),
    "all of 0.8.0 vanish": ([old(2)] * 3, [], [MISSING]),
    "an upgrade begins": ([old(2)] * 3, [old(2, is_leader=1), old(2), follower(2)], []),
    "one vanishes in an upgrade": ([old(2)] * 3, [old(1, is_leader=1), follower(1)], [MISSING]),
    "a non-voter vanishes": ([*THREE, follower(3, is_voter=0)], THREE, []),
    "a non-voter is no substitute": (THREE, [*THREE[:2], follower(2, is_voter=0)], [MISSING]),
    "only a non-voter is left": (
        THREE, [follower(0, is_voter=0, has_leader=0)], [MISSING, NO_LEADER]),
    "a scale-down": (FIVE, THREE, []),
    "a removed member is still a target": (FIVE, [*THREE, DOWN], [REPLICA_DOWN]),
    "a follower has missed a removal": (
        FIVE, [*THREE[:2], follower(2, voters=5, has_leader=0)], [WITHOUT_LEADER]),
}


def series_of(job: str, before: list[Target], after: list[Target]) -> list[dict[str, str]]:
    """The change happens after one minute. Prometheus marks a series that ends as stale."""
    def samples(targets: list[Target]) -> dict[str, int]:
        return {f'{name}{{job="{job}", instance="callsign-{number}"}}': value
                for number, target in enumerate(targets) for name, value in target.items()}

    first = samples(before)
    later = samples(after)
    return [{"series": name,
             "values": f"{first.get(name, '_')}" + f" {later.get(name, 'stale')}" * 4}
            for name in first | later]


def describe_test(name: str, job: str, healthy_job: str) -> dict[str, Any]:
    before, after, alerts = CHANGES[name]
    expected = [{"labels": f'{{job="{job}", alertname="{alert}"}}', "value": alerts.count(alert)}
                for alert in set(alerts)]
    query = 'count by (job, alertname) (ALERTS{alertstate="firing"})'
    return {"name": name, "interval": "1m",
            "input_series": series_of(job, before, after) + series_of(healthy_job, FIVE, FIVE),
            "promql_expr_test": [{"expr": query, "eval_time": "4m", "exp_samples": expected}]}


def check(promtool: str, folder: Path, rules: dict[str, str]) -> None:
    """`rules` has the text of the rules for each of two jobs. The second cluster stays healthy."""
    files = ["first.yaml", "second.yaml"]
    for file, text in zip(files, rules.values(), strict=True):
        (folder / file).write_text(text)
    tests = [describe_test(name, *rules) for name in CHANGES]
    (folder / "test.yaml").write_text(yaml.safe_dump({"rule_files": files, "tests": tests}))
    done = clusters.run(promtool, "test", "rules", "test.yaml", cwd=folder,
                        timeout=5 * clusters.LONG_WAIT_S)
    assert done.returncode == 0, done.stdout + done.stderr
