/* Blocking reads. One thread watches the environment, appends each change to a log in memory, and
 * wakes the waiting reads that it concerns. Each of them then reads again. */
#include "consul/keys/changes.h"

#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/list.h"
#include "base/thread.h"
#include "consul/keys/changes_stale.h"
#include "consul/keys/indexes.h"
#include "consul/sessions/session.h"
#include "consul/store/plan.h"
#include "consul/store/records.h"
#include "consul/store/store.h"
#include "consul/task/task.h"

enum {
    LOG_SIZE = 8192,
    LINGER_MS = 5000,      /* the watch outlasts the last blocked read, whose client may return */
    PACE_CHANGED_MS = 500, /* the longest delay of a result that has changed since the index */
    SILENCE_MS = SESSION_RENEW_MS + 500, /* longer than between the reads of the publisher */
};

enum changes_outcome {
    CHANGES_NONE,
    CHANGES_SEEN,
    CHANGES_UNSURE, /* the history does not reach back far enough */
};

struct changes_entry {
    uint64_t revision;
    char *key;        /* NULL: all names of the node */
    uint64_t node_id; /* the node that has lost the name; 0: the key itself has changed */
    bool is_rewrite;  /* the key's own value was set, as opposed to its metadata */
    bool is_copy;     /* only the kept copy of an entry of the catalog was removed */
};

struct changes_waiter {
    struct list link;
    struct task *task; /* while the waiter is linked, other threads may fail it */
    struct changes_view view;
    uint64_t after;
    int wake_fd;
    enum changes_outcome outcome;
    uint64_t reached; /* the revision of the watch at the end of the wait */
};

/* What a blocking read knows between its waits. */
struct changes_reader {
    uint64_t end_ms;
    bool has_waited;
    enum changes_outcome outcome; /* of the last wait */
    uint64_t fingerprint;         /* of the result before that wait */
    bool is_current;              /* that result was the same at the client's index */
    bool is_paced;                /* that is unknown, so it responds after a short delay */
};

struct changes {
    struct store *store;
    pthread_t thread;
    unsigned waiters_max;
    struct indexes *indexes;
    atomic_uint epoch;

    pthread_mutex_t lock; /* for all that follows */
    pthread_cond_t wanted;
    bool watching;
    bool stopping;
    struct list waiters;
    unsigned waiters_count;
    uint64_t used_ms;
    uint64_t floor;   /* the log begins after this revision */
    uint64_t reached; /* the watch has reported all changes up to this revision */
    uint64_t logged;  /* entries since the watch began */
    struct changes_entry log[LOG_SIZE];
};

/* --- The log and the waiters: these functions need the lock --------------------- */

static bool has_key(const struct changes_view *view, const char *key)
{
    if (view->is_prefix) {
        return pair_is_below(key, view->key);
    }
    return strcmp(key, view->key) == 0;
}

static bool concerns(const struct changes_entry *e, const struct changes_view *view)
{
    if (e->is_rewrite && view->ignores_rewrites) {
        return false;
    }
    if (e->is_copy && view->ignores_copies) {
        return false;
    }
    if (e->key != NULL && !has_key(view, e->key)) {
        return false;
    }
    if (e->key != NULL && e->node_id == 0) {
        return true;
    }
    for (size_t i = 0; i < view->nodes_count; i++) {
        if (view->nodes[i] == e->node_id) {
            return true;
        }
    }
    return view->any_node;
}

static void wake_waiter(struct changes_waiter *w, enum changes_outcome outcome)
{
    w->outcome = outcome;
    list_remove(&w->link);
    (void)eventfd_write(w->wake_fd, 1);
}

/* Wakes the waiters whose last read was stale, or the others. If `cause` has failed, so do they,
 * except for those that can read from one replica during an outage. */
static void wake_all(struct changes *c, const struct task *cause, bool is_stale)
{
    const bool is_outage = !is_stale && records_lack_majority(c->store->records);
    struct list *at = c->waiters.next;

    while (at != &c->waiters) {
        struct changes_waiter *w = LIST_ENTRY(at, struct changes_waiter, link);

        at = at->next;
        if (w->task->is_stale != is_stale) {
            continue;
        }
        if (cause->failed && !(is_outage && w->task->may_be_stale)) {
            (void)task_fail_as(w->task, cause);
        }
        wake_waiter(w, CHANGES_UNSURE);
    }
}

