"""The clusters of ./bench consul. Each has an agent, which serves Consul's HTTP API on loopback."""

import contextlib
import json
import os
import pathlib
import time
from collections.abc import Iterator

import jobs_run
import jobs_systems
import systems

Member = systems.Member
CONNECTIONS_MAX = 4000  # from one address; Consul's default is 200 for HTTP, and 100 for RPC


class Callsign(jobs_systems.Callsign):
    """The agent is the gateway, with its default settings. It saves services, as Consul does."""

    def launch_agent(self, agent: Member, job: jobs_run.Job) -> None:
        token_file = self.folder / "token"
        token_file.touch(mode=0o600)
        token_file.write_text(self.members[0].token)
        agent.spawn([systems.BUILD / "callsign", "gateway", "--listen", agent.endpoint,
                     "--node-name", f"m{agent.index}", "--services-file", "services.jsonl"],
                    {"CALLSIGN_ENDPOINTS": ",".join(jobs_run.endpoints(self, job)),
                     "CACHE_DIRECTORY": self.folder / "cache",
                     "CALLSIGN_CA": self.members[0].ca, "CALLSIGN_TOKEN_FILE": token_file})

    def agent_is_ready(self, agent: Member) -> bool:
        return bool(systems.get_json(f"{agent.url}/v1/status/leader"))

    def ports_for_agents(self) -> set[int]:
        return {member.port for member in self.members}


class Consul(systems.System):
    """Certificates on both sides of all RPC connections, and no ACLs. Every write is synced."""

    name = "consul"
    title = "Consul"

    def __init__(self, folder: pathlib.Path, program: pathlib.Path) -> None:
        super().__init__(folder, secured=True)
        self.program = program.resolve()
        major, minor, *_ = systems.version_of(self.program).split(".")
        self.unused_ports = ["dns", "serf_wan", "grpc"]
        if (int(major), int(minor)) >= (1, 14):
            self.unused_ports.append("grpc_tls")
        jobs_systems.make_certificate(self.certs, self.members, "server.dc1.consul")

    def spawn(self, member: Member, role: dict[str, object]) -> None:
        settings = {
            "node_name": f"m{member.index}",
            "data_dir": member.folder / "data",
            "bind_addr": member.host,
            "client_addr": member.host,
            "ports": {"http": member.port, "server": member.peer_port,
                      "serf_lan": member.extra_port, **dict.fromkeys(self.unused_ports, -1)},
            "retry_join": [f"{m.host}:{m.extra_port}" for m in self.members if m is not member],
            "retry_interval": "1s",
            "ca_file": self.certs / "ca.crt",
            "cert_file": self.certs / "both.crt",
            "key_file": self.certs / "both.key",
            "verify_incoming_rpc": True,
            "verify_outgoing": True,
            "verify_server_hostname": True,
            "performance": {"raft_multiplier": 1},
            "limits": {"http_max_conns_per_client": CONNECTIONS_MAX,
                       "rpc_max_conns_per_client": CONNECTIONS_MAX},
            "connect": {"enabled": False},
            "disable_update_check": True,
            "log_level": "err",
            **role,
        }
        path = self.folder / f"{member.index}.json"
        path.write_text(json.dumps(settings, default=str))
        member.spawn([self.program, "agent", "-config-file", path], {"CHECKPOINT_DISABLE": "1"})

    def launch(self, member: Member) -> None:
        self.spawn(member, {"server": True, "bootstrap_expect": len(self.members)})

    def launch_agent(self, agent: Member, job: jobs_run.Job) -> None:
        """The agent chooses a server itself."""
        self.spawn(agent, {"server": False})

    def leads(self, member: Member) -> bool:
        return systems.get_json(f"http://{member.endpoint}/v1/status/leader") == member.peer

    def is_ready(self, member: Member) -> bool:
        """Sessions need a node that the catalog lists as healthy."""
        checks = systems.get_json(f"http://{member.endpoint}/v1/health/node/m{member.index}")
        return any(check["Status"] == "passing" for check in checks)

    agent_is_ready = is_ready

    def ports_for_agents(self) -> set[int]:
        return {member.peer_port for member in self.members}


System = Callsign | Consul


@contextlib.contextmanager
def new_cluster(name: str, folder: pathlib.Path, consul: pathlib.Path) -> Iterator[System]:
    """A cluster whose members are ready. `consul` is the path of that program."""
    system = Callsign(folder) if name == Callsign.name else Consul(folder, consul)
    with system:
        for member in system.members:
            system.wait_ready(member)
        yield system


@contextlib.contextmanager
def new_agent(system: System, job: jobs_run.Job, group: int | None = None) -> Iterator[Member]:
    """An agent that is ready. Each one of a cluster needs another `job.number`."""
    index = len(system.members) + job.number
    agent = Member(index, system.folder / str(index))
    agent.group = group

    def is_ready() -> bool:
        if not agent.running:
            log = (agent.folder / "log").read_text()
            raise RuntimeError(f"the agent of {system.name} has exited: {log}")
        return system.agent_is_ready(agent)

    try:
        system.launch_agent(agent, job)
        systems.eventually(f"the agent of {system.name} is ready", is_ready)
        yield agent
    finally:
        agent.kill()


@contextlib.contextmanager
def new_agents(system: System, job: jobs_run.Job, count: int,
               group: int | None = None) -> Iterator[list[Member]]:
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(new_agent(system, job._replace(number=number), group))
               for number in range(count)]


def command(endpoint: str, job: jobs_run.Job, *flags: str) -> list[str]:
    return [str(systems.TOOLS / "consul-jobs"), "--endpoint", endpoint,
            "--seconds", str(job.seconds), *flags, "agent", job.name]


def wait_idle(members: list[Member]) -> None:
    """Until each uses less than a tenth of a CPU. No route says that a read has begun to block,
    or that the work after a request is done."""
    def are_idle() -> bool:
        interval_s = 0.5
        before_s = {member: member.cpu_s() for member in members}
        time.sleep(interval_s)
        return all(member.cpu_s() - before_s[member] < interval_s / 10 for member in members)

    systems.eventually("the programs are idle", are_idle)


def connections(system: System, agent: Member) -> int:
    """Counts the TCP connections from the agent to the servers."""
    process = pathlib.Path(f"/proc/{agent.process.pid}")
    files = set()
    for descriptor in (process / "fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            files.add(os.readlink(descriptor))

    ports = system.ports_for_agents()
    sockets = set()
    for line in (process / "net" / "tcp").read_text().splitlines()[1:]:
        fields = line.split()
        remote, inode = fields[2], fields[9]
        if int(remote.partition(":")[2], 16) in ports:
            sockets.add(f"socket:[{inode}]")
    return len(files & sockets)
