"""The command, Go and Python read the vectors of settings_vectors.py alike. Erlang reads no
profiles, and gets the vectors of `ERLANG_GROUPS` as variables.

A client first prints its settings, without connecting. It makes a request only if all its
endpoints are servers of this test.
"""

import contextlib
import dataclasses
import http.server
import json
import os
import re
import socket
import ssl
import subprocess
import threading
import urllib.parse

import pytest
import scripted
import settings_vectors as vectors
from settings_vectors import Distrust, Refusal, Request, Saved, Settings

import certs
import cluster as clusters

CLIENTS = ("command", *vectors.LIBRARIES)
ERLANG_GROUPS = ("endpoint:", "scheme:", "token:", "CA:")
DISTRUST_MS = 300  # a client tries again until its timeout


class Server(http.server.ThreadingHTTPServer):
    """Finds every name, and records the requests."""

    def __init__(self, name, host, requests, tls=None):
        self.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        super().__init__((host, 0), Handler)
        self.name, self.requests = name, requests
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True,
                                          do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def handle_error(self, *_):
        """A client may refuse the certificate."""


class Handler(scripted.Handler):
    def do_GET(self):
        token = self.headers.get("Authorization", "").removeprefix("Bearer ") or None
        has_certificate = self.server.name == "tls" and bool(self.connection.getpeercert())
        self.server.requests.append(Request(self.server.name, token, has_certificate))
        self.send(*scripted.entry())


class World:
    """The servers and certificates, and one driver each of Python and Erlang for all vectors."""

    def __init__(self, stack, folder):
        certs.make(folder / "ours", "http", "localhost")
        certs.make(folder / "other", "replica", 1)
        tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=folder / "other/ca.crt")
        tls.load_cert_chain(folder / "ours/http.crt", folder / "ours/http.key")
        tls.verify_mode = ssl.CERT_OPTIONAL
        self.requests = []
        servers = [Server("port", "127.0.0.1", self.requests),
                   Server("tls", "127.0.0.1", self.requests, tls)]
        with contextlib.suppress(OSError):  # a machine without IPv6
            servers.append(Server("port6", "::1", self.requests))
        self.ports = {one.name: str(stack.enter_context(one).server_port) for one in servers}
        files = {"ca": "ours/ca.crt", "other": "other/ca.crt", "cert": "other/replica-1.crt",
                 "key": "other/replica-1.key"}
        self.words = {word: (folder / file).read_text() for word, file in files.items()}
        self.drivers = {}
        for client in "python", "erlang":
            self.drivers[client] = stack.enter_context(subprocess.Popen(
                [clusters.BUILD / "drivers" / client, "many"], text=True, stdin=subprocess.PIPE,
                stdout=subprocess.PIPE))


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    with contextlib.ExitStack() as stack:
        yield World(stack, tmp_path_factory.mktemp("certificates"))