static void log_entry(struct changes *c, struct changes_entry entry)
{
    struct changes_entry *slot = &c->log[c->logged % LOG_SIZE];
    struct list *at = c->waiters.next;

    if (c->logged >= LOG_SIZE) {
        c->floor = slot->revision;
    }
    free(slot->key);
    *slot = entry;
    c->logged++;

    while (at != &c->waiters) {
        struct changes_waiter *w = LIST_ENTRY(at, struct changes_waiter, link);

        at = at->next;
        if (entry.revision > w->after && concerns(&entry, &w->view)) {
            wake_waiter(w, CHANGES_SEEN);
        }
    }
}

/* Logs a change under the key that clients read. That includes a change of the key's note (the
 * value with its flags and holder), and the removal of the copy that outlasts an entry of the
 * catalog. Writes of such copies, and pieces of large values, change nothing that clients see. */
static void log_key(struct changes *c, const struct callsign_event *e, uint64_t node_id)
{
    const char *key = e->entry.name;
    const size_t len = strcspn(key, PAIR_NOTE);
    const bool is_copy = pair_is_below(key, CATALOG_KEPT_PREFIX);
    const size_t skipped = is_copy ? strlen(CATALOG_KEPT_PREFIX) - strlen(PAIR_HIDDEN) : 0;
    struct changes_entry entry = {.revision = e->revision, .node_id = node_id, .is_copy = is_copy};

    if (strlen(key) > len + 1 || (is_copy && e->kind == CALLSIGN_EVENT_SET)) {
        return;
    }
    entry.is_rewrite = e->kind == CALLSIGN_EVENT_SET && key[len] == '\0';
    entry.key = strndup(key + skipped, len - skipped);
    CHECK(entry.key != NULL);
    if (is_copy) {
        entry.key[0] = PAIR_HIDDEN[0];
    }
    log_entry(c, entry);
}

static void log_event(struct changes *c, const struct callsign_event *e)
{
    const bool is_value = e->kind == CALLSIGN_EVENT_SET || e->kind == CALLSIGN_EVENT_UNSET;
    const bool is_name = e->kind == CALLSIGN_EVENT_PUT || e->kind == CALLSIGN_EVENT_REMOVE;
    const bool is_session = is_name && pair_is_below(e->entry.name, SESSION_PREFIX);

    if (is_value || (is_session && !e->has_previous)) {
        log_key(c, e, 0);
    } else if (is_session) {
        log_entry(c,
                  (struct changes_entry){.revision = e->revision, .node_id = e->previous_node_id});
    } else if (is_name && e->has_previous) {
        log_key(c, e, e->previous_node_id);
    } else if (e->kind == CALLSIGN_EVENT_NODE_DOWN && e->removed > 0) {
        log_entry(c, (struct changes_entry){.revision = e->revision, .node_id = e->node_id});
    }
}

static enum changes_outcome search_log(const struct changes *c, const struct changes_waiter *w)
{
    if (w->after < c->floor) {
        return CHANGES_UNSURE;
    }
    for (uint64_t back = 1; back <= MIN(c->logged, LOG_SIZE); back++) {
        const struct changes_entry *e = &c->log[(c->logged - back) % LOG_SIZE];

        if (e->revision <= w->after) {
            break;
        }
        if (concerns(e, &w->view)) {
            return CHANGES_SEEN;
        }
    }
    return CHANGES_NONE;
}

/* Begins at the waiter's index, unless replaying the history would delay other waiters. */
static void request_watch(struct changes *c, const struct changes_waiter *w)
{
    c->floor = w->after;
    if (w->view.revision - w->after > LOG_SIZE) {
        c->floor = w->view.revision;
    }
    c->logged = 0;
    c->reached = c->floor;
    c->watching = true;
    (void)pthread_cond_signal(&c->wanted);
}

/* --- The watch ---------------------------------------------------------------- */

static bool on_change(void *data, const struct callsign_event *event)
{
    struct changes *c = data;
    bool is_needed;

    /* After a reset, the watch sends the whole environment. It is cheaper if the waiters read
     * again. */
    if (event->kind == CALLSIGN_EVENT_RESET) {
        return false;
    }
    (void)pthread_mutex_lock(&c->lock);
    log_event(c, event);
    if (event->is_last || event->kind == CALLSIGN_EVENT_BOOKMARK) {
        c->reached = event->revision;
    }
    is_needed = c->waiters_count > 0 || clock_now_ms() < c->used_ms + LINGER_MS;
    (void)pthread_mutex_unlock(&c->lock);
    return is_needed;
}

