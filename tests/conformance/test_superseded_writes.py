"""When the floor of a handle of libcallsign passes a write on its way, and what follows."""

import subprocess
import threading

import cluster as clusters
import gateway as gateways
import pytest
from helpers.c_programs import compile_program
from helpers.upgrades import wait_switched

from command import url

# Sets each key of its input in a thread of its own, and prints the key and the result. The line
# "cancel" ends the write of the key "abandoned".
PROGRAM = r"""#include <callsign.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct callsign *c, *branch;

static void *set(void *key)
{
    struct callsign_value_change change = {.env_id = 1, .key = key, .bytes = "x", .size = 1};
    struct callsign_answer a;

    (void)callsign_value_set(strcmp(key, "abandoned") == 0 ? branch : c, &change, &a);
    (void)printf("%s %s\n", (char *)key, callsign_result_name(a.result));
    free(key);
    return NULL;
}

int main(int argc, char **argv)
{
    struct callsign_config config = {.size = sizeof(config),
                                     .endpoints = (const char *const *)argv + 1,
                                     .endpoints_count = 1,
                                     .timeout_ms = 60000};
    pthread_t threads[3];
    int count = 0;
    char *key;

    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    if (callsign_new(&config, NULL, &c) || callsign_branch(c, &branch)) {
        return 1;
    }
    while (count < 3 && scanf("%ms", &key) == 1) {
        if (strcmp(key, "cancel") == 0) {
            callsign_cancel(branch);
            free(key);
        } else if (pthread_create(&threads[count++], NULL, set, key) != 0) {
            return 1;
        }
    }
    for (int i = 0; i < count; i++) {
        (void)pthread_join(threads[i], NULL);
    }
    callsign_free(branch);
    callsign_free(c);
    return 0;
}
"""


class Relay(gateways.Gateway):
    """Holds the first request for the key "slow" until `opened` is set, and its other copies until
    the replica has responded to the first. Loses the first response for the key "lost", and
    ignores the key "abandoned"."""

    def __init__(self, endpoint):
        super().__init__(endpoint)
        self.opened = threading.Event()

    def begin_exchange(self, request, connection, version):
        exchange = super().begin_exchange(request, connection, version)
        if "lost" in request and exchange is self.seen("lost")[0]:
            exchange.fault = gateways.LOSE_RESPONSE
        if "abandoned" in request:
            exchange.fault = gateways.IGNORE
        if "slow" in request:
            first = self.seen("slow")[0]
            self.opened.wait(clusters.WAIT_S)
            clusters.eventually("the first response", lambda: exchange is first or first.status)
        return exchange


class Scene:
    """The program, while its write of the key "slow" is on its way."""

    def __init__(self, folder, stack):
        self.cluster = stack.enter_context(clusters.Cluster(folder, 1)).start().wait_ready()
        wait_switched(self.cluster)
        self.relay = stack.enter_context(Relay(url(self.cluster[1])))
        self.writer = stack.enter_context(subprocess.Popen(
            [compile_program(folder, PROGRAM), self.relay.endpoint], text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.begin("slow")

    def tell(self, line):
        print(line, file=self.writer.stdin, flush=True)

    def expect(self, line):
        assert self.writer.stdout.readline() == f"{line}\n"

    def begin(self, key):
        self.tell(key)
        clusters.eventually("it is on its way", lambda: self.relay.seen(key))

    def finish(self):
        """Lets a further write carry the floor. Returns the first exchange of the slow one."""
        self.tell("next")
        self.expect("next done")
        self.relay.opened.set()
        self.expect("slow done")
        assert self.writer.wait(clusters.WAIT_S) == 0
        assert self.cluster[1].ask("GET", "/api/values/slow").body == b"x"
        return self.relay.seen("slow")[0]


@pytest.fixture
def scene(folder, stack):
    return Scene(folder, stack)


def test_a_superseded_write_is_sent_again(scene):
    scene.begin("abandoned")
    scene.tell("cancel")
    scene.expect("abandoned unknown")
    assert scene.finish().json()["code"] == "write_superseded"


def test_a_decided_write_with_a_lost_copy_passes_no_running_one(scene):
    scene.tell("lost")
    scene.expect("lost done")
    assert scene.finish().status == 201
