"""Leases of more than ten minutes, with locks, backups, upgrades and released clients."""

import pytest

import cluster as clusters
from command import callsign, url
from helpers.locks import Node, entry
from helpers.upgrades import wait_switched

LONGEST = {"long_ttl_ms": 172_860_000}
SHOWN = {"ttl_ms": 600_000, **LONGEST}
NODE = 1 << 40

READER = r"""#include <callsign.h>
#include <stdio.h>
static bool show(void *data, const struct callsign_node_info *node) {
    return printf("%u\n", node->ttl_ms) > 0;
}
int main(int argc, char **argv) {
    struct callsign_config config = {sizeof(config), (const char **)argv + 1, argc - 1};
    struct callsign_get get = {.env_id = 1, .name = "held"};
    struct callsign *c; struct callsign_answer a; struct callsign_node_info node;
    if (callsign_new(&config, NULL, &c) || callsign_locate(c, &get, &node, &a)) return 1;
    if (callsign_node_get(c, node.node_id, &node, &a)) return 2;
    if (callsign_node_heartbeat(c, node.node_id, &a)) return 3;
    return callsign_node_list(c, show, NULL, &a);
}
"""


def take(replica, terms=None):
    return replica.ask("PUT", f"/api/nodes/{NODE}", terms or LONGEST)


def hold(replica):
    assert SHOWN.items() <= take(replica).json().items()
    assert entry(replica, "held", "PUT", {"node_id": NODE, "process_id": 1}).status == 201


def check_lease(replica):
    assert replica.ask("POST", f"/api/nodes/{NODE}/heartbeat").json().items() >= SHOWN.items()
    node = replica.ask("GET", f"/api/nodes/{NODE}").json()
    assert SHOWN.items() <= node.items()
    assert node["lease_left_ms"] > 172_000_000


@pytest.fixture
def replica(new_cluster):
    cluster = new_cluster(1).start().wait_ready()
    wait_switched(cluster)
    hold(cluster[1])
    return cluster[1]


@pytest.mark.essential
def test_a_long_lease_survives_a_restart_and_a_restore(replica):
    for wrong in (0, 600_000, 172_860_001):
        assert take(replica, {"long_ttl_ms": wrong}).status == 400
    replica.restart()
    replica.wait_ready()
    check_lease(replica)
    backup = replica.ask("GET", "/api/snapshot").body
    assert replica.ask("DELETE", f"/api/nodes/{NODE}").status == 200
    assert replica.ask("PUT", "/api/snapshot", backup).status == 200
    check_lease(replica)
    assert "172860000" in callsign("node", "list", endpoints=[replica]).stdout.split()


@pytest.mark.essential
def test_a_former_holder_blocks_a_lock_for_ten_minutes_at_most(replica):
    assert Node(replica).acquire("held")["state"] == "waiting"
    assert entry(replica, "held", "DELETE").status == 200
    former = replica.ask("GET", "/api/locks?name=held").json()["locks"][0]
    assert (former["state"], former["ttl_ms"]) == ("expiring", 600_000)


def test_the_released_command_lists_a_long_lease(replica, released):
    done = clusters.run(released.COMMAND, "node", "list", "--endpoint", url(replica))
    assert str(NODE) in done.stdout, done


def test_the_released_library_reads_a_long_lease(replica, released, tmp_path):
    libraries = released.BUILD / ".libs"
    built = clusters.run("cc", "-xc", "-", f"-I{released.SOURCES}/client", f"-L{libraries}",
                         f"-Wl,-rpath,{libraries}", "-lcallsign", "-o", tmp_path / "reader",
                         input=READER)
    assert built.returncode == 0, built.stderr
    done = clusters.run(tmp_path / "reader", url(replica))
    ttl_ms = SHOWN["long_ttl_ms"]
    assert (done.returncode, done.stdout) == (0, f"{ttl_ms}\n")
