"""Running programs follow their credentials, and say why they cannot work."""

import contextlib
import re
import signal
import socket

import drivers
import pytest
from scripted import GET, NO_LEADER, SILENCE, Script

import api
import cluster as clusters
import sandboxes

TTL_MS = 6000  # an outage is noticed after a third or half of it


def replace(path, text):
    path.with_suffix(".new").write_text(text)
    path.with_suffix(".new").replace(path)


def outage_lines(program):
    """The Erlang client also logs each holder that it kills when an outage outlasts the lease."""
    return [line for line in program.log() if "callsign: killed" not in line]


class Programs:
    """A session and a watch in each language, on a managed cluster of one replica. They run
    together, because most of the time of a test is spent waiting. In Erlang, the watch is part of
    the session."""

    def __init__(self, stack, cluster, folder):
        self.cluster, self.token_file, self.ca_file = cluster, folder / "app", folder / "app-ca"
        self.replace_token("first")
        self.update_ca()
        env = {**sandboxes.environment(folder), "CALLSIGN_CA": str(self.ca_file),
               "CALLSIGN_TOKEN_FILE": str(self.token_file),
               "CALLSIGN_ENDPOINTS": f"{api.HOST}:{cluster[1].http_port}"}
        self.sessions, self.watchers = [], []
        for client in drivers.WITH_LEASES:
            self.sessions.append(stack.enter_context(
                drivers.Session(client, env, folder / f"session-{client}", TTL_MS)))
        for client in drivers.COMPLETE:
            self.watchers.append(stack.enter_context(
                drivers.Running(client, env, folder / f"watch-{client}", "watch", "w/")))
        self.check_work("before")

    @property
    def all(self):
        return self.sessions + self.watchers

    def replace_token(self, name):
        replace(self.token_file, self.cluster.json("token", "create", name, "write")["token"])

    def update_ca(self):
        replace(self.ca_file, self.cluster.ca_file.read_text())

    def check_work(self, word):
        """Each session registers a name, and each watch reports them."""
        for session in self.sessions:
            assert session.call("put", f"w/{word}/{session.client}", 1) == "ok"
        for watcher in self.watchers:
            for client in drivers.WITH_LEASES:
                watcher.wait_for("put", f"w/{word}/{client}")

    def wait_lines(self, count):
        clusters.eventually(f"each program logs {count} lines",
                            lambda: all(len(outage_lines(one)) >= count for one in self.all))


@pytest.fixture
def programs(new_managed, folder):
    with contextlib.ExitStack() as stack:
        yield Programs(stack, new_managed().init(), folder)


def restart(cluster):
    """Ends all connections."""
    cluster[1].kill()
    cluster[1].start()
    cluster.wait_ready()


def test_no_name_is_lost_when_the_token_and_the_ca_are_replaced(programs):
    cluster = programs.cluster
    entries = cluster.output("list", "w/before/")
    programs.replace_token("second")
    cluster.output("token", "revoke", "first")
    programs.check_work("token")

    cluster.output("ca", "rotate")
    cluster.output("ca", "update")
    cluster.load_ca()
    programs.update_ca()
    cluster.output("ca", "rotate", "--grace", "0")
    cluster.wait_phase("steady")
    restart(cluster)
    programs.check_work("ca")
    assert cluster.output("list", "w/before/") == entries


@contextlib.contextmanager
def no_replica(programs):
    programs.cluster[1].kill()
    yield "refused|connect"
    programs.cluster[1].start()


@contextlib.contextmanager
def revoked_token(programs):
    """A watch in Go or Python tells the program by ending with the refusal."""
    programs.cluster.output("token", "revoke", "first")
    for watcher in [one for one in programs.watchers if one.client in drivers.GO_AND_PYTHON]:
        assert watcher.wait_for("refused") == ["refused", "unauthorized"]
        assert watcher.process.wait(clusters.WAIT_S) == 0
        [warning] = watcher.log()
        assert "token" in warning
        programs.watchers.remove(watcher)
    yield "token"
    programs.replace_token("second")


@contextlib.contextmanager
def unknown_ca(programs):
    """The programs are stopped meanwhile, so that the restart is not the cause that they see."""
    for one in programs.all:
        one.process.send_signal(signal.SIGSTOP)
    programs.cluster.rotate()
    programs.cluster.wait_phase("steady")
    restart(programs.cluster)
    for one in programs.all:
        one.process.send_signal(signal.SIGCONT)
    yield "certificate"
    programs.update_ca()


@pytest.mark.parametrize("outage", [no_replica, revoked_token, unknown_ca])
def test_an_outage_is_one_warning_with_its_cause_and_one_line_of_recovery(programs, outage):
    with outage(programs) as cause:
        programs.wait_lines(1)
    programs.wait_lines(2)
    programs.check_work("after")
    for one in programs.all:
        warning, recovery = outage_lines(one)
        assert re.search(cause, warning, re.IGNORECASE), one.client
        assert re.search("works again|has recovered", recovery), one.client
    for session in programs.sessions:
        if session.client in drivers.GO_AND_PYTHON:
            assert re.search(cause, session.told("error")[0], re.IGNORECASE)


@pytest.mark.parametrize("client", [*drivers.WITH_LEASES, *drivers.SMALL])
def test_a_timeout_names_the_last_cause(folder, client):
    """The deadline passes during a request that follows the failure."""
    script = Script([NO_LEADER, SILENCE])
    done = script.run(client, folder, GET, timeout_ms=2000)
    assert done.stdout == "unavailable\n" and "no_leader" in done.stderr


@pytest.mark.parametrize("client", [*drivers.WITH_LEASES, *drivers.SMALL])
def test_a_timeout_names_the_endpoint_that_refuses_connections(folder, client):
    with socket.socket() as closed:
        closed.bind((api.HOST, 0))
        endpoint = f"{api.HOST}:{closed.getsockname()[1]}"
        env = {**sandboxes.environment(folder), "CALLSIGN_ENDPOINTS": endpoint}
        done = drivers.run(client, env, "put", "a", 1, 1, timeout_ms=1000)
    assert done.stdout == "unavailable\n" and endpoint in done.stderr
    assert re.search("refused|connect", done.stderr)
