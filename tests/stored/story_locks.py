"""Stores tickets, guarded values, records of singletons, pauses and drains, as story.py does."""

import api
from recorder import LEASE_MS, Recorder
from story import UNLEASED, new_environment, owner, set_value

SUCCESS = {"Callsign-Outcome": "succeeded", "Callsign-Duration-Ms": "0"}
FAILURE = {"Callsign-Outcome": "failed", "Callsign-Reason": "exit status 9"}
SKIP = {"Callsign-Outcome": "stopped", "Callsign-Duration-Ms": "0",
        "Callsign-Reason": "skipped: it has just run"}
HANG = {"Callsign-Outcome": "failed", "Callsign-Reason": "the health check failed"}
DAY_MS = 86_400_000


class Holder:
    """A node with an incarnation, which takes locks in one environment."""

    def __init__(self, r: Recorder, env: int, node_id: int | None = None, **terms) -> None:
        self.r, self.env = r, env
        lease = r.node(node_id, "?incarnation=new", **terms)
        self.id, self.incarnation = lease["node_id"], lease["incarnation"]

    def change(self, verb: str, item: dict, headers: dict | None) -> dict:
        target = f"/api/locks?env_id={self.env}&incarnation={self.incarnation}"
        self.r.read_later(f"/api/locks?env_id={self.env}&name={item['name']}")
        response = self.r.plain("POST", target, {"node_id": self.id, verb: [item]}, headers)
        return response.json()[verb][0]

    def acquire(self, name: str, state: str = "held", headers: dict | None = None, **more) -> int:
        """Returns the fencing token, or 0."""
        result = self.change("acquire", {"name": name, "process_id": 1, **more}, headers)
        assert result["state"] == state, (name, result)
        return result.get("token", 0)

    def release(self, name: str, headers: dict | None = None) -> None:
        assert self.change("release", {"name": name, "process_id": 1}, headers)["released"]


def store_tickets(r: Recorder) -> None:
    """A ticket in each state that prevents a grant, on a name that is the state, and two waiters
    for each. The order of the queue is not that of the ids."""
    env = new_environment(r)
    holders = {name: Holder(r, env) for name in ("held", "lost", "expiring")}
    waiters = [Holder(r, env), Holder(r, env)][::-1]
    for name, holder in holders.items():
        holder.acquire(name)
        for waiter in waiters:
            waiter.acquire(name, "waiting")
    r.write("DELETE", f"/api/registry/lost?env_id={env}")
    Holder(r, env, holders["expiring"].id)
    for holder in *holders.values(), *waiters:
        r.read_later(f"/api/nodes/{holder.id}/locks")
    r.queues += [{"env_id": env, "name": name, "node_id": holder.id,
                  "incarnation": holder.incarnation, "waiters": [w.id for w in waiters]}
                 for name, holder in holders.items()]

    # LOCK_REFUSALS
    r.refused("PUT", f"/api/registry/expiring?env_id={env}", owner(), {"If-None-Match": "*"})
    r.refused("POST", f"/api/claims?env_id={env}",
              {"name": "expiring", "node_id": UNLEASED, "ttl_ms": LEASE_MS})

    r.write("PUT", f"/api/registry/plain?env_id={env}", owner(holders["held"].id))
    waiters[0].acquire("plain", "waiting")
    waiters[1].acquire("plain", "refused", **{"try": True})


def change_sessions(r: Recorder) -> None:
    env = new_environment(r)

    # FORMER_HOLDERS: deleting the node ends the lock of its earlier incarnation.
    former = Holder(r, env)
    former.acquire("former")
    Holder(r, env, former.id)
    r.write("DELETE", f"/api/nodes/{former.id}")

    # LONGEST_TTL: a new incarnation inherits the longer lease, until it has no ticket.
    longer = Holder(r, env)
    shorter = Holder(r, env, longer.id, ttl_ms=LEASE_MS - 1000)
    shorter.acquire("twice")
    shorter.release("twice")
    shorter.acquire("twice")

    # SINGLETONS: a new lease of a holder reaches its record.
    r.node(shorter.id, f"?incarnation={shorter.incarnation}",
           attributes={"callsign.lead": "twice", "callsign.host": "host-b"})

    # ROLL_CALLS: the connection of a waiter ends, and its turn comes.
    away = Holder(r, env)
    away.acquire("twice", "waiting")
    disconnect(r, away)
    shorter.release("twice")
    r.wait("the waiter is passed over", lambda: is_idle(r))
    away.release("twice")
    away.acquire("again")

    # ROLL_CALLS: a name is free for a moment, although it has a waiter.
    shorter.acquire("again", "waiting")
    r.plain("POST", f"/api/locks?env_id={env}", {
        "node_id": away.id, "release": [{"name": "again", "process_id": 1}],
        "acquire": [{"name": "again", "process_id": 2, "try": True}]})