class Home:
    """The files and variables of one vector."""

    def __init__(self, world, path, vector):
        self.world, self.path, self.dir = world, path, path / ".config/callsign"
        self.words = {**world.words, **world.ports, "home": str(path), "dir": str(self.dir)}
        for name, content in {**vectors.FILES, "config": vector.config, **vector.files}.items():
            self.save(self.dir / name, content)
        self.env = {name: value for name, value in os.environ.items()
                    if not name.startswith(("CALLSIGN_", "XDG_"))}
        self.env.update(HOME=str(path), LC_ALL="C.UTF-8")
        for name, value in vector.env.items():
            self.env[name if name.startswith("XDG_") else f"CALLSIGN_{name}"] = self.fill(value)

    def fill(self, text):
        return re.sub(r"<(\w+)>", lambda found: self.words.get(found[1], found[0]), text)

    def save(self, path, content):
        path.parent.mkdir(parents=True, exist_ok=True)
        if content is vectors.DIRECTORY:
            path.mkdir()
        elif content is vectors.BROKEN_LINK:
            path.symlink_to("absent")
        elif content is not None:
            saved = content if isinstance(content, Saved) else Saved(content)
            text = self.fill(saved.text).replace("\n", saved.line_end)
            path.write_bytes(text.encode(saved.encoding))

    def run(self, *command):
        done = subprocess.run(command, env=self.env, cwd=self.path, text=True, check=False,
                              capture_output=True, timeout=2 * clusters.LONG_WAIT_S)
        return done.stdout + done.stderr

    def drive(self, client, *words):
        if client == "go":
            return self.run(clusters.BUILD / "drivers/go", *words)
        driver = self.world.drivers[client]
        print(json.dumps([str(self.path), self.env, words]), file=driver.stdin, flush=True)
        return driver.stdout.readline()

    def read_settings(self, client):
        if client == "command":
            printed = self.run(clusters.BUILD / "tests/client/settings")
        else:
            printed = self.drive(client, "settings")
        if printed.startswith("refused "):
            return Refusal(printed)
        endpoints, *rest = printed.removesuffix("\n").split("\t")
        assert len(rest) >= 4, printed
        files = [file and os.path.relpath(self.path / file, self.dir) for file in rest[:4]]
        if client == "erlang":
            return Settings(endpoints, *files)
        timeout_ms = int(rest[5]) if client != "python" else 0
        return Settings(endpoints, *files, rest[4] == "true", timeout_ms or Settings.timeout_ms)

    def request(self, client, settings, timeout_ms):
        assert re.search(r":(\d+)/?$", settings.endpoints)[1] in self.world.ports.values()
        assert "," not in settings.endpoints
        self.world.requests.clear()
        if client == "command":
            printed = self.run(clusters.COMMAND, "get", "a", "--timeout", f"{timeout_ms}ms")
        else:
            self.env["DRIVER_TIMEOUT_MS"] = str(timeout_ms)
            printed = self.drive(client, "get", "a")
        print(client, printed)  # shown if the test fails
        return self.world.requests[0] if self.world.requests else Distrust()

    def observe(self, client, expected):
        """What the client does, in the form of `expected` if it agrees."""
        found = self.read_settings(client)
        if isinstance(found, Refusal):
            agrees = isinstance(expected, Refusal) and re.search(expected.says, found.says)
            return expected if agrees and "secret" not in found.says else found
        if isinstance(expected, Request):
            return self.request(client, found, clusters.WAIT_S * 1000)
        if isinstance(expected, Distrust):
            return self.request(client, found, DISTRUST_MS)
        return found


def complete_url(endpoint):
    url = urllib.parse.urlsplit(endpoint if "://" in endpoint else f"http://{endpoint}")
    port = url.port or {"http": 80, "https": 443}[url.scheme]
    return f"{url.scheme}://{url.hostname}:{port}"


def as_variables(vector):
    env = dict(vector.env)
    for line in (vector.config or "").splitlines():
        setting, value = line.split(" = ")
        if setting == "endpoint":
            env["ENDPOINTS"] = value
        else:
            env[setting.upper().replace("-", "_")] = f"<dir>/{value}"
    return dataclasses.replace(vector, config=None, env=env)


def expect(vector, client):
    result = vector.but.get(client, vector.result)
    if client == "python" and isinstance(result, Settings):  # its timeout is an argument
        return dataclasses.replace(result, timeout_ms=Settings.timeout_ms)
    if client == "erlang" and isinstance(result, Settings):  # it keeps only what it needs later
        urls = ",".join(map(complete_url, result.endpoints.split(",")))
        return dataclasses.replace(result, endpoints=urls, insecure_token=False)
    return result


def check_vector(world, folder, vector, clients):
    if vector.result == Request("port6") and "port6" not in world.ports:
        pytest.skip("this machine has no IPv6")
    home = Home(world, folder, vector)
    expected = {client: expect(vector, client) for client in clients}
    assert {client: home.observe(client, expected[client]) for client in clients} == expected


@pytest.mark.parametrize("name", vectors.VECTORS)
def test_vector(world, folder, name):
    check_vector(world, folder, vectors.VECTORS[name], CLIENTS)


@pytest.mark.parametrize("name", [one for one in vectors.VECTORS if one.startswith(ERLANG_GROUPS)])
def test_vector_in_erlang(world, folder, name):
    check_vector(world, folder, as_variables(vectors.VECTORS[name]), ["erlang"])


def test_the_libraries_know_each_setting_of_the_command(world, folder):
    home = Home(world, folder, vectors.Vector(None, None))
    settings = []
    for option in set(re.findall(r"--([a-z-]+)", home.run(clusters.COMMAND, "--help"))):
        home.save(home.dir / "config", f"{option} = 1\n")
        if "there is no setting" not in str(home.read_settings("command")):
            settings.append(option)
            for client in vectors.LIBRARIES:
                assert "no such setting" not in str(home.read_settings(client)), option
    assert {"endpoint", "color"} <= set(settings)
