"""Looks at the members of a cluster, and at the memory of a replica."""

import json

from cluster import eventually

ASK = {"Callsign-Members": "0"}


def held_off(replica):
    """Returns why the replica serves no requests until an operator decides."""
    state = replica.state()
    return (state.get("state") == "held_off" and state["code"] == "second_cluster"
            and state["why"])


def list_in(response):
    return json.loads(response.headers.get("callsign-members", "null"))


def ask_list(replica, target="/api/registry/absent"):
    return list_in(replica.ask("GET", target, headers=ASK))


def await_list(replica):
    return eventually("the replica has a list", lambda: ask_list(replica))


def peak_mib(replica):
    with open(f"/proc/{replica.process.pid}/status", encoding="utf-8") as status:
        return int(next(line.split()[1] for line in status if line.startswith("VmHWM"))) / 1024
