"""What applications do, through the clients of each system: ./bench jobs.

The programs in jobs_run.PROGRAMS do the jobs. See docs/internals/benchmarks.md.
"""

import argparse
import contextlib
import itertools
import os
import pathlib
import sys
import time
from collections.abc import Callable, Iterable
from typing import NamedTuple

import jobs_run
import jobs_systems
import report

Options = argparse.Namespace
Job = jobs_run.Job
SYSTEMS = {kind.name: kind
           for kind in (jobs_systems.Callsign, jobs_systems.Etcd, jobs_systems.ZooKeeper)}
HOLD_S = 12  # longer than a lease, which is lost unless its heartbeats get through
MODES_APART = 2  # runs form two modes if this factor separates the faster from the slower ones
BUSY_FACTOR = 3  # runs beside a busy program are longer, so that its backlog can form
WARM_UP_S = 0.3  # of each job
# A JVM runs the same jobs in longer rounds, until its rate is level.
ROUND_S = 2
ROUNDS_MAX = 15
LEVEL_CALLS_MIN = 40_000  # before that, a rate can be level only because the compiler is busy
LEVEL_GAIN_MAX = 1.05


class Language(NamedTuple):
    """One table: a client of callsign, and one of another system."""

    title: str
    other: str  # the system that callsign is compared with
    other_title: str
    labels: dict[str, str]  # by row, which is also the name of its job; "floor" runs "one-put"
    warm_up: tuple[str, ...] = ()  # the jobs that precede the first row
    columns_max: int | None = None  # of those in --through


def name_labels(workers: str) -> dict[str, str]:
    return {"put": f"puts per second, {workers}",
            "get": f"linearizable gets per second, {workers}",
            "register": "names registered by one session, per second"}


LOCK_LABELS = {
    "lock": "lock and unlock per second, alone",
    "contended": "the same, 16 programs on one name",
    "shards": "one program takes {shards:,} shards, ms",
    "takeover": "it stops, and a standby has them all, ms",
}
FLOOR_LABEL = "floor: one put after the other, ms"
GO_LABELS = {
    **name_labels("64 goroutines"),
    **LOCK_LABELS,
    "handover": "the same, if it releases each lock, ms",
    "write": "guarded writes of 1 KiB per second, 64 goroutines",
    "read": "linearizable reads of 1 KiB per second, 64 goroutines",
    "programs-put": "puts per second, 64 separate programs",
    "programs-get": "linearizable gets per second, 64 separate programs",
    "watcher": "from a write to 1 watcher, ms",
    "watchers": "from a write to the last of 100 watchers, ms",
    "list-group": "lists of 100 names per second, 4 goroutines",
    "list-names": "the same with 10,000 names",
    "list-values": "the same with 1,000 values of 1 KiB",
    "follow": "watches of 10,000 names that are synced per second, 4 goroutines",
    "busy-lists": "a checkpoint and its read beside 600 goroutines that list 1 MB, ms",
    "busy-writes": "the same beside 600 goroutines that write 16 KB, ms",
    "floor": FLOOR_LABEL,
}
PYTHON_LABELS = {
    **name_labels("16 threads"),
    "tasks-put": "asyncio: puts per second, 16 tasks",
    "tasks-get": "asyncio: linearizable gets per second, 16 tasks",
    "tasks-register": "asyncio: names registered by one session, per second",
    **LOCK_LABELS,
    "one-get": "one linearizable get after the other, ms",
    "floor": FLOOR_LABEL,
}
PYTHON_LIST_LABELS = {
    "list-group": "lists of 100 names per second",
    "list-names": "the same with 10,000 names",
    "tasks-list": "asyncio: lists of 10,000 names per second",
    "follow-group": "watches of 100 names that are synced per second; aetcd only lists them",
    "follow": "the same with watches of 10,000 names",
    "tasks-follow": "asyncio: the same with watches of 10,000 names",
}
COMMAND_LABELS = {
    "put": "`put` per second",
    "get": "`get` per second",
    "list-group": "`list` of 100 names per second",
    "list-names": "the same with 10,000 names",
    "run": "`run -- true` or `etcdctl lock` per second",
}


