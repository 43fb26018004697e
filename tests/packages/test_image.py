"""The image, with the manual's commands for `docker run`."""

import argparse
import re
import shlex

import cluster as clusters
import operations
from containers import Container
from image import DOCKERFILE

MANUAL = operations.commands(operations.PAGES)[operations.DOCKER_RUN].replace("\\\n", "")
REPLICA, GATEWAY = re.findall("docker run (.*)", MANUAL)


def docker_run(engine, line):
    """Returns the container, and the address to which its published port leads."""
    parser = argparse.ArgumentParser()
    for flag in "--detach", "--rm":
        parser.add_argument(flag, action="store_true")
    for option in "--network", "--publish", "--stop-timeout", "--health-cmd":
        parser.add_argument(option)
    for option in "--env", "--entrypoint":
        parser.add_argument(option, action="append", default=[])
    parser.add_argument("--name", default="unnamed")
    parser.add_argument("--volume", default="unnamed:/var/lib/callsignd")
    parser.add_argument("image", choices=["callsign"])
    parser.add_argument("command", nargs=argparse.REMAINDER)
    given = parser.parse_args(shlex.split(line))
    service = {"entrypoint": given.entrypoint, "command": given.command, "volumes": [given.volume],
               "environment": dict(pair.split("=", 1) for pair in given.env)}
    if given.health_cmd:
        service["healthcheck"] = {"test": ["CMD-SHELL", given.health_cmd]}
    container = Container(engine, given.name, service)
    container.start()
    return container, f"http://{given.name}:{given.publish.split(':')[-1]}"


def curl(engine, *words):
    return Container(engine, "neighbour", {"entrypoint": ["curl", "-sSf"]}).run(*words)


def test_it_has_the_public_cas_and_no_compiler(stages):
    root = stages[-1].root
    assert (root.path / "etc/ssl/certs/ca-certificates.crt").read_text().count("BEGIN") > 50
    assert not root.has("/src")
    assert not root.has("/usr/bin/gcc")


def test_without_options_a_replica_is_private(engine):
    replica, url = docker_run(engine, "--publish 8101:8101 callsign")
    replica.wait_healthy()
    assert replica.exec("id", "--user").stdout == "65532\n"
    assert Container(engine, "neighbour", {}).exec("curl", url).returncode == 7  # refused


def test_the_command_in_the_dockerfile_serves_its_port(engine):
    replica, url = docker_run(engine, re.search("docker run (.*)", DOCKERFILE.read_text())[1])
    replica.wait_healthy()
    assert "revision" in curl(engine, f"{url}/api/registry")


def test_a_replica_keeps_its_names(engine):
    replica, url = docker_run(engine, REPLICA)
    replica.wait_healthy()
    put = replica.exec(*re.search("(?m)^docker exec replica (.*)", MANUAL)[1].split())
    assert put.returncode == 0, put.stderr
    assert replica.stop() == 0
    assert not replica.is_healthy()
    replica.start()
    replica.wait_healthy()
    assert '"process_id":42' in curl(engine, f"{url}/api/registry/printer")


def test_a_gateway_has_its_own_health_and_keeps_its_services(engine):
    docker_run(engine, REPLICA)
    gateway, url = docker_run(engine, GATEWAY)
    gateway.wait_healthy()
    curl(engine, "-XPUT", "-d", '{"Name": "shop"}', f"{url}/v1/agent/service/register")
    assert gateway.stop() == 0
    assert not gateway.is_healthy()
    gateway.start()
    gateway.wait_healthy()
    clusters.eventually("the service is in the catalog",
                        lambda: "shop" in curl(engine, f"{url}/v1/health/service/shop?passing"))
