"""The metrics page: each part of the work has its own metrics, and they change with it."""

import pathlib
import re
import shutil

import pytest
import yaml

import api
import cluster as clusters
import lunatic
import replica_alerts
from helpers.monitoring import (
    ALERTS,
    RULES,
    blocks,
    names_exposed,
    names_in,
    needs,
    read_all_metrics,
)
from helpers.upgrades import wait_switched
from members import Grown, join, put_member, remove_member

pytestmark = pytest.mark.manual

# The metrics for finding the cause of a slow request, in the order of its way.
PARTS = {
    "request": ["callsign_http_requests_total", "callsign_http_request_duration_seconds_count"],
    "queue": ["callsign_http_requests_waiting", "callsign_requests_waiting",
              "callsign_refused_overloaded_total", "callsign_peer_frames_dropped_total"],
    "commit": ["callsign_commit_duration_seconds_count", "callsign_entries_proposed_total"],
    "fsync": ["callsign_storage_write_duration_seconds_count"],
    "apply": ["callsign_apply_duration_seconds_count", "callsign_commands_applied_total"],
    "snapshot": ["callsign_snapshot_duration_seconds_count", "callsign_snapshots_taken_total",
                 "callsign_snapshots_restored_total", "callsign_snapshot_bytes",
                 "callsign_snapshot_index"],
    "election": ["callsign_elections_total", "callsign_leader_changes_total",
                 "callsign_has_leader", "callsign_is_leader", "callsign_term"],
    "lease": ["callsign_leases_renewed_total", "callsign_leases_expired_total",
              "callsign_nodes_up"],
    "watch": ["callsign_watches", "callsign_watch_events_total", "callsign_watch_drops_total"],
}


@pytest.mark.parametrize("part", PARTS)
def test_each_part_of_the_work_has_its_metrics(shared, part):
    with shared[1].api() as a:
        page = a.request("GET", "/metrics").body.decode()
    for name in PARTS[part]:
        assert f"\n{name} " in page or f"\n{name}{{" in page, name


@pytest.mark.smoke
def test_they_move_with_the_work(folder):
    """Log entries and a snapshot are counted and timed. After a restart, the index of the snapshot
    is known."""
    replica = clusters.Replica(folder, 1, ["--snapshot-threshold", "50"])
    replica.start()
    replica.wait_ready()
    with replica.api() as a:
        assert a.metric("callsign_snapshot_index") == 0
        before = {name: a.metric(name) for name in (
            "callsign_apply_duration_seconds_count", "callsign_commit_duration_seconds_count",
            "callsign_storage_write_duration_seconds_count")}
        for i in range(100):
            assert a.put(f"n{i}", 1, 1).status == 201
        for name, value in before.items():
            assert a.metric(name) >= value + 100, name
        clusters.eventually("a snapshot is on the disk",
                            lambda: a.metric("callsign_snapshot_index") >= 50)
        clusters.eventually("it was timed", lambda: a.metric(
            "callsign_snapshot_duration_seconds_count") == a.metric(
                "callsign_snapshots_taken_total") >= 1)
        assert a.metric("callsign_snapshot_duration_seconds_sum") > 0
        assert a.metric("callsign_snapshot_index") <= a.metric("callsign_applied_index")
    replica.flags = []  # a snapshot may have been due when the replica was killed
    replica.restart()
    replica.wait_ready()
    with replica.api() as a:
        assert a.metric("callsign_snapshot_index") >= 50
        assert a.metric("callsign_snapshots_taken_total") == 0
    assert replica.terminate() == 0


def timed(replica):
    """Returns how many reads and writes the latency histogram has."""
    page = replica.ask("GET", "/metrics").body.decode()
    return sum(map(int, re.findall(r'duration_seconds_count\{kind="(?:read|write)"\} (\d+)', page)))


@pytest.mark.parametrize("method, target, body", [
    ("GET", "/api/registry/waited?", None),
    ("POST", "/api/claims?", {"name": "waited", "node_id": 1, "ttl_ms": 1000}),
    ("POST", "/api/locks?", {"node_id": 2, "acquire": [{"name": "waited", "process_id": 1}]}),
    ("GET", "/api/nodes/2/locks?", None)])
