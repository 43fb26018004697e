/* The thread that writes this gateway's services to the catalog. A "round" reads the stored
 * entries, and writes the difference. A "rival" is the session of an earlier gateway with the same
 * node name that may still run. */
#include "consul/agent/service_publisher.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/thread.h"
#include "consul/catalog/catalog_entry.h"
#include "consul/catalog/catalog_store.h"
#include "consul/keys/keys.h"
#include "consul/sessions/session.h"
#include "consul/store/records.h"
#include "consul/store/store.h"
#include "consul/task/monitor.h"
#include "consul/task/task.h"

enum {
    RETRY_MS = 1000,
    JUMP_REVISIONS = 100000, /* a restore or a recovery raises the revision by far more */
    VERIFY_MIN_MS = 10000,   /* how soon a round repairs what another program has changed */
    VERIFY_EACH_MS = 1000,   /* a round reads all entries, so each one lengthens the period */
    VERIFY_MAX_MS = 60000 - SESSION_RENEW_MS, /* the round begins with the next renewal */
    CLIENT_WAIT_US = 2000000,
    RIVAL_CERTAIN_MS =
        2 * SESSION_OVERDUE_MS + 1000, /* one election does not explain renewals this long */
};

struct service_publisher {
    struct store *store;
    service_publisher_cb get_wanted;
    void *data;
    pthread_t thread;
    atomic_bool is_dormant;   /* the node is not published yet */
    atomic_bool is_requested; /* a client reads nodes, so this one must be published */

    /* These belong to the thread. */
    struct session session;      /* its id is "" if there is none */
    bool may_have_leftovers;     /* entries of an earlier gateway with this node name */
    char rival[SESSION_ID_SIZE]; /* its ID, while it holds such entries; "": there is none */
    uint64_t rival_since_ms;
    uint64_t verified_revision; /* the last round has read this one; 0: there was none */
    uint64_t verify_at_ms;
    uint64_t verify_period_ms;
    uint64_t verify_phase_ms; /* random, so that the gateways take turns */
    bool is_displaced;        /* in this round, a newer session has one of our keys */

    pthread_mutex_t mutex; /* for the members below */
    pthread_cond_t changed;
    uint64_t reported; /* counts changes */
    uint64_t covered;  /* `reported` when the last finished publication began */
    bool needs_round;
    struct pair update; /* the only change that waits; its key is NULL if there is none */
    struct task update_memory;
    bool failing;
    bool stopping;
};

struct unwanted_keys {
    struct task *task;
    const struct pair_list *wanted;
    const char *session;
    struct pair_selection entries;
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
    p->may_have_leftovers = true;
    return true;
}

/* --- Removals ------------------------------------------------------------------ */

static bool is_wanted(const struct pair_list *wanted, const char *key)
{
    for (size_t i = 0; i < wanted->count; i++) {
        if (strcmp(wanted->items[i].key, key) == 0) {
            return true;
        }
    }
    return false;
}

static bool on_held_name(void *data, const struct callsign_entry *entry)
{
    struct unwanted_keys *u = data;

    if (!is_wanted(u->wanted, entry->name)) {
        struct pair *held = task_alloc(u->task, sizeof *held);

        held->key = task_copy(u->task, entry->name, strlen(entry->name));
        held->session = u->session;
        pair_select(u->task, &u->entries, held);
    }
    return true;
}

