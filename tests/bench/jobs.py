"""What applications do, through the clients of each system: ./bench jobs.

The programs jobs/ (Go) and jobs_client.py (Python) do the jobs. See docs/internals/benchmarks.md.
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


class Language(NamedTuple):
    title: str
    other: str  # the system that callsign is compared with
    workers: str


LANGUAGES = {"go": Language("Go", "etcd", "64 goroutines"),
             "python": Language("Python", "zookeeper", "16 threads")}
# The labels of the jobs. "one-put" belongs to the floor, and "scale" has a table of its own.
LABELS = {
    "put": "puts per second, {workers}",
    "get": "linearizable gets per second, {workers}",
    "register": "names registered by one session, per second",
    "lock": "lock and unlock per second, alone",
    "contended": "the same, 16 programs on one name",
    "shards": "one program takes {shards:,} shards, ms",
    "takeover": "it stops, and a standby has them all, ms",
    "handover": "the same, if it releases each lock, ms",
    "write": "guarded writes of 1 KiB per second, {workers}",
    "read": "linearizable reads of 1 KiB per second, {workers}",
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
}
ROWS = (*LABELS, "floor", "scale")
ONLY_GO = ("handover", "write", "read", "programs-put", "programs-get", "watcher", "watchers",
           "list-group", "list-names", "list-values", "follow", "scale", *jobs_run.BUSY)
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
    chosen_rows = [row for row in ROWS if row in options.rows]
    for language in options.languages:
        names = [n for n in options.systems if n in ("callsign", LANGUAGES[language].other)]
        rows = [row for row in chosen_rows if language == "go" or row not in ONLY_GO]
        if names and rows:
            tables[language] = names, rows
    return tables


def is_partial(options: Options) -> bool:
    omitted = {*ROWS, *SYSTEMS, *LANGUAGES} - {*options.rows, *options.systems, *options.languages}
    return bool(omitted) or options.through != DEFAULT_THROUGH


# --- Measurements ----------------------------------------------------------------------------

def start(stack: contextlib.ExitStack, folder: pathlib.Path,
          names: list[str]) -> list[jobs_systems.System]:
    clusters = [stack.enter_context(SYSTEMS[name](folder)) for name in names]
    for system in clusters:
        for member in system.members:
            system.wait_ready(member)
    return clusters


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
            for through in options.through}


def measure_rows(options: Options, folder: pathlib.Path, language: str) -> dict[str, Columns]:
    names, rows = chosen_tables(options)[language]
    jobs = {row: Job(language, row, 0 if row in DONE_ONCE else options.seconds, options.shards)
            for row in rows if row in LABELS}
    if "floor" in rows:
        jobs["floor"] = Job(language, "one-put", options.seconds, 0)
    if not jobs:
        return {}
    with contextlib.ExitStack() as stack:
        clusters = start(stack, folder, names)
        for system in clusters:
            for name in () if options.quick else ("put", "lock"):
                Series().add(options, system, Job(language, name, system.warm_up_s, 0))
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
        if row == "floor":
            yield side_by_side("floor: one put after the other, ms", columns,
                               lambda run: 1000 / run["rate"])
            continue
        label = LABELS[row].format(workers=LANGUAGES[language].workers, shards=shards)
        if row in NOT_RATES:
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
        first, *others = (SYSTEMS[name].title for name in by_system)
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


def run(options: Options, folder: pathlib.Path) -> None:
    page = report.Report(options.results, "jobs", "Jobs")
    measured: dict[str, dict] = {}
    every: list[BySystem] = []
    for language, (_, rows) in chosen_tables(options).items():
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
    page.say(conditions(options, synced_ms))
    for problem in problems(every, SYSTEMS):
        page.say(f"{problem}.")
    page.end({"fdatasync_ms": synced_ms, **measured})
    if problems(every, ["callsign"]):
        sys.exit("jobs: FAILED")
