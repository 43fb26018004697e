"""The keeper of libcallsign after an operator has restored a backup, which does not end its lease,
or after another client has changed its names; and how it finds out whether a request has begun an
incarnation."""

import subprocess

import pytest

import api
import cluster as clusters
from helpers.c_programs import compile_program
from helpers.upgrades import wait_switched

NODE, RIVAL = 7, 9
TTL_MS = 9000  # the keeper finds a restored backup with a heartbeat, after a third of this

# Prints events, and carries out the lines that it reads: put NAME PROCESS, remove NAME PROCESS, or
# end - PROCESS. Each is answered with its result.
PROGRAM = r"""#include <callsign.h>
#include <stdio.h>
#include <stdlib.h>

static struct callsign_keeper *k;

static void on_event(void *data, enum callsign_node_event event)
{
    struct callsign_answer a = {0};

    (void)data;
    callsign_keeper_answer(k, &a);
    (void)fprintf(stderr, "%d %s\n", event,
                  event == CALLSIGN_NODE_NAME_TAKEN ? a.entry.name : "-");
}

int main(int argc, char **argv)
{
    struct callsign_config config = {.size = sizeof(config), .endpoints_count = argc - 3};
    struct callsign_node node = {.node_id = 7, .ttl_ms = (uint32_t)atoi(argv[1])};
    char verb[16], name[64];
    unsigned long long process;
    struct callsign_answer a;
    struct callsign *c;

    config.endpoints = (const char *const *)argv + 3;
    node.incarnation = argv[2][0] == 'n' ? CALLSIGN_INCARNATION_NEW : 0;
    if (callsign_new(&config, NULL, &c) || callsign_keeper_start(c, &node, on_event, NULL, &k)) {
        return 1;
    }
    while (scanf("%15s %63s %llu", verb, name, &process) == 3) {
        struct callsign_put put = {
            .env_id = 1, .name = name, .process_id = process, .if_absent = true};
        struct callsign_remove remove = {.env_id = 1, .name = name};
        uint64_t removed;

        if (verb[0] == 'p') {
            (void)callsign_keeper_put(k, &put, &a);
        } else if (verb[0] == 'r') {
            (void)callsign_keeper_remove(k, &remove, &a);
        } else {
            (void)callsign_keeper_end_process(k, process, &removed, &a);
        }
        (void)printf("%d\n", a.result);
        (void)fflush(stdout);
    }
    callsign_keeper_stop(k);
    callsign_free(c);
    return 0;
}
"""


class Keeper:
    """The program above while it runs."""

    def __init__(self, process):
        self.process = process

    def do(self, *lines):
        """Carries the lines out, one after the other."""
        for line in lines:
            self.process.stdin.write(line + "\n")
            self.process.stdin.flush()
            assert self.process.stdout.readline() == "0\n", line

    def event(self):
        return self.process.stderr.readline().strip()


@pytest.fixture(scope="module")
def program(tmp_path_factory):
    return compile_program(tmp_path_factory.mktemp("keeper"), PROGRAM)


def holder(replica, name):
    found = replica.ask("GET", f"/api/registry/{name}")
    return found.json()["node_id"] if found.status == 200 else None


@pytest.mark.parametrize("incarnation", ("none", "new"))
@pytest.mark.smoke
def test_names_that_a_backup_does_not_have(cluster, program, incarnation):
    """They are registered again. Those that were removed on purpose are not, and one that the
    backup gives to another node is reported."""
    one, two, three = list(cluster)
    urls = [f"http://{api.HOST}:{r.http_port}" for r in cluster]
    rival = {"node_id": RIVAL, "process_id": 1}
    with subprocess.Popen([program, str(TTL_MS), incarnation, *urls], text=True,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE) as process:
        keeper = Keeper(process)
        keeper.do(*(f"put old-{i} 1" for i in range(150)))
        assert two.ask("PUT", "/api/registry/taken", rival).status == 201
        backup = one.ask("GET", "/api/snapshot").body
        assert two.ask("DELETE", "/api/registry/taken").status == 200
        keeper.do("put removed 1", "put taken 1", "put ended 2",
                  *(f"put new-{i} 1" for i in range(150)))
        keeper.do("remove removed 1", "end - 2")
        restored = three.ask("PUT", "/api/snapshot?replace=true", backup)
        assert restored.status == 200 and restored.json()["names"] == 151
        clusters.eventually("the names are registered again",
                            lambda: holder(one, "new-149") == NODE)
        assert [keeper.event(), keeper.event()] == ["8 taken", "2 -"]
        names = one.ask("GET", f"/api/registry?node_id={NODE}&limit=1000").json()["entries"]
        assert {e["name"] for e in names} == {f"{age}-{i}" for age in ("old", "new")
                                              for i in range(150)}
        assert {e["revision"] for e in names if e["name"].startswith("old")} == {restored.revision}
        assert holder(two, "taken") == RIVAL
        keeper.do("put later 3")
        process.stdin.close()
        assert process.wait(clusters.WAIT_S) == 0
        assert process.stderr.read() == ""


@pytest.mark.parametrize("incarnation", ("none", "new"))
def test_names_that_another_client_changes(new_cluster, program, incarnation):
    """Each is reported once, and does not return with the next lease. The keeper's own changes are
    not reported."""
    cluster = new_cluster(1).start().wait_ready()
    wait_switched(cluster)
    one = cluster[1]
    with subprocess.Popen([program, str(TTL_MS), incarnation, f"http://{api.HOST}:{one.http_port}"],
                          text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE) as process:
        keeper = Keeper(process)
        keeper.do(*(f"put name-{i} 1" for i in range(150)))
        keeper.do("put ended 2", "remove name-1 1", "end - 2")
        rival = {"node_id": RIVAL, "process_id": 1}
        assert one.ask("PUT", "/api/registry/name-0", rival).status == 200
        assert one.ask("DELETE", "/api/registry/name-149").status == 200
        assert {keeper.event(), keeper.event()} == {"8 name-0", "8 name-149"}

        assert one.ask("DELETE", "/api/registry/name-0").status == 200
        assert one.ask("DELETE", f"/api/nodes/{NODE}").status == 200
        assert [keeper.event(), keeper.event()] == ["1 -", "2 -"]
        names = one.ask("GET", f"/api/registry?node_id={NODE}&limit=1000").json()["entries"]
        assert {e["name"] for e in names} == {f"name-{i}" for i in range(2, 149)}
        process.stdin.close()
        assert process.wait(clusters.WAIT_S) == 0
        assert process.stderr.read() == ""


def test_the_key_of_a_lost_request(shared):
    """The key is used up by a request without an effect. If the lost one arrives later, it does not
    end the incarnation that another program has begun meanwhile."""
    one, two, three = list(shared)
    target, body = "/api/nodes/950", {"ttl_ms": 60000}

    def take(replica, incarnation, key):
        return replica.ask("PUT", f"{target}?incarnation={incarnation}", body,
                           {"Idempotency-Key": key})

    wait_switched(shared)
    first = take(one, "new", "first").json()["incarnation"]
    assert one.ask("DELETE", target).status == 200
    assert take(two, first, "lost").code == "node_down"
    second = take(three, "new", "second").json()["incarnation"]
    assert take(two, first, "later").code == "incarnation_ended"
    for key in ("lost", "later"):
        assert take(one, "new", key).code == "idempotency_mismatch"
    assert take(two, first, "second").code == "idempotency_mismatch"
    assert one.ask("GET", target).json()["incarnation"] == second
