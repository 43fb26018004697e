"""Sessions and held keys of the gateway during failures and maintenance of the replicas."""

import concurrent.futures
import itertools

import pytest

import managed
from cluster import eventually
from helpers.data_directories import recover
from helpers.locks import Node
from helpers.tokens import token_file

SPARE_MAX = 32768


def wait_served(gateway):
    eventually("the gateway can write",
               lambda: gateway.ask("PUT", "kv/probe", b"x").status == 200)


class Session:
    def __init__(self, gateway, **terms):
        self.gateway = gateway
        self.id = gateway.session(**terms)

    def change(self, verb, key, data=b"x"):
        return self.gateway.ask("PUT", f"kv/{key}?{verb}={self.id}", data)

    def hold(self, key):
        assert self.change("acquire", key).json() is True
        return self

    def ask(self, verb):
        return self.gateway.ask("PUT", f"session/{verb}/{self.id}")

    def check_holds(self, key):
        wait_served(self.gateway)
        assert self.ask("renew").status == 200
        assert self.gateway.pair(key)["Session"] == self.id
        assert Session(self.gateway).change("acquire", key).json() is False

    def hand_over(self, key):
        self.check_holds(key)
        assert self.change("release", key).json() is True
        Session(self.gateway).hold(key)


@pytest.mark.essential
def test_the_failure_of_any_replica_ends_no_session(new_cluster, new_gateway):
    cluster = new_cluster(calm=False).start().wait_ready()
    gateway = new_gateway(cluster)
    holders = {f"ttl{ttl}": Session(gateway, TTL=ttl, LockDelay="15s").hold(f"ttl{ttl}")
               for ttl in ("", "60s", "24h")}
    for replica in cluster:
        replica.kill()
        for key, holder in holders.items():
            holder.check_holds(key)
        replica.start()
        replica.wait_ready()


def test_an_outage_is_500_and_ends_no_session(new_cluster, new_gateway):
    cluster = new_cluster(calm=False).start().wait_ready()
    gateway = new_gateway(cluster)
    holder = Session(gateway).hold("job")
    index = gateway.pair("job")["ModifyIndex"]
    requests = [("GET", "kv/job"), ("GET", "kv/absent"), ("GET", "kv/?recurse"),
                ("GET", f"session/info/{holder.id}"), ("GET", "status/leader"),
                ("PUT", f"session/renew/{holder.id}"), ("PUT", f"kv/job?acquire={holder.id}")]
    followers = cluster.followers()
    with concurrent.futures.ThreadPoolExecutor(len(requests) + 1) as pool:
        pending = [pool.submit(gateway.ask, "GET", f"kv/job?index={index}")]
        holder.check_holds("job")
        for replica in followers:
            replica.kill()
        pending += [pool.submit(gateway.ask, method, path) for method, path in requests]
    for future in pending:
        assert future.result().status == 500
        assert b"invalid session" not in future.result().body
    eventually("the cause is named",
               lambda: gateway.ask("GET", "kv/job").body.startswith(b"No cluster leader"))
    followers[0].start()
    holder.hand_over("job")


def test_a_restore_ends_later_sessions_and_wakes_their_holders(cluster, new_gateway):
    gateway = new_gateway(cluster)
    earlier = Session(gateway, TTL="24h").hold("kept")
    assert gateway.ask("PUT", "kv/job", b"old").json() is True
    backup = cluster[1].ask("GET", "/api/snapshot").body
    later = Session(gateway).hold("job")
    index = gateway.pair("job")["ModifyIndex"]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        blocked = pool.submit(gateway.pair, f"job?index={index}")
        later.check_holds("job")
        assert cluster[1].ask("PUT", "/api/snapshot?replace=true", backup).status == 200
    pair = blocked.result()
    assert "Session" not in pair and pair["Value"] == b"old"
    assert pair["ModifyIndex"] > index
    assert later.change("acquire", "job").body.startswith(b"invalid session")
    assert later.ask("renew").status == 404
    earlier.hand_over("kept")


def test_a_recovery_keeps_holders_and_repeats_no_index(cluster, new_gateway):
    gateway = new_gateway(cluster)
    earlier = Session(gateway, LockDelay="15s").hold("kept")
    survivor = cluster.followers()[0]
    cluster.wait_same()
    survivor.kill()
    lost = Session(gateway).hold("job")
    index = gateway.pair("job")["ModifyIndex"]
    cluster.stop()
    recover(survivor)
    survivor.start()
    earlier.hand_over("kept")
    assert lost.change("acquire", "job").body.startswith(b"invalid session")
    assert lost.ask("renew").status == 404
    Session(gateway).hold("job")
    assert gateway.pair("job")["ModifyIndex"] > index


def test_a_holder_continues_through_a_rotation_of_the_ca(folder, new_gateway):
    with managed.Managed(folder) as cluster:
        cluster.init()
        token = token_file(cluster, "gateway")
        gateway = new_gateway(cluster, "--ca", cluster.ca_file, "--token-file", token)
        holder = Session(gateway).hold("job")
        cluster.rotate()
        cluster.wait_phase("steady")
        holder.check_holds("job")
        cluster[1].restart()  # only a new connection meets the new certificate
        holder.hand_over("job")


def test_keys_are_released_at_a_full_quota_of_values(new_cluster, new_gateway):
    cluster = new_cluster(1, flags=["--values-max-mib", "1"]).start().wait_ready()
    gateway = new_gateway(cluster)
    holder, ended = Session(gateway).hold("job"), Session(gateway).hold("left")
    numbers = itertools.count()
    for size in (32768, 1024, 0):
        while cluster[1].ask("PUT", f"/api/values/{next(numbers)}", bytes(size)).status == 201:
            pass
    assert holder.change("acquire", "new").status == 500
    assert gateway.ask("GET", "kv/new").status == 404
    assert cluster[1].ask("GET", "/api/registry/new").status == 404
    assert holder.ask("renew").status == 200
    assert ended.ask("destroy").json() is True
    assert "Session" not in gateway.pair("left")
    assert holder.change("release", "job").json() is True


def test_sessions_leave_nodes_for_other_programs(new_cluster, new_gateway):
    cluster = new_cluster(1).start().wait_ready()
    gateway = new_gateway(cluster)
    holder = Session(gateway, LockDelay="15s").hold("job")

    def abandon(first):
        with cluster[1].api() as connection:
            for node in range(first, SPARE_MAX, 32):
                connection.request("PUT", f"/api/nodes/{node + (1 << 32)}", {"long_ttl_ms": 10**7})

    with concurrent.futures.ThreadPoolExecutor(32) as pool:
        list(pool.map(abandon, range(32)))
    refused = gateway.ask("PUT", "session/create", {"TTL": "10s"})
    assert refused.status == 500 and b"too many nodes" in refused.body
    assert Node(cluster[1]).acquire("own")["state"] == "held"
    assert holder.ask("renew").status == 200
    assert holder.ask("destroy").json() is True
