"""Malformed requests to each kind of listener, with both of Debian's versions of libmicrohttpd."""

import concurrent.futures
import contextlib
import pathlib
import re
import ssl

import pytest

import api
import cluster as clusters
from malformed import BAD_HTTP, HOST, REFUSED, converse

DEBIAN_13 = clusters.TOP / "build/tools/libmicrohttpd"
KEY = b"/v1/kv/hostile"


class Listener:
    def __init__(self, process, port, context=None):
        self.process = process
        self.port = port
        self.access = api.Access(context)

    def send(self, message):
        """Returns the statuses of all responses."""
        return converse(self.access.socket(self.port, clusters.WAIT_S), message)

    def is_alive(self):
        assert self.process.poll() is None
        with api.Api(self.port, access=self.access) as connection, contextlib.suppress(api.NotSent):
            return connection.request("GET", "/livez").status == 200
        return False

    def read_proc(self, name):
        return pathlib.Path(f"/proc/{self.process.pid}/{name}").read_text()

    def has_debian_13(self):
        return str(DEBIAN_13.resolve()) in self.read_proc("maps")

    def detectable(self, messages):
        """Version 0.9 takes a line that begins with a colon for the end of the headers."""
        return [(what, message) for what, message in messages.items()
                if what != "a header without a name" or self.has_debian_13()]

    def resident_kib(self):
        return int(re.search(r"RssAnon:\s*(\d+)", self.read_proc("status"))[1])


@pytest.fixture(params=["installed", "debian13"])
def wrapper(request):
    """Runs a program with one version of the library."""
    if request.param == "installed":
        return []
    if not DEBIAN_13.exists():
        pytest.skip("tools/get-libmicrohttpd has not run")
    return ["env", f"LD_LIBRARY_PATH={DEBIAN_13}"]


@pytest.fixture
def replica(new_cluster, wrapper):
    one = new_cluster(1)[1]
    one.wrapper = wrapper
    one.start()
    one.wait_ready()
    return Listener(one.process, one.http_port)


@pytest.fixture
def gateway(shared, new_gateway, wrapper):
    started = new_gateway(shared, wrapper=wrapper)
    return Listener(started.process, started.port)


@pytest.fixture
def pod(folder, wrapper):
    """The second of three pods, which waits for the others."""
    assert clusters.run(clusters.DAEMON, "pod-secret", folder / "shared").returncode == 0
    (folder / "shared/replicas").write_text("3")
    one = clusters.Replica(folder, 2)
    one.data_dir.mkdir()
    one.command = lambda: [
        *wrapper, clusters.DAEMON, "pod", "--name", "set-1", "--instance", "first",
        "--hosts", "127.0.1.1{}", "--shared", folder / "shared", "--", "--data-dir", one.data_dir,
        "--peer", one.peer_address, "--http", f"{api.HOST}:{one.http_port}"]
    context = ssl.create_default_context(cafile=folder / "shared/ca.crt")
    context.check_hostname = False
    one.start()
    yield Listener(one.process, one.http_port, context)
    one.kill()


@pytest.fixture(params=["replica", "gateway", "pod"])
def listener(request, wrapper):
    chosen = request.getfixturevalue(request.param)
    clusters.eventually("it listens", chosen.is_alive)
    assert chosen.has_debian_13() == bool(wrapper)
    return chosen


def assert_refused(listener, what, message):
    statuses = listener.send(message)
    assert len(statuses) <= 1, what
    assert all(400 <= status < 600 and status != 500 for status in statuses), what


def test_malformed_requests_are_refused(listener):
    # A replica closes some of these connections only after 10 s.
    with concurrent.futures.ThreadPoolExecutor(32) as pool:
        checks = [pool.submit(assert_refused, listener, what, message)
                  for what, message in listener.detectable(REFUSED)]
    for check in checks:
        check.result()
    assert listener.is_alive()


def test_long_requests_without_headers_are_answered(listener):
    """Version 1.0.1 crashes on these if it sees that the last parameter has no value."""
    for size in range(4000, 15000, 500):
        statuses = listener.send(b"GET /%s?raw HTTP/1.0\r\n\r\n" % (b"k" * size))
        assert len(statuses) == 1, size
    assert listener.is_alive()


def test_a_query_with_many_parameters_is_answered(listener):
    """Version 0.9 loses its response if the parameters use up its memory."""
    with api.Api(listener.port, access=listener.access) as connection:
        response = connection.request("GET", "/nowhere?" + "a&" * 1000)
    assert response.status in (400, 404, 503)
    assert b"<html>" not in response.body


def test_malformed_writes_change_no_key_of_the_gateway(gateway):
    for what, message in gateway.detectable(BAD_HTTP):
        assert_refused(gateway, what, message.replace(b"POST /api/registry", b"PUT " + KEY))
        assert gateway.send(b"GET %s HTTP/1.1\r\n%s\r\n" % (KEY, HOST)) == [404], what


def test_the_gateway_frees_requests_with_too_many_cookies(gateway):
    """Version 0.9 does not report the end of some of these. They would keep about 6 MiB."""
    head = b"GET /%s HTTP/1.1\r\n%sContent-Length: x\r\n" % (b"k" * 4096, HOST)
    before = gateway.resident_kib()
    for count in range(0, 6000, 6):
        gateway.send(head + b"Cookie: %s\r\n\r\n" % (b"a;" * count))
    assert gateway.resident_kib() - before < 2048
