/*
 * application - what the applications of tests/chaos do, in environment CHAOS_ENV_ID, or 3.
 *
 *     application work              the command of `callsign run`
 *     application lead URL...       leads once, with callsign_lead()
 *     application stubborn URL...   the same with a bug: it works on when it has lost
 *     application lock URL...       takes locks of one keeper, two at a time, until it is replaced
 *     application told URL...       the same, but the work stops only after on_lost
 *     application fixed URL...      as "told", with the same node id at each start; often crashes
 *     application keep URL...       keeps a lease until it is killed
 *
 * Each line is "WORD NUMBER TIME", with the time in nanoseconds of CLOCK_MONOTONIC: "works" with a
 * fencing token, or "event" with an event of the keeper. Locks append the name and the node.
 */
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "client/callsign.h"

/* tests/chaos/applications.go has the same environment, name and leases. */
enum { ENV_ID = 3, LEAD_TTL_MS = 3000, KEEP_TTL_MS = 6000, STEP_MS = 20, STEPS_N = 300 };

/* tests/chaos/candidate/main.go explains these. */
enum {
    WIND_DOWN_MS = 200,
    SHORT_STEPS_N = 5,
    LONG_PERCENT = 40,
    PATIENCE_MS_MAX = 3 * LEAD_TTL_MS,
    REST_MS_MAX = 1500,
};

enum {
    NOTICE_MS = LEAD_TTL_MS / 10, /* on_lost comes at least this long before the deadline */
    STOP_MS = NOTICE_MS / 3,      /* the work takes this long to stop */
    PAUSE_MS = NOTICE_MS / 3,     /* a gap this long between two steps is a pause */
    CRASH_PERCENT = 40,           /* of the turns of "fixed" */
    NS_PER_MS = 1000000,
};

enum lock_mode { MODE_LOCK, MODE_TOLD, MODE_FIXED };

/* The work under one lock. */
struct lock_turn {
    const char *name;
    struct callsign_lock *lock;
    _Atomic(uint64_t) stop_ns; /* when the work ends at the latest */
    uint64_t last_step_ns;
};

struct lock_session {
    enum lock_mode mode;
    struct callsign_keeper *keeper;
    uint64_t env_id;
    uint64_t node_id;
};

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

static uint32_t random_below(uint32_t limit)
{
    return (uint32_t)(now_ns() / 1000 % limit);
}

static void on_lost(void *data, struct callsign_lock *lock)
{
    struct lock_turn *t = data;

    (void)lock;
    t->stop_ns = now_ns() + (uint64_t)STOP_MS * NS_PER_MS;
}

static bool may_work_by_clock(struct lock_turn *t, uint64_t time_ns)
{
    if (callsign_lock_left_ms(t->lock) > WIND_DOWN_MS) {
        t->stop_ns = time_ns + (uint64_t)WIND_DOWN_MS * NS_PER_MS;
    }
    return time_ns < t->stop_ns;
}

static bool may_work_until_told(struct lock_turn *t, uint64_t time_ns)
{
    const bool was_paused = time_ns - t->last_step_ns > (uint64_t)PAUSE_MS * NS_PER_MS;

    t->last_step_ns = time_ns;
    /* A pause of the process also delays on_lost. */
    if (was_paused && callsign_lock_left_ms(t->lock) <= NOTICE_MS) {
        return false;
    }
    return time_ns < t->stop_ns;
}

static void work_with_lock(const struct lock_session *s, struct lock_turn *t)
{
    const int steps = random_below(100) < LONG_PERCENT ? STEPS_N : SHORT_STEPS_N;
    const uint64_t token = callsign_lock_token(t->lock);

    for (int i = 0; i < steps; i++) {
        const uint64_t time_ns = now_ns();
        const bool may_work =
            s->mode == MODE_LOCK ? may_work_by_clock(t, time_ns) : may_work_until_told(t, time_ns);

        if (!may_work) {
            return;
        }
        (void)printf("works %" PRIu64 " %" PRIu64 " %s %" PRIu64 "\n", token, time_ns, t->name,
                     s->node_id);
        (void)fflush(stdout);
        (void)poll(NULL, 0, STEP_MS);
    }
}

static void *lock_until_replaced(void *data)
{
    static const char *const names[] = {"leader", "lock/1", "lock/2"};
    const struct lock_session *s = data;

    for (;;) {
        struct lock_turn t = {.name = names[random_below(3)]};
        struct callsign_locking locking = {.env_id = s->env_id, .name = t.name, .data = &t};
        struct callsign_answer a;
        enum callsign_result result;

        if (s->mode == MODE_LOCK) {
            locking.wait_ms = 1 + random_below(PATIENCE_MS_MAX);
        } else {
            locking.on_lost = on_lost;
            t.stop_ns = UINT64_MAX;
        }
        result = callsign_keeper_lock(s->keeper, &locking, &t.lock, &a);
        if (result == CALLSIGN_DONE) {
            work_with_lock(s, &t);
            if (s->mode == MODE_FIXED && random_below(100) < CRASH_PERCENT) {
                _exit(0); /* the next start finds the tickets of this one */
            }
            (void)callsign_lock_release(t.lock, NULL);
        } else if (result == CALLSIGN_INVALID || result == CALLSIGN_FAILED) {
            (void)fprintf(stderr, "application lock: %s\n", a.message);
            _exit((int)result);
        } else if (strcmp(a.code, "incarnation_ended") == 0) {
            return NULL;
        }
        (void)poll(NULL, 0, (int)random_below(REST_MS_MAX));
    }
}

static enum callsign_result take_locks(struct callsign *c, uint64_t env_id, enum lock_mode mode)
{
    struct lock_session s = {.mode = mode, .env_id = env_id};
    struct callsign_node node = {.node_id = keeper_node_id, .ttl_ms = LEAD_TTL_MS};
    enum callsign_result result;
    pthread_t second;

    if (mode != MODE_FIXED) {
        node.node_id += (uint64_t)getpid();
        node.incarnation = CALLSIGN_INCARNATION_NEW;
    }
    s.node_id = node.node_id;
    result = callsign_keeper_start(c, &node, NULL, NULL, &s.keeper);
    if (result != CALLSIGN_DONE) {
        return result;
    }
    if (pthread_create(&second, NULL, lock_until_replaced, &s) != 0) {
        _exit(CALLSIGN_FAILED);
    }
    (void)lock_until_replaced(&s);
    (void)pthread_join(second, NULL);
    callsign_keeper_stop(s.keeper);
    return CALLSIGN_DONE;
}

int main(int argc, char **argv)
{
    const char *env = getenv("CHAOS_ENV_ID");
    const uint64_t env_id = env != NULL ? strtoull(env, NULL, 10) : ENV_ID;
    const struct callsign_lead lead = {.env_id = env_id, .name = "leader", .ttl_ms = LEAD_TTL_MS};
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
        (void)fprintf(stderr,
                      "usage: application work | lead|stubborn|lock|told|fixed|keep URL...\n");
        return 2;
    }
    if (strcmp(argv[1], "keep") == 0) {
        result = keep(c);
    } else if (strcmp(argv[1], "lock") == 0) {
        result = take_locks(c, env_id, MODE_LOCK);
    } else if (strcmp(argv[1], "told") == 0) {
        result = take_locks(c, env_id, MODE_TOLD);
    } else if (strcmp(argv[1], "fixed") == 0) {
        result = take_locks(c, env_id, MODE_FIXED);
    } else {
        result = callsign_lead(c, &lead, work, argv[1], &a);
    }
    callsign_free(c);
    return (int)result;
}
