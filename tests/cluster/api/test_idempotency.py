"""Idempotency-Key on real daemons: a repeated request always gets the first outcome."""

import itertools
import threading
import time
import uuid

import pytest

import api
from cluster import eventually
from helpers.tokens import bearer, new_token
from helpers.upgrades import upgrade, wait_switched


def key(text=None):
    return {"Idempotency-Key": text or str(uuid.uuid4())}


def same(a, b):
    return (a.status, a.body, a.headers["ETag"], a.revision) == \
        (b.status, b.body, b.headers["ETag"], b.revision)


@pytest.mark.smoke
def test_any_replica_answers_as_the_first(shared, name):
    headers = key()
    with shared[1].api() as a:
        first = a.put(name, 1, 2, headers)
        assert first.status == 201 and first.headers["Idempotent-Replayed"] is None
        assert a.put(name, 9, 9).status == 200
    for replica in shared:
        again = replica.ask("POST", "/api/registry",
                            {"process_id": "2", "node_id": 1, "name": name}, headers)
        assert same(first, again)
        assert again.headers["Idempotent-Replayed"] == "true"
        assert replica.ask("GET", f"/api/registry/{api.quote(name)}").json()["process_id"] == 9
        other = replica.ask("DELETE", f"/api/registry/{api.quote(name)}", None, headers)
        assert (other.status, other.code) == (422, "idempotency_mismatch")


def test_refusals_come_again_too(shared, name):
    headers = key()
    with shared[2].api() as a:
        first = a.remove(name, headers=headers)
        assert first.status == 404
        assert a.put(name, 1, 1).status == 201
    for replica in shared:
        with replica.api() as a:
            again = a.remove(name, headers=headers)
            assert (again.status, again.revision) == (404, first.revision)
            assert again.headers["Idempotent-Replayed"] == "true"
            assert a.get(name).status == 200
    guarded = {**key(), "If-None-Match": "*"}
    answers = [r.ask("PUT", f"/api/registry/{api.quote(name)}", {"node_id": 2, "process_id": 2},
                     guarded) for r in shared]
    assert {a.status for a in answers} == {412}
    assert len({a.body for a in answers}) == 1


def test_one_of_many_copies_is_applied(shared, name):
    """Twelve copies of one request are sent through three replicas at the same time. One of them is
    applied."""
    headers = key()
    answers = []

    def send(replica):
        answers.append(replica.ask("POST", "/api/registry",
                                   {"name": name, "node_id": 1, "process_id": 5}, headers))
    threads = [threading.Thread(target=send, args=(shared[1 + i % 3],)) for i in range(12)]
    for t in threads:
        t.start()
    for t in threads:
        t.join()
    assert {a.status for a in answers} == {201}
    assert len({a.body for a in answers}) == 1
    assert sum(a.headers["Idempotent-Replayed"] is None for a in answers) == 1


def test_over_failover_snapshot_and_restart(new_cluster, name):
    cluster = new_cluster(flags=["--snapshot-threshold", "64", "--snapshot-trailing", "16"])
    cluster.start().wait_ready()
    headers, batch = key(), key()
    ops = {"ops": [{"op": "put", "name": f"{name}/{i}", "node_id": 1, "process_id": i}
                   for i in range(128)]}
    leader = cluster.leader()
    first = leader.ask("POST", "/api/registry", {"name": name, "node_id": 1, "process_id": 2},
                       headers)
    first_batch = leader.ask("POST", "/api/batch", ops, batch)
    assert (first.status, first_batch.status) == (201, 200)
    leader.kill()
    cluster.leader()
    with cluster.leader().api() as a:
        for i in range(200):
            assert a.put(name, 3, i).status == 200
    leader.start()
    cluster.wait_ready()
    for replica in cluster:
        replica.kill()
    cluster.start().wait_ready()
    for replica in cluster:
        again = replica.ask("POST", "/api/registry", {"name": name, "node_id": 1, "process_id": 2},
                            headers)
        assert same(first, again) and again.headers["Idempotent-Replayed"] == "true"
        again = replica.ask("POST", "/api/batch", ops, batch)
        assert again.body == first_batch.body
        assert again.headers["Idempotent-Replayed"] == "true"
    cluster.wait_same()


