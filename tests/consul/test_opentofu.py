"""OpenTofu keeps its state and its lock in the gateway."""

import re

import pytest
from consul_host import FAILOVER_S, soon

# The creation of the third resource waits for a file. Those after it can be large.
CONFIGURATION = """
terraform {
  backend "consul" {
    address = "127.0.0.1:8501"
    path    = "state/demo"
  }
}
variable "n" {}
variable "size" { default = 1 }
resource "terraform_data" "x" {
  count = var.n
  input = join("", [for i in range(count.index > 2 ? var.size : 1) : sha512("${i} ${count.index}")])
  provisioner "local-exec" {
    command = count.index == 2 ? "echo >began; until [ -e proceed ]; do sleep 0.2; done" : "true"
  }
}
"""


def tofu(*words, **variables):
    settings = [f"-var={name}={value}" for name, value in variables.items()]
    return ["tofu", *words, "-no-color", "-input=false", *settings]


@pytest.fixture(autouse=True)
def project(host, first):
    host.write("main.tf", CONFIGURATION)
    assert "successfully" in host.run(*tofu("init"))
    assert "complete!" in host.run(*tofu("apply", "-auto-approve", n=2))


def test_the_lock_of_the_state_survives_a_killed_leader(host, sandbox):
    holder = host.start("apply", *tofu("apply", "-auto-approve", n=3))
    soon("the first run has the lock", lambda: host.read("began"))
    sandbox("kill", "leader")

    refused = host.attempt(*tofu("plan", n=3))
    assert "Error acquiring the state lock" in refused.stderr
    assert "OperationTypeApply" in refused.stderr, "it names the holder"

    host.write("proceed", "")
    assert holder.wait(FAILOVER_S) == 0
    assert "complete!" in host.read("apply.log")


@pytest.mark.calm
def test_large_states_are_read_back_and_leave_no_parts(host):
    def parts():
        return [key for key in host.stored_keys() if re.search(r"/\d+\b", key)]

    host.write("proceed", "")
    for size in 400, 1000:
        assert "complete!" in host.run(*tofu("apply", "-auto-approve", n=6, size=size))
        assert "No changes" in host.run(*tofu("plan", n=6, size=size))
        assert parts()
    assert len(host.run("tofu", "state", "pull")) > 512 * 1024, "OpenTofu had to split it"

    assert "complete!" in host.run(*tofu("destroy", "-auto-approve", n=6))
    assert parts() == []