static bool withdraw_unwanted(const struct service_publisher *p, struct task *t,
                              const struct pair_list *wanted)
{
    struct unwanted_keys unwanted = {.task = t, .wanted = wanted, .session = p->session.id};
    struct callsign_list held = {
        .env_id = p->store->env_id,
        .prefix = CATALOG_ROOT,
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
    catalog_store_remove(t, unwanted.entries);
    return !t->failed;
}

/* Removes the entries that an earlier gateway of this node has left. If their session was renewed
 * recently, that gateway may still run: they stay, and the session becomes the rival. */
static void remove_leftovers(struct service_publisher *p, struct task *t,
                             const struct pair_list *wanted)
{
    struct pair_selection leftovers = {.count = 0};
    struct pair_list all;

    if (!catalog_store_read(t, CATALOG_ROOT, &all)) {
        return;
    }
    p->rival[0] = '\0';
    p->rival_since_ms = clock_now_ms();
    for (size_t i = 0; i < all.count; i++) {
        struct pair *e = &all.items[i];
        const bool is_of_node = strcmp(catalog_entry_node(t, e->key), p->store->node_name) == 0;

        if (!is_of_node || strcmp(e->session, p->session.id) == 0) {
            continue;
        }
        if (pair_is_held(e) && strcmp(e->session, p->rival) == 0) {
            continue;
        }
        if (pair_is_held(e) && session_is_renewed(t, e->session)) {
            text_copy(p->rival, sizeof p->rival, e->session, strlen(e->session));
        } else if (!is_wanted(wanted, e->key)) {
            pair_select(t, &leftovers, e);
        }
    }
    p->may_have_leftovers = !catalog_store_remove(t, leftovers);
}

/* Removes the entries of an earlier gateway of this node once it has stopped. A failure here must
 * not keep this gateway from publishing; the next round tries again. */
static void follow_predecessor(struct service_publisher *p, const struct pair_list *wanted)
{
    struct task t;

    task_init(&t, p->store);
    if (p->rival[0] != '\0' && !session_is_renewed(&t, p->rival)) {
        p->rival[0] = '\0';
        p->may_have_leftovers = true;
    }
    if (p->may_have_leftovers) {
        remove_leftovers(p, &t, wanted);
    }
    task_fini(&t);
}

/* --- Rounds -------------------------------------------------------------------- */

static bool has_newer_holder(const struct service_publisher *p, struct task *t,
                             const struct pair *stored)
{
    struct session holder;

    if (!pair_is_held(stored) || session_recall(t, stored->session, &holder) != SESSION_LIVE) {
        return false;
    }
    return holder.index > p->session.index;
}

/* A failure is reported to `round`, and does not affect other entries. */
static void publish_entry(struct service_publisher *p, struct task *round,
                          const struct pair *wanted, struct pair *stored, bool has_copy)
{
    const bool is_ours = strcmp(stored->session, p->session.id) == 0;
    const bool is_current = is_ours && strcmp(stored->bytes, wanted->bytes) == 0;
    bool is_outdated;
    struct task t;

    if (is_current && has_copy) {
        return;
    }
    task_init(&t, p->store);
    t.deadline_ms = round->deadline_ms;
    if (is_ours && catalog_entry_has_same_definition(wanted, stored)) {
        catalog_store_update(&t, wanted, p->session.id, !is_current);
    } else if (!is_ours && has_newer_holder(p, &t, stored)) {
        p->is_displaced = true;
    } else {
        catalog_store_take(&t, wanted, stored, p->session.id);
    }
    if (t.failed) {
        task_fail(round, t.status, "%s: %s", wanted->key + strlen(PAIR_HIDDEN),
                  text_string(&t.out));
    }
    is_outdated = t.failed && !is_current && pair_is_held(stored);
    task_fini(&t);

    /* A full quota must not keep a failed instance passing. */
    if (is_outdated) {
        task_init(&t, p->store);
        t.deadline_ms = round->deadline_ms;
        catalog_store_remove(&t, (struct pair_selection){&stored, 1});
        task_fini(&t);
    }
}

/* Long periods end at fixed times, which differ between gateways. Otherwise a common event, such as
 * an outage, would make all gateways verify at the same moment from then on. */
static void schedule_verification(struct service_publisher *p)
{
    const uint64_t now_ms = clock_now_ms();

    p->verify_at_ms = now_ms + p->verify_period_ms;
    if (p->verify_period_ms > VERIFY_MIN_MS) {
        p->verify_at_ms -= (now_ms + p->verify_phase_ms) % p->verify_period_ms;
    }
}

/* The deadline of the task ends a long round in time for the next renewal. */
static void run_round(struct service_publisher *p, struct task *t, const struct pair_list *wanted)
{
    struct pair *stored = task_alloc(t, wanted->count * sizeof *stored);
    const char **kept_keys = task_alloc(t, wanted->count * sizeof *kept_keys);
    const struct records_query query = {
        .kind = RECORDS_VALUES, .keys = kept_keys, .count = wanted->count};
    struct records_list copies;

    p->is_displaced = false;
    if (!ensure_session(p, t) || !withdraw_unwanted(p, t, wanted)) {
        return;
    }
    follow_predecessor(p, wanted);
    task_extend(t);
    for (size_t i = 0; i < wanted->count; i++) {
        stored[i] = pair_absent(wanted->items[i].key);
        kept_keys[i] = catalog_entry_kept_key(t, stored[i].key);
    }
    if (!records_read_all(t, &query, &copies) || !keys_refresh(t, stored, wanted->count, true)) {
        return;
    }
    p->verified_revision = copies.first_revision;
    p->verify_period_ms = MAX(wanted->count * VERIFY_EACH_MS, VERIFY_MIN_MS);
    p->verify_period_ms = MIN(p->verify_period_ms, VERIFY_MAX_MS);
    schedule_verification(p);
    for (size_t i = 0; i < wanted->count; i++) {
        publish_entry(p, t, &wanted->items[i], &stored[i],
                      records_find(&copies, kept_keys[i]) != NULL);
    }
}

static void report_faults(struct service_publisher *p, const struct task *round)
{
    const bool has_rival =
        p->rival[0] != '\0' && clock_now_ms() > p->rival_since_ms + RIVAL_CERTAIN_MS;

    if (round->failed) {
        p->rival_since_ms = clock_now_ms(); /* the end of an outage renews every lease */
        monitor_begin(MONITOR_PUBLISHING_FAILED, text_string(&round->out));
        return;
    }
    monitor_end(MONITOR_PUBLISHING_FAILED);
    if (p->is_displaced) {
        monitor_begin(MONITOR_NAME_SHARED, "a newer gateway has replaced entries of this one");
    } else if (has_rival) {
        monitor_begin(MONITOR_NAME_SHARED, "an earlier gateway of this node still runs");
    } else {
        monitor_end(MONITOR_NAME_SHARED);
    }
}

/* A node alone is not written to an empty cluster, which would then refuse a restore. */
static bool publish_wanted(struct service_publisher *p)
{
    struct pair_list wanted;
    struct task t;
    bool is_needed, is_done;

    task_init(&t, p->store);
    wanted = p->get_wanted(&t, p->data);
    is_needed = atomic_exchange(&p->is_requested, false) || wanted.count > 1;
    if (is_needed || catalog_store_has_values(&t)) {
        run_round(p, &t, &wanted);
        report_faults(p, &t);
        p->is_dormant = false;
    } else if (!t.failed) {
        p->is_dormant = true;
        monitor_end(MONITOR_PUBLISHING_FAILED);
    }
    is_done = !t.failed;
    task_fini(&t);
    return is_done;
}

/* Renews the session. A jump of the revision reveals a restore or a recovery.
 * Returns false if a round is needed. */
static bool renew_without_round(struct service_publisher *p, struct task *t)
{
    const bool has_work =
        p->is_dormant || p->is_displaced || p->may_have_leftovers || p->rival[0] != '\0';
    struct session renewed;
    uint64_t revision;

    if (has_work || session_renew(t, p->session.id, &renewed) != SESSION_LIVE) {
        return false;
    }
    revision = catalog_store_revision(t);
    if (t->failed || revision < p->verified_revision ||
        revision > p->verified_revision + JUMP_REVISIONS) {
        return false;
    }
    if (revision != p->verified_revision) {
        return clock_now_ms() < p->verify_at_ms;
    }
    /* The first write to an idle cluster must not find all large gateways overdue. */
    if (p->verify_period_ms > VERIFY_MIN_MS) {
        schedule_verification(p);
    }
    return true;
}

/* Publishes all changes so far. Needs the mutex, and releases it meanwhile. Returns whether it has
 * also tried to renew the session. */
static bool publish_changes(struct service_publisher *p, bool is_renewal_due)
{
    const uint64_t reported = p->reported;
    const struct pair update = p->update;
    struct task t = p->update_memory;
    bool needs_round = p->needs_round || p->failing;
    bool failing = false;

    p->needs_round = false;
    p->update.key = NULL;
    task_init(&p->update_memory, p->store);
    pthread_mutex_unlock(&p->mutex);
    task_extend(&t);
    if (!needs_round && update.key != NULL) {
        needs_round = !catalog_store_update(&t, &update, p->session.id, true);
    }
    if (!needs_round && is_renewal_due) {
        needs_round = !renew_without_round(p, &t);
    }
    task_fini(&t);
    if (needs_round) {
        failing = !publish_wanted(p);
    }
    pthread_mutex_lock(&p->mutex);
    p->failing = failing;
    p->covered = reported;
    pthread_cond_broadcast(&p->changed);
    return needs_round || is_renewal_due;
}

static void *run_publisher(void *data)
{
    struct service_publisher *p = data;
    uint64_t renewal_ms = 0;

    pthread_mutex_lock(&p->mutex);
    while (!p->stopping) {
        const bool is_renewal_due = clock_now_ms() >= renewal_ms;

        if (!is_renewal_due && !p->needs_round && p->update.key == NULL) {
            store_wait(&p->changed, &p->mutex, renewal_ms);
        } else if (publish_changes(p, is_renewal_due)) {
            renewal_ms = clock_now_ms() + (p->failing ? RETRY_MS : SESSION_RENEW_MS);
        }
    }
    pthread_mutex_unlock(&p->mutex);
    return NULL;
}

/* --- The interface ------------------------------------------------------------- */

static void free_publisher(struct service_publisher *p)
{
    task_fini(&p->update_memory);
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
    *p = (struct service_publisher){
        .store = store, .get_wanted = get_wanted, .data = data, .is_dormant = true};
    p->verify_phase_ms = store_random_id();
    task_init(&p->update_memory, store);
    pthread_mutex_init(&p->mutex, NULL);
    thread_cond_init(&p->changed);
    thread_start(&p->thread, run_publisher, p);
    return p;
}

void service_publisher_wake(struct service_publisher *p)
{
    pthread_mutex_lock(&p->mutex);
    p->reported++;
    p->needs_round = true;
    pthread_cond_broadcast(&p->changed);
    pthread_mutex_unlock(&p->mutex);
}

void service_publisher_report(struct service_publisher *p, const struct pair *entry)
{
    pthread_mutex_lock(&p->mutex);
    p->reported++;
    if (p->update.key != NULL) {
        p->needs_round = true;
    } else {
        p->update.key = task_copy(&p->update_memory, entry->key, strlen(entry->key));
        p->update.bytes = task_copy(&p->update_memory, entry->bytes, entry->size);
        p->update.size = entry->size;
    }
    pthread_mutex_unlock(&p->mutex);
    pthread_cond_broadcast(&p->changed);
}

void service_publisher_announce(struct service_publisher *p)
{
    if (p->is_dormant) {
        p->is_requested = true;
        service_publisher_wake(p);
        service_publisher_wait(p);
    }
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
    if (p->session.id[0] != '\0') {
        run_round(p, &t, &(struct pair_list){0});
        session_destroy(&t, p->session.id);
    }
    task_fini(&t);
    free_publisher(p);
}
