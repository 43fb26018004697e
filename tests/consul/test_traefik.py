"""Traefik takes its routes from keys and from the catalog."""

import sys

import pytest
from consul_host import request, serves, soon

PORT = 8080
ROUTER = "traefik/http/routers/a"


@pytest.fixture(autouse=True)
def traefik(host, first, second):
    first.put(f"kv/{ROUTER}/rule", "Path(`/a`)")
    first.put(f"kv/{ROUTER}/service", "ping@internal")
    host.start("traefik", "traefik",
               "--global.checknewversion=false", "--global.sendanonymoususage=false",
               f"--entrypoints.web.address=127.0.0.1:{PORT}", "--ping.manualrouting",
               f"--providers.consul.endpoints={second.address}",
               f"--providers.consulcatalog.endpoint.address={second.address}",
               "--providers.consulcatalog.refreshinterval=1s")
    soon("it has the route from the keys", lambda: serves(PORT, "/a"))


def test_a_route_follows_its_key(host, sandbox, first):
    sandbox("kill", "leader")
    first.put(f"kv/{ROUTER}/rule", "Path(`/b`)")
    soon("the route changes after the leader was killed", lambda: serves(PORT, "/b"))
    sandbox("heal")

    host.run("callsign", "value", "set", f"{ROUTER}/rule", "Path(`/c`)")
    soon("the route changes with callsign value set", lambda: serves(PORT, "/c"))


def test_a_route_from_the_catalog_ends_when_its_check_fails(host, first):
    server = host.start("web", sys.executable, "-m", "http.server", "-b", "127.0.0.1", "8099")
    first.put("agent/service/register", {
        "Name": "web", "Address": "127.0.0.1", "Port": 8099,
        "Tags": ["traefik.http.routers.web.rule=Path(`/`)"],
        "Check": {"HTTP": "http://127.0.0.1:8099/", "Interval": "1s"}})
    soon("it has the route", lambda: serves(PORT, "/"))

    server.kill()
    soon("the route ends", lambda: request(PORT, "GET", "/").status == 404)