/* Needs the lock, and releases it while the watch runs. */
static void watch_once(struct changes *c)
{
    const struct callsign_watch watch = {
        .env_id = c->store->env_id, .has_after = true, .after = c->floor, .with_values = true};
    struct callsign_answer answer;
    struct task t;

    (void)pthread_mutex_unlock(&c->lock);
    task_init(&t, c->store);
    if (callsign_watch_keys(c->store->client, &watch, on_change, c, &answer) != CALLSIGN_DONE) {
        /* The probe tells an outage from a refusal of the watch alone. */
        task_extend(&t);
        t.vital = true;
        (void)records_probe(&t);
        (void)store_fail(&t, &answer);
    }
    (void)pthread_mutex_lock(&c->lock);
    c->watching = false;
    c->epoch++;
    wake_all(c, &t, false);
    task_fini(&t);
}

static void *run_watches(void *data)
{
    struct changes *c = data;

    (void)pthread_mutex_lock(&c->lock);
    while (!c->stopping) {
        if (c->watching) {
            watch_once(c);
        } else {
            (void)pthread_cond_wait(&c->wanted, &c->lock);
        }
    }
    (void)pthread_mutex_unlock(&c->lock);
    return NULL;
}

struct changes *changes_start(struct store *store, unsigned waiters_max)
{
    struct changes *c = calloc(1, sizeof(*c));

    CHECK(c != NULL);
    c->store = store;
    c->waiters_max = waiters_max;
    c->indexes = indexes_new();
    (void)pthread_mutex_init(&c->lock, NULL);
    thread_cond_init(&c->wanted);
    list_init(&c->waiters);
    thread_start(&c->thread, run_watches, c);
    return c;
}

void changes_stop(struct changes *c)
{
    (void)pthread_mutex_lock(&c->lock);
    c->stopping = true;
    (void)pthread_cond_signal(&c->wanted);
    (void)pthread_mutex_unlock(&c->lock);
    (void)pthread_join(c->thread, NULL);
    for (size_t i = 0; i < LOG_SIZE; i++) {
        free(c->log[i].key);
    }
    indexes_free(c->indexes);
    free(c);
}

/* Without a majority, the state of a replica does not change. So blocked stale reads end only if no
 * replica responds. */
static void probe_any_replica(struct changes *c)
{
    struct task t;

    task_init(&t, c->store);
    t.is_stale = true;
    if (!records_probe(&t)) {
        (void)pthread_mutex_lock(&c->lock);
        wake_all(c, &t, true);
        (void)pthread_mutex_unlock(&c->lock);
    }
    task_fini(&t);
}

/* A read that accepts stale results continues to wait in an outage, so it needs a probe only after
 * a long silence, or if it waits for the end of an outage. Needs the lock. */
static bool waiters_need_probe(struct changes *c)
{
    const bool is_silent = clock_now_ms() >= records_contact_ms(c->store->records) + SILENCE_MS;

    for (struct list *at = c->waiters.next; at != &c->waiters; at = at->next) {
        const struct task *t = LIST_ENTRY(at, struct changes_waiter, link)->task;

        if (is_silent || !t->may_be_stale || t->is_stale) {
            return true;
        }
    }
    return false;
}

void changes_probe(struct task *t)
{
    struct changes *c = t->store->changes;
    bool is_needed, has_waiters, has_majority;

    (void)pthread_mutex_lock(&c->lock);
    is_needed = waiters_need_probe(c);
    (void)pthread_mutex_unlock(&c->lock);
    if (!is_needed && !records_lack_majority(t->store->records)) {
        return;
    }
    t->vital = true;
    t->deadline_ms -= CHANGES_PROBE_MS;
    has_majority = records_probe(t);

    /* The end of an outage concerns the stale waiters, and its beginning the others. */
    (void)pthread_mutex_lock(&c->lock);
    wake_all(c, t, has_majority);
    has_waiters = !list_empty(&c->waiters);
    (void)pthread_mutex_unlock(&c->lock);
    if (has_waiters && !has_majority) {
        probe_any_replica(c);
    }
}

/* --- Changes since a read ----------------------------------------------------- */

uint64_t changes_epoch(const struct changes *c)
{
    return c->epoch;
}

