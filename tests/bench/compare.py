"""The CPU time of a plain put in two builds of the daemon: ./bench compare --other DAEMON."""

import argparse
import concurrent.futures
import pathlib
import statistics

import load
import report
import systems

KEYS = 10000
CONNECTIONS = 64
# Two clusters of one build differ a little, so the runs are spread over several of each.
CLUSTERS = 10


def put(system: systems.Callsign, seconds: int) -> load.Run:
    result = load.run(system, "wrk", system.leader(), "put", CONNECTIONS, KEYS, seconds)
    if result.errors:
        raise RuntimeError(f"{system.daemon} had {result.errors} errors")
    return result


def measure(options: argparse.Namespace, folder: pathlib.Path,
            numbers: range) -> list[tuple[load.Run, load.Run]]:
    """Pairs of runs, this build's first. Both run at the same time, so that changes in the speed
    of the machine affect them equally. They take turns in beginning."""
    pairs = []
    with (systems.Callsign(folder / "this") as this,
          systems.Callsign(folder / "other", daemon=options.other.resolve()) as other,
          concurrent.futures.ThreadPoolExecutor() as pool):
        for system in (this, other):
            system.fill(KEYS)
            put(system, 1)
        for number in numbers:
            order = (other, this) if number % 2 else (this, other)
            runs = {system: pool.submit(put, system, options.seconds) for system in order}
            pairs.append((runs[this].result(), runs[other].result()))
    return pairs


def run(options: argparse.Namespace, folder: pathlib.Path) -> None:
    pairs = []
    for first in range(min(CLUSTERS, options.runs)):
        pairs += measure(options, folder, range(first, options.runs, CLUSTERS))

    page = report.Report(options.results, "compare", "Two builds")
    page.say(f"Three replicas without TLS, {CONNECTIONS} connections, {len(pairs)} pairs of runs "
             f"of {options.seconds} s, median (min to max). CPU is that of all replicas.")
    page.say(report.table(["build", "puts/s", "CPU us/put"], [
        [label, report.spread([r.rate for r in runs]), report.spread([r.cpu_us for r in runs])]
        for label, runs in zip(("this", options.other), zip(*pairs, strict=True), strict=True)]))
    changes = [100 * (this.cpu_us / other.cpu_us - 1) for this, other in pairs]
    page.say(f"CPU time of this build: {statistics.median(changes):+.1f} %, the median of the "
             f"pairs ({min(changes):+.1f} to {max(changes):+.1f}).")
    if len(changes) > 1:
        error = statistics.stdev(changes) / len(changes) ** 0.5
        page.say(f"Their mean is {statistics.mean(changes):+.1f} %, with a standard error of "
                 f"{error:.1f}.")
    page.end([{"this": this._asdict(), "other": other._asdict()} for this, other in pairs])
