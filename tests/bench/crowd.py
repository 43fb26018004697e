"""Whether one tenant's load disturbs another tenant: ./bench crowd."""

import argparse
import contextlib
import dataclasses
import json
import os
import pathlib
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from typing import Any, NamedTuple

import processor
import report
import systems

import api  # in tests/lib, which systems adds to the path
import certs

BATCH_PUTS = 128  # in each request of crowdload's `fill`
CROWD_ENV, OWN_ENV = 7, 8
OWN_FROM = "127.0.8.1"

CROWD_NICE = 10  # the crowd runs below the replicas and the measured clients
# Backups go to another machine. Written to the disk of the replicas, they delay its log.
BACKUPS = pathlib.Path("/dev/shm")

PROBE_PERIOD_MS = 10
PROBES_AT_ONCE = 16  # a slow answer does not delay the next request
CONNECT_S = 1  # for the measured clients, before 4000 connections of the crowd do
LONGEST = 4  # times the requested duration: then the run ends, complete or not
CALM_S = 120  # for the replicas to answer again after it

LATENCY_MAX_MS = 50
OTHERS_MAX_PERCENT = 5  # of the processors; beyond, a failure may not be the replicas'

# Seconds between backups, and between the other tenant's keyed writes and claims.
BACKUP_S, REPEAT_S = 5, 1

# What docs/operations (Overload, Options) lets a replica take besides its names: bodies and
# answers, 50 KiB for each connection of the loads, the log in memory.
MEMORY_MAX_MB = 128 + 4096 * 50 / 1024 + 128


class Load(NamedTuple):
    """What crowdload does, and after how many answers it has done enough; 0: it has no end."""

    connections: int
    period_ms: int
    wanted: int


class Crowd(NamedTuple):
    names: int
    seconds: int
    loads: dict[str, Load]


# The rates are such that replicas which treat each request as cheaply as quiet ones do leave a
# third of two cores idle. They use fewer than 4096 connections.
FULL = Crowd(320000, 30, {
    "scan": Load(2000, 4000, 0),
    "list": Load(2000, 4000, 0),
    "wide": Load(4, 1000, 0),
    "keyed": Load(32, 8, 110000),  # a cluster keeps 100,000 keys
    "claim": Load(24, 9, 70000),  # a cluster has room for 65,536 claims
    "watch": Load(200, 1000, 0),
})

# Shows that all of this works, and not what a cluster stands.
QUICK = Crowd(12800, 3, {
    "scan": Load(50, 1000, 0),
    "list": Load(50, 1000, 0),
    "wide": Load(1, 1000, 0),
    "keyed": Load(8, 10, 500),
    "claim": Load(8, 10, 500),
    "watch": Load(10, 1000, 0),
})

# These go through a follower, so that the crowd's lists do not delay them on their way.
FORWARDED = ("keyed", "claim")


@dataclasses.dataclass
class Outcome:
    """What a run showed. The values of quiet, probes and crowd are crowdload's results."""

    quiet: dict[str, dict[str, Any]]
    probes: dict[str, dict[str, Any]]
    crowd: dict[str, dict[str, Any]]
    wanted: dict[str, int]
    processors: processor.Shares
    elections: int
    terms: list[int]
    terms_after: list[int]
    memory_mb: list[float]  # the most of each replica
    memory_max_mb: float
    backups: list[str]  # "" for one that succeeded, else its error
    keyed: list[str]  # the same of a keyed write that was repeated
    claims: list[str]


class Bound(NamedTuple):
    """One line of the verdict."""

    what: str
    measured: str
    limit: str
    kept: bool


def latency_bound(o: Outcome, probe: str) -> Bound:
    p99_ms = o.probes[probe]["p99_ms"]
    return Bound(f"p99 of a {probe}", f"{report.figure(p99_ms)} ms", f"{LATENCY_MAX_MS} ms",
                 p99_ms <= LATENCY_MAX_MS)


def answers_bound(what: str, answers: list[str]) -> Bound:
    wrong = [answer for answer in answers if answer]
    return Bound(what, f"{len(wrong)} of {len(answers)} failed"
                 + (f", the last with: {wrong[-1]}" if wrong else ""), "0 failed", not wrong)


