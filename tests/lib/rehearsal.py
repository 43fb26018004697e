"""Keeps programs working on the simulated machines, while a test runs the manual's commands.

    rehearsal.py FOLDER

FOLDER gets the logs of the programs. Each line of input is a request:

    start GROUP FILE    starts programs of each kind, with the variables in FILE, and checks
    check               waits until each program has made progress, and each watch has seen it
    outage              lets requests fail and be retried, until the end of the next check
    crash NODE          lets the watches report the end of that node, which the test will kill
    outlast             checks for one ttl, after which a holder without heartbeats has lost
    stop                kills the programs of all groups
    name FILE           starts programs that will have to move to another cluster
    rivals              starts a rival for each of their locks, which knows only the other cluster
    follow              waits until all work there, and checks that no lock had two holders

The response is `ok`. After a fault of any program, this prints the faults and exits instead.
The programs end with the machines.
"""

import itertools
import os
import pathlib
import sys
import threading
import time

import cluster as clusters
import rehearsal_move
import rehearsal_programs as programs

# The driver of lunatic's client has neither TLS nor tokens.
DRIVERS = {name: clusters.BUILD / "drivers" / name for name in ("c", "go", "python", "erlang")}
DEFAULT_TIMEOUT_MS = 5000

_gateway_ports = itertools.count(8500)


def environment(folder: pathlib.Path, settings: dict[str, str]) -> dict[str, str]:
    return {"PATH": os.environ["PATH"], "HOME": str(folder),
            "DRIVER_TIMEOUT_MS": str(DEFAULT_TIMEOUT_MS), **settings}


class Group:
    """Programs with the same settings. They have no cache, so none learns from another."""

    def __init__(self, folder: pathlib.Path, name: str, settings: dict[str, str]) -> None:
        self.folder = folder
        self.name = name
        self.settings = settings
        self.faults: list[str] = []
        self.processes: list[programs.Process] = []
        self.labels: dict[programs.Program, str] = {}
        # Each reader must reach the sum of the progress of its writers.
        self.writers_of: dict[programs.Program, list[programs.Program]] = {}
        self.start_holders()
        self.start_watchers()
        self.start_gateway()

    def spawn(self, label: str, *words: object) -> programs.Process:
        env = {**environment(self.folder, self.settings), "XDG_CACHE_HOME": os.devnull}
        process = programs.Process(self.folder / f"{self.name}-{label}.log", env, *words)
        self.processes.append(process)
        return process

    def stop(self) -> None:
        for process in self.processes:
            process.child.kill()

    def start(self, label: str, program: programs.Program) -> programs.Program:
        def run() -> None:
            try:
                program.run()
            except Exception as fault:
                now = time.strftime("%T", time.gmtime())
                self.faults.append(f"{now} {self.labels[program]}: {fault!r}")

        self.labels[program] = f"{self.name}-{label}"
        threading.Thread(target=run, daemon=True).start()
        return program

    def start_holders(self) -> None:
        prefix = f"{self.name}/held/"
        name = f"{prefix}job"
        process = self.spawn("job", "callsign", "run", name, "--", "sh", "-c", programs.Job.SCRIPT)
        holders = [self.start("job", programs.Job(process, name))]
        for client, driver in DRIVERS.items():
            label = f"{client}-holder"
            process = self.spawn(label, driver, "locks", programs.DEFAULT_TTL_MS)
            holders.append(self.start(label, programs.Holder(process, prefix + client)))
        process = self.spawn("audit", "callsign", "watch", "--prefix", prefix, "--values", "--json")
        auditor = self.start("audit", programs.Auditor(process))
        self.writers_of[auditor] = holders

    def start_watchers(self) -> None:
        name = f"{self.name}/watched"
        process = self.spawn("writer", DRIVERS["c"], "session", programs.DEFAULT_TTL_MS,
                             "here:1", "a")
        writer = self.start("writer", programs.Writer(process, name))
        for client, driver in DRIVERS.items():
            label = f"{client}-watcher"
            process = self.spawn(label, driver, "watch", name)
            watcher = self.start(label, programs.Watcher(process))
            self.writers_of[watcher] = [writer]

    def start_gateway(self) -> None:
        port = next(_gateway_ports)
        process = self.spawn("gateway", "callsign", "gateway", "--listen", f"127.0.0.1:{port}",
                             "--node-name", self.name)
        holder = programs.KeyHolder(process, f"{self.name}/key", port)
        self.start("gateway", holder)
        monitor = self.start("gateway-monitor", programs.KeyMonitor(holder))
        self.writers_of[monitor] = [holder]

    def next_goals(self) -> dict[programs.Program, int]:
        """The progress that shows a write which begins after this call. One may be running."""
        goals = {}
        for reader, writers in self.writers_of.items():
            for writer in writers:
                goals[writer] = writer.progress + 2
            goals[reader] = sum(goals[writer] for writer in writers)
        return goals

    def wait_for(self, goals: dict[programs.Program, int]) -> None:
        for program, goal in goals.items():
            clusters.eventually(f"{self.labels[program]} makes progress",
                                lambda p=program, g=goal: self.faults or p.progress >= g,
                                clusters.LONG_WAIT_S)


def check(groups: list[Group]) -> None:
    goals = {group: group.next_goals() for group in groups}
    for group in groups:
        group.wait_for(goals[group])
    programs.outage.clear()
    faults = [fault for group in groups for fault in group.faults]
    if faults:
        sys.exit("\n".join(f"FAULT {fault}" for fault in faults))


def outlast(groups: list[Group]) -> None:
    end = time.monotonic() + programs.DEFAULT_TTL_MS / 1000
    while time.monotonic() < end:
        check(groups)


def read_settings(path: str) -> dict[str, str]:
    lines = pathlib.Path(path).read_text(encoding="utf-8").splitlines()
    return dict(line.split("=", 1) for line in lines)


def main(folder: pathlib.Path) -> None:
    groups = []
    for line in sys.stdin:
        match line.split():
            case ["start", name, path]:
                groups.append(Group(folder, name, read_settings(path)))
                check(groups)
            case ["outage"]:
                programs.outage.set()
            case ["crash", node]:
                programs.crashed_nodes.add(int(node))
            case ["outlast"]:
                outlast(groups)
            case ["check"]:
                check(groups)
            case ["stop"]:
                while groups:
                    groups.pop().stop()
            case ["name", path]:
                env = environment(folder, read_settings(path))
                movers = rehearsal_move.Movers(folder, env, DRIVERS)
            case ["rivals"]:
                movers.start_rivals()
            case ["follow"]:
                movers.check_followed()
            case _:
                sys.exit(__doc__)
        print("ok", flush=True)


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]))
