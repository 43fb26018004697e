/*
 * Waits for a lock, and then counts up to LIMIT, from where the last holder stopped:
 * singleton NAME LIMIT [URL]...
 *
 * Without a URL, it uses the variables CALLSIGN_*. Start it several times, and kill the one that
 * counts. Its lines on standard error are those that `callsign sandbox drill` judges.
 */
#define _POSIX_C_SOURCE 200809L

#include <callsign.h>
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

enum { STEP_MS = 100, RETRY_MS = 500 };

struct counter {
    struct callsign *c;
    const char *name; /* of the lock, and of the value */
    unsigned long count;
    unsigned long limit;
    struct callsign_answer answer; /* of the last request for the value */
    sigset_t signals;
    atomic_bool stops;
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
    const uint64_t token = callsign_lead_token(l);
    struct counter *k = data;

    if (!load(k)) {
        if (!k->stops) {
            callsign_lead_fail(l, "cannot load the counter");
        }
        return;
    }
    while (k->count < k->limit && callsign_lead_left_ms(l) > 0 && !k->stops) {
        (void)poll(NULL, 0, STEP_MS); /* stands for one step of the work */
        (void)fprintf(stderr, "try %s %" PRIu64 " %lu\n", k->name, token, k->count + 1);
        if (!save_next(k, token)) {
            return;
        }
        k->count++;
        (void)fprintf(stderr, "work %s %" PRIu64 " %lu\n", k->name, token, k->count);
        (void)printf("%lu\n", k->count);
    }
}

/* Competes again after a loss or an outage. Returns the exit status. */
static int compete(struct counter *k)
{
    const struct callsign_lead lead = {
        .env_id = CALLSIGN_ENV_DEFAULT, .name = k->name, .ttl_ms = 10000};
    struct callsign_answer answer;

    for (;;) {
        const enum callsign_result result = callsign_lead(k->c, &lead, work, k, &answer);

        if (k->stops || k->count >= k->limit) {
            return 0;
        }
        if (result != CALLSIGN_DONE) {
            (void)fprintf(stderr, "%s\n", answer.message);
            return 1;
        }
        (void)fprintf(stderr, "%s\n",
                      k->answer.result == CALLSIGN_DONE ? "the lock is lost" : k->answer.message);
        (void)poll(NULL, 0, RETRY_MS);
    }
}

/* Ends the work, or the wait for the lock. A signal handler may not call callsign_cancel(). */
static void *await_signal(void *data)
{
    struct counter *k = data;
    int number;

    (void)sigwait(&k->signals, &number);
    k->stops = true;
    callsign_cancel(k->c);
    return NULL;
}

static int compete_until_signal(struct counter *k)
{
    pthread_t thread;
    int status;

    (void)sigemptyset(&k->signals);
    (void)sigaddset(&k->signals, SIGTERM);
    (void)sigaddset(&k->signals, SIGINT);
    (void)pthread_sigmask(SIG_BLOCK, &k->signals, NULL);
    if (pthread_create(&thread, NULL, await_signal, k) != 0) {
        (void)fputs("cannot start a thread\n", stderr);
        return 1;
    }
    status = compete(k);
    (void)pthread_kill(thread, SIGINT);
    (void)pthread_join(thread, NULL);
    return status;
}

int main(int argc, char **argv)
{
    struct callsign_config config = {.size = sizeof(config)};
    struct counter k = {.c = NULL};
    char why[CALLSIGN_MESSAGE_MAX] = "usage: singleton NAME LIMIT [URL]...";
    int status;

    if (argc == 3) {
        (void)callsign_new_from_env(NULL, why, &k.c);
    } else if (argc > 3) {
        config.endpoints = (const char *const *)argv + 3;
        config.endpoints_count = (size_t)argc - 3;
        (void)callsign_new(&config, why, &k.c);
    }
    if (k.c == NULL) {
        (void)fprintf(stderr, "%s\n", why);
        return 2;
    }
    k.name = argv[1];
    k.limit = strtoul(argv[2], NULL, 10);
    status = compete_until_signal(&k);
    callsign_free(k.c);
    return status;
}
