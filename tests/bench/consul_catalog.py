"""The rows of ./bench consul with a large catalog that all hosts watch: `status`, in which one
check changes, and `catalog`, the traffic without such changes.

jobs/catalog.go is the client, and measures the delay. This file measures the costs.
"""

import contextlib
import json
import math
import os
import subprocess
import time
from collections.abc import Iterator
from typing import NamedTuple

import consul_loads
import consul_network
import consul_systems
import jobs_run
import systems
from consul_systems import System
from jobs_run import Failed, Figures, Job
from systems import Member

SERVICES = 100  # of 20 instances each
LENGTH = 4  # times the usual run, because there are only a few changes in a second
SETTLE_LENGTH = 12  # likewise: for a minute after the registrations, gateways verify their entries
TRAFFIC_LENGTH = 24  # likewise: two minutes, so that each gateway verifies twice
IDLE_S = 9  # a multiple of the 3 s after which a gateway renews its session


class Scene(NamedTuple):
    label: str
    is_stale: bool
    has_writes: bool


# The idle scenes come first, because gateways verify their entries for a minute after a write.
SCENES = {
    "idle": Scene("no writes, reads with `stale`", True, False),
    "idle_strict": Scene("no writes, reads without `stale`", False, False),
    "writes": Scene("one unrelated write a second, reads with `stale`", True, True),
    "writes_strict": Scene("one unrelated write a second, reads without `stale`", False, True),
}


def require_streaming(agent: Member) -> None:
    """Without it, Consul's servers would send the whole service to each agent after each change."""
    response = consul_loads.send(agent, "GET", "health/service/service-000?passing&stale&index=1")
    if response.headers["X-Consul-Query-Backend"] != "streaming":
        raise Failed("the agent does not use the streaming backend")


def follow(program: subprocess.Popen[str], system: System, agents: list[Member]) -> Figures:
    """Adds the idle costs per second, and the further costs per change, to the client's figures."""
    def read_meters() -> Figures:
        return {"servers_cpu_ms": consul_loads.cpu_ms(system.members),
                "agents_cpu_ms": consul_loads.cpu_ms(agents),
                "client_cpu_ms": 1000 * systems.cpu_s(program.pid),
                "bytes_from_servers": consul_network.bytes_from_servers(),
                "all_bytes": consul_network.all_bytes(),
                "time": time.monotonic()}

    def growth(before: Figures) -> Figures:
        return {name: value - before[name] for name, value in read_meters().items()}

    def resume() -> str:
        with contextlib.suppress(BrokenPipeError):
            os.write(program.stdin.fileno(), b"\n")
        return program.stdout.readline()

    members = [*system.members, *agents]
    if program.stdout.readline() != "watching\n":
        return {}  # the caller reports why the program has exited
    consul_systems.wait_idle(members)
    before = read_meters()
    time.sleep(IDLE_S)
    idle = growth(before)

    before = read_meters()
    if resume() != "changed\n":
        return {}
    consul_systems.wait_idle(members)
    busy = growth(before)
    last_line = resume()
    if not last_line:
        return {}

    figures = json.loads(last_line)
    idle_s, busy_s = idle.pop("time"), busy.pop("time")
    for name, total in busy.items():
        idle_rate = idle[name] / idle_s
        figures[name] = (total - idle_rate * busy_s) / figures["changes"]
        figures[f"idle_{name}"] = idle_rate
    figures["agent_mb"] = sum(agent.rss_mb() for agent in agents) / len(agents)
    return figures


def command(agents: list[Member], job: Job, *flags: str) -> list[str]:
    urls = ",".join(agent.url for agent in agents)
    return consul_systems.command(urls, job, "--services", str(SERVICES), *flags)


@contextlib.contextmanager
def new_catalog(system: System, job: Job) -> Iterator[list[Member]]:
    """Yields the agents, when the work that follows the registrations is done."""
    with consul_systems.new_agents(system, job, consul_loads.AGENTS,
                                   consul_network.AGENT_GROUP) as agents:
        fill = job._replace(name="register", seconds=consul_loads.FILL_S)
        jobs_run.run_program(command(agents, fill), system, fill, lambda _: {})
        if isinstance(system, consul_systems.Consul):
            require_streaming(agents[0])
        time.sleep(SETTLE_LENGTH * job.seconds)
        yield agents


def status_changes(system: System, job: Job) -> Figures:
    consul_network.count_bytes_from_servers(system)
    with new_catalog(system, job) as agents:
        change = job._replace(seconds=LENGTH * job.seconds)
        return jobs_run.run_program(command(agents, change), system, change,
                                    lambda program: follow(program, system, agents))


def scene_rate(system: System, agents: list[Member], job: Job, scene: Scene) -> float:
    """The bytes per second of all packets."""
    def measure(program: subprocess.Popen[str]) -> Figures:
        if program.stdout.readline() != "watching\n":
            return {}  # the caller reports why the program has exited
        consul_systems.wait_idle([*system.members, *agents])
        began, before = time.monotonic(), consul_network.all_bytes()
        for second in range(math.ceil(job.seconds)):
            if scene.has_writes:
                consul_loads.send(agents[0], "PUT", "kv/unrelated", str(second))
            time.sleep(max(0, began + second + 1 - time.monotonic()))
        rate = (consul_network.all_bytes() - before) / (time.monotonic() - began)
        jobs_run.resume(program)
        return {"rate": rate}

    line = command(agents, job, f"--stale={scene.is_stale}")
    return jobs_run.run_program(line, system, job, measure)["rate"]


def traffic(system: System, job: Job) -> Figures:
    with new_catalog(system, job) as agents:
        watch = job._replace(seconds=TRAFFIC_LENGTH * job.seconds)
        return {name: scene_rate(system, agents, watch, scene) for name, scene in SCENES.items()}
