#include "consul/service_publisher.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/thread.h"
#include "consul/catalog_entry.h"
#include "consul/keys.h"
#include "consul/session.h"
#include "consul/store.h"
#include "consul/task.h"
#include "consul/txn.h"

enum { RETRY_US = 1000000, CLIENT_WAIT_US = 2000000 };

struct service_publisher {
    struct store *store;
    service_publisher_cb get_wanted;
    void *data;
    pthread_t thread;
    struct session session; /* belongs to the thread; its id is "" if there is none */

    pthread_mutex_t mutex; /* for the members below */
    pthread_cond_t changed;
    uint64_t reported; /* counts changes */
    uint64_t covered;  /* its value at the start of the last finished round */
    bool failing;
    bool stopping;
};

struct unwanted_keys {
    struct task *task;
    const struct pair_list *wanted;
    const char **keys;
    size_t count;
};

static bool ensure_session(struct service_publisher *p, struct task *t)
{
    struct session created = {.name = "services", .internal = true, .ephemeral = true};
    enum session_state state = SESSION_ENDED;
    struct session renewed;

    if (p->session.id[0] != '\0') {
        state = session_renew(t, p->session.id, &renewed);
    }
    if (state != SESSION_ENDED) {
        return state == SESSION_LIVE;
    }
    if (!session_create(t, &created)) {
        return false;
    }
    p->session = created;
    return true;
}

/* Deletes the entry if our session holds it. */
static bool withdraw_entry(const struct service_publisher *p, struct task *t, const char *key)
{
    struct txn_op ops[] = {
        {.verb = TXN_CHECK_SESSION, .key = key, .bytes = "", .session = p->session.id},
        {.verb = TXN_DELETE, .key = key, .bytes = "", .session = ""},
    };

    return txn_run(t, &(struct txn){.ops = ops, .count = 2});
}

static bool on_held_name(void *data, const struct callsign_entry *entry)
{
    struct unwanted_keys *u = data;

    for (size_t i = 0; i < u->wanted->count; i++) {
        if (strcmp(u->wanted->items[i].key, entry->name) == 0) {
            return true;
        }
    }
    u->keys = task_grow(u->task, u->keys, u->count, sizeof *u->keys);
    u->keys[u->count++] = task_copy(u->task, entry->name, strlen(entry->name));
    return true;
}

static bool withdraw_unwanted(const struct service_publisher *p, struct task *t,
                              const struct pair_list *wanted)
{
    struct unwanted_keys unwanted = {.task = t, .wanted = wanted};
    struct callsign_list held = {
        .env_id = p->store->env_id,
        .prefix = CATALOG_PREFIX,
        .has_node = true,
        .node_id = session_nodes(p->session.id).holder,
    };
    struct callsign_answer answer;

    held.timeout_ms = store_enter(t);
    if (held.timeout_ms == 0) {
        return false;
    }
    callsign_list(p->store->client, &held, on_held_name, &unwanted, &answer);
    store_leave(t, &answer);
    for (size_t i = 0; i < unwanted.count && !t->failed; i++) {
        withdraw_entry(p, t, unwanted.keys[i]);
    }
    return !t->failed;
}

static bool write_entry(const struct service_publisher *p, struct task *t,
                        const struct pair *wanted, const struct pair *stored)
{
    struct txn_op ops[] = {
        {.verb = TXN_DELETE, .key = wanted->key, .bytes = "", .session = ""},
        {.verb = TXN_LOCK,
         .key = wanted->key,
         .bytes = wanted->bytes,
         .size = wanted->size,
         .session = p->session.id},
    };
    struct txn txn = {.ops = ops, .count = 2};
    struct session holder;

    if (strcmp(stored->session, p->session.id) == 0) {
        if (stored->size == wanted->size &&
            memcmp(stored->bytes, wanted->bytes, wanted->size) == 0) {
            return true;
        }
    } else if (stored->session[0] != '\0') {
        enum session_state state = session_recall(t, stored->session, &holder);

        if (state == SESSION_UNKNOWN) {
            return false;
        }
        if (state == SESSION_LIVE && holder.index > p->session.index) {
            return task_fail(t, 500, "another gateway has the same --node-name and service ID");
        }
    }
    if (!txn_run(t, &txn)) {
        return false;
    }
    if (txn.refused) {
        return task_fail(t, 500, "its key is held, or the session has ended");
    }
    return true;
}