def test_a_request_that_asks_to_wait_is_not_timed(shared, method, target, body):
    with shared[1].api() as a:
        assert a.put("waited", 1, 1).status in (200, 201)
        assert a.request("PUT", "/api/nodes/2", {"ttl_ms": 600000}).status == 200
        before = timed(shared[1])
        assert a.request(method, target + "wait=1", body).status in (200, 409)
        assert timed(shared[1]) == before
        assert a.request(method, target + "wait=0", body).status in (200, 409)
        assert timed(shared[1]) == before + 1


def test_a_list_that_is_held_back_is_not_timed(shared, folder):
    node = lunatic.Node(shared[1], lunatic.new_registration(folder))
    node.start(shared[1], "127.0.0.1:21031")

    headers = "".join(f"{name}: {value}\r\n" for name, value in node.headers.items())
    poll = f"GET /nodes HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n".encode()

    def count_timed(polls):
        """Sends them all at once, so that their rate does not depend on the speed of the test."""
        before = timed(shared[1])
        for answer in api.pipeline(shared[1].http_port, [poll] * polls):
            assert answer.status == 200, answer
            assert node.id in [entry["id"] for entry in answer.json()["nodes"]]
        return timed(shared[1]) - before

    assert count_timed(1) == 1
    clusters.eventually("rapid polls are held back", lambda: count_timed(22) < 22)
    node.stop(shared[1])


def test_locks_are_counted_and_hand_overs_timed(new_cluster):
    one = new_cluster(1).start().wait_ready()
    wait_switched(one)
    only = one[1]

    def change(node, verb):
        body = {"node_id": node, verb: [{"name": "counted", "process_id": 1}]}
        assert only.ask("POST", "/api/locks", body).status == 200

    def expect(*values):
        names = ["locks_held", "locks_waiting", "locks_blocking", "locks_granted_total",
                 "locks_lost_total", "lock_handover_duration_seconds_count"]
        with only.api() as a:
            assert tuple(a.metric(f"callsign_{name}") for name in names) == values

    for node in 1, 2, 3:
        assert only.ask("PUT", f"/api/nodes/{node}", {"ttl_ms": 600000}).status == 200
        change(node, "acquire")
    expect(1, 2, 0, 1, 0, 0)
    change(1, "release")
    expect(1, 1, 0, 2, 0, 1)
    assert only.ask("DELETE", "/api/registry/counted").status == 200
    expect(0, 1, 1, 2, 1, 1)
    change(2, "release")
    expect(1, 0, 0, 3, 1, 2)


def test_voters_count_from_their_promotion_until_their_removal(tmp_path):
    def expect(replica, voters, is_voter):
        clusters.eventually(f"{voters} voters", lambda: replica.metric("callsign_voters") == voters)
        assert replica.metric("callsign_is_voter") == is_voter

    with Grown(tmp_path) as cluster:
        cluster.start().wait_ready().wait_healthy()
        leader = cluster.leader()
        fourth = cluster.another(4, list(cluster))
        assert put_member(leader, fourth).status == 200
        expect(leader, 3, 1)
        join(cluster, fourth, leader)
        expect(fourth, 4, 1)
        fourth.kill()
        expect(leader, 4, 1)
        remove_member(leader, 4)
        expect(leader, 3, 1)

        stranger = cluster.another(5, [leader])
        stranger.start()
        clusters.eventually("it serves", stranger.state)
        expect(stranger, 0, 0)


def test_the_documents_list_the_metrics_as_they_are(shared):
    with shared[1].api() as a:
        page = a.request("GET", "/metrics").body.decode()
    served = set(re.findall(r"^# TYPE (\S+) ", page, re.M))
    index = (clusters.TOP / "docs/internals/metrics.md").read_text(encoding="utf-8")
    listed = set(re.findall(r"`((?:callsign|process)_[a-z_]+)`", index))
    assert served == listed


