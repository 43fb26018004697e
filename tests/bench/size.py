"""A large cluster on rented machines: ./bench size. See docs/internals/benchmarks.md.

size.json in the results keeps the last run of each scene, so that a part can be repeated.
"""

import argparse
import json
import math
import pathlib
import sys
import time
from typing import NamedTuple

import jobs
import report
import size_load
import size_machines
import slowdisk
import systems
from size_machines import Callsign, Etcd
from size_scenes import Scenes

VALUES_BYTES = 60_000_000
LENGTH_S = 60
QUICK_DIVISOR = 100  # of the sizes and of LENGTH_S
SCENES = {"steady": Scenes.steady, "reboot": Scenes.reboot, "backup": Scenes.backup,
          "restart": Scenes.restart, "replace": Scenes.replace, "slow-link": Scenes.slow_link,
          "absence": Scenes.absence, "slowest-restart": Scenes.slowest_restart}

Results = dict[str, dict[str, dict]]  # by column and scene


class Column(NamedTuple):
    title: str
    kind: type[size_machines.System]
    names: int
    scenes: set[str]


COLUMNS = {
    "etcd": Column("etcd, 1 million names", Etcd, 1_000_000, {"steady", "reboot", "restart"}),
    "1m": Column("callsign, 1 million", Callsign, 1_000_000, set(SCENES) - {"slow-link"}),
    "7m": Column("callsign, 7 million", Callsign, 7_000_000, set(SCENES)),
}
DELAYS = ("writes meanwhile: 99th percentile; longest, ms", "p99_ms", "max_ms")
# By scene: the label of each row, and its figures.
ROWS = {
    "steady": [("**median write**, ms", "p50_ms"),
               ("99th percentile; longest, ms", "p99_ms", "max_ms"),
               ("the same for pauses of the measuring program", "noise_p99_ms", "noise_max_ms"),
               ("written to disk for each write, KB", "disk_kb"),
               ("measured for: snapshots; seconds", "cycles", "seconds")],
    "reboot": [(f"**after a reboot of {LENGTH_S} s**, a replica serves in, s", "seconds"),
               ("received, MB", "received_mb")],
    "replace": [("**an empty replica** serves in, s", "seconds"),
                ("received: MB; in snapshots", "received_mb", "snapshots"), DELAYS],
    "slow-link": [("**the same with 100 Mbit/s** and 800 writes a second, s", "seconds"),
                  ("one snapshot needs on that link, s", "link_s"),
                  ("received: MB; in snapshots", "received_mb", "snapshots"), DELAYS,
                  ("completed writes a second", "rate"),
                  ("elections; lost locks", "elections", "locks_lost")],
    "absence": [("**after an absence that needs a snapshot**, a replica serves in, s", "seconds"),
                ("entries in its own log; received, MB", "entries", "received_mb"), DELAYS],
    "backup": [("**a backup** takes, s", "seconds"), DELAYS],
    "restart": [("**restart of all replicas**, s", "seconds"),
                ("files of a replica; read from its disk, MB", "files_mb", "read_mb"),
                ("the disk needs for these reads, s", "read_s")],
    "slowest-restart": [("**the same with the longest log**, s", "seconds"),
                        ("that log: MB; changes of names", "log_mb", "names"),
                        ("longest iteration of a replica, s", "stall_s")],
}
TOTALS = (("**in all scenes with writes**: elections", "elections", sum),
          ("lost locks", "locks_lost", sum),
          ("longest pause of the measuring program, ms", "noise_max_ms", max),
          ("**in all scenes**: longest time between two pings of a watchdog, s", "silence_s", max))


def add_options(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("options of size")
    for name, choices in (("--columns", COLUMNS), ("--scenes", SCENES)):
        group.add_argument(name, type=jobs.list_of(choices), default=list(choices),
                           help=f"some of {','.join(choices)}; the others keep their last results")
    group.add_argument("--kept", action="store_const", dest="columns", const=[],
                       help="measure nothing, and use the last results")


def measure(options: argparse.Namespace, folder: pathlib.Path, name: str, results: Results,
            file: pathlib.Path) -> None:
    """Fills one cluster, and saves the results to `file` after each scene."""
    column = COLUMNS[name]
    chosen = [scene for scene in options.scenes if scene in column.scenes]
    if not chosen:
        return
    if not slowdisk.is_possible():
        sys.exit("size needs root, FUSE and loop devices")
    divisor = QUICK_DIVISOR if options.quick else 1
    commit = systems.commit()
    logs = options.results / f"{file.stem}-{name}"
    began = time.monotonic()

    def show(step: str) -> None:
        print(f"{name} after {time.monotonic() - began:.0f} s: {step}", file=sys.stderr, flush=True)

    with size_machines.rented(column.kind, folder / f"size-{name}", logs) as (system, disks):
        size_load.fill(system, column.names // divisor, VALUES_BYTES // divisor)
        scenes = Scenes(system, disks, LENGTH_S / divisor, column.names // divisor)
        scenes.provoke_snapshot()
        system.network.limit(size_machines.LINK_MBIT)
        size_machines.limit_disks(disks)
        show("filled")
        for scene in chosen:
            figures = SCENES[scene](scenes)
            if isinstance(system, Callsign):
                figures["silence_s"] = system.take_silence_s()
            results[name][scene] = {**figures, "commit": commit}
            file.write_text(json.dumps(results))
            show(" ".join([scene, *(f"{key}={cell(value)}" for key, value in figures.items())]))


def cell(value: float | None) -> str:
    if value is None:
        return "–"
    return "failed" if math.isinf(value) else report.figure(value)


def scene_cell(figures: dict | None, keys: list[str]) -> str:
    if figures is None:
        return cell(None)
    return "; ".join(cell(figures[key]) for key in keys)


def table(results: Results) -> str:
    rows = []
    for scene, of_scene in ROWS.items():
        for label, *keys in of_scene:
            rows.append([label, *(scene_cell(results[name].get(scene), keys) for name in COLUMNS)])
    for label, key, combine in TOTALS:
        row = [label]
        for name in COLUMNS:
            values = [figures[key] for figures in results[name].values() if key in figures]
            row.append(cell(combine(values) if values else None))
        rows.append(row)
    return report.table(["", *(column.title for column in COLUMNS.values())], rows)


def run(options: argparse.Namespace, folder: pathlib.Path) -> None:
    page = report.Report(options.results, "size-quick" if options.quick else "size", "Size")
    file = options.results / f"{page.name}.json"
    results: Results = {name: {} for name in COLUMNS}
    if file.exists():
        results |= json.loads(file.read_text())
    for name in options.columns:
        measure(options, folder, name, results, file)

    page.say(table(results))
    ours = [*results["1m"].values(), *results["7m"].values()]
    if earlier := {figures["commit"] for figures in ours} - {systems.commit()}:
        page.say(f"The table has results of commit {', '.join(sorted(earlier))}.")
    page.end(results)
    for name, column in COLUMNS.items():
        missing = column.scenes - set(results[name])
        if options.publish and missing:
            sys.exit(f"--publish needs --columns {name} --scenes {','.join(sorted(missing))}")