def small_client_labels(workers: str) -> dict[str, str]:
    return {"put": f"puts per second, {workers}",
            "get": f"linearizable gets per second, {workers}",
            "list-names": "lists of 10,000 names per second"}


LANGUAGES = {
    "go": Language("Go", "etcd", "etcd", GO_LABELS, warm_up=("put", "lock")),
    "python": Language("Python", "zookeeper", "kazoo, ZooKeeper", PYTHON_LABELS,
                       warm_up=("put", "get", "register", "lock")),
    "python-lists": Language("Python's lists", "etcd", "aetcd, etcd", PYTHON_LIST_LABELS,
                             columns_max=1),
    "command": Language("The command", "etcd", "etcdctl", COMMAND_LABELS, columns_max=1),
    "node": Language("Node.js", "etcd", "etcd3", small_client_labels("16 callers"), columns_max=1),
    "java": Language("Java", "etcd", "jetcd", small_client_labels("16 threads"), columns_max=1),
}
# The tables of each report, by its name. Each can be published without the other.
REPORTS = {"jobs": ("go", "python", "python-lists", "command"),
           "jobs --languages node,java": ("node", "java")}
# "scale" has a table of its own, for Go.
ROWS = (*dict.fromkeys(row for language in LANGUAGES.values() for row in language.labels), "scale")
ONE_BY_ONE = ("one-get", "floor")  # rates that are shown as the time of one call
DONE_ONCE = ("shards", "takeover", "handover")  # in each run, whatever its length
NOT_RATES = (*DONE_ONCE, "watcher", "watchers", *jobs_run.BUSY)
# The members that the clients know, and how the titles of their columns begin.
THROUGH = {"all": "", "leader": "leader alone: ", "follower": "follower alone: "}
DEFAULT_THROUGH = ["all", "leader"]


class Series:
    """The runs of one job on one system. It ends with its first failure."""

    def __init__(self) -> None:
        self.runs: list[jobs_run.Figures] = []
        self.failure = ""

    def add(self, options: Options, system: jobs_systems.System, job: Job) -> None:
        if self.failure:
            return
        try:
            self.runs.append(jobs_run.run(options, system, job))
        except jobs_run.Failed as error:
            self.failure = f"{system.title} failed at {job.name} ({job.language}): {error}"

    def median(self, figure: Callable[[jobs_run.Figures], float]) -> float | None:
        return None if self.failure else report.median([figure(run) for run in self.runs])

    def summary(self, figure: Callable[[jobs_run.Figures], float]) -> list[float]:
        """The median, or the range if the runs fall into two modes. Empty after a failure."""
        if self.failure:
            return []
        values = sorted(figure(run) for run in self.runs)
        if any(high > MODES_APART * low for low, high in itertools.pairwise(values)):
            return [values[0], values[-1]]
        return [report.median(values)]


BySystem = dict[str, Series]
Columns = dict[str, BySystem]  # by the keys of THROUGH


# --- Options ---------------------------------------------------------------------------------

def list_of(choices: Iterable[str]) -> Callable[[str], list[str]]:
    def parse(text: str) -> list[str]:
        if unknown := set(text.split(",")) - set(choices):
            raise argparse.ArgumentTypeError(f"'{min(unknown)}' is not one of {','.join(choices)}")
        return [choice for choice in choices if choice in text.split(",")]
    return parse


