/*
 * Waits for a lock, and then counts up to LIMIT, from where the last holder stopped:
 * singleton NAME LIMIT URL...
 *
 * Start it several times, and kill the one that counts.
 */
#include <callsign.h>
#include <stdio.h>
#include <stdlib.h>

struct counter {
    struct callsign *c;
    const char *name; /* of the lock, and of the value */
    unsigned long count;
    unsigned long limit;
    struct callsign_answer answer; /* of the last request for the value */
};

static bool load(struct counter *k)
{
    static struct callsign_value value;
    const struct callsign_value_get get = {.env_id = CALLSIGN_ENV_DEFAULT, .key = k->name};
    const enum callsign_result result = callsign_value_get(k->c, &get, &value, &k->answer);

    if (result == CALLSIGN_DONE) {
        k->count = strtoul(value.bytes, NULL, 10);
    }
    return result == CALLSIGN_DONE || result == CALLSIGN_NOT_FOUND;
}

/* The cluster refuses this write once the lock is lost, even if this process was frozen. */
static bool save_next(struct counter *k, uint64_t token)
{
    char text[24];
    const int size = snprintf(text, sizeof(text), "%lu", k->count + 1);
    const struct callsign_value_change change = {.env_id = CALLSIGN_ENV_DEFAULT,
                                                 .key = k->name,
                                                 .bytes = text,
                                                 .size = (size_t)size,
                                                 .lock = k->name,
                                                 .token = token};

    return callsign_value_set(k->c, &change, &k->answer) == CALLSIGN_DONE;
}

static void work(void *data, const struct callsign_leadership *l)
{
    struct counter *k = data;

    if (!load(k)) {
        return;
    }
    while (k->count < k->limit && callsign_lead_left_ms(l) > 0) {
        if (!save_next(k, callsign_lead_token(l))) {
            return;
        }
        k->count++;
        (void)printf("%lu\n", k->count);
    }
}

int main(int argc, char **argv)
{
    struct callsign_config config = {.size = sizeof(config)};
    struct callsign_lead lead = {.env_id = CALLSIGN_ENV_DEFAULT, .ttl_ms = 10000};
    struct counter k = {.c = NULL};
    struct callsign_answer answer;

    if (argc < 4) {
        (void)fputs("usage: singleton NAME LIMIT URL...\n", stderr);
        return 2;
    }
    config.endpoints = (const char *const *)argv + 3;
    config.endpoints_count = (size_t)argc - 3;
    if (callsign_new(&config, answer.message, &k.c) != CALLSIGN_DONE) {
        (void)fprintf(stderr, "%s\n", answer.message);
        return 2;
    }
    lead.name = argv[1];
    k.name = argv[1];
    k.limit = strtoul(argv[2], NULL, 10);
    if (callsign_lead(k.c, &lead, work, &k, &answer) != CALLSIGN_DONE) {
        (void)fprintf(stderr, "%s\n", answer.message);
    } else if (k.count < k.limit) {
        (void)fprintf(stderr, "%s\n",
                      k.answer.result == CALLSIGN_DONE ? "the lock is lost" : k.answer.message);
    }
    callsign_free(k.c);
    return k.count < k.limit ? 1 : 0;
}
