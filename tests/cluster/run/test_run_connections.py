"""callsign run needs only one connection for a short command. A busy machine makes any command
long, so these tests repeat it until one is short."""

import contextlib
import types

import api
import cluster as clusters
from command import DONE, NOT_FOUND, callsign
from helpers.run import STARTED, start
from links import Link


def uses_one_connection(replica, name, meanwhile) -> bool:
    """Runs a command that ends when `meanwhile` has returned."""
    with contextlib.closing(Link((api.HOST, 0), (api.HOST, replica.http_port))) as link:
        entrance = types.SimpleNamespace(access=replica.access, http_port=link.port)
        with start(entrance, name, STARTED + "cat", "--fixed-endpoints") as process:
            process.stdout.readline()
            meanwhile()
            process.stdin.close()
            assert process.wait(clusters.WAIT_S) == DONE
        return link.connections == 1


def test_the_release_uses_the_connection_of_the_acquire(shared, name):
    clusters.eventually("a run uses one connection",
                        lambda: uses_one_connection(shared[1], name, lambda: None))
    assert callsign("get", name, endpoints=[shared[1]]).returncode == NOT_FOUND


def test_a_short_command_leaves_the_lock_of_another_program_on_its_node(shared, name):
    others = []

    def add_other_lock() -> None:
        node_id = shared[1].ask("GET", f"/api/registry?name={api.quote(name)}").json()["node_id"]
        others.append(f"{name}/{len(others)}")
        other = {"node_id": node_id, "acquire": [{"name": others[-1], "process_id": 1}]}
        assert shared[1].ask("POST", "/api/locks", other).status == 200

    clusters.eventually("a run uses one connection",
                        lambda: uses_one_connection(shared[1], name, add_other_lock))
    assert callsign("get", others[-1], endpoints=[shared[1]]).returncode == DONE