def add_options(parser: argparse.ArgumentParser, more_rows: Iterable[str],
                more_systems: Iterable[str]) -> None:
    """--rows and --systems also accept those of other modes."""
    rows = dict.fromkeys([*ROWS, *more_rows])
    names = dict.fromkeys([*SYSTEMS, *more_systems])
    group = parser.add_argument_group("options of jobs")
    for name, choices in (("--rows", rows), ("--systems", names), ("--languages", LANGUAGES)):
        group.add_argument(name, type=list_of(choices), default=list(choices),
                           help=f"some of {','.join(choices)}")
    group.add_argument("--shards", type=int, default=1000,
                       help="1000 by default; the row scale also takes ten times as many")
    group.add_argument("--through", type=list_of(THROUGH), default=DEFAULT_THROUGH,
                       help=f"the members that the clients know: some of {','.join(THROUGH)}; "
                            f"{','.join(DEFAULT_THROUGH)} by default")
    group.add_argument("--profile", action="store_true",
                       help="write CPU profiles of the Go program next to the results")


def chosen_tables(options: Options) -> dict[str, tuple[list[str], list[str]]]:
    """The systems and the rows of each language that has any."""
    tables = {}
    for language in options.languages:
        names = [n for n in options.systems if n in ("callsign", LANGUAGES[language].other)]
        rows = [row for row in LANGUAGES[language].labels if row in options.rows]
        if language == "go" and "scale" in options.rows:
            rows.append("scale")
        if names and rows:
            tables[language] = names, rows
    return tables


def chosen_reports(options: Options) -> dict[str, list[str]]:
    """The languages of each report that has any."""
    tables = chosen_tables(options)
    reports = {name: [one for one in its if one in tables] for name, its in REPORTS.items()}
    return {name: languages for name, languages in reports.items() if languages}


def is_partial(options: Options) -> bool:
    languages = {one for name in chosen_reports(options) for one in REPORTS[name]}
    omitted = {*ROWS, *SYSTEMS, *languages} - {*options.rows, *options.systems, *options.languages}
    return bool(omitted) or options.through != DEFAULT_THROUGH


# --- Measurements ----------------------------------------------------------------------------

def start(stack: contextlib.ExitStack, folder: pathlib.Path,
          names: list[str]) -> list[jobs_systems.System]:
    clusters = [stack.enter_context(SYSTEMS[name](folder)) for name in names]
    for system in clusters:
        for member in system.members:
            system.wait_ready(member)
    return clusters


def is_level(rounds: list[float]) -> bool:
    """Whether the last two of these numbers of calls have gained little on the earlier ones."""
    earlier, last = rounds[:-2], rounds[-2:]
    return (bool(earlier) and sum(rounds) >= LEVEL_CALLS_MIN
            and max(last) <= LEVEL_GAIN_MAX * max(earlier))


def warm_up(options: Options, system: jobs_systems.System, language: str) -> None:
    def calls_in_round(seconds: float) -> float:
        series = Series()
        for name in LANGUAGES[language].warm_up:
            series.add(options, system, Job(language, name, seconds, 0))
        return seconds * sum(run["rate"] for run in series.runs)

    if not system.compiles_while_running:
        calls_in_round(WARM_UP_S)
        return
    rounds: list[float] = []
    while not is_level(rounds) and len(rounds) < ROUNDS_MAX:
        rounds.append(calls_in_round(ROUND_S))
    print(f"{system.title} is {'level' if is_level(rounds) else 'NOT level'} after rounds of "
          f"{', '.join(map(report.figure, rounds))} calls", file=sys.stderr, flush=True)


def in_turn(options: Options, clusters: list[jobs_systems.System], jobs: list[Job]) -> BySystem:
    """Runs each of `jobs` on all systems, which take turns in beginning."""
    series = {system.name: Series() for system in clusters}
    began = time.monotonic()
    for number, job in enumerate(jobs):
        for system in clusters[::-1] if number % 2 else clusters:
            series[system.name].add(options, system, job._replace(number=number))
    first = jobs[0]
    print(f"{first.language}, {first.name}, {first.through}: took {time.monotonic() - began:.0f} s",
          file=sys.stderr, flush=True)
    return series


