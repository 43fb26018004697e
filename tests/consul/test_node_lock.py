"""The recipe consul/examples/lock.mjs, on the client for Node.js."""

import re
import shutil
import signal

import pytest
from consul_host import EXAMPLES, FAILOVER_S, PARTS, soon, throughout

TTL_S = 10  # of the recipe


class Worker:
    def __init__(self, host, name, gateway):
        self.host = host
        self.name = name
        self.process = host.start(name, "node", "lock.mjs", "job",
                                  env={"CONSUL_HTTP_ADDR": gateway.address})

    def output(self):
        return self.host.read(f"{self.name}.log")

    def times(self):
        return [int(time) for time in re.findall(r"working at (\d+)\n", self.output())]


@pytest.fixture
def holder(host, first):
    shutil.copy(EXAMPLES / "lock.mjs", host.directory)
    (host.directory / "node_modules").symlink_to(PARTS["node"].parent / "node_modules")
    worker = Worker(host, "holder", first)
    soon("the holder works", worker.times)
    return worker


@pytest.fixture
def successor(host, second, holder):
    worker = Worker(host, "successor", second)
    soon("both have a session", lambda: len(second.send("GET", "session/list").body) == 2)
    return worker


def test_a_holder_with_a_frozen_gateway_stops_before_its_successor(first, holder, successor):
    first.freeze()
    soon("the successor works", successor.times)
    assert "lost the lock" in holder.output()
    assert holder.process.wait(FAILOVER_S) == 1
    assert holder.times()[-1] < successor.times()[0]


def test_a_holder_survives_a_killed_leader_and_hands_over(sandbox, holder, successor):
    sandbox("kill", "leader")
    throughout(TTL_S + 2, "the successor waits", lambda: not successor.times())

    holder.process.terminate()
    assert holder.process.wait(FAILOVER_S) == 0
    assert "cannot release" not in holder.output()
    soon("the successor works", successor.times)
    assert holder.times()[-1] < successor.times()[0]


def test_a_holder_stops_when_its_key_is_deleted(first, holder):
    assert first.send("DELETE", "kv/job").body is True
    assert holder.process.wait(FAILOVER_S) == 1
    assert "lost the lock" in holder.output()


def test_a_holder_stops_when_another_session_has_its_key(first, holder):
    other = first.send("PUT", "session/create", {}).body["ID"]
    holder.process.send_signal(signal.SIGSTOP)
    assert first.send("DELETE", "kv/job").body is True
    assert first.send("PUT", f"kv/job?acquire={other}").body is True
    holder.process.send_signal(signal.SIGCONT)

    assert holder.process.wait(FAILOVER_S) == 1
    assert "lost the lock" in holder.output()
    assert first.send("GET", "kv/job").body[0]["Session"] == other
