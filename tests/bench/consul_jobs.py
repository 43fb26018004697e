"""The gateway next to Consul's agent, both through Consul's Go client: ./bench consul.

jobs/consul.go, consul_loads.py and consul_catalog.py do the jobs.
docs/internals/benchmarks.md describes them.
"""

import argparse
import contextlib
import json
import multiprocessing
import os
import pathlib
import subprocess
import sys
from collections.abc import Iterator

import consul_catalog
import consul_loads
import consul_network
import consul_systems
import jobs
import jobs_run
import report
import systems
from consul_systems import System
from jobs_run import Figures, Job

Options = argparse.Namespace
SYSTEMS = {kind.name: kind.title for kind in (consul_systems.Callsign, consul_systems.Consul)}
RATES = {
    "write": "writes per second, 64 goroutines",
    "read": "consistent reads per second, 64 goroutines",
    "lock": "lock and unlock per second, in one session",
    "session-lock": "the same, with a new session each time",
}
VAULT_RATES = {
    "vault": "Vault's new tokens per second, 128 clients",
    "vault-far": "Vault's new tokens per second, with 10 ms to the servers",
}
LOADS = {
    "vault": consul_loads.tokens,
    "vault-far": consul_loads.distant_tokens,
    "list": consul_loads.tree,
    "delete": consul_loads.tree,
    "traffic": consul_loads.large_writes,
    "status": consul_catalog.status_changes,
    "catalog": consul_catalog.traffic,
}
ROWS = (*RATES, "watchers", "blocked", *LOADS)
# The rows of each table, by the name of its report. Each can be published without the others.
TABLES = {
    "consul": tuple(row for row in ROWS if row not in ("status", "catalog")),
    "consul --rows status": ("status",),
    "consul --rows catalog": ("catalog",),
}


def chosen(options: Options) -> tuple[list[str], list[str]]:
    """The systems and the rows."""
    return ([name for name in SYSTEMS if name in options.systems],
            [row for row in ROWS if row in options.rows])


def chosen_tables(options: Options) -> dict[str, list[str]]:
    """The rows of each table that has any."""
    tables = {name: [row for row in rows if row in options.rows] for name, rows in TABLES.items()}
    return {name: rows for name, rows in tables.items() if rows}


def is_partial(options: Options) -> bool:
    """Whether a table would lack a system or a row."""
    names, _ = chosen(options)
    lacks_rows = any(tuple(rows) != TABLES[name] for name, rows in chosen_tables(options).items())
    return lacks_rows or names != list(SYSTEMS)


def needs_vault(options: Options) -> bool:
    return any(row in VAULT_RATES for row in options.rows)


def needs_root(options: Options) -> bool:
    return any(row in LOADS for row in options.rows)


def run_job(system: System, agent: systems.Member, job: Job) -> Figures:
    def follow(program: subprocess.Popen[str]) -> Figures:
        figures: Figures = {}
        for line in program.stdout:
            if line != "holding\n":
                figures |= json.loads(line)
                continue
            consul_systems.wait_idle([agent])
            figures["mb"] = agent.rss_mb()
            figures["connections"] = consul_systems.connections(system, agent)
            with contextlib.suppress(BrokenPipeError):
                os.write(program.stdin.fileno(), b"\n")
        return figures

    command = consul_systems.command(agent.url, job, "--prefix", f"{job.name}{job.number}")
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


def measure_jobs(options: Options, folder: pathlib.Path) -> dict[str, jobs.BySystem]:
    """The rows that share their clusters."""
    names, rows = chosen(options)
    rows = [row for row in rows if row not in LOADS]
    if not rows:
        return {}
    measured = {row: {name: jobs.Series() for name in names} for row in rows}
    rounds = []
    if timed := {row: measured[row] for row in rows if row != "blocked"}:
        rounds += [timed] * options.runs
    if "blocked" in rows:
        # Its agents have no memory or connections from the other rows.
        rounds.append({"blocked": measured["blocked"]})
    with contextlib.ExitStack() as stack:
        clusters = [stack.enter_context(consul_systems.new_cluster(name, folder, options.consul))
                    for name in names]
        for number, of_round in enumerate(rounds):
            measure_round(clusters, Job("go", "", options.seconds, 0, number=number), of_round)
    return measured


def add_load(options: Options, folder: pathlib.Path, name: str, job: Job,
             series: jobs.Series) -> jobs.Series:
    """Adds a run in a new cluster to `series`, and returns that."""
    if series.failure:
        return series
    try:
        with (consul_network.isolated(),
              consul_systems.new_cluster(name, folder, options.consul) as system):
            series.runs.append(LOADS[job.name](system, job))
    except (jobs_run.Failed, AssertionError) as error:  # the latter ends a wait
        series.failure = f"{SYSTEMS[name]} failed at {job.name}: {error}"
    return series


def measure_load(options: Options, folder: pathlib.Path, row: str) -> jobs.BySystem:
    """The systems take turns, except in the long row that only counts bytes."""
    names, _ = chosen(options)
    job = Job("go", row, options.seconds, 0)
    if row == "catalog":
        calls = [(options, folder, name, job, jobs.Series()) for name in names]
        # Unlike threads, these processes end their members when the benchmark is interrupted.
        with multiprocessing.get_context("fork").Pool(len(names)) as pool:
            return dict(zip(names, pool.starmap(add_load, calls), strict=True))
    by_system = {name: jobs.Series() for name in names}
    runs = 1 if row in ("traffic", "status") else options.runs  # those use many agents in turn
    for number in range(runs):
        order = names[::-1] if number % 2 else names
        for name in order:
            add_load(options, folder, name, job._replace(number=number), by_system[name])
    return by_system


