"""callsign run stops a real Redis without losing data, and gunicorn without losing a request."""

import os
import shutil
import signal
import socket

import pytest

import cluster as clusters
from cluster import eventually
from command import url
from test_run_leadership import await_waiters, candidate
from test_run_restart import remove

# A request lasts until its client sends the body.
APPLICATION = """
import os
def app(request, respond):
    os.write(1, b"working\\n")
    body = request["wsgi.input"].read()
    respond("200 OK", [])
    return [body]
"""


def test_redis_saves_before_its_successor_loads(shared, name, folder):
    # The server under another name, from a package that starts no service.
    (folder / "redis-server").symlink_to(shutil.which("redis-check-rdb"))
    server = ("--stop-timeout", "1m", "--", folder / "redis-server", "--port", "0",
              "--dir", folder, "--unixsocket")

    def ask(host, *words):
        return clusters.run("redis-cli", "-s", host, *words, cwd=folder).stdout.strip()

    with candidate(url(shared[1]), name, *server, "a"):
        eventually("it serves", lambda: ask("a", "set", "orders", "17") == "OK")
        with candidate(url(shared[2]), name, *server, "b"):
            await_waiters(shared[2], name, 1)
            assert not (folder / "dump.rdb").exists()
            remove(shared[2], name)
            eventually("the successor serves", lambda: ask("b", "dbsize").isdecimal())
            assert ask("b", "get", "orders") == "17"


@pytest.mark.parametrize("event", ["hup", "term"])
def test_gunicorn_finishes_its_request(shared, name, folder, event):
    (folder / "shop.py").write_text(APPLICATION)
    log, address = folder / "log", f"{folder}/s"
    log.touch()
    server = ("--kill-mode", "mixed", "--stop-timeout", "1m", "--", "/usr/bin/python3", "-m",
              "gunicorn", "--chdir", folder, "--bind", "unix:s", "--log-file", log, "shop:app")
    with candidate(url(shared[1]), name, *server) as holder, socket.socket(socket.AF_UNIX) as link:
        eventually("it listens", lambda: "Listening" in log.read_text())
        path = os.open(address, os.O_PATH)  # the address of a socket must be short
        link.connect(f"/proc/self/fd/{path}")
        os.close(path)
        link.sendall(b"POST / HTTP/1.0\r\nContent-Length: 5\r\n\r\n")
        assert holder.stdout.readline() == "working\n"
        if event == "hup":
            holder.send_signal(signal.SIGHUP)
            eventually("it has reloaded", lambda: log.read_text().count("Booting worker") == 2)
        else:
            remove(shared[2], name)
        eventually("it has the signal", lambda: f"Handling signal: {event}" in log.read_text())
        link.sendall(b"order")
        with link.makefile("rb") as response:
            assert response.read().endswith(b"\r\n\r\norder")