def measure_row(options: Options, clusters: list[jobs_systems.System], job: Job) -> Columns:
    return {through: in_turn(options, clusters, [job._replace(through=through)] * options.runs)
            for through in options.through[:LANGUAGES[job.language].columns_max]}


def job_of(options: Options, language: str, row: str) -> Job:
    seconds = options.seconds
    if row in DONE_ONCE:
        seconds = 0
    elif row in jobs_run.BUSY:
        seconds *= BUSY_FACTOR
    return Job(language, "one-put" if row == "floor" else row, seconds, options.shards)


def measure_rows(options: Options, folder: pathlib.Path, language: str) -> dict[str, Columns]:
    names, rows = chosen_tables(options)[language]
    jobs = {row: job_of(options, language, row) for row in rows if row != "scale"}
    if not jobs:
        return {}
    with contextlib.ExitStack() as stack:
        clusters = start(stack, folder, names)
        for system in () if options.quick else clusters:
            warm_up(options, system, language)
        return {row: measure_row(options, clusters, job) for row, job in jobs.items()}


def measure_scale(options: Options, folder: pathlib.Path) -> dict[int, BySystem]:
    """Each size gets new members, whose memory after the first run shows what the locks need. That
    run holds the larger number of locks for longer than a lease."""
    names, _ = chosen_tables(options)["go"]
    sizes = {}
    for shards, hold_s in ((options.shards, 0), (10 * options.shards, HOLD_S)):
        job = Job("go", "shards", 0, shards, options.through[0])
        first = job._replace(seconds=0 if options.quick else hold_s)
        with contextlib.ExitStack() as stack:
            clusters = start(stack, folder, names)
            sizes[shards] = in_turn(options, clusters, [first] + [job] * (options.runs - 1))
    return sizes


def sync_ms(folder: pathlib.Path) -> float:
    """The median time to write and sync 4 KiB of an existing file, next to the members' data."""
    block, times = bytes(4096), []
    with open(folder / "sync", "wb", buffering=0) as file:
        file.write(block * 200)
        os.fsync(file.fileno())
        for number in range(200):
            began = time.monotonic()
            os.pwrite(file.fileno(), block, number * len(block))
            os.fdatasync(file.fileno())
            times.append(1000 * (time.monotonic() - began))
    return report.median(times)


# --- Tables ----------------------------------------------------------------------------------

def cell(value: float | None) -> str:
    return "failed" if value is None else report.figure(value)


def compared(by_system: BySystem, figure: Callable[[jobs_run.Figures], float],
             more_is_better: bool = False) -> list[str]:
    """The cells of one figure. The ratio is above 1 if callsign, which comes first, is better."""
    summaries = [series.summary(figure) for series in by_system.values()]
    row = [" to ".join(map(report.figure, summary)) or "failed" for summary in summaries]
    if len(summaries) == 1:
        return row
    if not all(summary and all(summary) for summary in summaries):
        return [*row, ""]
    ratios = [ours / theirs if more_is_better else theirs / ours
              for ours, theirs in itertools.product(*summaries)]
    ends = sorted({min(ratios), max(ratios)})
    return [*row, " to ".join(f"{ratio:.2f}" for ratio in ends)]


def side_by_side(label: str, columns: Columns, figure: Callable[[jobs_run.Figures], float],
                 more_is_better: bool = False) -> list[str]:
    row = [label]
    for by_system in columns.values():
        row += compared(by_system, figure, more_is_better)
    return row


