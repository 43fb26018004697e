"""The gateway with TLS, beyond loopback, with slow clients, and after SIGHUP."""

import codecs
import contextlib
import os
import signal
import subprocess

import pytest

import api
import certs
import cluster as clusters
from gateways import Gateway
from helpers.gateway_keys import logged, wait_logged


@pytest.fixture
def protection(folder):
    """Options for TLS and the secret "sesame", in files as an editor on Windows writes them."""
    certs.make(folder, "http", api.HOST, "consul")
    (folder / "secret").write_text("sesame\n")
    for name in "http.crt", "http.key", "secret":
        path = folder / name
        path.write_bytes(codecs.BOM_UTF8 + path.read_bytes().replace(b"\n", b"\r\n"))
    return [*certs.http_flags(folder), "--secret-file", folder / "secret"]


def status_with(gateway: Gateway, access: api.Access, path: str = "/v1/agent/self") -> int:
    with api.Api(gateway.port, access=access) as connection:
        return connection.request("GET", path).status


def test_only_probes_need_no_secret(shared, new_gateway, folder, protection):
    gateway = new_gateway(shared, *protection)
    stranger = certs.access(folder)
    assert status_with(gateway, stranger, "/livez") == 200
    for path in "/metrics", "/v1/agent/self", "/livez/../v1/agent/self":
        assert status_with(gateway, stranger, path) == 403
    assert status_with(gateway, certs.access(folder, "sesame"), "/metrics") == 200
    with pytest.raises((api.Lost, api.NotSent)):
        gateway.ask("GET", "/livez")


def test_sighup_takes_good_files_and_keeps_connections(shared, new_gateway, folder, protection):
    gateway = new_gateway(shared, *protection)
    old = certs.access(folder, "sesame")
    certs.make(folder / "new", "http", api.HOST)
    with api.Api(gateway.port, access=old) as kept:
        assert kept.request("GET", "/v1/agent/self").status == 200
        (folder / "new/http.crt").rename(folder / "http.crt")
        (folder / "secret").write_text("")
        gateway.process.send_signal(signal.SIGHUP)
        wait_logged(gateway, "reload_failed")
        assert status_with(gateway, old) == 200

        (folder / "new/http.key").rename(folder / "http.key")
        (folder / "secret").write_text("barley")
        gateway.process.send_signal(signal.SIGHUP)
        wait_logged(gateway, "reload_recovered")
        assert status_with(gateway, certs.access(folder / "new", "barley")) == 200
        assert kept.request("GET", "/v1/agent/self").status == 403
    assert "sesame" not in gateway.log


@pytest.mark.parametrize("name", ["secret", "http.crt", "http.key"])
def test_sighup_reports_a_copy_of_systemd(shared, new_gateway, folder, protection, name):
    copy = folder.resolve() / "credentials" / name
    copy.parent.mkdir()
    (folder / name).rename(copy)
    (folder / name).symlink_to(copy)
    gateway = new_gateway(shared, *protection,
                          wrapper=["env", f"CREDENTIALS_DIRECTORY={copy.parent}"])
    gateway.process.send_signal(signal.SIGHUP)
    wait_logged(gateway, "restart_needed")
    assert str(folder / name) in gateway.log
    assert not logged(gateway, "reloaded")


@pytest.mark.parametrize("option", ["--token-file", "--secret-file"])
def test_sighup_during_the_start_is_harmless(shared, folder, option):
    os.mkfifo(folder / "pipe")
    gateway = Gateway(folder, shared, [option, folder / "pipe"])
    with open(gateway.log_path, "wb") as log:
        gateway.process = subprocess.Popen(gateway.command, stderr=log)
    try:
        with open(folder / "pipe", "w") as pipe:  # the gateway now waits for its content
            gateway.process.send_signal(signal.SIGHUP)
            pipe.write("sesame\n")
        wait_logged(gateway, "reloaded")
        assert status_with(gateway, api.Access(token="sesame")) == 200
    finally:
        gateway.stop()


