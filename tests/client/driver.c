/*
 * driver - libcallsign for tests/conformance, which describes the commands and their output.
 */
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "client/callsign.h"

enum { STEP_MS = 20 };

static atomic_bool stops;

static bool count_entry(void *data, const struct callsign_entry *entry)
{
    (void)entry;
    ++*(unsigned *)data;
    return true;
}

static void print_failure(const struct callsign_answer *a)
{
    if (a->result == CALLSIGN_NOT_FOUND) {
        (void)puts("not_found");
    } else if (a->result == CALLSIGN_UNAVAILABLE || a->result == CALLSIGN_UNKNOWN) {
        (void)puts(a->result == CALLSIGN_UNKNOWN ? "unknown" : "unavailable");
    } else {
        (void)printf("refused %s\n", a->code);
    }
}

static void call_once(struct callsign *c, int count, char **words)
{
    const uint64_t env_id = CALLSIGN_ENV_DEFAULT;
    const char *name = words[1];
    struct callsign_answer a;
    unsigned listed = 0;

    if (strcmp(words[0], "put") == 0 && count >= 4) {
        const struct callsign_put put = {.env_id = env_id,
                                         .name = name,
                                         .node_id = strtoull(words[2], NULL, 10),
                                         .process_id = strtoull(words[3], NULL, 10),
                                         .if_absent = count > 4};

        (void)callsign_put(c, &put, &a);
    } else if (strcmp(words[0], "get") == 0) {
        (void)callsign_get(c, &(struct callsign_get){.env_id = env_id, .name = name}, &a);
    } else if (strcmp(words[0], "remove") == 0) {
        (void)callsign_remove(c, &(struct callsign_remove){.env_id = env_id, .name = name}, &a);
    } else {
        (void)callsign_list(c, &(struct callsign_list){.env_id = env_id, .prefix = name},
                            count_entry, &listed, &a);
    }
    if (a.result != CALLSIGN_DONE) {
        print_failure(&a);
    } else if (strcmp(words[0], "list") == 0) {
        (void)printf("ok %u\n", listed);
    } else if (strcmp(words[0], "remove") == 0) {
        (void)puts("ok");
    } else {
        (void)printf("ok %" PRIu64 " %" PRIu64 " %" PRIu64 "\n", a.entry.node_id,
                     a.entry.process_id, a.entry.revision);
    }
}

static bool print_event(void *data, const struct callsign_event *e)
{
    (void)data;
    if (e->kind == CALLSIGN_EVENT_PUT) {
        (void)printf("put %s %" PRIu64 " %" PRIu64 " %" PRIu64 "\n", e->entry.name,
                     e->entry.node_id, e->entry.process_id, e->entry.revision);
    } else if (e->kind == CALLSIGN_EVENT_REMOVE) {
        (void)printf("remove %s %" PRIu64 "\n", e->entry.name, e->revision);
    } else if (e->kind == CALLSIGN_EVENT_NODE_DOWN) {
        (void)printf("node_down %" PRIu64 "\n", e->node_id);
    } else if (e->kind == CALLSIGN_EVENT_SYNCED || e->kind == CALLSIGN_EVENT_RESET) {
        (void)puts(e->kind == CALLSIGN_EVENT_SYNCED ? "synced" : "reset");
    }
    return true;
}

static void work(void *data, const struct callsign_leadership *l)
{
    (void)data;
    while (!atomic_load(&stops)) {
        struct timespec t;

        (void)clock_gettime(CLOCK_MONOTONIC, &t);
        if (callsign_lead_left_ms(l) == 0) {
            return;
        }
        (void)printf("work %" PRIu64 " %" PRIu64 "\n", callsign_lead_token(l),
                     (uint64_t)t.tv_sec * 1000000000 + (uint64_t)t.tv_nsec);
        (void)poll(NULL, 0, STEP_MS);
    }
}

static void on_term(int number)
{
    (void)number;
    atomic_store(&stops, true);
}

/* SIGTERM takes effect when the candidate leads. */
static void elect(struct callsign *c, const char *name, const char *ttl_ms)
{
    const struct callsign_lead lead = {.env_id = CALLSIGN_ENV_DEFAULT,
                                       .name = name,
                                       .ttl_ms = (uint32_t)strtoul(ttl_ms, NULL, 10)};
    struct callsign_answer a;

    (void)signal(SIGTERM, on_term);
    while (!atomic_load(&stops)) {
        (void)callsign_lead(c, &lead, work, NULL, &a);
    }
}

int main(int argc, char **argv)
{
    const char *endpoints[CALLSIGN_ENDPOINTS_MAX], *timeout = getenv("DRIVER_TIMEOUT_MS");
    struct callsign_config config = {.size = sizeof(config),
                                     .endpoints = endpoints,
                                     .timeout_ms =
                                         timeout != NULL ? (uint32_t)strtoul(timeout, NULL, 10) : 0,
                                     .ca_file = getenv("CALLSIGN_CA"),
                                     .token_file = getenv("CALLSIGN_TOKEN_FILE")};
    char *rest = getenv("CALLSIGN_ENDPOINTS"), why[CALLSIGN_MESSAGE_MAX] = "no command";
    struct callsign_answer a;
    struct callsign *c;

    while (rest != NULL && config.endpoints_count < CALLSIGN_ENDPOINTS_MAX) {
        endpoints[config.endpoints_count++] = strsep(&rest, ",");
    }
    if (argc < 3 || callsign_new(&config, why, &c) != CALLSIGN_DONE) {
        (void)fprintf(stderr, "driver: %s\n", why);
        return 2;
    }
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    if (strcmp(argv[1], "watch") == 0) {
        const struct callsign_watch watch = {.env_id = CALLSIGN_ENV_DEFAULT, .prefix = argv[2]};

        (void)callsign_watch(c, &watch, print_event, NULL, &a);
    } else if (strcmp(argv[1], "elect") == 0 && argc > 3) {
        elect(c, argv[2], argv[3]);
    } else {
        call_once(c, argc - 1, argv + 1);
    }
    callsign_free(c);
    return 0;
}
