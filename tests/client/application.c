/*
 * application - what the applications of tests/chaos do, in environment 3.
 *
 *     application work              the command of `callsign run`
 *     application lead URL...       leads once, with callsign_lead()
 *     application stubborn URL...   the same with a bug: it works on when it has lost
 *     application keep URL...       keeps a lease until it is killed
 *
 * Each line is "WORD NUMBER TIME", with the time in nanoseconds of CLOCK_MONOTONIC: "works" with a
 * fencing token, or "event" with an event of the keeper.
 */
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "client/callsign.h"

/* tests/chaos/applications.go has the same environment, name and leases. */
enum { ENV_ID = 3, LEAD_TTL_MS = 3000, KEEP_TTL_MS = 6000, STEP_MS = 20, STEPS_N = 300 };

static const uint64_t keeper_node_id = UINT64_C(1) << 40;

static uint64_t now_ns(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000 + (uint64_t)t.tv_nsec;
}

static void say(const char *word, uint64_t number, uint64_t time_ns)
{
    (void)printf("%s %" PRIu64 " %" PRIu64 "\n", word, number, time_ns);
    (void)fflush(stdout);
}

/* `l` NULL: it works until it is done or ended. */
static void take_steps(uint64_t token, const struct callsign_leadership *l)
{
    for (int i = 0; i < STEPS_N; i++) {
        const uint64_t time_ns = now_ns();

        if (l != NULL && callsign_lead_left_ms(l) == 0) {
            return;
        }
        say("works", token, time_ns);
        (void)poll(NULL, 0, STEP_MS);
    }
}

static void work(void *data, const struct callsign_leadership *l)
{
    take_steps(callsign_lead_token(l), strcmp(data, "stubborn") == 0 ? NULL : l);
}

static void on_node(void *data, enum callsign_node_event event)
{
    (void)data;
    say("event", event, now_ns());
}

static enum callsign_result keep(struct callsign *c)
{
    const struct callsign_node node = {
        .node_id = keeper_node_id, .ttl_ms = KEEP_TTL_MS, .last_event = CALLSIGN_NODE_EXPIRED};
    struct callsign_keeper *k;
    const enum callsign_result result = callsign_keeper_start(c, &node, on_node, NULL, &k);

    if (result == CALLSIGN_DONE) {
        (void)pause();
    }
    return result;
}

int main(int argc, char **argv)
{
    const struct callsign_lead lead = {.env_id = ENV_ID, .name = "leader", .ttl_ms = LEAD_TTL_MS};
    const struct callsign_config config = {.size = sizeof(config),
                                           .endpoints = (const char *const *)argv + 2,
                                           .endpoints_count = argc > 2 ? (size_t)argc - 2 : 0};
    const char *token = getenv("CALLSIGN_REVISION");
    struct callsign_answer a;
    struct callsign *c;
    enum callsign_result result;

    if (argc == 2 && strcmp(argv[1], "work") == 0 && token != NULL) {
        take_steps(strtoull(token, NULL, 10), NULL);
        return 0;
    }
    if (argc < 3 || callsign_new(&config, NULL, &c) != CALLSIGN_DONE) {
        (void)fprintf(stderr, "usage: application work | lead|stubborn|keep URL...\n");
        return 2;
    }
    result = strcmp(argv[1], "keep") == 0 ? keep(c) : callsign_lead(c, &lead, work, argv[1], &a);
    callsign_free(c);
    return (int)result;
}