static void add_rewrite(struct task *t, struct changes_rewrites *r, const char *key)
{
    for (size_t i = 0; i < r->count; i++) {
        if (strcmp(r->keys[i], key) == 0) {
            return;
        }
    }
    r->keys = task_grow(t, r->keys, r->count, sizeof(*r->keys));
    r->keys[r->count++] = task_copy(t, key, strlen(key));
}

bool changes_find_rewrites(struct task *t, const struct changes_view *view,
                           struct changes_rewrites *ret_rewrites)
{
    struct changes *c = t->store->changes;
    bool is_complete;

    (void)pthread_mutex_lock(&c->lock);
    *ret_rewrites = (struct changes_rewrites){.revision = MAX(view->revision, c->reached)};
    is_complete = c->watching && view->revision >= c->floor;
    for (uint64_t back = 1; is_complete && back <= MIN(c->logged, LOG_SIZE); back++) {
        const struct changes_entry *e = &c->log[(c->logged - back) % LOG_SIZE];

        if (e->revision <= view->revision) {
            break;
        }
        if (!concerns(e, view)) {
            continue;
        }
        is_complete = e->is_rewrite && e->revision <= c->reached;
        if (is_complete) {
            add_rewrite(t, ret_rewrites, e->key);
        }
    }
    (void)pthread_mutex_unlock(&c->lock);
    return is_complete;
}

/* --- Blocking reads ----------------------------------------------------------- */

static bool add_waiter(struct changes *c, struct changes_waiter *w)
{
    enum changes_outcome outcome = CHANGES_NONE;

    (void)pthread_mutex_lock(&c->lock);
    if (c->waiters_count == c->waiters_max) {
        (void)pthread_mutex_unlock(&c->lock);
        (void)task_fail(w->task, 429, "the gateway takes up to %u blocked reads", c->waiters_max);
        return false;
    }
    c->waiters_count++;
    list_push_back(&c->waiters, &w->link);
    if (!w->task->is_stale) {
        if (!c->watching) {
            request_watch(c, w);
        }
        outcome = search_log(c, w);
    } else if (w->after < w->view.revision) {
        outcome = CHANGES_UNSURE;
    }
    if (outcome != CHANGES_NONE) {
        wake_waiter(w, outcome);
    }
    (void)pthread_mutex_unlock(&c->lock);
    return true;
}

static void remove_waiter(struct changes *c, struct changes_waiter *w)
{
    (void)pthread_mutex_lock(&c->lock);
    list_remove(&w->link);
    c->waiters_count--;
    w->reached = c->reached;
    c->used_ms = clock_now_ms();
    (void)pthread_mutex_unlock(&c->lock);
}

static void block_waiter(struct changes_waiter *w, uint64_t wait_ms)
{
    struct task *t = w->task;
    struct pollfd fds[] = {{.fd = t->client_fd, .events = POLLRDHUP}, {.events = POLLIN}};

    w->wake_fd = eventfd(0, EFD_CLOEXEC);
    if (w->wake_fd < 0) {
        (void)task_fail(t, 429, "the gateway has too many open files");
        return;
    }
    fds[1].fd = w->wake_fd;
    if (add_waiter(t->store->changes, w)) {
        (void)poll(fds, 2, (int)wait_ms);
        remove_waiter(t->store->changes, w);
    }
    (void)close(w->wake_fd);
    if (fds[0].revents != 0) {
        (void)task_fail(t, 500, "the connection was closed during a blocking read");
    }
}

/* One object that exists has its own index, which shows whether it has changed. */
static bool has_own_index(const struct changes_view *view)
{
    return !view->is_prefix && view->modified != 0;
}

/* Whether the result is from a replica that lacks what the client has seen. */
static bool is_behind_client(const struct task *t, const struct changes_view *view)
{
    return t->is_stale && view->revision < t->after;
}

