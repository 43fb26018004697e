"""The image, with the manual's commands for `docker run`."""

import re

import cluster as clusters
import operations
from engine import DOCKERFILE, Engine

MANUAL = operations.commands(operations.PAGES)[operations.DOCKER_RUN]
REPLICA = "http://127.0.0.1:8101"
GATEWAY = "http://127.0.0.1:8500"
REFUSED = 7  # an exit status of curl


def curl(engine: Engine, *words: str) -> str:
    return engine.run("curl", "--silent", "--show-error", "--fail", *words)


def restart(engine: Engine, container: str) -> None:
    engine.run("docker", "stop", container)
    assert engine.inspect(container, ".State.ExitCode") == "0"
    engine.run("docker", "start", container)
    engine.wait_healthy(container)


def test_it_has_the_public_cas_and_no_compiler(engine: Engine) -> None:
    shell = ("docker", "run", "--rm", "--entrypoint=sh", "callsign", "-ec")
    assert engine.run(*shell, "cat /etc/ssl/certs/ca-certificates.crt").count("BEGIN") > 50
    engine.run(*shell, "test ! -e /src; test ! -e /usr/bin/gcc")


def test_without_options_a_replica_is_private(engine: Engine) -> None:
    engine.type("docker run --detach --name replica callsign")
    engine.wait_healthy("replica")
    assert engine.type("docker exec replica id --user") == "65532\n"
    refused = engine.attempt("docker", "exec", "replica", "callsign", "drain", "a", "--any-host")
    assert refused.returncode != 0 and "CALLSIGN_HOLDER_HOST" in refused.stderr
    address = engine.inspect("replica", ".NetworkSettings.IPAddress")
    assert engine.attempt("curl", f"http://{address}:8101").returncode == REFUSED


def test_the_command_in_the_dockerfile_serves_its_port(engine: Engine) -> None:
    options, = re.findall("docker run (.*)", (clusters.TOP / DOCKERFILE).read_text())
    engine.wait_healthy(engine.type(f"docker run --detach {options}").strip())
    assert "revision" in curl(engine, f"{REPLICA}/api/registry")


def test_a_replica_keeps_its_names(engine: Engine) -> None:
    engine.type(MANUAL)
    engine.wait_healthy("replica")
    engine.type('docker exec replica callsign drain "$(hostname)"')
    restart(engine, "replica")
    assert '"process_id":42' in curl(engine, f"{REPLICA}/api/registry/printer")


def test_a_gateway_has_its_own_health_and_keeps_its_services(engine: Engine) -> None:
    engine.type(MANUAL)
    engine.wait_healthy("consul")
    curl(engine, "-XPUT", "-d", '{"Name": "shop"}', f"{GATEWAY}/v1/agent/service/register")
    restart(engine, "consul")
    clusters.eventually("the service is in the catalog",
                        lambda: "shop" in curl(engine, f"{GATEWAY}/v1/health/service/shop?passing"))
    engine.type("docker exec replica curl --fail http://consul:8500/v1/catalog/services")


def test_the_health_checks_fail_without_a_server(engine: Engine) -> None:
    gateway_check, = re.findall("--health-cmd '.*'", MANUAL)
    for options in "", gateway_check:
        idle = engine.type(f"docker run --detach {options} --health-interval 1s "
                           "--health-start-period 1ms --health-retries 1 "
                           "--entrypoint sleep callsign infinity").strip()
        assert wait_for_verdict(engine, idle) == "unhealthy"


def wait_for_verdict(engine: Engine, container: str) -> str:
    def read() -> str:
        return engine.inspect(container, ".State.Health.Status")

    clusters.eventually("it was checked", lambda: read() != "starting", clusters.LONG_WAIT_S)
    return read()


def test_work_under_an_init_process_is_waited_for(engine: Engine) -> None:
    engine.type("docker run --detach --name replica callsign")
    engine.wait_healthy("replica")
    assert engine.type("docker run --rm --init --network container:replica --entrypoint callsign "
                       "callsign run report --role job -- sh -c '(sleep 7; echo whole) &'"
                       ) == "whole\n"
