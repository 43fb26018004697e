"""Runs the programs of a release, and leaves their files in one directory for each scene."""

import concurrent.futures
import contextlib
import json
import pathlib
import shutil
from collections.abc import Iterator

import api
import cluster as clusters
import limits
import stored
import story
import story_locks
from recorder import Recorder, add_token

ROOT = pathlib.Path(stored.RECORDED_IN)
# 2020-01-01. All that was recorded has expired, so a test that needs the date fails immediately.
BEGINNING = 1_577_836_800
WITHOUT_SNAPSHOTS = ["--snapshot-threshold", "1000000"]


class Programs:
    def __init__(self, version: str, build: pathlib.Path) -> None:
        self.version = version
        self.daemon = build / "callsignd"
        self.command = build / "callsign"

    def is_at_least(self, version: str) -> bool:
        return stored.numbers(self.version) >= stored.numbers(version)


def give_reserved_ports(replica: clusters.Replica) -> None:
    replica.peer_port, replica.http_port = stored.recorded_ports(replica.id)


def save_record(name: str, record: dict) -> None:
    (ROOT / name / "record.json").write_text(json.dumps(record, indent=1) + "\n")


def wait_settled(cluster: clusters.Cluster) -> None:
    """Release 0.1.0 has no level to raise."""
    cluster.wait_ready()
    if "level" in cluster[1].state():
        stored.wait_upgraded(cluster)


@contextlib.contextmanager
def prepared(programs: Programs, name: str, count: int = 1,
             time: int = BEGINNING) -> Iterator[clusters.Cluster]:
    """A cluster that is not started yet. Its replicas are killed at the end."""
    with clusters.Cluster(ROOT / name, count, WITHOUT_SNAPSHOTS) as cluster:
        clock = stored.clock_at(time)
        for replica in cluster:
            give_reserved_ports(replica)
            replica.daemon, replica.wrapper = programs.daemon, clock
        for replica in cluster:
            replica.members = ",".join(f"{r.id}={r.peer_address}" for r in cluster)
        yield cluster


def start_with_tokens(cluster: clusters.Cluster, r: Recorder) -> None:
    file = cluster.folder / "tokens"
    if "operator" not in r.tokens:
        add_token(r, file, "operator", "admin")
    add_token(r, file, f"colleague-{r.first}", "admin")
    add_token(r, file, f"bound-{r.first}", "write", f"node={r.first - 1}")
    r.replica.flags += ["--tokens", str(file)]
    r.replica.access = api.Access(token=r.tokens["operator"])
    wait_settled(cluster.start())


def tell_story(r: Recorder) -> None:
    """Stores everything that the level of the cluster has."""
    story.store_names(r)
    story.store_claims(r)
    if r.level >= 6:
        story.store_lunatic(r)
        story.remove_environment(r)
    if r.level >= 9:
        story_locks.store_tickets(r)
        story_locks.change_sessions(r)
        story_locks.store_singletons(r)
    if r.level >= 11:
        story.store_values(r)
        story_locks.guard_values(r)
    if r.level >= 11 and r.tokens:
        story_locks.guard_with_bound_token(r, f"bound-{r.first}", r.first - 1)
    colleague = f"colleague-{r.first}" if r.tokens else None
    if r.level >= 16:
        story_locks.steer_singletons(r, colleague)
    if r.level >= 18:
        story_locks.store_drains(r)
    if r.level >= 19:
        story.order_writes(r)
        story_locks.guard_full_batch(r)
        story_locks.skip_turns(r)
        story_locks.store_own_drains(r, colleague)
        story_locks.nest_locks(r)
        story_locks.drain_voters(r, [member["host"] for member in r.replica.state()["members"]])
    story.store_nodes(r)


def record_log(programs: Programs) -> None:
    """The scenes `log` and `snapshot`, which have the same contents but for a tail."""
    with prepared(programs, "log") as cluster:
        r = Recorder(cluster[1])
        start_with_tokens(cluster, r)
        tell_story(r)
        save_record("log", r.finish())
        backup = r.replica.ask("GET", "/api/snapshot").body
        r.replica.kill()
        shutil.copytree(ROOT / "log", ROOT / "snapshot")
        r.replica.data_dir = ROOT / "snapshot" / "replica-1"
        add_snapshot_and_tail(cluster, r)
        save_record("snapshot", r.finish())
    record_backup(programs, backup, r)


def add_snapshot_and_tail(cluster: clusters.Cluster, r: Recorder) -> None:
    replica = r.replica
    replica.flags += ["--snapshot-threshold", "10", "--snapshot-trailing", "5"]
    wait_settled(cluster.start())
    env = story.new_environment(r)
    r.write("PUT", f"/api/registry/before?env_id={env}", story.owner())
    clusters.eventually("a snapshot", lambda: replica.metric("callsign_snapshots_taken_total") > 0)
    for name in "in", "the", "tail":
        r.write("PUT", f"/api/registry/{name}?env_id={env}", story.owner())
    r.events = None  # the history begins at the snapshot