/* Frees the memory of the read, back to `mark`, and waits. */
static void await_change(struct task *t, struct changes_reader *r, const struct changes_view *view,
                         const struct task_block *mark)
{
    struct changes_waiter w = {.task = t, .view = *view, .after = view->revision};
    const uint64_t now_ms = clock_now_ms();
    uint64_t *nodes = calloc(view->nodes_count + 1, sizeof(*nodes));

    CHECK(nodes != NULL);
    for (size_t i = 0; i < view->nodes_count; i++) {
        nodes[i] = view->nodes[i];
    }
    w.view.nodes = nodes;
    if (!r->is_current && !r->is_paced) {
        w.after = MIN(t->after, view->revision);
    }
    task_rewind(t, mark);
    text_fini(&t->out);
    block_waiter(&w, MAX(r->end_ms, now_ms) - now_ms);
    free(nodes);
    task_extend(t);

    if (is_behind_client(t, view)) {
        return;
    }
    r->has_waited = true;
    r->outcome = w.outcome;
    r->fingerprint = view->fingerprint;
    if (w.outcome == CHANGES_NONE && w.reached >= view->revision && !r->is_paced) {
        r->is_current = true;
    }
}

static struct indexes_result result_of_view(struct task *t, const struct changes_view *view)
{
    const char *separator = view->separator != NULL ? view->separator : "";
    const char *query = view->query != NULL ? view->query : "";

    return (struct indexes_result){
        .task = t,
        .query = task_format(t, "%d %s\n%s\n%s", view->is_prefix, separator, view->key, query),
        .fingerprint = view->fingerprint,
        .revision = view->revision,
        .modified = view->modified,
    };
}

/* Returns the index of a result that the client may not have. */
static uint64_t index_of_view(struct task *t, const struct changes_view *view)
{
    struct indexes_result result;

    if (!view->is_prefix) {
        return has_own_index(view) ? view->modified : view->revision;
    }
    result = result_of_view(t, view);
    return indexes_assign(t->store->changes->indexes, &result, t->after);
}

/* After a read that has shown no change, decides whether the client's index stands for this result.
 * If that cannot be known, shortens the wait. */
static void judge_index(struct task *t, struct changes_reader *r, const struct changes_view *view)
{
    const struct indexes_result result = result_of_view(t, view);
    struct indexes *indexes = t->store->changes->indexes;
    const uint64_t now_ms = clock_now_ms();
    uint64_t delay_ms = 0;

    /* As in Consul, a change inside a folder counts. Only the log reveals it. */
    if (view->separator != NULL && r->outcome == CHANGES_SEEN) {
        r->is_current = false;
    } else if (!r->is_current && (view->separator == NULL || r->outcome == CHANGES_UNSURE)) {
        r->is_current = has_own_index(view) || indexes_is_current(indexes, &result, t->after);
    }
    if (r->is_current || r->outcome == CHANGES_NONE) {
        return;
    }
    if (t->after == view->modified && view->separator == NULL) {
        delay_ms = indexes_pace(indexes, &result, now_ms);
    }
    if (r->outcome == CHANGES_SEEN) {
        delay_ms = MIN(delay_ms, PACE_CHANGED_MS);
    }
    r->is_paced = true;
    r->end_ms = MIN(r->end_ms, now_ms + delay_ms);
}

/* Returns the index for the response, or 0 if the read must wait. */
static uint64_t decide_read(struct task *t, struct changes_reader *r,
                            const struct changes_view *view)
{
    const bool has_changed = r->has_waited && view->fingerprint != r->fingerprint;

    if (is_behind_client(t, view) && clock_now_ms() < r->end_ms) {
        return 0;
    }
    if (t->after == 0 || view->modified > t->after || has_changed) {
        return index_of_view(t, view);
    }
    if (!r->is_paced) {
        judge_index(t, r, view);
    }
    if (clock_now_ms() < r->end_ms) {
        return 0;
    }
    if (r->is_paced || has_own_index(view) || t->after > view->revision) {
        return index_of_view(t, view);
    }
    if (r->is_current) {
        const struct indexes_result result = result_of_view(t, view);

        indexes_confirm(t->store->changes->indexes, &result, t->after);
    }
    return t->after;
}

bool changes_read(struct task *t, void *data, changes_read_cb read)
{
    struct changes_reader reader = {.end_ms = clock_now_ms() + t->wait_ms};
    const struct task_block *mark = t->blocks;

    while (!t->failed) {
        struct changes_view view;

        if (!changes_stale_read(t, data, &view, read)) {
            return false;
        }
        if (view.revision == 0 && t->is_stale) {
            return task_fail(t, 500, "No cluster leader: the remaining replica has no data");
        }
        if (view.revision == 0) {
            text_clear(&t->out);
            (void)plan_first_revision(t);
            continue;
        }
        t->index = decide_read(t, &reader, &view);
        if (t->index != 0) {
            return true;
        }
        await_change(t, &reader, &view, mark);
    }
    return false;
}