/* A failure is reported to `round`, and does not affect other entries. */
static void publish_entry(const struct service_publisher *p, struct task *round,
                          const struct pair *wanted, const struct pair *stored)
{
    struct task t;
    bool is_written;

    task_init(&t, p->store);
    t.deadline_ms = round->deadline_ms;
    is_written = write_entry(p, &t, wanted, stored);
    if (!is_written) {
        task_fail(round, t.status, "%s: %s", wanted->key + strlen(CATALOG_PREFIX),
                  text_string(&t.out));
    }
    task_fini(&t);

    /* A full quota must not keep a failed instance passing. */
    if (!is_written && strcmp(stored->session, p->session.id) == 0) {
        task_init(&t, p->store);
        t.deadline_ms = round->deadline_ms;
        withdraw_entry(p, &t, wanted->key);
        task_fini(&t);
    }
}

/* The deadline of the task ends a long round in time for the next renewal. */
static void run_round(struct service_publisher *p, struct task *t, const struct pair_list *wanted)
{
    struct pair *stored = task_alloc(t, wanted->count * sizeof *stored);

    if (wanted->count == 0 && p->session.id[0] == '\0') {
        return;
    }
    if (!ensure_session(p, t)) {
        return;
    }
    if (!withdraw_unwanted(p, t, wanted)) {
        return;
    }
    if (wanted->count == 0) {
        session_destroy(t, p->session.id);
        p->session.id[0] = '\0';
        return;
    }
    for (size_t i = 0; i < wanted->count; i++) {
        stored[i] = pair_absent(wanted->items[i].key);
    }
    if (!keys_refresh(t, stored, wanted->count, true)) {
        return;
    }
    for (size_t i = 0; i < wanted->count; i++) {
        publish_entry(p, t, &wanted->items[i], &stored[i]);
    }
}

static bool publish_wanted(struct service_publisher *p, bool was_failing)
{
    struct pair_list wanted;
    struct task t;
    bool is_done;

    task_init(&t, p->store);
    wanted = p->get_wanted(&t, p->data);
    if (!t.failed) {
        run_round(p, &t, &wanted);
    }
    is_done = !t.failed;
    if (!is_done && !was_failing) {
        (void)fprintf(stderr, "callsign: cannot publish services, retrying: %s\n",
                      text_string(&t.out));
    } else if (is_done && was_failing) {
        (void)fprintf(stderr, "callsign: all services are published\n");
    }
    task_fini(&t);
    return is_done;
}

static void *run_publisher(void *data)
{
    struct service_publisher *p = data;
    bool failing = false;

    pthread_mutex_lock(&p->mutex);
    while (!p->stopping) {
        uint64_t reported = p->reported;

        pthread_mutex_unlock(&p->mutex);
        failing = !publish_wanted(p, failing);
        pthread_mutex_lock(&p->mutex);
        p->failing = failing;
        p->covered = reported;
        pthread_cond_broadcast(&p->changed);
        if (p->reported == reported && !p->stopping) {
            struct timespec next = clock_deadline(failing ? RETRY_US : SESSION_RENEW_MS * 1000);

            pthread_cond_timedwait(&p->changed, &p->mutex, &next);
        }
    }
    pthread_mutex_unlock(&p->mutex);
    return NULL;
}

static void free_publisher(struct service_publisher *p)
{
    pthread_cond_destroy(&p->changed);
    pthread_mutex_destroy(&p->mutex);
    free(p);
}

struct service_publisher *service_publisher_start(struct store *store, void *data,
                                                  service_publisher_cb get_wanted)
{
    struct service_publisher *p = malloc(sizeof *p);

    if (p == NULL) {
        return NULL;
    }
    *p = (struct service_publisher){.store = store, .get_wanted = get_wanted, .data = data};
    pthread_mutex_init(&p->mutex, NULL);
    thread_cond_init(&p->changed);
    thread_start(&p->thread, run_publisher, p);
    return p;
}

void service_publisher_wake(struct service_publisher *p)
{
    pthread_mutex_lock(&p->mutex);
    p->reported++;
    pthread_cond_broadcast(&p->changed);
    pthread_mutex_unlock(&p->mutex);
}

void service_publisher_wait(struct service_publisher *p)
{
    struct timespec deadline = clock_deadline(CLIENT_WAIT_US);
    uint64_t reported;
    int error = 0;

    pthread_mutex_lock(&p->mutex);
    reported = p->reported;
    while (p->covered < reported && !p->failing && error == 0) {
        error = pthread_cond_timedwait(&p->changed, &p->mutex, &deadline);
    }
    pthread_mutex_unlock(&p->mutex);
}

void service_publisher_stop(struct service_publisher *p)
{
    struct task t;

    if (p == NULL) {
        return;
    }
    pthread_mutex_lock(&p->mutex);
    p->stopping = true;
    pthread_cond_broadcast(&p->changed);
    pthread_mutex_unlock(&p->mutex);
    pthread_join(p->thread, NULL);

    task_init(&t, p->store);
    run_round(p, &t, &(struct pair_list){0});
    task_fini(&t);
    free_publisher(p);
}
