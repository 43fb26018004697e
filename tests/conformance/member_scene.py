"""A cluster whose replicas advertise chosen addresses, and programs that know only some of them."""

import contextlib
import itertools
import json
import pathlib
import select
import socket
import time

import drivers
import gateway as gateways
from lock_scene import RIVAL, let_pass

import api
import cluster as clusters
import members
import sandboxes

FIXED = {"CALLSIGN_FIXED_ENDPOINTS": "1"}
SHORT_CALLS = {"DRIVER_TIMEOUT_MS": "3000"}  # for calls that must fail


def endpoint_of(replica: clusters.Replica) -> str:
    return f"http://{api.HOST}:{replica.http_port}"


def list_of(replica: clusters.Replica) -> dict:
    """The members that it tells clients, or {}."""
    response = replica.ask("GET", "/api/registry", headers={gateways.MEMBERS: "0"})
    return json.loads(response.headers.get(gateways.MEMBERS, "{}"))


def was_called(hole: socket.socket) -> bool:
    readable, _, _ = select.select([hole], [], [], 0)
    return bool(readable)


class Lookups(drivers.Concurrent):
    def look_up(self, name: str) -> str:
        """Returns found, not_found or failed."""
        self.tell(name)
        results = clusters.eventually("the lookup returns", lambda: self.news(name))
        self.consumed[name] += 1
        return results[0][0]

    def wait_result(self, kind: str, name: str) -> None:
        """Retries the lookup while it fails."""
        def succeeds() -> bool:
            result = self.look_up(name)
            assert result in (kind, "failed")
            return result == kind

        clusters.eventually(f"the lookup of {name} succeeds", succeeds)


class MemberScene:
    """Replica 2 leads, and programs are given replica 1, unless a test changes `endpoints`."""

    def __init__(self, stack: contextlib.ExitStack, folder: pathlib.Path) -> None:
        self.stack, self.folder = stack, folder
        self.cluster = stack.enter_context(members.Grown(folder))
        self.leader = self.cluster[2]
        self.endpoints = [endpoint_of(self.cluster[1])]
        self.numbers = itertools.count()

    def advertise_hole(self, replica_id: int, host: str = api.HOST) -> socket.socket:
        """A listener that never responds."""
        hole = self.stack.enter_context(socket.create_server((host, 0)))
        self.cluster[replica_id].flags += ["--advertise-http", f"{host}:{hole.getsockname()[1]}"]
        return hole

    def add_gateway(self, replica: clusters.Replica) -> gateways.Gateway:
        return self.stack.enter_context(gateways.Gateway(endpoint_of(replica)))

    def start(self) -> None:
        self.cluster.start().wait_ready()
        self.lead(self.leader)
        self.wait_listed()

    def start_behind_gateways(self) -> list[gateways.Gateway]:
        """Each replica advertises its gateway, which is therefore a direct endpoint."""
        fronts = [self.add_gateway(replica) for replica in self.cluster]
        for replica, front in zip(self.cluster, fronts, strict=True):
            replica.flags += ["--advertise-http", front.address]
        self.endpoints = [fronts[0].endpoint]
        self.start()
        return fronts

    def start_stranger(self, daemon: pathlib.Path = clusters.DAEMON) -> clusters.Replica:
        """The only replica of another cluster."""
        other = self.stack.enter_context(clusters.Cluster(self.folder / "other", 1))
        other[1].daemon = daemon
        return other.start().wait_ready()[1]

    def lead(self, replica: clusters.Replica) -> None:
        self.cluster.lead(replica)
        self.leader = replica

    def wait_listed(self) -> None:
        running = self.cluster.running()
        clusters.eventually("each replica lists all members", lambda: all(
            len(list_of(one).get("addresses", [])) == len(running) for one in running))

    def join(self, replica_id: int) -> None:
        replica = self.cluster.another(replica_id, self.cluster.running())
        members.join(self.cluster, replica, self.leader)

    def remove(self, replica_id: int) -> None:
        members.remove_member(self.leader, replica_id)
        self.cluster[replica_id].wait_exit()

    def register(self) -> str:
        """Returns a new name, which watchers see."""
        name = f"seen-{next(self.numbers)}"
        with self.leader.api() as connection:
            assert connection.put(name, RIVAL, 1).status in (200, 201)
        return name

    def environment(self, **variables: str) -> dict[str, str]:
        return {**sandboxes.environment(self.folder), "no_proxy": "*", "NO_PROXY": "*",
                "CALLSIGN_ENDPOINTS": ",".join(self.endpoints),
                "DRIVER_TIMEOUT_MS": str(clusters.WAIT_S * 1000), **variables}

    def new_path(self, kind: str) -> pathlib.Path:
        return self.folder / f"{kind}-{next(self.numbers)}"

    def start_lookups(self, client: str, **variables: str) -> Lookups:
        """Returns after the first response."""
        env = self.environment(**SHORT_CALLS, **variables)
        lookups = Lookups(client, env, self.new_path("lookups"), "lookups")
        self.stack.enter_context(lookups).wait_for("ready")
        lookups.wait_result("not_found", "absent")
        return lookups


class Programs:
    """A holder of a lock and, if the driver has watches, another process that only watches."""

    def __init__(self, scene: MemberScene, client: str, ttl_s: int, **variables: str) -> None:
        self.scene, self.ttl_s = scene, ttl_s
        env = scene.environment(**variables)
        self.watcher = None
        if client in drivers.WITH_LEASES:
            self.watcher = drivers.Running(client, env, scene.new_path("watcher"), "watch", "seen-")
            scene.stack.enter_context(self.watcher)
            self.wait_seen(scene.register())
        path = scene.new_path("holder")
        self.name = path.name
        self.holder = scene.stack.enter_context(drivers.Locker(client, env, path, ttl_s))
        self.token = self.holder.lock(self.name).token

    def wait_seen(self, name: str) -> None:
        if self.watcher is not None:
            self.watcher.wait_for("put", name)

    def check_working(self) -> None:
        """The watch and new calls work, and the first lock is still held."""
        self.wait_seen(self.scene.register())
        self.holder.lock(f"further-{next(self.scene.numbers)}")
        assert self.holder.news(self.name) == []
        entry = self.scene.leader.ask("GET", f"/api/registry/{self.name}")
        assert entry.status == 200, entry
        assert entry.json()["revision"] == self.token

    def check_survival(self) -> None:
        """Call after a fault. Outlasts each proof from before it."""
        missed = self.scene.register()
        let_pass(self.ttl_s, time.monotonic())
        assert self.holder.news(self.name) == []
        self.wait_seen(missed)
        self.check_working()
