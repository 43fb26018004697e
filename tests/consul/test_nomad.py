"""A server and a client of Nomad, without any setting for Consul."""

import re
import sys

import pytest
from consul_host import CONTAINER, request, serves, soon

pytestmark = pytest.mark.slow

SERVER_PORT = 4646
COMMON = """
disable_update_check = true
# Nomad advertises no loopback address by itself, and the test has no other.
advertise {
  http = "127.0.0.1"
  rpc  = "127.0.0.1"
  serf = "127.0.0.1"
}
"""
SERVER = """
server {
  enabled          = true
  bootstrap_expect = 1
}
"""
# It has no list of servers, so it must find them in the catalog. The options keep it from looking
# for the metadata services of clouds and for Docker's socket.
CLIENT = """
ports { http = 5646 }
client {
  enabled           = true
  network_interface = "lo"
  cpu_total_compute = 1000
  options {
    "fingerprint.denylist" = "env_aws,env_azure,env_digitalocean,env_gce"
    "driver.allowlist"     = "raw_exec"
  }
}
plugin "raw_exec" {
  config {
    enabled    = true
    no_cgroups = true
  }
}
"""
JOB = """
variable "python" {}
job "web" {
  update { min_healthy_time = "1s" }
  group "web" {
    network {
      port "http" {}
    }
    service {
      name = "web"
      tags = ["blue"]
      port = "http"
      check {
        type     = "http"
        path     = "/local/colour"
        interval = "1s"
        timeout  = "5s"
      }
    }
    task "web" {
      driver = "raw_exec"
      config {
        command = var.python
        args    = ["-m", "http.server", "-b", "${NOMAD_IP_http}", "${NOMAD_PORT_http}"]
      }
      template {
        data        = "{{key `colour`}}"
        destination = "local/colour"
        change_mode = "noop"
      }
    }
  }
}
"""
# Nomad would leave its own control groups on the machine.
WITHOUT_CGROUPS = ["unshare", "--mount", "--propagation=private", "sh", "-c",
                   'mount -t tmpfs -o ro none /sys/fs/cgroup && exec "$@"', "sh"]


def start_agent(host, name, configuration):
    host.write(f"{name}.hcl", COMMON + configuration)
    host.start(name, *WITHOUT_CGROUPS, *CONTAINER, "nomad", "agent", f"-config={name}.hcl",
               f"-node={name}", f"-data-dir={host.directory / name}")


def ask_nomad(route):
    status, body = request(SERVER_PORT, "GET", f"/v1/{route}")
    return body if status == 200 else None


def is_deployed():
    """Nomad decides this by the checks that it reads from the agent."""
    deployment = ask_nomad("job/web/deployment")
    return deployment and deployment["Status"] == "successful"


def test_a_client_finds_its_server_and_runs_a_job(host, local):
    start_agent(host, "server", SERVER)
    soon("the server passes", lambda: local.statuses("nomad") == ["passing"] * 3)
    start_agent(host, "client", CLIENT)
    [node] = soon("the client joins", lambda: ask_nomad("nodes"))
    soon("the client passes", lambda: local.statuses("nomad-client") == ["passing"])
    attributes = ask_nomad(f"node/{node['ID']}")["Attributes"]
    assert attributes["consul.datacenter"] == "dc1"
    assert attributes["unique.consul.name"] == "gateway-8500"

    local.put("kv/colour", "red")
    host.write("web.nomad", JOB)
    host.run("nomad", "job", "run", "-detach", f"-var=python={sys.executable}", "web.nomad")
    soon("the job is healthy", is_deployed)
    [port] = soon("the service passes", lambda: local.passing_ports("web", "blue"))
    assert local.statuses("web") == ["passing"]
    assert request(port, "GET", "/local/colour").body == b"red"
    local.put("kv/colour", "green")
    soon("the file changes", lambda: request(port, "GET", "/local/colour").body == b"green")

    host.run("nomad", "job", "stop", "-detach", "web")
    soon("the service is gone", lambda: local.send("GET", "catalog/service/web") == (200, []))
    soon("the task has stopped", lambda: not serves(port, "/"))
    logs = host.read("server.log") + host.read("client.log")
    assert not re.findall(r".*Unexpected response code: (?:400|501).*", logs)
