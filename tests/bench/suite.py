#!/usr/bin/env python3
"""callsign next to what a user would pick instead; ./bench runs this.

    suite.py [--quick] [--runs N] [--seconds S] [OPTION...] [MODE...]

Modes, up to gap by default:
    jobs          what applications do, through the Go and Python clients and the command
    gap           how long no write gets through when the leader ends, is silent or slow (as root)
    fleet         3,000 programs with locks while one member fails, next to etcd
    size          millions of names, with the disks and links of rented machines (as root)
    consul        the gateway next to Consul, also under Vault (as root); has --rows and --systems
    lunatic       nodes that join and ask for the list, a guest's lookups, a large module
    mirror        lookups from memory, next to Erlang's ETS and a table with a lock
    erlang        lookups and registrations of the Erlang client, next to global, on 3 and 10 nodes
    memory        four million names, written three times, next to the sizing rule
--quick makes the runs so short that they show only that the benchmark works.
--publish writes results into their blocks in docs/performance.md and docs/internals/benchmarks.md.
./bench --due prints the modes whose code has changed since their results were published.
"""

import argparse
import os
import pathlib
import platform
import shutil
import signal
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent))

import consul_jobs  # noqa: E402
import erlang  # noqa: E402
import fleet  # noqa: E402
import gaps  # noqa: E402
import jobs  # noqa: E402
import memory  # noqa: E402
import mirror  # noqa: E402
import nodes  # noqa: E402
import report  # noqa: E402
import size  # noqa: E402
import systems  # noqa: E402

MODES = {
    "jobs": jobs.run,
    "gap": gaps.run,
    "fleet": fleet.run,
    "size": size.run,
    "consul": consul_jobs.run,
    "lunatic": nodes.run,
    "mirror": mirror.run,
    "erlang": erlang.run,
    "memory": memory.run,
}
BY_DEFAULT = ("jobs", "gap")
PEERS = {"jobs": ("etcd", "zookeeper"), "fleet": ("etcd",), "gap": ("etcd",), "consul": ("consul",),
         "size": ("etcd",)}
RUN_S = 5
SECONDS = {"jobs": 1.5}  # it has hundreds of runs; the other modes have RUN_S
RUNS = {"gap": 5, "fleet": 2}  # the other modes have three


def duration(text):
    return int(text) if text.isdigit() else float(text)


def arguments():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("modes", nargs="*", metavar="MODE", choices=[*MODES, []])
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--runs", type=int)
    parser.add_argument("--seconds", type=duration, help="of a run; jobs and consul take fractions")
    parser.add_argument("--consul", type=pathlib.Path, default=systems.TOOLS / "consul",
                        help="of consul: another Consul than the one that ./bench builds")
    jobs.add_options(parser, consul_jobs.ROWS, consul_jobs.SYSTEMS)
    fleet.add_options(parser)
    size.add_options(parser)
    parser.add_argument("--let-idle", action="store_true", help="has no effect")
    parser.add_argument("--publish", action="store_true")
    parser.add_argument("--results", type=pathlib.Path, default=systems.BUILD / "results")
    options = parser.parse_args()
    options.modes = options.modes or list(BY_DEFAULT)
    if isinstance(options.seconds, float) and set(options.modes) - {"jobs", "consul"}:
        parser.error("--seconds must be a whole number, except for jobs and consul")
    if "jobs" in options.modes and not jobs.chosen_tables(options):
        parser.error("jobs has no such rows for these systems and this language")
    if "consul" in options.modes:
        if not all(consul_jobs.chosen(options)):
            parser.error("consul has no such rows or systems")
        if "consul" in options.systems and not options.consul.is_file():
            parser.error("--consul must be the path of Consul's program")
        if consul_jobs.needs_root(options) and os.geteuid() != 0:
            parser.error(f"the rows {','.join(consul_jobs.LOADS)} need root; --rows selects others")
        if options.publish and consul_jobs.is_partial(options):
            parser.error("--publish needs both systems of consul, and all rows of each table")
    usual_s = max(SECONDS.get(mode, RUN_S) for mode in options.modes)
    if options.publish and (options.quick or (options.seconds or usual_s) < usual_s):
        parser.error(f"--publish needs runs of at least {usual_s} s")
    if options.publish and options.modes != ["consul"] and jobs.is_partial(options):
        parser.error("--publish needs all rows, columns and systems of jobs")
    return options


def options_of(mode, options):
    """With the number and the length of the runs."""
    runs, seconds = (3, 1) if options.quick else (RUNS.get(mode, 3), SECONDS.get(mode, RUN_S))
    return argparse.Namespace(**{**vars(options), "runs": options.runs or runs,
                                 "seconds": options.seconds or seconds})


def machine(chosen, options):
    peers = {peer for mode in chosen for peer in PEERS.get(mode, ()) if peer in options.systems}
    if "consul" in chosen and consul_jobs.needs_vault(options):
        peers.add("vault")
    return (f"{systems.versions(peers, options.consul)}; {os.cpu_count()} CPUs, "
            f"Linux {platform.release().partition('-')[0]}")


def machines_of_reports(options):
    machines = {mode: machine({mode}, options) for mode in options.modes
                if mode not in ("consul", "jobs")}
    if "jobs" in options.modes:
        for name, languages in jobs.chosen_reports(options).items():
            peers = [jobs.LANGUAGES[language].other for language in languages]
            of_report = argparse.Namespace(**{**vars(options), "systems": peers})
            machines[name] = machine({"jobs"}, of_report)
    if "consul" in options.modes:
        for name, rows in consul_jobs.chosen_tables(options).items():
            of_table = argparse.Namespace(**{**vars(options), "rows": rows})
            machines[name] = machine({"consul"}, of_table)
    return machines


def main():
    options = arguments()
    # A signal that ends this process also ends the members.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    print(f"{machine(set(options.modes), options)}, load average {os.getloadavg()[0]:.1f}\n",
          flush=True)
    # Publishing changes the tree, so its commit is noted first.
    machines = machines_of_reports(options)
    folder = pathlib.Path(tempfile.mkdtemp(prefix="callsign-bench-"))
    try:
        for mode in options.modes:
            MODES[mode](options_of(mode, options), folder)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    print(f"written to {options.results}")
    if options.publish:
        for name, measured_with in machines.items():
            report.publish(options.results, name, measured_with, systems.TOP / "docs")


if __name__ == "__main__":
    main()