def is_idle(r: Recorder) -> bool:
    """Whether nothing is logged during a poll that outlasts a roll call."""
    before = r.replica.state()
    r.replica.ask("GET", f"/api/registry/none?after={before['revision']}&wait=2")
    return r.replica.state()["applied_index"] == before["applied_index"]


def disconnect(r: Recorder, waiter: Holder) -> None:
    """Closes a poll for the tickets of the node, until the replica has logged that."""
    target = f"/api/nodes/{waiter.id}/locks"
    after = r.replica.ask("GET", target).json()["after"]
    poll = f"GET {target}?after={after}&wait=30 HTTP/1.1\r\nHost: localhost\r\n\r\n"
    before = r.replica.state()["applied_index"]
    with api.connect(r.replica.http_port) as connection:
        connection.sendall(r.replica.access.sign(poll.encode()))
        assert is_idle(r)
    r.wait("the client is away", lambda: r.replica.state()["applied_index"] > before)


def guard_values(r: Recorder) -> None:
    env = new_environment(r)
    r.read_later(f"/api/values?env_id={env}")
    token = Holder(r, env).acquire("guard")
    target = f"/api/values/guarded?env_id={env}&lock=guard&token="
    r.write("PUT", f"{target}{token}", b"first")
    r.refused("PUT", f"{target}{token - 1}", b"stale")
    if r.level >= 12:
        r.plain("PUT", f"{target}{token}", b"second", {"Callsign-Sequence": "2"})
        r.plain("PUT", f"{target}{token}", b"late", {"Callsign-Sequence": "1"}, is_refused=True)


