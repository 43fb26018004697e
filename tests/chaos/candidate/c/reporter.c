/*
 * reporter URL... - takes one short turn with callsign_lead(), and prints the lines of main.go.
 */
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <time.h>

#include "client/callsign.h"

/* As in main.go. */
enum { ENV_ID = 1, TTL_MS = 3000, STEP_MS = 20, STEPS_N = 5, FAILURE_PERCENT = 40 };

static const char name[] = "reported";

static uint64_t monotonic_ns(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000 + (uint64_t)t.tv_nsec;
}

static void print_event(const char *event, uint64_t token, uint64_t time_ns)
{
    (void)printf("%s %" PRIu64 " %" PRIu64 " %s 0\n", event, token, time_ns, name);
    (void)fflush(stdout);
}

static void take_turn(void *data, const struct callsign_leadership *l)
{
    uint64_t *token = data;

    *token = callsign_lead_token(l);
    for (int i = 0; i < STEPS_N; i++) {
        const uint64_t time_ns = monotonic_ns();

        if (callsign_lead_left_ms(l) == 0) {
            print_event("stops", *token, time_ns);
            return;
        }
        print_event("works", *token, time_ns);
        (void)poll(NULL, 0, STEP_MS);
    }
    if (monotonic_ns() / 1000 % 100 < FAILURE_PERCENT) {
        print_event("fails", *token, monotonic_ns());
        callsign_lead_fail(l, "planned");
        return;
    }
    print_event("succeeds", *token, monotonic_ns());
}

int main(int argc, char **argv)
{
    const struct callsign_lead lead = {.env_id = ENV_ID, .name = name, .ttl_ms = TTL_MS};
    const struct callsign_config config = {.size = sizeof(config),
                                           .endpoints = (const char *const *)argv + 1,
                                           .endpoints_count = (size_t)argc - 1};
    struct callsign_answer a;
    struct callsign *c;
    enum callsign_result result;
    uint64_t token = 0;

    if (argc < 2 || callsign_new(&config, NULL, &c) != CALLSIGN_DONE) {
        (void)fprintf(stderr, "usage: reporter URL...\n");
        return 2;
    }
    result = callsign_lead(c, &lead, take_turn, &token, &a);
    if (token != 0) {
        print_event("left", token, monotonic_ns());
    }
    callsign_free(c);
    return (int)result;
}
