#include "http/server/account.h"

#include <microhttpd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/random.h>

#include "base/check.h"
#include "base/mem.h"

enum { PERIOD_MS = 60000 / ACCOUNT_PERIODS };

void account_table_init(struct account_table *t, uint64_t now_ms)
{
    uint8_t key[sizeof t->all.hash_key];
    const ssize_t random_bytes = getrandom(key, sizeof key, 0);

    CHECK(random_bytes == sizeof key);
    *t = (struct account_table){.period = now_ms / PERIOD_MS};
    shares_init(&t->all, key);
    list_init(&t->unused);
    list_init(&t->queues);
}

static void forget_oldest(struct account_table *t)
{
    struct list *link = list_pop_front(&t->unused);
    struct account *a = LIST_ENTRY(link, struct account, link);

    t->unused_count--;
    shares_set(&t->all, &(struct share){.user = a->user});
    list_remove(&a->writes.link);
    list_remove(&a->others.link);
    free(a);
}

void account_table_fini(struct account_table *t)
{
    while (t->unused_count > 0) {
        forget_oldest(t);
    }
    CHECK(t->all.count == 0);
    shares_fini(&t->all);
}

/* --- References ------------------------------------------------------------------ */

static void init_queue(struct account_queue *q)
{
    list_init(&q->link);
    list_init(&q->exchanges);
}

static struct account *make_account(const char *client, uint64_t user)
{
    struct account *a = mem_zalloc(1, sizeof *a);

    a->user = user;
    (void)snprintf(a->usage.client, sizeof a->usage.client, "%s", client);
    list_init(&a->link);
    init_queue(&a->writes);
    init_queue(&a->others);
    return a;
}

struct account *account_open(struct account_table *t, const char *client)
{
    const uint64_t user = shares_user_of(client, strlen(client));
    struct account *a = shares_of(&t->all, user).first;

    if (a == NULL) {
        a = make_account(client, user);
        shares_set(&t->all, &(struct share){.user = user, .count = 1, .first = a});
    } else if (a->references == 0) {
        list_remove(&a->link);
        t->unused_count--;
    }
    return account_hold(a);
}

struct account *account_hold(struct account *a)
{
    a->references++;
    return a;
}

void account_release(struct account_table *t, struct account *a)
{
    if (a == NULL) {
        return;
    }
    a->references--;
    if (a->references > 0) {
        return;
    }
    if (t->unused_count == ACCOUNT_UNUSED_MAX) {
        forget_oldest(t);
    }
    list_push_back(&t->unused, &a->link);
    t->unused_count++;
}

/* --- Counting -------------------------------------------------------------------- */

/* Whether a right or a limit has stopped the request, and not its own condition. */
static bool is_refusal(int status)
{
    switch (status) {
    case MHD_HTTP_UNAUTHORIZED:
    case MHD_HTTP_FORBIDDEN:
    case MHD_HTTP_TOO_MANY_REQUESTS:
    case MHD_HTTP_SERVICE_UNAVAILABLE:
    case MHD_HTTP_INSUFFICIENT_STORAGE:
        return true;
    default:
        return false;
    }
}

void account_count_response(const struct account_table *t, struct account *a, int status)
{
    a->requests[t->period % ACCOUNT_PERIODS]++;
    a->usage.counts[USAGE_REQUESTS]++;
    a->usage.counts[USAGE_REQUESTS_TOTAL]++;
    if (is_refusal(status)) {
        a->refusals[t->period % ACCOUNT_PERIODS]++;
        a->usage.counts[USAGE_REFUSALS]++;
        a->usage.counts[USAGE_REFUSALS_TOTAL]++;
    }
}

void account_charge(const struct account_table *t, struct account *a, enum usage_column pool,
                    int change)
{
    uint32_t *most = &a->most_streams[t->period % ACCOUNT_PERIODS];

    *most = MAX(*most, (uint32_t)a->usage.counts[USAGE_STREAMS]);
    a->usage.counts[pool] += (uint64_t)change;
}

bool account_had_more_streams(const struct account *a)
{
    for (unsigned i = 0; i < ACCOUNT_PERIODS; i++) {
        if (a->most_streams[i] > a->usage.counts[USAGE_STREAMS]) {
            return true;
        }
    }
    return false;
}

/* --- Reporting ------------------------------------------------------------------- */

static void clear_period(struct account *a, uint64_t period)
{
    const unsigned at = period % ACCOUNT_PERIODS;

    a->usage.counts[USAGE_REQUESTS] -= a->requests[at];
    a->usage.counts[USAGE_REFUSALS] -= a->refusals[at];
    a->requests[at] = 0;
    a->refusals[at] = 0;
    a->most_streams[at] = 0;
}

void account_table_post(struct account_table *t, struct usage_board *board, uint64_t now_ms)
{
    const uint64_t last_begun = MIN(now_ms / PERIOD_MS, t->period + ACCOUNT_PERIODS);
    struct usage_row *rows = mem_zalloc(t->all.count + 1, sizeof *rows);
    struct usage largest = {.count = 0};

    for (size_t i = 0; i < t->all.count; i++) {
        struct account *a = t->all.rows[i].first;

        for (uint64_t period = t->period + 1; period <= last_begun; period++) {
            clear_period(a, period);
        }
        rows[i] = a->usage;
    }
    t->period = now_ms / PERIOD_MS;
    t->posted_ms = now_ms;
    usage_select(rows, t->all.count, &largest);
    usage_post(board, USAGE_THREAD, (uintptr_t)t, &largest);
    free(rows);
}
