"""Credentials follow their files, and a session says when they do not work."""

import asyncio
import contextlib
import dataclasses
import gc
import os
import shutil
import socket
import ssl
import subprocess
from pathlib import Path

import pytest
from support import LIMIT, by_name, command, holder, scripted, spawn, take, until, warnings_of

from callsign import AsyncClient, Client, Refused, Settings, Unavailable

MAKE_CERTIFICATES = Path(__file__).parents[3] / "deploy" / "make-certificates"


def run(*arguments):
    return subprocess.run(command(*arguments), capture_output=True, text=True, check=True).stdout


@pytest.fixture
def token_file(sandbox, tmp_path):
    path = tmp_path / "token"
    path.write_text(run("token", "create", "first", "write"))
    return path


@pytest.mark.callsign_sandbox(replicas=1, secure=True)
def test_concurrent_requests_get_a_replaced_token(sandbox, token_file):
    async def main():
        settings = dataclasses.replace(by_name(sandbox), token_file=token_file)
        async with AsyncClient(settings, timeout=LIMIT) as client:
            token_file.write_text(run("token", "create", "second", "write"))
            run("token", "revoke", "first")
            assert await asyncio.gather(*(client.list() for _ in range(10))) == [[]] * 10

    asyncio.run(main())
    gc.collect()  # a connection that outlasts the client gives a warning


@pytest.mark.callsign_sandbox(replicas=1, secure=True)
def test_session_reports_a_refused_token_and_recovers(sandbox, own_client, token_file, caplog):
    settings, errors = dataclasses.replace(by_name(sandbox), token_file=token_file), []
    with Client(settings, timeout=LIMIT) as client:
        with client.session(ttl=2, on_error=errors.append) as session:
            session.put("a")
            run("token", "revoke", "first")
            until(lambda: not holder(own_client, "a"))
            until(lambda: session.error and session.error.code == "unauthorized")
            token_file.write_text(run("token", "create", "second", "write"))
            until(lambda: session.error is None)
            assert holder(own_client, "a")
    assert [error.code for error in errors].count("unauthorized") == 1
    failure, recovery = warnings_of(caplog, "the session")[-2:]
    assert "unauthorized" in failure and "works again" in recovery


@pytest.mark.callsign_sandbox(replicas=1, secure=True)
def test_a_refused_environment_names_the_argument(sandbox, token_file):
    token_file.write_text(run("token", "create", "bound", "write", "env=7", "own-leases"))
    settings = dataclasses.replace(sandbox.settings, token_file=token_file)
    advice = r"\(7\): choose one with the argument env_id of Client or AsyncClient \(forbidden\)$"
    with Client(settings, timeout=LIMIT) as client:
        with pytest.raises(Refused, match=advice):
            client.put("a", 1, 1)
        with pytest.raises(Refused, match=advice), client.lead("a"):
            pass
        with client.watch() as watch, pytest.raises(Refused, match=advice):
            watch.next(LIMIT)


def free_ports():
    """Two ports below the range that the kernel assigns, so that no other test takes them."""
    for port in range(9000 + os.getpid() % 400 * 2, 10000, 2):
        try:
            socket.create_server(("127.0.0.1", port)).close()
            socket.create_server(("127.0.0.1", port + 1)).close()
        except OSError:
            continue
        return str(port), str(port + 1)
    raise RuntimeError("no free ports")


def test_session_and_watch_outlast_a_rotation_of_the_ca(tmp_path):
    program = Path(shutil.which(command()[0])).with_name("callsignd")
    peer, http = free_ports()
    subprocess.run([program, "init", "--address", "localhost", "--peer-port", peer, "--http-port",
                    http, "--dir", tmp_path / "replica"], check=True, capture_output=True)

    @contextlib.contextmanager
    def replica():
        with spawn(program, "--config", tmp_path / "replica" / "callsignd.conf"):
            until(lambda: subprocess.run(command("health"), capture_output=True).returncode == 0)
            yield

    with contextlib.ExitStack() as daemon, Client(timeout=LIMIT) as client:
        daemon.enter_context(replica())
        with client.session(ttl=600) as session, client.watch() as watch:
            take(watch, 1)
            run("ca", "rotate")
            run("ca", "update")
            run("ca", "rotate", "--grace", "0")
            until(lambda: run("ca", "status").strip() == "steady")
            daemon.close()  # ends the connections from before
            daemon.enter_context(replica())
            session.put("a")
            while not watch.entries:
                watch.next(LIMIT)


def test_ca_and_client_certificate_follow_their_files(tmp_path, monkeypatch):
    def make(name):
        directory = tmp_path / name
        for arguments in ("http", "localhost"), ("replica", "1"):
            subprocess.run([MAKE_CERTIFICATES, directory, *arguments], check=True)
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=directory / "ca.crt")
        context.load_cert_chain(directory / "http.crt", directory / "http.key")
        context.verify_mode = ssl.CERT_REQUIRED
        return context

    def renew(name):
        os.replace(tmp_path / "new" / name, tmp_path / "old" / name)

    make("old")
    with scripted((200, {"entries": []}), tls=make("new")) as server:
        monkeypatch.chdir(tmp_path / "old")
        settings = Settings(endpoints=[server.url], ca="ca.crt", cert="replica-1.crt",
                            key="replica-1.key")
        with Client(settings, timeout=LIMIT) as client:
            monkeypatch.chdir(tmp_path)
            with pytest.raises(Unavailable, match="certificate verify failed"):
                client.list()
            renew("replica-1.crt")
            with pytest.raises(Unavailable, match="mismatch"):
                client.list()
            renew("replica-1.key")
            renew("ca.crt")
            assert client.list() == []
