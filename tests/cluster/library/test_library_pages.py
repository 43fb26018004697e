"""Lookups and lists of libcallsign whose results need several requests."""

import base64

import cluster as clusters
from command import url
from helpers.c_programs import compile_program

COUNT = 250

PROGRAM = r"""#include <callsign.h>
#include <stdio.h>
#include <stdlib.h>

static bool on_value(void *what, const struct callsign_value_item *item)
{
    return printf("%s %d %d\n", (char *)what, atoi(item->key), atoi(item->bytes)) > 0;
}

static bool on_name(void *what, const struct callsign_entry *e, const struct callsign_node_info *n)
{
    const char *zone = callsign_node_attribute(n, "zone");

    return printf("%s %d %s\n", (char *)what, atoi(e->name), zone) > 0;
}

int main(int argc, const char **argv)
{
    struct callsign_config config = {.size = sizeof(config), .endpoints = argv + 1,
                                     .endpoints_count = 1};
    struct callsign_lookup keys = {.env_id = 1, .names = argv + 2, .names_count = argc - 2};
    struct callsign_node node = {.node_id = 1, .ttl_ms = CALLSIGN_LONG_TTL_MAX_MS,
                                 .attributes = (const char *[]){"zone", "a", NULL}};
    struct callsign_node_info info;
    struct callsign_value_list values = {.env_id = 1};
    struct callsign_list names = {.env_id = 1};
    struct callsign_answer a;
    struct callsign *c;
    bool failed;

    if (callsign_new(&config, NULL, &c) != CALLSIGN_DONE) {
        return 1;
    }
    failed = callsign_node_register(c, &node, &a) ||
             callsign_node_get(c, 1, &info, &a) || info.ttl_ms != node.ttl_ms ||
             callsign_value_lookup(c, &keys, on_value, "found", &a) ||
             callsign_value_list(c, &values, on_value, "listed", &a) ||
             callsign_locate_all(c, &names, on_name, "located", &a);
    fputs(a.message, stderr);
    callsign_free(c);
    return failed;
}
"""


def key(number):
    return f"{number:01000}"


def test_each_item_is_visited_once_and_in_order(new_cluster, tmp_path):
    replica = new_cluster(1).start().wait_ready()[1]
    for n in range(COUNT):
        value = base64.b64encode(b"%08000d" % n).decode()
        ops = [{"op": "set", "key": key(n), "value": value},
               {"op": "put", "name": key(n), "node_id": 1, "process_id": 1}]
        assert replica.ask("POST", "/api/batch", {"ops": ops}).status == 200
    asked = range(COUNT + 40, COUNT + 40 - 128, -1)
    done = clusters.run(compile_program(tmp_path, PROGRAM), url(replica), *map(key, asked))
    assert done.returncode == 0, done.stderr
    assert done.stdout.splitlines() == [*(f"found {n} {n}" for n in asked if n < COUNT),
                                        *(f"listed {n} {n}" for n in range(COUNT)),
                                        *(f"located {n} a" for n in range(COUNT))]
