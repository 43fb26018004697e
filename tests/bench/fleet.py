"""Thousands of small programs, and the failure of one member: ./bench fleet.

jobs/fleet.go runs the programs. docs/internals/benchmarks.md describes the method.
"""

import argparse
import collections
import contextlib
import json
import os
import pathlib
import signal
import sys
import time
from collections.abc import Callable

import jobs
import jobs_run
import jobs_systems
import report
import systems

Options = argparse.Namespace
Figures = jobs_run.Figures
System = jobs_systems.Callsign | jobs_systems.Etcd

SYSTEMS: dict[str, type[System]] = {"callsign": jobs_systems.Callsign, "etcd": jobs_systems.Etcd}
PROCESSES = 4  # among which most programs are divided
# One program in this many is a witness. These have a process of their own, which needs little CPU
# time. So they lose their locks only if the members are at fault, or get no CPU time either.
WITNESS_ODDS = 50
LIMIT_S = 300  # of one run
SETTLE_S = 10  # until connections that only the start needed are closed
IDLE_S = 10
FAULT_S = 12  # longer than a lease
WATCHES_S = 30  # after which a watch that lacks a change counts as stale
SIGNALS = {"kill": signal.SIGKILL, "stop": signal.SIGTERM, "freeze": signal.SIGSTOP}
FAULTS = {"kill": "a member is killed", "stop": "a member is stopped",
          "freeze": "a member is frozen", "rolling": "rolling restart"}
COSTS = {"start_s": "time to start all, s",
         "idle_cores": "idle: CPU of all members, cores",
         "idle_mb": "idle: RSS of all members, MB",
         "descriptors": "idle: descriptors of the busiest member",
         "client_cores": "idle: CPU of all programs, cores"}


