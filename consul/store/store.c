#include "consul/store/store.h"

#include <string.h>
#include <sys/random.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crc32c.h"
#include "base/thread.h"
#include "consul/task/fields.h"
#include "consul/task/monitor.h"
#include "consul/task/task.h"

enum { CALLS_MAX = 64, VITAL_CALLS_MAX = 16 };

bool store_wait(pthread_cond_t *cond, pthread_mutex_t *lock, uint64_t until_ms)
{
    const uint64_t now_ms = clock_now_ms();
    struct timespec deadline;

    if (now_ms >= until_ms) {
        return false;
    }
    deadline = clock_deadline((until_ms - now_ms) * 1000);
    (void)pthread_cond_timedwait(cond, lock, &deadline);
    return true;
}

static void init_gate(struct store_gate *g, unsigned vacant)
{
    (void)pthread_mutex_init(&g->lock, NULL);
    thread_cond_init(&g->opened);
    g->vacant = vacant;
}

static bool enter_gate(struct store_gate *g, struct task *t)
{
    (void)pthread_mutex_lock(&g->lock);
    while (g->vacant == 0) {
        if (!store_wait(&g->opened, &g->lock, t->deadline_ms)) {
            (void)pthread_mutex_unlock(&g->lock);
            return store_time_out(t);
        }
    }
    g->vacant--;
    (void)pthread_mutex_unlock(&g->lock);
    return true;
}

static void leave_gate(struct store_gate *g)
{
    (void)pthread_mutex_lock(&g->lock);
    g->vacant++;
    (void)pthread_mutex_unlock(&g->lock);
    (void)pthread_cond_signal(&g->opened);
}

static struct store_gate *gate_of_calls(const struct task *t)
{
    if (t->is_stale) {
        return &t->store->stale_calls;
    }
    return t->vital ? &t->store->vital_calls : &t->store->calls;
}

static struct store_bucket *bucket_of_key(const struct task *t, const char *key)
{
    return &t->store->keys[crc32c(0, key, strlen(key)) % STORE_KEY_BUCKETS];
}

/* Returns the first task in the queue for this key, or NULL. */
static struct store_turn *find_turn(const struct store_bucket *b, const char *key)
{
    for (struct list *at = b->turns.next; at != &b->turns; at = at->next) {
        struct store_turn *turn = LIST_ENTRY(at, struct store_turn, link);

        if (strcmp(turn->key, key) == 0) {
            return turn;
        }
    }
    return NULL;
}

void store_init(struct store *s)
{
    init_gate(&s->calls, CALLS_MAX);
    init_gate(&s->vital_calls, VITAL_CALLS_MAX);
    init_gate(&s->stale_calls, CALLS_MAX);
    for (size_t i = 0; i < STORE_KEY_BUCKETS; i++) {
        (void)pthread_mutex_init(&s->keys[i].lock, NULL);
        list_init(&s->keys[i].turns);
    }
}

uint32_t store_enter(struct task *t)
{
    uint64_t now_ms;

    if (t->failed || !enter_gate(gate_of_calls(t), t)) {
        return 0;
    }
    now_ms = clock_now_ms();
    if (now_ms >= t->deadline_ms) {
        leave_gate(gate_of_calls(t));
        (void)store_time_out(t);
        return 0;
    }
    return (uint32_t)(t->deadline_ms - now_ms);
}

bool store_leave(struct task *t, const struct callsign_answer *answer)
{
    leave_gate(gate_of_calls(t));
    if (answer != NULL && answer->result != CALLSIGN_DONE && answer->result != CALLSIGN_NOT_FOUND) {
        return store_fail(t, answer);
    }
    return !t->failed;
}

bool store_lock_key(struct task *t, const char *key, struct store_turn *ret_turn)
{
    struct store_bucket *b = bucket_of_key(t, key);
    bool is_in_time = true;

    *ret_turn = (struct store_turn){.key = key};
    thread_cond_init(&ret_turn->granted);
    (void)pthread_mutex_lock(&b->lock);
    list_push_back(&b->turns, &ret_turn->link);
    while (is_in_time && find_turn(b, key) != ret_turn) {
        is_in_time = store_wait(&ret_turn->granted, &b->lock, t->deadline_ms);
    }
    (void)pthread_mutex_unlock(&b->lock);
    if (!is_in_time) {
        store_unlock_key(t, ret_turn);
        return store_time_out(t);
    }
    return true;
}