def record_backup(programs: Programs, backup: bytes, source: Recorder) -> None:
    """The scene `backup` has the file, and what the release shows after it has restored it."""
    with prepared(programs, "backup") as cluster:
        file = cluster.folder / "backup"
        file.write_bytes(backup)
        wait_settled(cluster.start())
        r = Recorder(cluster[1])
        r.plain("PUT", "/api/snapshot", backup)
        # A backup has no modules, and no tickets for a node to list.
        r.reads = [read for read in source.reads if r.replica.ask(
            "GET", read["target"], None, read["headers"]).status == 200]
        inspected = clusters.run(programs.command, "snapshot", "inspect", file, "--json")
        save_record("backup", {**r.finish(), "inspected": json.loads(inspected.stdout)})


def record_three(programs: Programs) -> None:
    """Without tokens, so that clients are known by their addresses."""
    with prepared(programs, "three", 3) as cluster:
        for replica in cluster:
            replica.wrapper = ["env", f"CALLSIGN_HOLDER_HOST=voter-{replica.id}", *replica.wrapper]
        wait_settled(cluster.start())
        r = Recorder(cluster.leader())
        tell_story(r)
        record = r.finish()
        cluster.wait_same()
        save_record("three", record)


def record_upgraded(programs: Programs, previous: str) -> None:
    """The release continues the log of the previous one."""
    scene = stored.Scene(previous, "log", ROOT / "previous")
    scene.path.rename(ROOT / "upgraded")
    with prepared(programs, "upgraded", time=scene.record["ended"] + 1) as cluster:
        r = Recorder(cluster[1], 2000, scene.record)
        start_with_tokens(cluster, r)
        r.note_state()
        tell_story(r)
        save_record("upgraded", r.finish())


def restore_concurrently(r: Recorder, backup: bytes) -> None:
    """Restores end each other, at any of their steps. Half of them are retries of each other."""
    def restore(number: int) -> int:
        key = {"Idempotency-Key": f"restore-{number // 2}"}
        return r.replica.ask("PUT", "/api/snapshot?replace=true", backup, key).status

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        assert 200 in list(pool.map(restore, range(40)))
    r.note_state()


def record_replaced(programs: Programs) -> None:
    """A log with commands that replace all contents: restores, and the raise after a recovery."""
    with prepared(programs, "replaced") as cluster:
        r = Recorder(cluster[1])
        start_with_tokens(cluster, r)
        story.store_names(r)
        story.store_claims(r)
        if r.level >= 9:
            story_locks.store_singletons(r)
        if r.level >= 11:
            story.store_values(r)
        backup = r.replica.ask("GET", "/api/snapshot").body
        # KEYED_RESTORES: which command is refused, and whether keys and claims stay.
        r.refused("PUT", "/api/snapshot", backup)
        r.write("PUT", "/api/snapshot?replace=true", backup)
        restore_concurrently(r, backup)
        r.keyed.clear()
        r.replica.kill()
        done = clusters.run(*r.replica.wrapper, programs.daemon, "recover",
                            *r.replica.command()[len(r.replica.wrapper) + 1:])
        assert done.returncode == 0, done.stderr
        wait_settled(cluster.start())  # RAISED_VALUES
        story.store_nodes(r)
        save_record("replaced", r.finish())


def record_stepped(programs: Programs) -> None:
    """REPORTS: the clock steps back between two results of a singleton."""
    with prepared(programs, "stepped", time=BEGINNING + 3600) as cluster:
        wait_settled(cluster.start())
        r = Recorder(cluster[1])
        job = story_locks.new_singleton(r, r.new_id(), "job")
        for name in "released", "restored":
            job.acquire(name)
            job.release(name, story_locks.SUCCESS)
            job.acquire(name)
        r.replica.wrapper = stored.clock_at(BEGINNING)
        r.replica.restart()
        wait_settled(cluster)
        job.release("released", story_locks.FAILURE)
        r.plain("PUT", "/api/snapshot?replace=true", r.replica.ask("GET", "/api/snapshot").body)
        save_record("stepped", {"steps": r.steps})


def record_limits(programs: Programs) -> None:
    """The scene `limits` has one directory for each limit."""
    fillers = {"0.1.0": [limits.fill_keys, limits.fill_claims], "0.4.0": [limits.fill_tickets],
               "0.5.0": [limits.fill_leases]}.get(programs.version, [])
    quotas = {}
    if programs.is_at_least("0.4.0"):
        quotas[limits.fill_names] = ["--names-max-mib", "1"]
    if programs.is_at_least("0.5.0"):
        quotas[limits.fill_values] = ["--values-max-mib", "1"]
    for fill in *fillers, *quotas:
        name = f"limits/{fill.__name__.removeprefix('fill_')}"
        with prepared(programs, name) as cluster:
            r = Recorder(cluster[1])
            r.replica.flags += quotas.get(fill, [])
            start_with_tokens(cluster, r)
            fill(r)
            save_record(name, {"steps": r.steps})


def record_literal(programs: Programs) -> None:
    """Release 0.1.0 read quotes and comments in a configuration file as part of the value."""
    with prepared(programs, "literal") as cluster:
        replica, file = cluster[1], cluster.folder / "callsignd.conf"
        file.write_text(f"data-dir = {cluster.folder}/one   # the big disk\n"
                        'cluster-name = "prod"\n'
                        f"peer = {replica.peer_address}\n"
                        f"http = {api.HOST}:{replica.http_port}\n")
        replica.command = lambda: [*replica.wrapper, programs.daemon, "--config", file]
        wait_settled(cluster.start())
        r = Recorder(replica)
        story.store_names(r)
        save_record("literal", r.finish())