def job_rows(language: str, shards: int, measured: dict[str, Columns]) -> Iterable[list[str]]:
    for row, columns in measured.items():
        label = LANGUAGES[language].labels[row].format(shards=shards)
        if row in ONE_BY_ONE:
            yield side_by_side(label, columns, lambda run: 1000 / run["rate"])
        elif row in NOT_RATES:
            yield side_by_side(label, columns, lambda run: 1000 * run["seconds"])
        else:
            yield side_by_side(label, columns, lambda run: run["rate"], more_is_better=True)
        if row == "shards":
            yield side_by_side("its descriptors", columns, lambda run: run["descriptors"])
        if row in jobs_run.BUSY:
            yield side_by_side("their calls per second", columns, lambda run: run["busy_rate"],
                               more_is_better=True)


def jobs_table(language: str, shards: int, measured: dict[str, Columns]) -> str:
    head = [LANGUAGES[language].title]
    for through, by_system in next(iter(measured.values())).items():
        first, *others = (name if name == "callsign" else LANGUAGES[language].other_title
                          for name in by_system)
        head.append(THROUGH[through] + first)
        if others:
            head += [*others, "ratio"]
    return report.table(head, job_rows(language, shards, measured))


def scale_cells(series: Series) -> list[str]:
    if series.failure:
        return ["failed"] * 5
    first = series.runs[0]
    return [cell(series.median(lambda run: 1000 * run["seconds"])),
            cell(max(run["descriptors"] for run in series.runs)),
            f"{cell(first['mb'])} ({first['mb'] - first['idle_mb']:+.1f})",
            f"{cell(first['member_mb'])} ({first['member_mb'] - first['idle_member_mb']:+.1f})",
            cell(sum(run["lost"] for run in series.runs))]


def scale_table(sizes: dict[int, BySystem]) -> str:
    head = ["Go", "shards", "taken in ms", "descriptors", "client MB", "member MB", "locks lost"]
    return report.table(head, [[name, f"{shards:,}", *scale_cells(by_system[name])]
                               for name in next(iter(sizes.values()))
                               for shards, by_system in sizes.items()])


def problems(every: list[BySystem], names: Iterable[str]) -> list[str]:
    found = []
    for series, name in ((by[name], name) for by in every for name in names if name in by):
        if series.failure:
            found.append(series.failure)
        if lost := sum(run.get("lost", 0) for run in series.runs):
            found.append(f"{name} lost {lost:.0f} locks")
        if failed := sum(run.get("failed", 0) for run in series.runs if "busy_rate" in run):
            found.append(f"{name} failed {failed:.0f} calls of the quiet program")
    return found


def conditions(options: Options, synced_ms: float) -> str:
    return (f"Medians of {options.runs} runs, or their range if they fall into two groups that are "
            f"more than a factor of {MODES_APART} apart. "
            f"Rates and delays are measured for {options.seconds} s. "
            f"One `fdatasync` takes {report.figure(synced_ms)} ms.")


def run_report(options: Options, folder: pathlib.Path, name: str) -> bool:
    """Returns whether callsign has done all jobs."""
    page = report.Report(options.results, name, "Jobs")
    measured: dict[str, dict] = {}
    every: list[BySystem] = []
    for language in chosen_reports(options)[name]:
        _, rows = chosen_tables(options)[language]
        if of_language := measure_rows(options, folder, language):
            measured[language] = of_language
            for columns in of_language.values():
                every += columns.values()
            page.say(jobs_table(language, options.shards, of_language))
        if "scale" in rows:
            measured["scale"] = measure_scale(options, folder)
            every += measured["scale"].values()
            page.say(scale_table(measured["scale"]))

    synced_ms = sync_ms(folder)
    busy = f" The runs beside 600 goroutines take {BUSY_FACTOR} times as long."
    page.say(conditions(options, synced_ms) + (busy if "go" in measured else ""))
    for problem in problems(every, SYSTEMS):
        page.say(f"{problem}.")
    page.end({"fdatasync_ms": synced_ms, **measured})
    return not problems(every, ["callsign"])


def run(options: Options, folder: pathlib.Path) -> None:
    outcomes = [run_report(options, folder, name) for name in chosen_reports(options)]
    if not all(outcomes):
        sys.exit("jobs: FAILED")
