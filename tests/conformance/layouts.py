"""Holders in all clients and layouts meet one fault: layouts.py DIRECTORY FAULT SEED

Prints those that have lost their lock, and then exits with 1. test_layouts.py runs it in the
namespaces that layout_network.py needs. Replicas and clients have their default settings.
"""

import itertools
import pathlib
import random
import sys
import time

import drivers
import layout_network as networks

import api
import sandboxes

TTL_S = drivers.DEFAULT_TTL_S
TIMEOUT_MS = drivers.DEFAULT_TIMEOUT_S * 1000


def host_name(*machines):
    """The name that has the addresses of these machines, in this order."""
    return "replica-" + "-".join(str(one.id) for one in machines) + ".test"


# The hosts that a client is given.
LAYOUTS = {
    "addresses": lambda machines: [one.address for one in machines],
    "names": lambda machines: [host_name(one) for one in machines],
    "one-name": lambda machines: [host_name(*machines)],
    "balancer": lambda _: [api.HOST],
}
FAULTS = {
    "killed": lambda _, victim: victim.kill(),
    "frozen": lambda _, victim: victim.pause(),
    "cut-off": networks.Network.cut_off,
    "silent": networks.Network.silence,
}


class Holder:
    def __init__(self, folder, name, client, hosts):
        endpoints = ",".join(f"http://{host}:{networks.HTTP_PORT}" for host in hosts)
        env = {**sandboxes.environment(folder), "CALLSIGN_ENDPOINTS": endpoints,
               "DRIVER_TIMEOUT_MS": str(TIMEOUT_MS), "no_proxy": "*", "NO_PROXY": "*"}
        self.name = name
        self.program = drivers.start_candidate(client, env, folder / name)
        self.token = int(self.program.expect("held", name)[0])

    def find_loss(self, replica):
        """Returns None if both the program and the cluster say that it still has its lock."""
        if news := self.program.news(self.name):
            return " ".join(news[0])
        if self.program.process.poll() is not None:
            return f"exited with {self.program.process.returncode}"
        entry = replica.ask("GET", f"/api/registry/{self.name}")
        if entry.status != 200 or entry.json()["revision"] != self.token:
            return f"has the token {self.token}, but the cluster responds with {entry}"
        return None


def start_holders(folder, orders, rng):
    """One for each layout and client. Most get the first order of the machines."""
    folder.mkdir()
    cells = list(itertools.product(LAYOUTS, (*drivers.WITH_LOCKS, "run")))
    rng.shuffle(cells)
    holders = []
    for layout, client in cells:
        [machines] = rng.choices(orders, weights=[4, 1])
        hosts = LAYOUTS[layout](machines)
        if client == "rust" and len(hosts) > 1:
            continue  # it takes one endpoint
        holders.append(Holder(folder, f"{layout}_{client}", client, hosts))
    return holders


def find_losses(holders, replica):
    return sorted(f"{one.name}: {loss}; {one.program.log()[:1]}" for one in holders
                  if (loss := one.find_loss(replica)))


def run_round(network, fault, seed):
    rng = random.Random(f"{fault} {seed}")
    victim, *others = rng.sample(network.replicas, 3)
    # Each seed hits leaders and followers, and so does each fault with two consecutive seeds.
    hits_leader = (seed + list(FAULTS).index(fault)) % 2 == 0
    orders = [[victim, *others], rng.sample(network.replicas, 3)]
    groups = orders + [[one] for one in network]
    records = {host_name(*group): [one.address for one in group] for group in groups}

    network.start().wait_ready()
    network.lead(victim if hits_leader else rng.choice(others))
    network.start_name_servers([victim, rng.choice(others)], records)
    network.start_balancer(orders[1])
    holders = start_holders(network.folder / "holders", orders, rng)
    # The last holder has sent a heartbeat, and is anywhere in its next interval.
    time.sleep(rng.uniform(TTL_S / 4, TTL_S / 2))
    losses = find_losses(holders, victim)
    assert not losses, f"before the fault: {losses}"

    print(f"replica {victim.id} ({victim.state()['state']}) is {fault} at {time.monotonic_ns()}")
    FAULTS[fault](network, victim)
    # In the second ttl, sessions begin to return to their homes.
    time.sleep(2 * TTL_S)
    return find_losses(holders, network.leader(among=others))


def main(folder, fault, seed):
    with networks.Network(pathlib.Path(folder)) as network:
        losses = run_round(network, fault, int(seed))
    print("\n".join(losses))
    return 1 if losses else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
