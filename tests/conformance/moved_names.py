"""A host name is pointed to another cluster: moved_names.py DIRECTORY CLIENT CASE

test_cluster_rules.py runs this in namespaces that have only the addresses and the host names which
this program gives them.
"""

import contextlib
import os
import pathlib
import subprocess
import sys
import time

import drivers
import layout_network as networks
from lock_scene import LONG_TTL_S, let_pass
from member_scene import MemberScene
from move_scene import FOLLOW_S, GONE_S, ONLY_THERE, RESOLVE_S, Movers, check_unused, mark

import certs
import cluster as clusters

NAME = "registry.test"
OLD = ["10.77.1.1", "10.77.1.2", "10.77.1.3"]
NEW = "10.77.2.1"


def place(replica: clusters.Replica, address: str) -> None:
    networks.run_ip([], f"address add {address}/32 dev lo")
    replica.http_host = address
    replica.http_port = networks.HTTP_PORT
    replica.access = networks.Remote(address)
    replica.flags.append("--insecure")


class NamedScene(MemberScene):
    """Programs are given a host name, which at first has the addresses of all replicas."""

    def __init__(self, stack: contextlib.ExitStack, folder: pathlib.Path) -> None:
        super().__init__(stack, folder)
        self.hosts = folder / "hosts"
        self.point_to(*OLD)
        subprocess.run(["mount", "--bind", self.hosts, "/etc/hosts"], check=True)
        for replica, address in zip(self.cluster, OLD, strict=True):
            place(replica, address)
        self.endpoints = [f"http://{NAME}:{networks.HTTP_PORT}"]
        self.start()
        self.stranger = stack.enter_context(clusters.Cluster(folder / "other", 1))[1]
        place(self.stranger, NEW)

    def point_to(self, *addresses: str) -> None:
        lines = ["127.0.0.1 localhost", *[f"{address} {NAME}" for address in addresses]]
        self.hosts.write_text("\n".join(lines) + "\n")

    def start_other(self) -> None:
        self.stranger.start()
        self.stranger.wait_ready()


def check_moved(scene: NamedScene, client: str) -> None:
    """The old cluster stays healthy, so no connection fails, and no heartbeat is due."""
    scene.start_other()
    mark(scene.stranger)
    movers = Movers(scene, client, LONG_TTL_S)
    if client in drivers.WITH_LEASES:
        candidate = drivers.Running(client, scene.environment(), scene.new_path("candidate"),
                                    "elect", "leader", 4000)
        scene.stack.enter_context(candidate).wait_for("work")
    scene.point_to(NEW)
    moved = time.monotonic()
    movers.wait_watcher_and_holder_moved()
    if client in drivers.WITH_LEASES:
        wait_leads_in(scene.stranger, candidate)

    let_pass(2 * RESOLVE_S + 10, moved)
    assert movers.lookups.look_up(ONLY_THERE) == "found", "the first call after a long pause"
    scene.stranger.kill()
    assert movers.lookups.look_up(movers.only_here) == "failed"


def check_overlap(scene: NamedScene, client: str) -> None:
    """The name has the new address too when the programs start, and then loses the old ones."""
    scene.point_to(*OLD, NEW)
    movers = Movers(scene, client, LONG_TTL_S)
    scene.start_other()
    mark(scene.stranger)
    scene.point_to(NEW)
    movers.wait_watcher_and_holder_moved()
    movers.wait_lookups_moved()


def wait_leads_in(replica: clusters.Replica, candidate: drivers.Running) -> None:
    began_ns = time.monotonic_ns()

    def leads() -> bool:
        entry = replica.ask("GET", "/api/registry/leader")
        time_ns, token = candidate.work()[-1]
        return entry.status == 200 and entry.json()["revision"] == token and time_ns > began_ns

    clusters.eventually("the candidate leads in the other cluster", leads, FOLLOW_S)


def check_stay(scene: NamedScene, client: str, *addresses: str) -> Movers:
    scene.start_other()
    movers = Movers(scene, client, drivers.DEFAULT_TTL_S)
    scene.point_to(*addresses)
    movers.check_stay(RESOLVE_S + GONE_S + 5, {"found"})
    movers.wait_warning(movers.holder)
    movers.programs.check_working()
    return movers


def check_split(scene: NamedScene, client: str) -> None:
    """The programs move only when the last record was replaced."""
    movers = check_stay(scene, client, NEW, OLD[0])
    check_unused(scene.stranger)
    mark(scene.stranger)
    scene.point_to(NEW)
    movers.wait_lookups_moved()
    movers.wait_watcher_and_holder_moved()


def check_unusable(scene: NamedScene, client: str) -> None:
    tokens = scene.folder / "tokens"
    certs.new_token(clusters.DAEMON, tokens, "other", "admin")
    scene.stranger.flags += ["--tokens", str(tokens)]
    check_stay(scene, client, NEW)


CASES = {"moved": check_moved, "overlap": check_overlap, "split": check_split,
         "unusable": check_unusable}


def main(folder: str, client: str, case: str) -> None:
    assert os.getpid() == 1, "this process must be started with UNSHARE"
    networks.run_ip([], "link set lo up")
    with contextlib.ExitStack() as stack:
        CASES[case](NamedScene(stack, pathlib.Path(folder)), client)


if __name__ == "__main__":
    main(*sys.argv[1:])
