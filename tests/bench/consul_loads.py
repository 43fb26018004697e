"""The rows of ./bench consul that need a cluster of their own: Vault, a tree, and a large write.

Each load gets a new cluster in the namespace of consul_network.py, and returns its figures.
"""

import contextlib
import http.client
import json
import os
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import consul_network
import consul_systems
import jobs_run
import report
import systems
from consul_network import AGENT_GROUP
from consul_systems import System
from jobs_run import Failed, Figures, Job
from systems import Member

VAULT = systems.TOOLS / "vault"
VAULT_LENGTH = 2  # times the usual run, because each client gets only a few tokens in a second
VAULT_WARM_UP_S = 2
ROUND_TRIP_S = 0.01
FILL_S = 120  # the time limit for creating the tree or the catalog
AGENTS = 30
LARGE_BYTES = 400_000
WRITE_PAUSE_S = 0.1  # lets each write reach all watchers before the next replaces it


class Response(NamedTuple):
    body: bytes
    headers: http.client.HTTPMessage


def send(member: Member, method: str, route: str, body: bytes | str = b"",
         expected: int = 200) -> Response:
    with contextlib.closing(systems.connection(member, 5 * jobs_run.LIMIT_S)) as connection:
        try:
            connection.request(method, f"/v1/{route}", body)
            response = connection.getresponse()
            data = response.read()
        except (OSError, http.client.HTTPException) as error:
            raise Failed(f"{method} {route}: {error}") from error
    if response.status != expected:
        raise Failed(f"{method} {route}: {response.status} {data[:200]!r}")
    return Response(data, response.headers)


def run_job(system: System, target: Member, job: Job, *flags: str) -> Figures:
    command = consul_systems.command(target.url, job, *flags)
    return jobs_run.run_program(command, system, job,
                                lambda program: json.loads(program.stdout.read() or "{}"))


def idle_rate(meter: Callable[[], float]) -> float:
    """Its growth per second. The median ignores a garbage collection or a snapshot."""
    rates = []
    for _ in range(5):
        began, before = time.monotonic(), meter()
        time.sleep(0.4)
        rates.append((meter() - before) / (time.monotonic() - began))
    return report.median(rates)


def net_cost(meter: Callable[[], float], members: list[Member],
             work: Callable[[], object]) -> float:
    """The growth of `meter` until the members are idle after `work`, less its idle growth."""
    consul_systems.wait_idle(members)
    idle = idle_rate(meter)
    began, before = time.monotonic(), meter()
    work()
    consul_systems.wait_idle(members)
    return meter() - before - idle * (time.monotonic() - began)


def cpu_ms(members: list[Member]) -> float:
    return 1000 * sum(member.cpu_s() for member in members)


# --- Vault -----------------------------------------------------------------------------------

@contextlib.contextmanager
def new_vault(system: System, agent: Member) -> Iterator[Member]:
    """An active server, whose `token` is the root token."""
    vault = Member(0, system.folder / "vault")
    settings = system.folder / "vault.hcl"
    settings.write_text(f"""
        disable_mlock = true
        api_addr = "{vault.url}"
        storage "consul" {{ address = "{agent.endpoint}" }}
        listener "tcp" {{
            address = "{vault.endpoint}"
            cluster_address = "{vault.peer}"
            tls_disable = true
        }}
    """)
    try:
        vault.spawn([VAULT, "server", f"-config={settings}"])
        systems.eventually("Vault listens", lambda: systems.get_json(f"{vault.url}/v1/sys/init"))
        shares = json.dumps({"secret_shares": 1, "secret_threshold": 1})
        keys = json.loads(send(vault, "PUT", "sys/init", shares).body)
        vault.token = keys["root_token"]
        send(vault, "PUT", "sys/unseal", json.dumps({"key": keys["keys"][0]}))
        systems.eventually("Vault is active",
                           lambda: systems.get_json(f"{vault.url}/v1/sys/health"))
        yield vault
    finally:
        vault.kill()


def tokens(system: System, job: Job, relay: Member | None = None) -> Figures:
    def costs() -> Figures:
        found = {"vault_cpu_ms": cpu_ms([vault]), "agent_cpu_ms": cpu_ms([agent]),
                 "servers_cpu_ms": cpu_ms(system.members)}
        if relay:
            found["relay_cpu_ms"] = cpu_ms([relay])
        if isinstance(system, consul_systems.Callsign):
            found["quota_bytes"] = system.metric(system.leader(), "callsign_values_bytes")
        return found

    def create(seconds: float) -> Figures:
        return run_job(system, vault, job._replace(name="tokens", seconds=seconds),
                       "--token", vault.token)

    with (consul_systems.new_agent(system, job, AGENT_GROUP) as agent,
          new_vault(system, agent) as vault):
        warm_up = create(VAULT_WARM_UP_S)
        before = costs()
        figures = create(VAULT_LENGTH * job.seconds)
        for name, total in costs().items():
            figures[f"{name}_per_token"] = (total - before[name]) / figures["tokens"]
    figures["failed"] += warm_up["failed"]
    return figures


def distant_tokens(system: System, job: Job) -> Figures:
    with consul_network.delayed(system, ROUND_TRIP_S) as relay:
        return tokens(system, job, relay)


# --- A tree of keys --------------------------------------------------------------------------

def tree(system: System, job: Job) -> Figures:
    """Fills, lists and deletes it."""
    def delete() -> None:
        began = time.monotonic()
        send(agent, "DELETE", "kv/tree/?recurse")
        figures["delete_s"] = time.monotonic() - began

    consul_network.count_bytes_from_servers(system)
    with consul_systems.new_agent(system, job, AGENT_GROUP) as agent:
        members = [*system.members, agent]
        run_job(system, agent, job._replace(name="fill", seconds=FILL_S), "--prefix", "tree")
        consul_systems.wait_idle(members)

        before = consul_network.bytes_from_servers()
        figures = run_job(system, agent, job._replace(name="list"), "--prefix", "tree")
        figures["list_bytes"] = (consul_network.bytes_from_servers() - before) / figures["lists"]

        figures["delete_cpu_ms"] = net_cost(lambda: cpu_ms(members), members, delete)
        send(agent, "GET", "kv/tree/?keys", expected=404)
    return figures


# --- A large write ---------------------------------------------------------------------------

def await_new_holder(agent: Member) -> None:
    response = send(agent, "GET", "kv/holder?raw")
    while response.body != b"new":
        response = send(agent, "GET", f"kv/holder?raw&index={response.headers['X-Consul-Index']}")


def large_writes(system: System, job: Job) -> Figures:
    """Each agent writes once, because the traffic depends on whether its server is the leader."""
    def write_through_each() -> None:
        for agent in agents:
            send(agent, "PUT", "kv/state", os.urandom(LARGE_BYTES))
            time.sleep(WRITE_PAUSE_S)

    # After a failure, the agents end first, which ends the blocked reads.
    with (ThreadPoolExecutor(AGENTS) as readers,
          consul_systems.new_agents(system, job, AGENTS) as agents):
        send(agents[0], "PUT", "kv/holder", b"old")
        reads = [readers.submit(await_new_holder, agent) for agent in agents]
        write_through_each()  # opens the connections
        total = net_cost(consul_network.all_bytes, [*system.members, *agents], write_through_each)
        send(agents[0], "PUT", "kv/holder", b"new")
        for read in reads:
            read.result()
    return {"bytes": total / AGENTS}