def add_options(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("options of fleet, which also takes --systems")
    group.add_argument("--programs", type=int, default=3000, help="3000 by default")
    group.add_argument("--faults", type=jobs.list_of(FAULTS), default=list(FAULTS),
                       help=f"some of {','.join(FAULTS)}")


class Fleet:
    """The processes that run the programs. They end with `stack`."""

    def __init__(self, stack: contextlib.ExitStack, system: System, size: int) -> None:
        self.size = size
        self.value = 0  # of the watched name
        self.processes = []
        endpoints = ",".join(member.url for member in system.members)
        self.errors = system.folder / "programs.log"
        errors = stack.enter_context(open(self.errors, "a", encoding="utf-8"))
        witnesses = max(size // WITNESS_ODDS, 1)
        shares = [len(range(number, size - witnesses, PROCESSES)) for number in range(PROCESSES)]
        for number, share in enumerate([*shares, witnesses]):
            line = [*jobs_run.PROGRAMS["go"], "--endpoint", endpoints, "--ca", system.members[0].ca,
                    *system.credentials(), "--prefix", f"/{number}", "--programs", share,
                    system.name, "fleet"]
            started = jobs_run.started([str(part) for part in line], errors, LIMIT_S)
            self.processes.append(stack.enter_context(started))

    def ask(self, command: str) -> collections.Counter[str]:
        for process in self.processes:
            # Without a buffer, which would fail again when it is closed. An end is reported below.
            with contextlib.suppress(BrokenPipeError):
                os.write(process.stdin.fileno(), f"{command} {self.value}\n".encode())
        total: collections.Counter[str] = collections.Counter()
        for process in self.processes:
            line = process.stdout.readline()
            if not line:
                raise jobs_run.Failed(self.errors.read_text()[-2000:])
            figures = json.loads(line)
            total.update(figures)
        total["witnesses_lost"] = figures["lost"]
        return total

    def count_stale_watches(self) -> int:
        """Changes the watched name until all programs have seen it. A watch of etcd does not report
        a change from before its start."""
        self.value += 1
        deadline = time.monotonic() + WATCHES_S
        current = 0
        while current < self.size and time.monotonic() < deadline:
            self.ask("put")
            time.sleep(0.5)
            current = self.ask("count")["current"]
        return self.size - current

    def cpu_s(self) -> float:
        return sum(systems.cpu_s(process.pid) for process in self.processes)


def descriptors(member: systems.Member) -> int:
    return len(os.listdir(f"/proc/{member.process.pid}/fd"))


def measure_idle(system: System, fleet: Fleet) -> Figures:
    time.sleep(SETTLE_S)
    members_s, clients_s = system.cpu_s(), fleet.cpu_s()
    time.sleep(IDLE_S)
    return {"idle_cores": (system.cpu_s() - members_s) / IDLE_S,
            "client_cores": (fleet.cpu_s() - clients_s) / IDLE_S,
            "idle_mb": sum(member.rss_mb() for member in system.members),
            "descriptors": max(map(descriptors, system.members))}


def restart(system: System, member: systems.Member) -> None:
    member.process.wait()
    system.launch(member)
    system.wait_ready(member)


def restart_all(system: System) -> None:
    for member in system.members:
        member.process.terminate()
        restart(system, member)
    time.sleep(FAULT_S)


def fail_one(system: System, member: systems.Member, fault: str) -> None:
    member.process.send_signal(SIGNALS[fault])
    time.sleep(FAULT_S)
    if fault == "freeze":
        member.process.send_signal(signal.SIGCONT)
        system.wait_ready(member)
    else:
        restart(system, member)


def count_losses(fleet: Fleet, fault: str) -> Figures:
    counts = fleet.ask("count")
    return {fault: counts["lost"], f"{fault}_witnesses": counts["witnesses_lost"]}


def report_progress(system: System, began: float, figures: Figures) -> None:
    text = " ".join(f"{key}={value:.4g}" for key, value in figures.items())
    print(f"{system.name}, {time.monotonic() - began:.0f} s: {text}", file=sys.stderr, flush=True)


def measure(options: Options, system: System, figures: Figures, hits_leader: bool) -> None:
    """Adds to the figures, so that a run which does not finish leaves some."""
    with contextlib.ExitStack() as stack:
        stack.enter_context(system)
        fleet = Fleet(stack, system, options.programs)
        began = time.monotonic()
        fleet.ask("start")
        figures["start_s"] = time.monotonic() - began
        figures["stale"] = fleet.count_stale_watches()
        figures |= measure_idle(system, fleet)
        figures |= count_losses(fleet, "none")
        for fault in options.faults:
            report_progress(system, began, figures)
            fleet.ask("start")
            if fault == "rolling":
                restart_all(system)
            elif hits_leader:
                fail_one(system, system.leader(), fault)
            else:
                fail_one(system, max(system.members, key=descriptors), fault)
            figures["stale"] += fleet.count_stale_watches()
            figures |= count_losses(fleet, fault)
        figures["final_descriptors"] = max(map(descriptors, system.members))
        report_progress(system, began, figures)


def figure_of(key: str) -> Callable[[Figures], float]:
    return lambda figures: figures[key]


def describe_losses(figures: Figures, fault: str) -> str:
    if fault not in figures:
        return "unfinished"
    if figures[fault] == 0:
        return "0"
    return f"{figures[fault]:.0f} ({figures[f'{fault}_witnesses']:.0f})"


def tables(options: Options, measured: jobs.BySystem) -> list[str]:
    ratio = ["ratio"] if len(measured) > 1 else []
    costs = [[label, *jobs.compared(measured, figure_of(key))] for key, label in COSTS.items()]
    labels = {"none": "no fault", **{fault: FAULTS[fault] for fault in options.faults}}
    losses = []
    for key, label in labels.items():
        cells = [", ".join(describe_losses(one, key) for one in series.runs)
                 for series in measured.values()]
        losses.append([label, *cells])
    return [report.table([f"{options.programs:,} programs", *measured, *ratio], costs),
            report.table(["locks lost in each run", *measured], losses)]


def run(options: Options, folder: pathlib.Path) -> None:
    measured = {name: jobs.Series() for name in SYSTEMS if name in options.systems}
    for number in range(options.runs):
        for name, series in measured.items():
            system = SYSTEMS[name](folder)
            series.runs.append({})
            try:
                measure(options, system, series.runs[-1], hits_leader=number % 2 == 0)
            except jobs_run.Failed as error:
                if name == "callsign" or "none" not in series.runs[-1]:
                    raise
                print(f"{name} has not finished: {error}", file=sys.stderr, flush=True)

    page = report.Report(options.results, "fleet", "Fleet")
    for table in tables(options, measured):
        page.say(table)
    page.say(f"The first table has the medians of {options.runs} runs. "
             "In parentheses are the losses among the witnesses, which are one program in "
             f"{WITNESS_ODDS}.")
    for name, series in measured.items():
        if stale := sum(one["stale"] for one in series.runs):
            page.say(f"{stale:.0f} watches of {name} lacked a change after {WATCHES_S} s.")
    page.end({name: series.runs for name, series in measured.items()})
    ours = measured.get("callsign", jobs.Series()).runs
    if any(one[key] for one in ours for key in ("stale", "none", *options.faults)):
        sys.exit("fleet: FAILED")
