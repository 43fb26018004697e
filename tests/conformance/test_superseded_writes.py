"""A write of libcallsign succeeds although the floor of its handle passes it on its way."""

import subprocess
import threading

import cluster as clusters
import gateway as gateways
from helpers.c_programs import compile_program
from helpers.upgrades import wait_switched

from command import url

# Sets each key of its input in a thread of its own, and prints the key and the result.
PROGRAM = r"""#include <callsign.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

static struct callsign *c;

static void *set(void *key)
{
    struct callsign_value_change change = {.env_id = 1, .key = key, .bytes = "x", .size = 1};
    struct callsign_answer a;

    (void)callsign_value_set(c, &change, &a);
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
    char *key;

    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    if (callsign_new(&config, NULL, &c)) {
        return 1;
    }
    for (int i = 0; i < 3; i++) {
        if (scanf("%ms", &key) != 1 || pthread_create(&threads[i], NULL, set, key) != 0) {
            return 1;
        }
    }
    for (int i = 0; i < 3; i++) {
        (void)pthread_join(threads[i], NULL);
    }
    callsign_free(c);
    return 0;
}
"""


class Relay(gateways.Gateway):
    """Holds the first request for the key "slow" until `opened` is set, and its other copies until
    the replica has responded to the first. Loses the first response for the key "lost"."""

    def __init__(self, endpoint):
        super().__init__(endpoint)
        self.opened = threading.Event()

    def begin_exchange(self, request, connection, version):
        exchange = super().begin_exchange(request, connection, version)
        if "lost" in request and exchange is self.seen("lost")[0]:
            exchange.fault = gateways.LOSE_RESPONSE
        if "slow" in request:
            first = self.seen("slow")[0]
            self.opened.wait(clusters.WAIT_S)
            clusters.eventually("the first response", lambda: exchange is first or first.status)
        return exchange


def test_a_superseded_write_is_sent_again(folder, stack):
    cluster = stack.enter_context(clusters.Cluster(folder, 1)).start().wait_ready()
    wait_switched(cluster)
    relay = stack.enter_context(Relay(url(cluster[1])))
    with subprocess.Popen([compile_program(folder, PROGRAM), relay.endpoint], text=True,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as writer:
        print("slow", file=writer.stdin, flush=True)
        clusters.eventually("it is on its way", lambda: relay.seen("slow"))
        for key in "lost", "next":
            print(key, file=writer.stdin, flush=True)
            assert writer.stdout.readline() == f"{key} done\n"
        relay.opened.set()
        assert writer.stdout.readline() == "slow done\n"
    assert writer.returncode == 0
    assert relay.seen("slow")[0].json()["code"] == "write_superseded"
    assert cluster[1].ask("GET", "/api/values/slow").body == b"x"
