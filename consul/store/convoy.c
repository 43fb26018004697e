/* A convoy is the batches of several writers, sent as one. The thread that sends it is its leader,
 * and the others ride with it. */
#include "consul/store/convoy.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/list.h"
#include "base/thread.h"
#include "consul/store/store.h"
#include "consul/task/task.h"

enum {
    SENDERS_MAX = 8,   /* further batches wait, and are sent together */
    PATIENCE_MS = 100, /* then a batch is sent alone, because the senders may be stuck */
};

enum convoy_state {
    CONVOY_WAITING,
    CONVOY_LEADING, /* this thread sends, as one of SENDERS_MAX */
    CONVOY_RIDING,  /* another thread sends its batch, and may fail its task */
    CONVOY_ARRIVED,
};

struct convoy_member {
    struct list link;
    struct plan_batch *plan;
    enum convoy_state state;
    enum plan_result result; /* PLAN_CONFLICT: the batch must be sent alone */
    pthread_cond_t changed;
};

struct convoy {
    pthread_mutex_t lock;
    struct list waiting;
    unsigned senders;
};

struct convoy *convoy_new(void)
{
    struct convoy *c = calloc(1, sizeof(*c));

    CHECK(c != NULL);
    (void)pthread_mutex_init(&c->lock, NULL);
    list_init(&c->waiting);
    return c;
}

void convoy_free(struct convoy *c)
{
    free(c);
}

/* Returns false, and adds nothing, if the result would be too large. */
static bool append_batch(struct plan_batch *all, const struct plan_batch *one)
{
    for (size_t i = 0; i < one->count; i++) {
        *plan_add(all, one->ops[i].kind, one->ops[i].name) = one->ops[i];
    }
    if (!plan_is_small(all)) {
        all->count -= one->count;
        return false;
    }
    return true;
}

/* --- These functions need the lock ---------------------------------------------- */

static struct convoy_member *first_member(const struct list *members)
{
    return LIST_ENTRY(members->next, struct convoy_member, link);
}

static void wake_member(struct convoy_member *m, enum convoy_state state)
{
    list_remove(&m->link);
    m->state = state;
    (void)pthread_cond_signal(&m->changed);
}

static void await_departure(struct convoy *c, struct convoy_member *m)
{
    const uint64_t until_ms = clock_now_ms() + PATIENCE_MS;

    list_push_back(&c->waiting, &m->link);
    while (m->state == CONVOY_WAITING && store_wait(&m->changed, &c->lock, until_ms)) {
    }
    while (m->state == CONVOY_RIDING) {
        (void)pthread_cond_wait(&m->changed, &c->lock);
    }
    if (m->state == CONVOY_WAITING) {
        list_remove(&m->link);
        m->state = CONVOY_ARRIVED;
        m->result = PLAN_CONFLICT;
    }
}

static void board_members(struct convoy *c, struct plan_batch *all, struct list *riders)
{
    while (!list_empty(&c->waiting)) {
        struct convoy_member *m = first_member(&c->waiting);

        if (!append_batch(all, m->plan)) {
            return;
        }
        m->state = CONVOY_RIDING;
        list_remove(&m->link);
        list_push_back(riders, &m->link);
    }
}

/* Sends the batch of the leader together with those that wait. Releases the lock meanwhile. */
static void send_together(struct convoy *c, struct convoy_member *leader)
{
    struct task shared;
    struct plan_batch all = {.task = &shared};
    enum plan_result result;
    struct list riders;

    task_init(&shared, leader->plan->task->store);
    shared.deadline_ms = leader->plan->task->deadline_ms;
    list_init(&riders);
    list_push_back(&riders, &leader->link);
    (void)append_batch(&all, leader->plan);
    board_members(c, &all, &riders);

    (void)pthread_mutex_unlock(&c->lock);
    result = plan_send(&all);
    (void)pthread_mutex_lock(&c->lock);
    if (all.refused != NULL) {
        result = PLAN_CONFLICT; /* also at a full quota, which may concern only one of them */
    }
    while (!list_empty(&riders)) {
        struct convoy_member *m = first_member(&riders);

        m->result = result;
        m->plan->revision = all.revision;
        if (result == PLAN_FAILED) {
            (void)task_fail_as(m->plan->task, &shared);
        }
        wake_member(m, CONVOY_ARRIVED);
    }
    task_fini(&shared);
}

static void lead_convoy(struct convoy *c, struct convoy_member *m)
{
    if (list_empty(&c->waiting)) {
        (void)pthread_mutex_unlock(&c->lock);
        m->result = plan_send(m->plan);
        (void)pthread_mutex_lock(&c->lock);
    } else {
        send_together(c, m);
    }
    if (list_empty(&c->waiting)) {
        c->senders--;
    } else {
        wake_member(first_member(&c->waiting), CONVOY_LEADING);
    }
}

/* --- Sending -------------------------------------------------------------------- */

enum plan_result convoy_send(struct plan_batch *plan)
{
    struct convoy *c = plan->task->store->convoy;
    const bool is_late = clock_now_ms() + TASK_TIMEOUT_MS / 2 > plan->task->deadline_ms;
    struct convoy_member m = {.plan = plan};

    /* A convoy has the deadline of its leader. */
    if (is_late || plan->task->failed || plan->has_prefix || !plan_is_small(plan)) {
        return plan_send(plan);
    }
    thread_cond_init(&m.changed);
    (void)pthread_mutex_lock(&c->lock);
    if (c->senders < SENDERS_MAX) {
        c->senders++;
        m.state = CONVOY_LEADING;
    } else {
        await_departure(c, &m);
    }
    if (m.state == CONVOY_LEADING) {
        lead_convoy(c, &m);
    }
    (void)pthread_mutex_unlock(&c->lock);
    (void)pthread_cond_destroy(&m.changed);
    if (m.state == CONVOY_ARRIVED && m.result == PLAN_CONFLICT) {
        return plan_send(plan);
    }
    return m.result;
}
