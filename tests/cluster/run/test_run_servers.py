"""callsign run stops real servers without losing data or requests."""

import contextlib
import os
import re
import shutil
import signal
import socket
import sys

import pytest

import cluster as clusters
from cluster import eventually
from command import DONE, callsign, url
from helpers.run import run
from helpers.run_candidates import await_waiters, candidate
from helpers.run_processes import started
from helpers.run_records import endings
from helpers.run_services import remove, steer
from helpers.servers import find_server
from helpers.tutorial import manual_line

pytestmark = pytest.mark.manual

# A request lasts until its client sends the body.
APPLICATION = """
import os
def app(request, respond):
    os.write(1, b"working\\n")
    body = request["wsgi.input"].read()
    respond("200 OK", [])
    return [body]
"""
NGINX = """
user root; pid nginx.pid; error_log log notice; events {}
http {
    access_log off; client_body_temp_path a; proxy_temp_path b; fastcgi_temp_path c;
    uwsgi_temp_path d; scgi_temp_path e;
    server { listen 127.0.0.1:PORT; root .; }
}
"""
NOT_ROOT = ["unshare", "--map-user=65534"] if os.geteuid() == 0 else []
ORDERLY = ("stopped", "stopped at the request of the cluster")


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
    server = ("--kill-mode", "mixed", "--stop-timeout", "1m", "--", sys.executable, "-m",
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


def begin_download(port):
    with contextlib.suppress(ConnectionRefusedError):
        with socket.create_connection(("127.0.0.1", port), clusters.WAIT_S) as link:
            link.sendall(b"GET /page HTTP/1.0\r\n\r\n")
            response = link.makefile("rb")
        assert b" 200 " in response.readline()
        return response
    return None


def test_nginx_finishes_its_download_when_it_is_moved(shared, name, folder):
    port = clusters.free_port()
    page = bytes(32 << 20)  # more than the buffers of a connection
    (folder / "page").write_bytes(page)
    (folder / "nginx.conf").write_text(NGINX.replace("PORT", str(port)))
    options, command = manual_line("nginx")
    server = (*options, "--", find_server("usr/sbin/nginx"), *command[1:],
              "-e", "stderr", "-p", folder, "-c", "nginx.conf")
    with candidate(url(shared[1]), name, *server):
        response = eventually("it serves", lambda: begin_download(port))
        with response, candidate(url(shared[2]), name, *server):
            steer(shared[3], "move", name)
            eventually("it stops", lambda: "shutting down" in (folder / "log").read_text())
            assert len(response.read().partition(b"\r\n\r\n")[2]) == len(page)
            eventually("the successor serves", lambda: begin_download(port)).close()
            assert endings(shared[1], name)[0] == ORDERLY


def test_nginx_outlives_the_job_that_has_started_it(shared, name, folder):
    port = clusters.free_port()
    (folder / "page").write_text("whole")
    (folder / "nginx.conf").write_text(NGINX.replace("PORT", str(port)))
    nginx = (find_server("usr/sbin/nginx"), "-e", "stderr", "-p", folder, "-c", "nginx.conf")
    page = (clusters.TOP / "docs/jobs.md").read_text(encoding="utf-8")
    recipe, = re.findall(r"^(env .*) nginx$", page, re.M)
    try:
        done = run(shared[1], name, "--role", "job", "--", "sh", "-c", f'{recipe} "$@"', "", *nginx)
        assert (done.returncode, done.stderr) == (DONE, "")
        with begin_download(port) as response:
            assert response.read().endswith(b"whole")
    finally:
        clusters.run(*nginx, "-s", "stop")
    assert endings(shared[1], name) == [("succeeded", "exit status 0, and left nginx running")]


def create_database(data):
    """Returns the directory of the programs."""
    programs = find_server("usr/lib/postgresql/*/bin")
    created = clusters.run(*NOT_ROOT, programs / "initdb", "--no-sync", "--no-locale",
                           "--username=shop", data)
    assert created.returncode == 0, created.stderr
    return programs


def test_postgresql_outlives_the_job_that_has_started_it(shared, name, folder):
    data, port = folder / "data", str(clusters.free_port())
    programs = create_database(data)
    pg_ctl = (*NOT_ROOT, programs / "pg_ctl", "--silent", "-D", data, "-l", folder / "log",
              "-o", f"-h 127.0.0.1 -p {port} -k ''")
    try:
        done = run(shared[1], name, "--role", "job", "--", *pg_ctl, "start")
        assert (done.returncode, done.stderr) == (DONE, "")
        assert clusters.run(programs / "pg_isready", "-h", "127.0.0.1", "-p", port).returncode == 0
    finally:
        clusters.run(*pg_ctl, "stop", "--mode", "immediate")
    assert endings(shared[1], name) == [("succeeded", "exit status 0, and left postgres running")]


def test_postgresql_shuts_down_cleanly_despite_a_client(shared, name, folder):
    data, port = folder / "data", str(clusters.free_port())
    programs = create_database(data)
    options, _ = manual_line("postgres")
    server = (*options, "--", *NOT_ROOT, programs / "postgres", "-D", data, "-h", "127.0.0.1",
              "-p", port, "-k", "", "--logging-collector=on", "--log-filename=log")
    psql = (programs / "psql", "-XAtq", f"postgresql://shop@127.0.0.1:{port}/postgres")

    def ask(query):
        return clusters.run(*psql, "-c", query).stdout

    with candidate(url(shared[1]), name, *server):
        eventually("it serves", lambda: ask("select 1"))
        with candidate(url(shared[2]), name, *server), started(*psql) as client:
            # The recovery after a crash would empty this table.
            print("create unlogged table orders as select 17; table orders;", file=client.stdin,
                  flush=True)
            assert client.stdout.readline() == "17\n"
            steer(shared[3], "move", name)
            eventually("it has moved", lambda: len(endings(shared[1], name)) == 2)
            eventually("the successor serves", lambda: ask("select 1"))
            assert ask("table orders") == "17\n"
            assert callsign("pause", name, endpoints=[shared[1]]).returncode == DONE
    assert endings(shared[1], name) == [ORDERLY] * 2
    assert (data / "log/log").read_text().count("database system is shut down") == 2