void store_unlock_key(struct task *t, struct store_turn *turn)
{
    struct store_bucket *b = bucket_of_key(t, turn->key);
    struct store_turn *next;

    (void)pthread_mutex_lock(&b->lock);
    list_remove(&turn->link);
    next = find_turn(b, turn->key);
    if (next != NULL) {
        (void)pthread_cond_signal(&next->granted);
    }
    (void)pthread_mutex_unlock(&b->lock);
    (void)pthread_cond_destroy(&turn->granted);
}

static bool is_denial(const struct callsign_answer *answer)
{
    return strcmp(answer->code, "unauthorized") == 0 || strcmp(answer->code, "forbidden") == 0;
}

/* Reports the refusals that only the operator can end. */
static void report_refusal(struct task *t, const struct callsign_answer *answer)
{
    static const char quotas[] = "values_full registry_full too_many_names too_many_nodes";
    /* The message of a refused batch begins with the code of its operation. */
    const char *reason = task_copy(t, answer->message, strcspn(answer->message, ";"));

    if (strcmp(answer->code, "forbidden") == 0) {
        monitor_begin(MONITOR_TOKEN_INSUFFICIENT, answer->message);
    } else if (fields_is_listed(quotas, answer->code) || fields_is_listed(quotas, reason)) {
        monitor_begin(MONITOR_QUOTA_FULL, answer->message);
    }
}

bool store_fail(struct task *t, const struct callsign_answer *answer)
{
    const char *code = answer->code;
    /* The code is that of the last endpoint; the message has those of all. */
    const char *headline =
        strstr(answer->message, "no_leader") != NULL ? "No cluster leader: " : "";

    report_refusal(t, answer);
    if (answer->result == CALLSIGN_UNKNOWN) {
        return task_fail(t, 500, "%sthe outcome is unknown: %s", headline, answer->message);
    }
    if (is_denial(answer)) {
        return task_fail(t, 403, "Permission denied: %s", answer->message);
    }
    if (strcmp(code, "body_too_large") == 0) {
        return task_fail(t, 413, "Transaction is too large: %s", answer->message);
    }
    return task_fail(t, 500, "%s%s: %s", headline, code, answer->message);
}

bool store_time_out(struct task *t)
{
    return task_fail(t, 500,
                     "the request was not completed in time: the gateway is busy, or the replicas "
                     "are slow or unavailable");
}

void store_check_cluster(struct store *s)
{
    const struct callsign_get get = {.env_id = s->env_id, .name = "probe"};
    struct callsign_answer answer;

    /* This call skips store_enter(), so that a busy gateway is not mistaken for a lost cluster. */
    (void)callsign_get(s->client, &get, &answer);
    s->is_ready = answer.result == CALLSIGN_DONE || answer.result == CALLSIGN_NOT_FOUND;
    if (s->is_ready) {
        monitor_end(MONITOR_CLUSTER_LOST);
        monitor_end(MONITOR_TOKEN_REFUSED);
    } else if (is_denial(&answer)) {
        /* A single replica refuses a token, so this says nothing about the majority. */
        monitor_begin(MONITOR_TOKEN_REFUSED, answer.message);
    } else {
        monitor_begin(MONITOR_CLUSTER_LOST, answer.message);
    }
}

uint64_t store_random_id(void)
{
    uint64_t bits = 0;
    const ssize_t n = getrandom(&bits, sizeof(bits), 0);

    CHECK(n == (ssize_t)sizeof(bits));
    return bits >> 2 | UINT64_C(1) << 62;
}

void store_note_revision(struct store *s, uint64_t revision)
{
    uint64_t known = s->revision;

    while (known < revision && !atomic_compare_exchange_weak(&s->revision, &known, revision)) {
    }
}
