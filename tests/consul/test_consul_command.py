"""The commands `consul kv` and `consul lock`."""

import json
import random

import pytest
from consul_host import soon, throughout

GATEWAY_LEASE_S = 20  # of a session without a TTL


def kv(host, agent, *words):
    return host.run("consul", "kv", *words, env={"CONSUL_HTTP_ADDR": agent.address})


class Job:
    """Records the time again and again while `locker` lets it run."""

    def __init__(self, host, name, *locker):
        self.host = host
        self.name = name
        script = f"while kill -0 $PPID; do date +%s.%N >>{name}; sleep 0.2; done"
        self.process = host.start(name, *locker, script)

    def times(self):
        return [float(line) for line in self.host.read(self.name).splitlines()]

    def wait_for_work(self):
        count = len(self.times())
        soon(f"{self.name} works", lambda: len(self.times()) > count)

    def assert_waits(self, seconds):
        throughout(seconds, f"{self.name} waits", lambda: not self.times())

    def assert_follows(self, earlier):
        self.wait_for_work()
        soon(f"{earlier.name} has exited", lambda: earlier.process.poll() is not None)
        assert earlier.times()[-1] < self.times()[0]


def consul_lock(host, name, gateway):
    return Job(host, name, "consul", "lock", f"-http-addr={gateway.address}", "job")


@pytest.mark.calm
def test_keys_are_exported_deleted_and_imported(host, first):
    kv(host, first, "put", "-flags=7", "k/a", "1")
    kv(host, first, "put", "k/b/c", "2")
    host.write("export.json", kv(host, first, "export", "k/"))
    kv(host, first, "delete", "-recurse", "k/")
    assert [key for key in host.stored_keys() if "service-node/" not in key] == []

    kv(host, first, "import", "@export.json")
    assert kv(host, first, "get", "-recurse", "k/").split() == ["k/a:1", "k/b/c:2"]
    assert host.run("callsign", "value", "get", "k/b/c").strip() == "2"


@pytest.mark.calm
def test_keys_move_from_a_real_consul(host, real_consul, first, second):
    values = {
        "app/": b"",
        "app/binary": bytes(range(256)),
        f"app/flags?flags={2**64 - 1}": b"x",
        "app/%C3%A4%20%25+x": b"an escaped key",
        "largest": random.Random(1).randbytes(512 * 1024),
    }
    values |= {f"many/{n}?flags={n % 2}": b"%d" % n for n in range(1100)}  # more than one page
    for target, value in values.items():
        real_consul.put(f"kv/{target}", value)
    exported = kv(host, real_consul, "export")
    assert len(json.loads(exported)) == len(values)

    host.write("export.json", exported)
    kv(host, first, "import", "@export.json")
    assert json.loads(kv(host, second, "export")) == json.loads(exported)


@pytest.mark.calm
def test_a_semaphore_runs_its_command(host, first):
    output = host.run("consul", "lock", f"-http-addr={first.address}", "-n=2", "slots", "echo slot")
    assert output == "slot\n"


@pytest.mark.slow
def test_a_lock_survives_faults_of_the_leader_but_not_its_gateway(host, sandbox, first, second):
    holder = consul_lock(host, "holder", first)
    holder.wait_for_work()
    successor = consul_lock(host, "successor", second)
    for fault in "kill", "pause", "isolate":
        sandbox(fault, "leader")
        successor.assert_waits(10)  # longer than the interval of renewals
        sandbox("heal")
        assert holder.process.poll() is None, f"the lock was lost after: {fault} leader"
        holder.wait_for_work()

    first.kill()
    successor.assert_follows(holder)


@pytest.mark.calm
def test_a_session_without_a_ttl_survives_a_restart_of_its_gateway(first, second):
    def exists():
        status, sessions = second.send("GET", f"session/info/{session}")
        return status == 200 and [one["ID"] for one in sessions] == [session]

    session = first.put("session/create")["ID"]
    first.kill()
    first.start()
    throughout(GATEWAY_LEASE_S + 5, "the session exists", exists)


@pytest.mark.calm
@pytest.mark.slow
def test_consul_lock_and_callsign_run_exclude_each_other(host, first, second):
    before = consul_lock(host, "before", first)
    before.wait_for_work()
    native = Job(host, "native", "callsign", "run", "job/.lock", "--", "sh", "-c")
    native.assert_waits(5)
    before.process.terminate()
    native.assert_follows(before)

    after = consul_lock(host, "after", second)
    after.assert_waits(8)
    native.process.terminate()
    after.assert_follows(native)