def measure_loads(options: Options, folder: pathlib.Path) -> dict[str, jobs.BySystem]:
    """Rows with the same load share its runs."""
    rows = [row for row in LOADS if row in options.rows]
    by_load = {}
    for row in rows:
        if LOADS[row] not in by_load:
            by_load[LOADS[row]] = measure_load(options, folder, row)
    return {row: by_load[LOADS[row]] for row in rows}


def failed_tokens(series: jobs.Series) -> float | None:
    return None if series.failure else sum(run.get("failed", 0) for run in series.runs)


def vault_rows(label: str, by_system: jobs.BySystem) -> Iterator[list[str]]:
    yield [label, *jobs.compared(by_system, lambda run: run["rate"], more_is_better=True)]
    failures = [jobs.cell(failed_tokens(series)) for series in by_system.values()]
    if len(failures) > 1:
        failures.append("")  # no ratio
    yield ["its failed requests, in all runs", *failures]


def status_rows(by_system: jobs.BySystem) -> Iterator[list[str]]:
    yield ["from a change of one status among 2,000 instances to the last of 30 watchers, ms",
           *jobs.compared(by_system, lambda run: 1000 * run["seconds"])]
    yield ["its CPU in the servers and 30 gateways or agents, ms",
           *jobs.compared(by_system, lambda run: run["servers_cpu_ms"] + run["agents_cpu_ms"])]
    yield ["its traffic from the servers, KB",
           *jobs.compared(by_system, lambda run: run["bytes_from_servers"] / 1000)]
    yield ["the same catalog without changes: CPU, ms per second",
           *jobs.compared(by_system,
                          lambda run: run["idle_servers_cpu_ms"] + run["idle_agents_cpu_ms"])]


def catalog_rows(by_system: jobs.BySystem) -> Iterator[list[str]]:
    for name, scene in consul_catalog.SCENES.items():
        yield [f"all traffic, KB per second: {scene.label}",
               *jobs.compared(by_system, lambda run, name=name: run[name] / 1000)]


def table_rows(measured: dict[str, jobs.BySystem]) -> Iterator[list[str]]:
    for row, by_system in measured.items():
        if row in RATES:
            yield [RATES[row],
                   *jobs.compared(by_system, lambda run: run["rate"], more_is_better=True)]
        elif row == "watchers":
            yield ["from a write to the last of 100 blocked reads, ms",
                   *jobs.compared(by_system, lambda run: 1000 * run["seconds"])]
        elif row in VAULT_RATES:
            yield from vault_rows(VAULT_RATES[row], by_system)
        elif row == "list":
            yield ["list the top folder of 100,000 keys, ms",
                   *jobs.compared(by_system, lambda run: 1000 / run["rate"])]
            yield ["its traffic from the servers, KB",
                   *jobs.compared(by_system, lambda run: run["list_bytes"] / 1000)]
        elif row == "delete":
            yield ["delete 100,000 keys: CPU of the servers and the gateway or agent, ms",
                   *jobs.compared(by_system, lambda run: run["delete_cpu_ms"])]
        elif row == "traffic":
            yield ["all traffic of a write of 400 KB, with 30 watching gateways or agents, MB",
                   *jobs.compared(by_system, lambda run: run["bytes"] / 1e6)]
        elif row == "status":
            yield from status_rows(by_system)
        elif row == "catalog":
            yield from catalog_rows(by_system)
        else:
            yield ["2,000 blocked reads: RSS of the gateway or agent, MB",
                   *jobs.compared(by_system, lambda run: run["mb"])]
            yield ["its connections to the servers",
                   *jobs.compared(by_system, lambda run: run["connections"])]


def conditions(options: Options, rows: list[str], synced_ms: float) -> str:
    if rows == ["status"]:
        return f"One run, with changes for {consul_catalog.LENGTH * options.seconds} s."
    if rows == ["catalog"]:
        return (f"{consul_loads.AGENTS} gateways or agents, and 2,000 instances that do not "
                f"change. Each row is the mean of "
                f"{consul_catalog.TRAFFIC_LENGTH * options.seconds} s.")
    text = jobs.conditions(options, synced_ms)
    if needs_vault(options):
        text += f" Vault's runs take {consul_loads.VAULT_LENGTH * options.seconds} s."
    return text


def write_table(options: Options, name: str, measured: dict[str, jobs.BySystem],
                synced_ms: float) -> None:
    names, _ = chosen(options)
    head = ["job", *(SYSTEMS[system] for system in names)]
    if len(names) > 1:
        head.append("ratio")
    page = report.Report(options.results, name, "Consul")
    page.say(report.table(head, table_rows(measured)))
    page.say(conditions(options, list(measured), synced_ms))
    for problem in dict.fromkeys(jobs.problems(list(measured.values()), SYSTEMS)):
        page.say(f"{problem}.")
    page.end({"fdatasync_ms": synced_ms, **measured})


def run(options: Options, folder: pathlib.Path) -> None:
    measured = measure_jobs(options, folder)
    measured |= measure_loads(options, folder)
    synced_ms = jobs.sync_ms(folder)
    for name, rows in chosen_tables(options).items():
        write_table(options, name, {row: measured[row] for row in rows}, synced_ms)
    ours = [by_system["callsign"] for by_system in measured.values() if "callsign" in by_system]
    if any(series.failure or failed_tokens(series) for series in ours):
        sys.exit("consul: FAILED")
