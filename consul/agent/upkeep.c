#include "consul/agent/upkeep.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/thread.h"
#include "consul/agent/sweeper.h"
#include "consul/keys/changes.h"
#include "consul/keys/parts.h"
#include "consul/sessions/session.h"
#include "consul/store/store.h"
#include "consul/task/task.h"

enum {
    JOBS_N = 5,
    SWEEP_MS = 10000, /* an upload that takes longer may be discarded */
};

struct upkeep_job {
    void (*run)(struct upkeep *u);
    uint64_t pause_ms;
    struct upkeep *upkeep;
    pthread_t thread;
};

struct upkeep {
    struct store *store;
    struct upkeep_job jobs[JOBS_N];
    bool adopted;            /* only for renew_sessions() */
    uint64_t swept_revision; /* only for sweep_uploads() */
    unsigned swept_switches; /* only for sweep_uploads(): store.switches at that revision */
    struct sweeper sweeper;  /* only for sweep_keys() */

    pthread_mutex_t lock; /* for all that follows */
    pthread_cond_t stopped;
    bool stopping;
    char sessions[UPKEEP_SESSIONS_MAX][SESSION_ID_SIZE]; /* "": the slot is free */
};

static char *find_session(struct upkeep *u, const char *id)
{
    for (size_t i = 0; i < UPKEEP_SESSIONS_MAX; i++) {
        if (strcmp(u->sessions[i], id) == 0) {
            return u->sessions[i];
        }
    }
    return NULL;
}

bool upkeep_keep(struct upkeep *u, const char *id)
{
    char *slot;

    (void)pthread_mutex_lock(&u->lock);
    slot = find_session(u, id);
    if (slot == NULL) {
        slot = find_session(u, "");
    }
    if (slot != NULL) {
        (void)text_copy(slot, SESSION_ID_SIZE, id, strlen(id));
    }
    (void)pthread_mutex_unlock(&u->lock);
    return slot != NULL;
}

bool upkeep_is_full(struct upkeep *u)
{
    bool is_full;

    (void)pthread_mutex_lock(&u->lock);
    is_full = find_session(u, "") == NULL;
    (void)pthread_mutex_unlock(&u->lock);
    return is_full;
}

void upkeep_forget(struct upkeep *u, const char *id)
{
    char *slot;

    (void)pthread_mutex_lock(&u->lock);
    slot = find_session(u, id);
    if (slot != NULL) {
        slot[0] = '\0';
    }
    (void)pthread_mutex_unlock(&u->lock);
}

static bool adopt_sessions(struct upkeep *u)
{
    struct session_list list = {.count = 0};
    struct task t;
    bool listed;

    task_init(&t, u->store);
    t.vital = true;
    listed = session_list(&t, "", &list);
    for (size_t i = 0; i < list.count; i++) {
        const struct session *s = &list.items[i];

        if (session_ttl_ms(s) == 0 && strcmp(s->node, u->store->node_name) == 0) {
            (void)upkeep_keep(u, s->id);
        }
    }
    task_fini(&t);
    return listed;
}

static void renew_sessions(struct upkeep *u)
{
    if (!u->adopted) {
        u->adopted = adopt_sessions(u);
    }
    for (size_t i = 0; i < UPKEEP_SESSIONS_MAX; i++) {
        char id[SESSION_ID_SIZE];
        struct session s;
        struct task t;

        (void)pthread_mutex_lock(&u->lock);
        memcpy(id, u->sessions[i], sizeof(id));
        (void)pthread_mutex_unlock(&u->lock);
        if (id[0] == '\0') {
            continue;
        }
        task_init(&t, u->store);
        if (session_renew(&t, id, &s) == SESSION_ENDED) {
            upkeep_forget(u, id);
        }
        task_fini(&t);
    }
}

static void sweep_uploads(struct upkeep *u)
{
    struct task t;

    task_init(&t, u->store);
    if (u->swept_switches != u->store->switches) {
        u->swept_switches = u->store->switches;
        u->swept_revision = 0;
    }
    parts_sweep(&t, &u->swept_revision);
    task_fini(&t);
}

static void sweep_keys(struct upkeep *u)
{
    struct task t;

    task_init(&t, u->store);
    sweeper_tick(&u->sweeper, &t);
    task_fini(&t);
}

static void probe_cluster(struct upkeep *u)
{
    struct task t;

    task_init(&t, u->store);
    changes_probe(&t);
    task_fini(&t);
}

static void check_cluster(struct upkeep *u)
{
    store_check_cluster(u->store);
}

static void *repeat_job(void *data)
{
    const struct upkeep_job *job = data;
    struct upkeep *u = job->upkeep;
    bool stopping = false;

    while (!stopping) {
        uint64_t next_ms;

        job->run(u);
        next_ms = clock_now_ms() + job->pause_ms;
        (void)pthread_mutex_lock(&u->lock);
        while (!u->stopping && store_wait(&u->stopped, &u->lock, next_ms)) {
        }
        stopping = u->stopping;
        (void)pthread_mutex_unlock(&u->lock);
    }
    return NULL;
}

struct upkeep *upkeep_start(struct store *store)
{
    static const struct upkeep_job jobs[JOBS_N] = {
        {.run = renew_sessions, .pause_ms = SESSION_RENEW_MS},
        {.run = sweep_uploads, .pause_ms = SWEEP_MS},
        {.run = sweep_keys, .pause_ms = SWEEPER_TICK_MS},
        {.run = probe_cluster, .pause_ms = CHANGES_PROBE_MS},
        {.run = check_cluster, .pause_ms = STORE_CHECK_MS},
    };
    struct upkeep *u = calloc(1, sizeof(*u));

    CHECK(u != NULL);
    u->store = store;
    (void)pthread_mutex_init(&u->lock, NULL);
    thread_cond_init(&u->stopped);
    for (size_t i = 0; i < JOBS_N; i++) {
        u->jobs[i] = jobs[i];
        u->jobs[i].upkeep = u;
        thread_start(&u->jobs[i].thread, repeat_job, &u->jobs[i]);
    }
    return u;
}

void upkeep_stop(struct upkeep *u)
{
    (void)pthread_mutex_lock(&u->lock);
    u->stopping = true;
    (void)pthread_cond_broadcast(&u->stopped);
    (void)pthread_mutex_unlock(&u->lock);
    for (size_t i = 0; i < JOBS_N; i++) {
        (void)pthread_join(u->jobs[i].thread, NULL);
    }
    free(u);
}
