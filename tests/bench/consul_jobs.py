"""The gateway next to Consul's agent, both through Consul's Go client: ./bench consul.

jobs/consul.go does the jobs. docs/performance.md describes them.
"""

import argparse
import contextlib
import json
import os
import pathlib
import subprocess
import sys
import time
from collections.abc import Iterator

import consul_systems
import jobs
import jobs_run
import report
import systems
from consul_systems import System
from jobs_run import Figures, Job

Options = argparse.Namespace
SYSTEMS = ("callsign", "consul")
RATES = {
    "write": "writes per second, 64 goroutines",
    "read": "consistent reads per second, 64 goroutines",
    "lock": "lock and unlock per second, in one session",
    "session-lock": "the same, with a new session each time",
}
ROWS = (*RATES, "watchers", "blocked")


def chosen(options: Options) -> tuple[list[str], list[str]]:
    """The systems and the rows."""
    return ([name for name in SYSTEMS if name in options.systems],
            [row for row in ROWS if row in options.rows])


def is_partial(options: Options) -> bool:
    return chosen(options) != (list(SYSTEMS), list(ROWS))


def is_idle(agent: systems.Member) -> bool:
    """Whether it uses less than a tenth of a CPU. No route says that a read has begun to block."""
    interval_s = 0.5
    before_s = agent.cpu_s()
    time.sleep(interval_s)
    return agent.cpu_s() - before_s < interval_s / 10


def run_job(system: System, agent: systems.Member, job: Job) -> Figures:
    def follow(program: subprocess.Popen[str]) -> Figures:
        figures: Figures = {}
        for line in program.stdout:
            if line != "holding\n":
                figures |= json.loads(line)
                continue
            systems.eventually(f"the agent of {system.name} is idle", lambda: is_idle(agent))
            figures["mb"] = agent.rss_mb()
            figures["connections"] = consul_systems.connections(system, agent)
            with contextlib.suppress(BrokenPipeError):
                os.write(program.stdin.fileno(), b"\n")
        return figures

    command = [str(systems.TOOLS / "consul-jobs"), "--endpoint", agent.url, "--prefix",
               f"{job.name}{job.number}", "--seconds", str(job.seconds), "agent", job.name]
    return jobs_run.run_program(command, system, job, follow)


def measure_round(clusters: list[System], job: Job, measured: dict[str, jobs.BySystem]) -> None:
    """Adds one run to each row of `measured`, through new agents. The systems take turns."""
    order = clusters[::-1] if job.number % 2 else clusters
    with contextlib.ExitStack() as stack:
        agents = {system: stack.enter_context(consul_systems.new_agent(system, job))
                  for system in order}
        for row, by_system in measured.items():
            for system, agent in agents.items():
                series = by_system[system.name]
                if series.failure:
                    continue
                try:
                    series.runs.append(run_job(system, agent, job._replace(name=row)))
                except jobs_run.Failed as error:
                    series.failure = f"{system.title} failed at {row}: {error}"


def measure(options: Options, clusters: list[System]) -> dict[str, jobs.BySystem]:
    names, rows = chosen(options)
    measured = {row: {name: jobs.Series() for name in names} for row in rows}
    rounds = []
    if timed := {row: measured[row] for row in rows if row != "blocked"}:
        rounds += [timed] * options.runs
    if "blocked" in rows:
        # Its agents have no memory or connections from the other rows.
        rounds.append({"blocked": measured["blocked"]})
    for number, of_round in enumerate(rounds):
        measure_round(clusters, Job("go", "", options.seconds, 0, number=number), of_round)
    return measured


def table_rows(measured: dict[str, jobs.BySystem]) -> Iterator[list[str]]:
    for row, by_system in measured.items():
        if row in RATES:
            yield [RATES[row],
                   *jobs.compared(by_system, lambda run: run["rate"], more_is_better=True)]
        elif row == "watchers":
            yield ["from a write to the last of 100 blocked reads, ms",
                   *jobs.compared(by_system, lambda run: 1000 * run["seconds"])]
        else:
            yield ["2,000 blocked reads: RSS of the gateway or agent, MB",
                   *jobs.compared(by_system, lambda run: run["mb"])]
            yield ["its connections to the servers",
                   *jobs.compared(by_system, lambda run: run["connections"])]


def run(options: Options, folder: pathlib.Path) -> None:
    clusters: list[System] = []
    with contextlib.ExitStack() as stack:
        if "callsign" in options.systems:
            clusters.append(stack.enter_context(consul_systems.Callsign(folder)))
        if "consul" in options.systems:
            clusters.append(stack.enter_context(consul_systems.Consul(folder, options.consul)))
        for system in clusters:
            for member in system.members:
                system.wait_ready(member)
        measured = measure(options, clusters)

    head = ["Consul's Go client", *(system.title for system in clusters)]
    if len(clusters) > 1:
        head.append("ratio")
    page = report.Report(options.results, "consul", "Consul")
    page.say(report.table(head, table_rows(measured)))
    synced_ms = jobs.sync_ms(folder)
    page.say(jobs.conditions(options, synced_ms))
    every = list(measured.values())
    for problem in jobs.problems(every, SYSTEMS):
        page.say(f"{problem}.")
    page.end({"fdatasync_ms": synced_ms, **measured})
    if jobs.problems(every, ["callsign"]):
        sys.exit("consul: FAILED")