def judge(o: Outcome) -> list[Bound]:
    term, term_after = max(o.terms), max(o.terms_after)
    return [
        latency_bound(o, "write"),
        latency_bound(o, "read"),
        Bound("elections", f"{o.elections} (term {term}, then {term_after})", "0",
              o.elections == 0 and term_after == term),
        *(Bound(f"memory of replica {i}", f"{mb:.0f} MB", f"{o.memory_max_mb:.0f} MB",
                mb <= o.memory_max_mb) for i, mb in enumerate(o.memory_mb, 1)),
        answers_bound("backups", o.backups),
        answers_bound("the other tenant's keyed write, retried", o.keyed),
        answers_bound("the other tenant's claims", o.claims),
        *(Bound(f"answers to the crowd's {work}", f"{o.crowd[work]['requests']:,}",
                f"{wanted:,} or more", o.crowd[work]["requests"] >= wanted)
          for work, wanted in o.wanted.items() if wanted > 0)]


class Generator:
    """One crowdload."""

    def __init__(self, endpoint: str, tenant: tuple[str, int, str], work: str,
                 load: Load, nice: int = 0) -> None:
        source, env_id, token = tenant
        line = ["nice", "-n", nice, systems.TOOLS / "crowdload", endpoint, source,
                env_id, work, *load]
        self.process = subprocess.Popen([str(part) for part in line], stdout=subprocess.PIPE,
                                        text=True, env={**os.environ, "CALLSIGN_TOKEN": token})

    def result(self) -> dict[str, Any]:
        output = self.process.communicate()[0]
        if self.process.returncode != 0:
            raise RuntimeError("a load generator failed")
        return json.loads(output.splitlines()[-1])

    def end(self) -> dict[str, Any]:
        self.process.terminate()
        return self.result()


class Repeated(threading.Thread):
    """Calls `once` every `period_s` and keeps what it returns: "" or an error. None is not kept:
    the replica did not say what the outcome is."""

    def __init__(self, once: Callable[[], str | None], period_s: float) -> None:
        super().__init__(daemon=True)
        self.once = once
        self.period_s = period_s
        self.results: list[str] = []
        self._ending = threading.Event()

    def run(self) -> None:
        while not self._ending.wait(self.period_s):
            self.note()

    def note(self) -> bool:
        result = self.once()
        if result is not None:
            self.results.append(result)
        return result is not None

    def end(self) -> list[str]:
        """Calls it a last time, when the crowd has had its full effect."""
        self._ending.set()
        self.join()
        systems.eventually("a replica answers after the crowd", self.note, CALM_S)
        return self.results


class OtherTenant:
    """Repeats one keyed write and claims free names; both must succeed."""

    KEPT = {"name": "kept", "node_id": 1, "process_id": 1}

    def __init__(self, port: int, token: str) -> None:
        self.port = port
        self.access = api.Access(token=token)
        self.claimed = 0
        self.first = self.ask("/api/registry", self.KEPT, {"Idempotency-Key": "kept"})
        assert self.first is not None and self.first.status == 201, self.first
        assert self.ask("/api/registry", {**self.KEPT, "name": "read"}).status == 201

    def ask(self, path: str, body: dict[str, Any],
            headers: dict[str, str] | None = None) -> api.Answer | None:
        """None where the replica does not say what the outcome is."""
        try:
            with api.Api(self.port, access=self.access) as one:
                answer = one.request("POST", f"{path}?env_id={OWN_ENV}", body, headers)
        except (api.NotSent, api.Lost):
            return None
        return None if answer.status in (503, 504) else answer

    def repeat(self) -> str | None:
        answer = self.ask("/api/registry", self.KEPT, {"Idempotency-Key": "kept"})
        if answer is None:
            return None
        same = (answer.status, answer.body) == (self.first.status, self.first.body)
        return "" if same else f"{answer.status} in place of the first outcome, {self.first.status}"

    def claim(self) -> str | None:
        self.claimed += 1
        answer = self.ask("/api/claims", {"name": f"claimed-{self.claimed}", "node_id": 1,
                                          "ttl_ms": 1000})
        if answer is None:
            return None
        return "" if answer.status == 201 else f"{answer.status} {answer.code}"


