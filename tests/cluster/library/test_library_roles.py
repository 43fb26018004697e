"""The role of callsign_lead()."""

import contextlib
import subprocess

import cluster as clusters
import pytest
from helpers.c_programs import compile_program
from helpers.upgrades import wait_switched

from command import DONE, UNKNOWN, USAGE, callsign, url

SERVICE, JOB = 1, 2

# Its arguments are an endpoint, a role and a TTL. It leads until its input ends, and then prints
# the cause of a loss, or 0.
PROGRAM = r"""#include <callsign.h>
#include <stdio.h>
#include <stdlib.h>

static void work(void *data, const struct callsign_leadership *l)
{
    (void)puts("began");
    (void)fflush(stdout);
    (void)getchar();
    (void)printf("%d\n", callsign_lead_loss(l));
}

int main(int argc, char **argv)
{
    struct callsign_config config = {
        .size = sizeof(config), .endpoints = (const char *const *)argv + 1, .endpoints_count = 1};
    struct callsign_lead lead = {
        .env_id = 1, .name = "work", .role = atoi(argv[2]), .ttl_ms = atoi(argv[3])};
    struct callsign_answer a;
    struct callsign *c;

    if (callsign_new(&config, NULL, &c)) {
        return 1;
    }
    (void)callsign_lead(c, &lead, work, NULL, &a);
    callsign_free(c);
    return a.result;
}
"""


@pytest.fixture(scope="module")
def program(tmp_path_factory):
    return compile_program(tmp_path_factory.mktemp("roles"), PROGRAM)


@pytest.fixture
def replica(new_cluster):
    cluster = new_cluster(1).start().wait_ready()
    wait_switched(cluster)
    return cluster[1]


@contextlib.contextmanager
def leader(program, replica, role, ttl_ms):
    with subprocess.Popen([program, url(replica), str(role), str(ttl_ms)], text=True,
                          env={"CALLSIGN_HOLDER_HOST": "a"},
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline() == "began\n"
        yield process


def item(replica):
    return replica.ask("GET", "/api/singletons?name=work").json()["singletons"][0]


def test_a_drain_waits_for_a_job(program, replica):
    with leader(program, replica, JOB, 60000) as job:
        done = callsign("drain", "a", "--wait", "1", endpoints=[replica])
        assert done.returncode == UNKNOWN and "the job is still running" in done.stderr
        assert item(replica).items() >= {"kind": "job", "state": "running"}.items()
        assert job.communicate(timeout=clusters.WAIT_S)[0] == "0\n"
    assert callsign("drain", "a", endpoints=[replica]).returncode == DONE


def test_a_crashed_service_is_down(program, replica):
    with leader(program, replica, SERVICE, 3000) as service:
        service.kill()
    clusters.eventually("it is down", lambda: item(replica)["condition"] == "down")


def test_an_unknown_role_is_invalid(program, replica):
    assert clusters.run(program, url(replica), "3", "60000").returncode == USAGE