@pytest.mark.parametrize("is_protected", [True, False])
def test_a_client_reaches_it_by_name_beyond_loopback(shared, new_gateway, folder, protection,
                                                     is_protected):
    if clusters.run("unshare", "--net", "true").returncode != 0:
        pytest.skip("needs a network namespace")
    script = 'ip link set lo up && ip address add 192.0.2.1/32 dev lo && exec "$@"'
    flags = protection if is_protected else ["--insecure"]
    gateway = new_gateway(shared, "--listen", "0.0.0.0:8500", "--http-name", "consul", *flags,
                          wrapper=["unshare", "--net", "sh", "-c", script, "sh"])
    scheme = "https" if is_protected else "http"
    done = clusters.run("nsenter", "--net", "--target", str(gateway.process.pid),
                        "curl", "--noproxy", "*", "--resolve", "consul:8500:192.0.2.1",
                        "--cacert", folder / "ca.crt", "--header", "X-Consul-Token: sesame",
                        f"{scheme}://consul:8500/v1/agent/self")
    assert "NodeName" in done.stdout, done
    assert bool(logged(gateway, "insecure")) != is_protected


@pytest.mark.parametrize("sent", [
    b"",
    b"GET /v1/kv/a HTTP/1.1\r\nHo",
    b"PUT /v1/kv/a HTTP/1.1\r\nContent-Length: 9\r\n\r\nx",
    b"GET /v1/kv/a HTTP/1.1\r\n\r\n",
    b"GET /livez HTTP/1.1\r\n\r\n",
    b"PUT /v1/kv/a?token=sesame HTTP/1.1\r\nContent-Length: 9\r\n\r\nx",
], ids=["silent", "head", "body", "denied", "probe", "body with the secret"])
def test_stalled_clients_leave_connections_for_renewals(shared, new_gateway, folder, sent):
    (folder / "secret").write_text("sesame")
    gateway = new_gateway(shared, "--secret-file", folder / "secret",
                          wrapper=["prlimit", "--nofile=256"])  # 64 connections
    access = api.Access(token="sesame")
    with contextlib.ExitStack() as stack:
        kept = stack.enter_context(api.Api(gateway.port, access=access))
        session = kept.request("PUT", "/v1/session/create", {"TTL": "4m"}).json()["ID"]
        for _ in range(150):
            client = stack.enter_context(api.connect(gateway.port))
            with contextlib.suppress(ConnectionError):
                client.sendall(sent.replace(b"1.1\r\n", b"1.1\r\nHost: localhost\r\n"))
        assert kept.request("PUT", f"/v1/session/renew/{session}").status == 200

        def renews() -> bool:
            with contextlib.suppress(api.Lost, api.NotSent):
                return gateway.ask("PUT", f"session/renew/{session}?token=sesame").status == 200
            return False

        clusters.eventually("a new connection renews the session", renews)


def test_a_slow_handshake_is_cut_but_no_blocking_read(shared, new_gateway, folder, protection):
    gateway = new_gateway(shared, *protection)
    access = certs.access(folder, "sesame")
    with api.Api(gateway.port, access=access) as writer, \
            access.socket(gateway.port, clusters.WAIT_S) as reader:
        writer.request("PUT", "/v1/kv/slow", b"old")
        index = writer.request("GET", "/v1/kv/slow").headers["X-Consul-Index"]
        reader.sendall(access.sign(f"GET /v1/kv/slow?raw&index={index} HTTP/1.0\r\n\r\n".encode()))
        with api.connect(gateway.port, clusters.LONG_WAIT_S) as slow:
            slow.sendall(b"\x16\x03")
            assert slow.recv(1) == b""
        assert writer.request("PUT", "/v1/kv/slow", b"new").status == 200
        assert api.read_answer(reader.makefile("rb")).body == b"new"
    assert len(wait_logged(gateway, "connection_cut")) == 1