class Cluster:
    """Three replicas with the tokens of two tenants, and the clients that are measured."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder
        self.backup = (BACKUPS if BACKUPS.is_dir() else folder) / f"callsign-crowd-{os.getpid()}"
        self.tokens = {name: certs.new_token(systems.BUILD / "callsignd", folder / "tokens", *words)
                       for name, words in {
                           "operator": ("operator", "admin"),
                           "crowd": ("crowd", "write", f"env={CROWD_ENV}"),
                           "own": ("own", "write", f"env={OWN_ENV}")}.items()}
        (folder / "operator").write_text(self.tokens["operator"])
        (folder / "operator").chmod(0o600)
        self.system = systems.Callsign(folder)
        self.system.require_tokens(folder / "tokens", self.tokens["operator"])
        self.bare = systems.Bare(folder)

    def __enter__(self) -> "Cluster":
        with contextlib.ExitStack() as stack:
            stack.enter_context(self.system)
            stack.enter_context(self.bare)
            self.stack = stack.pop_all()
        self.leader = self.system.leader()
        return self

    def __exit__(self, *_: object) -> None:
        self.stack.close()
        self.backup.unlink(missing_ok=True)

    def fill(self, names: int) -> None:
        Generator(self.leader.endpoint, self.crowd(1), "fill",
                  Load(16, 0, names // BATCH_PUTS)).result()

    def crowd(self, host: int) -> tuple[str, int, str]:
        """One of the tenant's machines: a replica limits the connections of each address."""
        return f"127.0.7.{host}", CROWD_ENV, self.tokens["crowd"]

    def start_crowd(self, loads: dict[str, Load]) -> dict[str, Generator]:
        follower = self.system.follower()
        return {work: Generator((follower if work in FORWARDED else self.leader).endpoint,
                                self.crowd(host), work, load, CROWD_NICE)
                for host, (work, load) in enumerate(loads.items(), 1)}

    def start_probes(self) -> dict[str, Generator]:
        """The writer and the reader, at the replicas' priority, and for comparison a request and a
        synced write without callsign: what the machine takes for them."""
        own = OWN_FROM, OWN_ENV, self.tokens["own"]
        often = Load(PROBES_AT_ONCE, PROBES_AT_ONCE * PROBE_PERIOD_MS, 0)
        return {"write": Generator(self.leader.endpoint, own, "write", often),
                "read": Generator(self.leader.endpoint, own, "read", often),
                "machine": Generator(self.bare.members[0].endpoint, own, "read", often),
                "disk": Generator(str(self.folder / "synced"), own, "sync",
                                  Load(1, PROBE_PERIOD_MS, 0))}

    def back_up(self) -> str:
        done = subprocess.run(
            [systems.BUILD / "callsign", "snapshot", "save", self.backup, "--endpoint",
             f"http://{self.leader.endpoint}", "--token-file", self.folder / "operator"],
            capture_output=True, text=True, check=False)
        return "" if done.returncode == 0 else done.stderr.strip().splitlines()[-1]

    def processor_times(self) -> processor.Times:
        return processor.times(self.system.cpu_s() + self.bare.cpu_s())

    def metrics(self, name: str) -> list[int]:
        return [int(self.system.metric(member, name)) for member in self.system.members]


def end_all(generators: dict[str, Generator]) -> dict[str, dict[str, Any]]:
    return {work: generator.end() for work, generator in generators.items()}


def wait_for_crowd(crowd: dict[str, Generator], chosen: Crowd) -> None:
    """Until all loads that have an end reached it, within limits."""
    began = time.monotonic()
    finite = [crowd[work].process for work, load in chosen.loads.items() if load.wanted > 0]
    while time.monotonic() < began + chosen.seconds or (
            any(process.poll() is None for process in finite) and
            time.monotonic() < began + LONGEST * chosen.seconds):
        time.sleep(0.1)


