"""A network namespace for one cluster of ./bench consul, which counts and delays its traffic.

Consul's agents and servers connect to the same ports. So the agents run in a group of their own, by
which nftables recognizes their connections. Needs root.
"""

import contextlib
import json
import os
import pathlib
import subprocess
from collections.abc import Iterator

import consul_systems
import network
import systems
from consul_systems import System
from jobs_run import Job

AGENT_GROUP = 8500  # any number that is not the group of the servers


@contextlib.contextmanager
def isolated() -> Iterator[None]:
    """Moves this thread, and the programs that it starts, to a namespace with only loopback.
    The other functions of this module must be called within this context."""
    outside = network.own_namespace()
    try:
        network.must(network.libc.unshare(network.CLONE_NEWNET))
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        nft("add table bench")
        yield
    finally:
        network.must(network.libc.setns(outside, network.CLONE_NEWNET))
        os.close(outside)


def nft(*words: str) -> str:
    return subprocess.check_output(["nft", *words], text=True)


def all_bytes() -> float:
    """Of all packets so far, with their headers."""
    devices = pathlib.Path("/proc/thread-self/net/dev").read_text()
    return float(devices.partition("lo:")[2].split()[0])


def count_bytes_from_servers(system: System) -> None:
    nft("add counter bench responses")
    nft("add chain bench counted { type filter hook output priority 0; }")
    for port in system.ports_for_agents():
        nft(f"add rule bench counted meta skgid {AGENT_GROUP} tcp dport {port} ct mark set 1")
    nft("add rule bench counted ct mark 1 ct direction reply counter name responses")


def bytes_from_servers() -> float:
    """Of the packets that agents have received since count_bytes_from_servers()."""
    listed = json.loads(nft("--json", "list counter bench responses"))
    return listed["nftables"][-1]["counter"]["bytes"]


@contextlib.contextmanager
def delayed(system: System, round_trip_s: float) -> Iterator[systems.Member]:
    """Sends new connections from agents to servers through jobs/relay.go, and yields that relay."""
    nft("add chain bench delayed { type nat hook output priority -100; }")
    routes = []
    for port in system.ports_for_agents():
        detour = systems.clusters.free_port()
        nft(f"add rule bench delayed meta skgid {AGENT_GROUP} tcp dport {port} "
            f"redirect to {detour}")
        routes.append(f"{systems.HOST}:{detour}={systems.HOST}:{port}")

    relay = systems.Member(0, system.folder / "relay")
    log = relay.folder / "log"
    try:
        command = consul_systems.command(",".join(routes), Job("go", "relay", round_trip_s, 0))
        relay.spawn(command, {"GOMAXPROCS": "1"})  # further threads would only spin
        systems.eventually("the relay listens", lambda: "listening" in log.read_text())
        yield relay
    finally:
        relay.kill()