def guard_full_batch(r: Recorder) -> None:
    """UNCOUNTED_GUARD, and BOUNDED_KEYS: the key keeps 129 results in their short encoding."""
    env = new_environment(r)
    r.read_later(f"/api/values?env_id={env}")
    holder = Holder(r, env)
    ops = [{"op": "guard", "name": "full", "token": holder.acquire("full")}]
    ops += [{"op": "put", "name": f"{node_id}/{i}", **owner(node_id, 1 + i // 2)}
            for node_id in (UNLEASED, holder.id) for i in range(60)]
    ops += [set_value(str(i), b"full") for i in range(8)]
    r.write("POST", f"/api/batch?env_id={env}", {"ops": ops})


def guard_with_bound_token(r: Recorder, token_name: str, node_id: int) -> None:
    env = new_environment(r)
    r.read_later(f"/api/values?env_id={env}")
    target = f"/api/values/bound?env_id={env}&lock="
    token = Holder(r, env, node_id).acquire("lock")
    r.write("PUT", f"{target}lock&token={token}", b"locked", token=token_name)  # UNBOUND_PRINTS
    plain = r.write("PUT", f"/api/registry/plain?env_id={env}", owner(node_id)).json()
    r.write("PUT", f"{target}plain&token={plain['revision']}", b"plain", token=token_name,
            is_refused=r.level >= 12)  # BOUND_GUARDS


def new_singleton(r: Recorder, env: int, role: str, host: str = "host-a", **terms) -> Holder:
    """A node that declares its locks to be singletons, as `callsign run` does."""
    attributes = {"callsign.lead": role, "callsign.role": role, "callsign.host": host,
                  "callsign.pid": "77"}
    return Holder(r, env, attributes=attributes, **terms)


def store_singletons(r: Recorder) -> None:
    """Releases without records get the same requests, and a later one adopts their locks."""
    env = new_environment(r)
    job, service = new_singleton(r, env, "job"), new_singleton(r, env, "service")
    # REPORTS: failures are folded, and the later of two results is the last one.
    for report in SUCCESS, FAILURE, FAILURE, FAILURE, FAILURE, HANG, SUCCESS, FAILURE:
        job.acquire("nightly")
        job.release("nightly", report)
    token = service.acquire("passed")
    service.acquire("passed", process_id=2, replaces=token)  # REPORTS: the holder stays
    service.acquire("running")
    new_singleton(r, env, "service", "host-b").acquire("running", "waiting")
    deleted = new_singleton(r, env, "service")
    deleted.acquire("deleted")
    r.write("DELETE", f"/api/nodes/{deleted.id}")
    if r.level >= 16:
        r.read_later(f"/api/singletons?env_id={env}")
        job.acquire("forgotten")
        job.release("forgotten", SUCCESS)
        r.plain("DELETE", f"/api/singletons?env_id={env}&name=forgotten")
    if r.level >= 17:
        report = {"name": "reported", "env_id": env, "node_id": job.id,
                  "token": job.acquire("reported")}
        for headers in {}, {**FAILURE, "Callsign-Worked-Ms": "0"}:
            r.plain("POST", "/api/singletons/report", report, headers)


def steer_singletons(r: Recorder, other_token: str | None) -> None:
    env = new_environment(r)
    r.read_later(f"/api/singletons?env_id={env}")

    def steer(verb: str, name: str, token: str | None = None, **more) -> None:
        r.write("POST", f"/api/singletons/{verb}?env_id={env}", {"name": name, **more}, token=token)

    service, standby = new_singleton(r, env, "service"), new_singleton(r, env, "service", "host-b")
    for name in "moved", "stopping", "paused", "resumed":
        service.acquire(name)
        standby.acquire(name, "waiting")
    steer("move", "moved", to="host-b")
    service.release("moved", SUCCESS)  # HANDOVERS: the successor is awaited
    steer("move", "stopping")
    steer("pause", "paused", reason="migration")
    service.release("paused")
    steer("pause", "paused", other_token, reason="second reason")  # HANDOVERS: a second author
    steer("pause", "resumed")
    steer("resume", "resumed")
    if r.level >= 17:
        steer("pause", "exclusive", reason="backup", exclusive=True)
        r.plain("POST", f"/api/nodes/{standby.id}/heartbeat")

    # MISSED_TURNS: waiters get the lock after a success, and are never heard.
    job = new_singleton(r, env, "job")
    for name in "missed", "missed-after-move":
        job.acquire(name)
        silent = new_singleton(r, env, "job", "host-c", ttl_ms=2000)
        silent.acquire(name, "waiting")
        if name == "missed-after-move":
            steer("move", name)
        job.release(name, SUCCESS)
        r.wait_expired(silent.id)


def store_drains(r: Recorder) -> None:
    env = new_environment(r)
    r.read_later(f"/api/singletons?env_id={env}")
    r.read_later("/api/drains")
    drained, ended = f"drained-{r.first}", f"ended-{r.first}"
    for host in drained, ended:
        r.write("POST", "/api/drains", {"host": host, "reason": "kernel", "ttl_ms": DAY_MS})
        new_singleton(r, env, "service", host).acquire(f"on-{host}", "waiting")
    r.write("DELETE", f"/api/drains?host={ended}")
    traits = {"Callsign-Role": "service", "Callsign-Start": "checked"}
    Holder(r, env).acquire("checked", headers=traits)


def skip_turns(r: Recorder) -> None:
    """SKIPPED_TURNS: such a holder leaves the record, unless it is the only one."""
    env = new_environment(r)
    r.read_later(f"/api/singletons?env_id={env}")
    job = new_singleton(r, env, "job")
    for name, report in ("skipped", SUCCESS), ("skipped", SKIP), ("only-skipped", SKIP):
        job.acquire(name)
        job.release(name, report)


def drain(r: Recorder, host: str, token: str | None = None, is_refused: bool = False,
          **terms) -> dict:
    body = {"host": host, "ttl_ms": DAY_MS, **terms}
    return r.write("POST", "/api/drains", body, token=token, is_refused=is_refused).json()


def store_own_drains(r: Recorder, other_token: str | None) -> None:
    """OWN_DRAINS, and the conditions of SAFE_DRAINS."""
    kept, ended = f"own-{r.first}", f"all-ended-{r.first}"
    for host in kept, ended:
        drain(r, host)
        drain(r, host, other_token, check=True)
        drain(r, host, reason="forced", force=True)
    r.write("DELETE", f"/api/drains?host={ended}")
    r.write("DELETE", f"/api/drains?host={ended}&all=true")


def drain_voters(r: Recorder, hosts: list[str]) -> None:
    """SAFE_DRAINS: `hosts` are those of all voters."""
    majority = drain(r, hosts[0], reason="voter")["majority"]
    assert majority == ("impossible" if len(hosts) == 1 else "kept"), majority
    for host in hosts[1:]:
        assert drain(r, host, is_refused=True, reason="voter")["code"] == "majority_at_risk"


def nest_locks(r: Recorder) -> None:
    """NESTED_LOCKS: on a drained host, only a part of a running job gets a lock.
    KNOWN_HOSTS: the list has this host, and those of the other chapters."""
    env = new_environment(r)
    r.read_later(f"/api/singletons?env_id={env}")
    r.read_later("/api/hosts")
    host = f"nesting-{r.first}"
    token = new_singleton(r, env, "job", host).acquire("outer")
    drain(r, host, reason="nested")
    for name, parent, state in ("inner", token, "held"), ("orphan", token - 1, "waiting"):
        attributes = {"callsign.lead": name, "callsign.host": host,
                      "callsign.parent": f"{env}:{parent}:outer"}
        Holder(r, env, attributes=attributes).acquire(name, state)