def measure(cluster: Cluster, chosen: Crowd) -> Outcome:
    """Without the crowd, then with it."""
    other = OtherTenant(cluster.leader.port, cluster.tokens["own"])
    probes = cluster.start_probes()
    time.sleep(chosen.seconds / 2)
    quiet = end_all(probes)
    memory_max_mb = cluster.system.rss_mb() + MEMORY_MAX_MB
    terms, elections = cluster.metrics("callsign_term"), cluster.metrics("callsign_elections_total")
    repeated = [Repeated(cluster.back_up, BACKUP_S), Repeated(other.repeat, REPEAT_S),
                Repeated(other.claim, REPEAT_S)]

    times = cluster.processor_times()
    probes = cluster.start_probes()
    time.sleep(CONNECT_S)
    crowd = cluster.start_crowd(chosen.loads)
    for thread in repeated:
        thread.start()
    wait_for_crowd(crowd, chosen)
    measured = end_all(probes)
    done = end_all(crowd)
    shares = processor.shares(times, cluster.processor_times())
    backups, keyed, claims = (thread.end() for thread in repeated)
    systems.eventually("the replicas answer after the crowd",
                       lambda: all(map(cluster.system.is_ready, cluster.system.members)), CALM_S)
    return Outcome(
        quiet, measured, done, {work: load.wanted for work, load in chosen.loads.items()},
        shares, sum(cluster.metrics("callsign_elections_total")) - sum(elections), terms,
        cluster.metrics("callsign_term"),
        [member.memory_mb("VmHWM") for member in cluster.system.members], memory_max_mb,
        backups, keyed, claims)


def choose(options: argparse.Namespace) -> Crowd:
    """What --quick, --seconds and --loads ask for."""
    crowd = QUICK if options.quick else FULL
    works = options.loads.split(",") if options.loads else list(crowd.loads)
    return crowd._replace(seconds=options.crowd_seconds or crowd.seconds,
                          loads={work: crowd.loads[work] for work in works})


def run(options: argparse.Namespace, folder: pathlib.Path) -> None:
    page = report.Report(options.results, "crowd", "One tenant under the load of another")
    chosen = choose(options)
    with Cluster(folder) as cluster:
        cluster.fill(chosen.names)
        outcome = measure(cluster, chosen)
    bounds = judge(outcome)
    tell(page, outcome, bounds)
    if not all(bound.kept for bound in bounds):
        sys.exit(verdict(outcome, bounds))
    print(verdict(outcome, bounds))


def verdict(o: Outcome, bounds: list[Bound]) -> str:
    """The last words: whether it passed, and if not, why and what that is worth."""
    missed = [f"crowd: {b.what}: {b.measured}; the limit is {b.limit}" for b in bounds
              if not b.kept]
    if not missed:
        return "crowd: PASSED"
    others = o.processors.others
    busy = (f", while other programs had {others:.0f} % of the processors: repeat it on a quiet "
            "machine" if others > OTHERS_MAX_PERCENT else "")
    return "\n".join([*missed, f"crowd: FAILED{busy}"])


def tell(page: report.Report, o: Outcome, bounds: list[Bound]) -> None:
    rows = [[what, *(report.figure(load[which][f"{figure}_ms"]) for load in (o.quiet, o.probes)
                     for figure in ("p50", "p99", "max"))]
            for which, what in (("write", "writer"), ("read", "reader"),
                                ("machine", "a server that does nothing"),
                                ("disk", "a synced write of 4 KiB"))]
    page.say(report.table(["latency", "alone: p50 ms", "p99 ms", "max ms",
                           "with the crowd: p50 ms", "p99 ms", "max ms"], rows))
    page.say(report.table(
        ["load", "responses/s", "p50 ms", "p99 ms", "outstanding", "statuses", "lost", "its CPU s"],
        [[work, report.figure(load["requests"] / load["seconds"]), report.figure(load["p50_ms"]),
          report.figure(load["p99_ms"]), load["outstanding_max"],
          ", ".join(f"{status}: {count:,}" for status, count in load["statuses"].items()),
          load["lost"], report.figure(load["cpu_s"])] for work, load in o.crowd.items()]))
    page.say(f"Other programs had {o.processors.others:.0f} % of the CPUs meanwhile, and "
             f"{o.processors.idle:.0f} % were idle.")
    page.say(report.table(["bound", "measured", "limit", ""],
                          [[*bound[:3], "kept" if bound.kept else "MISSED"] for bound in bounds]))
    page.end(dataclasses.asdict(o))