def test_repeating_resolves_unknown_outcomes(new_cluster, name):
    """A client writes rising numbers to one name, and repeats each request that got no answer,
    while four leaders are killed. Each step is applied once."""
    cluster = new_cluster(flags=["--request-timeout-ms", "1000"]).start()
    cluster.wait_ready()
    ended = threading.Event()
    steps, repeats, errors = [0], [0], []

    def write():
        revision = 0
        while not ended.is_set():
            headers = {**key(), **({"If-Match": f'"{revision}"'} if revision else {})}
            for attempt in itertools.count():
                replica = cluster[1 + (steps[0] + attempt) % 3]
                try:
                    answer = replica.ask("PUT", f"/api/registry/{api.quote(name)}",
                                         {"node_id": 1, "process_id": steps[0]}, headers)
                except (api.NotSent, api.Lost):
                    answer = None
                if answer is not None and answer.status in (200, 201):
                    revision = answer.json()["revision"]
                    if answer.json()["process_id"] != steps[0]:
                        errors.append(answer)
                    repeats[0] += answer.headers["Idempotent-Replayed"] is not None
                    break
                if answer is not None and answer.status not in (503, 504):
                    errors.append(answer)  # 412 means that a step was applied twice
                    return
                time.sleep(0.05)  # pause between two attempts
            steps[0] += 1
    writer = threading.Thread(target=write)
    writer.start()
    try:
        for _ in range(4):
            before = steps[0]
            eventually("the client counts", lambda: steps[0] > before + 10 or errors)
            leader = cluster.leader()
            leader.kill()
            cluster.leader()
            leader.start()
            cluster.wait_ready()
    finally:
        ended.set()
        writer.join()
    assert not errors


def as_tenants(cluster, folder, envs):
    """Starts the cluster with one token for each environment. Returns the headers with the tokens.
    """
    path = folder / "tokens"
    admin = new_token(path, "admin", "admin")
    tenants = {env: bearer(new_token(path, f"of-{env}", "write", f"env={env}")) for env in envs}
    for replica in cluster:
        replica.flags += ["--tokens", str(path)]
        replica.access = api.Access(token=admin)
    wait_switched(cluster.start().wait_ready())
    return tenants


def test_tenants_do_not_meet_the_keys_of_others(new_cluster, folder):
    """All tenants use the same key for every request."""
    cluster = new_cluster()
    tenants = as_tenants(cluster, folder, (7, 8, 9))
    for env, token in tenants.items():
        headers = {**token, **key("1")}
        claims = [cluster[1].ask("POST", f"/api/claims?env_id={env}",
                                 {"name": f"claimed-{i}", "node_id": 1, "ttl_ms": 600_000}, token)
                  for i in range(2)]
        assert {c.status for c in claims} == {201}
        confirm = f"/api/claims/{claims[0].json()['claim_id']}/confirm"
        abort = f"/api/claims/{claims[1].json()['claim_id']}/abort"
        put = {"op": "put", "name": "n", "env_id": env, "node_id": 1, "process_id": env}
        requests = [("/api/batch", {"ops": [put]}, 200), (confirm, {"process_id": env}, 201)]
        for target, body, status in requests:
            first = cluster[2].ask("POST", target, body, headers)
            assert first.status == status and not first.headers["Idempotent-Replayed"], first
            again = cluster[3].ask("POST", target, body, headers)
            assert (again.status, again.body) == (status, first.body)
            assert again.headers["Idempotent-Replayed"] == "true"
        # The key belongs to another request of the same tenant.
        assert cluster[1].ask("POST", abort, None, headers).status == 422


def test_first_outcomes_outlast_an_upgrade(released_cluster):
    cluster = released_cluster().start().wait_ready()
    claims = [cluster[1].ask("POST", "/api/claims?env_id=7",
                             {"name": f"claimed-{i}", "node_id": 1, "ttl_ms": 600_000})
              for i in range(2)]
    confirm, abort = (f"/api/claims/{c.json()['claim_id']}/{end}"
                      for c, end in zip(claims, ("confirm", "abort")))
    put = {"op": "put", "name": "n", "env_id": 7, "node_id": 1, "process_id": 1}
    requests = [("POST", "/api/batch", {"ops": [put]}, key()),
                ("POST", confirm, {"process_id": 2}, key()), ("POST", abort, None, key()),
                ("PUT", "/api/nodes/5", {"ttl_ms": 600_000}, key()),
                ("DELETE", "/api/nodes/5", None, key())]
    firsts = [cluster[1 + i % 3].ask(*request) for i, request in enumerate(requests)]
    assert [f.status for f in firsts] == [200, 201, 200, 200, 200]
    for replica in cluster:
        upgrade(replica)
        for first, request in zip(firsts, requests):
            again = replica.ask(*request)
            assert (again.status, again.body) == (first.status, first.body)
        cluster.wait_same()
    wait_switched(cluster)
    for replica in cluster:
        for first, request in zip(firsts, requests):
            again = replica.ask(*request)
            assert (again.status, again.body) == (first.status, first.body)
            assert again.headers["Idempotent-Replayed"] == "true"