def test_the_documents_list_the_events_of_the_log():
    """The page has each event name that the sources pass to log_event()."""
    told = set()
    called = re.compile(r"\blog_event\(([^\"]*\"[a-z_]+\"[^\"]*(?:\"[a-z_]+\",)?)")
    folders = "base", "src", "http", "web"
    for path in [p for folder in folders for p in (clusters.TOP / folder).rglob("*.c")]:
        text = path.read_text(encoding="utf-8")
        told.update(re.findall(r"\"([a-z_]+)\"", " ".join(called.findall(text))))
        told.update(re.findall(r"\bcomplain\(\w+, \"([a-z_]+)\"", text))
        told.update(re.findall(r"\[CATCHUP_\w+\] = \{\"\w+\", \"([a-z_]+)\"", text))
    page = (clusters.TOP / "docs/operations/log-events.md").read_text(encoding="utf-8")
    listed = set(re.findall(r"`([a-z_]+)`", " ".join(
        line.split("|")[1] for line in page.splitlines() if line.startswith("|"))))
    assert len(told) > 30
    assert told == listed


MONITORING = (clusters.TOP / "docs/operations/monitoring.md").read_text(encoding="utf-8")


def actions(path: pathlib.Path) -> dict[str, str]:
    """Returns the annotation `action` of each alert in a file of rules."""
    groups = yaml.safe_load(path.read_text(encoding="utf-8"))["groups"]
    return {rule["alert"]: rule["annotations"]["action"]
            for group in groups for rule in group["rules"]}


def test_each_alert_of_the_replicas_says_what_to_do() -> None:
    sections = dict(re.findall(r"^### (\w+)\n(.*?)(?=^#|\Z)", ALERTS, re.M | re.S))
    assert set(sections) == set(actions(RULES))
    for name, action in actions(RULES).items():
        assert re.search(r"\.\n\n\*\*What to do:\*\* \S", sections[name]), name
        assert action.endswith(f". See docs/operations/alerts.md#{name.lower()}"), name


def test_each_other_alert_has_an_action_on_the_page_of_the_gateway() -> None:
    assert "(../consul/operations.md#respond-to-alerts)" in ALERTS
    page = (clusters.TOP / "docs/consul/operations.md").read_text(encoding="utf-8")
    others = set(RULES.parent.glob("*.rules.yaml")) - {RULES}
    assert others
    for path in others:
        for name, action in actions(path).items():
            assert action, name
            assert re.search(rf"^\| `{name}` \| .+ \| \S.* \|$", page, re.M), name


def test_lost_replicas_raise_the_right_alerts(folder: pathlib.Path) -> None:
    rules = {job: RULES.read_text().replace('job="callsign"', f'job="{job}"')
             for job in ("callsign", "other")}
    replica_alerts.check(needs("promtool"), folder, rules)


def test_the_examples_show_what_a_replica_serves(shared: clusters.Cluster) -> None:
    with shared[1].api() as a:
        page = read_all_metrics(a)
    served = names_exposed(page) | set(re.findall(r"^# TYPE (\S+) ", page, re.M))
    assert names_in(MONITORING + ALERTS) - served == set()
    [example] = blocks("console", MONITORING)
    command, output = example.removeprefix("$ ").split("\n", 1)
    command = command.replace("127.0.0.1:8101", f"{api.HOST}:{shared[1].http_port}")
    clusters.eventually("the output of the example",
                        lambda: clusters.run("sh", "-c", command).stdout == output)


def test_promtool_accepts_the_configuration_and_the_queries(folder: pathlib.Path) -> None:
    configuration = "".join(blocks("yaml", ALERTS))
    (folder / "prometheus.yml").write_text(configuration)
    (folder / "prometheus.token").touch()
    shutil.copy(RULES, folder)
    queries = [{"record": f"query{number}", "expr": query}
               for number, query in enumerate(blocks("promql", MONITORING))]
    assert queries
    (folder / "queries.yml").write_text(yaml.dump({"groups": [{"name": "a", "rules": queries}]}))
    for arguments in (("config", "prometheus.yml"), ("rules", "queries.yml")):
        checked = clusters.run(needs("promtool"), "check", *arguments, cwd=folder)
        assert checked.returncode == 0, checked.stdout + checked.stderr
