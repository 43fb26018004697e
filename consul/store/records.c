#include "consul/store/records.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/list.h"
#include "base/thread.h"
#include "consul/store/records_snapshot.h"
#include "consul/store/store.h"
#include "consul/task/task.h"

enum {
    PATIENCE_MS = 10,    /* a slow request delays the next one for no longer than this */
    RETRY_MIN_MS = 250,  /* a task with this much more time than a failed request tries again */
    SEEK_MS = 1000,      /* a stale read waits this long for a replica that is further ahead */
    SEEK_SPARE_MS = 500, /* it leaves this much time for the other requests of the task */
};

struct records_call {
    enum callsign_consistency consistency;
    uint64_t at_least;
    uint32_t timeout_ms;
};

/* A flight is one request to the replicas, which several tasks share. After `sent`, only its sender
 * changes it; after `done`, no thread does. */
struct records_flight {
    struct list link;
    enum records_kind kind;
    const char *separator;
    size_t limit;
    const char *keys[CALLSIGN_BATCH_MAX];
    size_t count;
    size_t key_bytes;
    bool sent;
    bool done;
    atomic_uint users;
    pthread_cond_t finished;
    struct task task; /* has the memory and the failure */
    struct records_list list;
};

struct records {
    pthread_mutex_t lock;
    pthread_cond_t landed; /* signalled whenever a flight is done */
    struct list flights;
    atomic_bool lacks_majority;
    _Atomic uint64_t contact_ms;
};

struct records *records_new(void)
{
    struct records *r = calloc(1, sizeof(*r));

    CHECK(r != NULL);
    (void)pthread_mutex_init(&r->lock, NULL);
    thread_cond_init(&r->landed);
    list_init(&r->flights);
    return r;
}

void records_free(struct records *r)
{
    free(r);
}

/* --- Lists -------------------------------------------------------------------- */

static int compare_items(const void *a, const void *b)
{
    const struct records_item *left = a, *right = b;

    return strcmp(left->key, right->key);
}

static void sort_items(struct records_list *list)
{
    if (list->count > 1) {
        qsort(list->items, list->count, sizeof(*list->items), compare_items);
    }
}

const struct records_item *records_find(const struct records_list *list, const char *key)
{
    const struct records_item wanted = {.key = key};

    if (list->count == 0) {
        return NULL;
    }
    return bsearch(&wanted, list->items, list->count, sizeof(wanted), compare_items);
}

bool records_append(struct task *t, struct records_list *list, struct records_item item)
{
    if (t->failed || !task_has_memory(t, item.size)) {
        return false;
    }
    item.key = task_copy(t, item.key, strlen(item.key));
    if (item.bytes != NULL) {
        item.bytes = task_copy(t, item.bytes, item.size);
    }
    list->items = task_grow(t, list->items, list->count, sizeof(item));
    list->items[list->count++] = item;
    return true;
}

/* --- One request -------------------------------------------------------------- */

static bool is_tree(enum records_kind kind)
{
    return kind == RECORDS_TREE || kind == RECORDS_OUTLINE || kind == RECORDS_SNAPSHOT;
}

static bool on_value(void *data, const struct callsign_value_item *value)
{
    const struct records_item item = {.key = value->key,
                                      .bytes = value->bytes,
                                      .size = value->size,
                                      .revision = value->revision,
                                      .as_of = value->as_of};
    struct records_flight *f = data;

    f->list.first_revision = MIN(f->list.first_revision, value->as_of);
    return records_append(&f->task, &f->list, item) && f->list.count != f->limit;
}

static bool on_name(void *data, const struct callsign_entry *entry)
{
    const struct records_item item = {.key = entry->name, .node_id = entry->node_id};
    struct records_flight *f = data;

    return records_append(&f->task, &f->list, item);
}

/* Replaces the list of the flight. It is valid only after CALLSIGN_DONE. */
static void fetch_list(struct records_flight *f, struct records_call call,
                       struct callsign_answer *ret_answer)
{
    const struct store *s = f->task.store;
    const struct callsign_lookup lookup = {.env_id = s->env_id,
                                           .names = f->keys,
                                           .names_count = f->count,
                                           .consistency = call.consistency,
                                           .at_least = call.at_least,
                                           .timeout_ms = call.timeout_ms};
    const struct callsign_value_list tree = {.env_id = s->env_id,
                                             .prefix = f->keys[0],
                                             .keys_only = f->kind == RECORDS_OUTLINE,
                                             .separator = f->separator,
                                             .consistency = call.consistency,
                                             .at_least = call.at_least,
                                             .timeout_ms = call.timeout_ms};

    f->list = (struct records_list){.first_revision = UINT64_MAX};
    if (is_tree(f->kind)) {
        (void)callsign_value_list(s->client, &tree, on_value, f, ret_answer);
    } else if (f->kind == RECORDS_VALUES) {
        (void)callsign_value_lookup(s->client, &lookup, on_value, f, ret_answer);
    } else {
        (void)callsign_lookup(s->client, &lookup, on_name, f, ret_answer);
    }
    f->list.first_revision = MIN(f->list.first_revision, ret_answer->revision);
    f->list.last_revision = ret_answer->revision;
}

/* Replaces a stale list by newer ones until it has the revision `wanted`. Each step accepts any
 * newer one, because only a lost replica may have that revision. Returns false if it ran out of
 * time or memory before it had asked. */
static bool seek_newer_list(struct records_flight *f, uint64_t wanted)
{
    while (f->list.first_revision < wanted) {
        const struct records_list older = f->list;
        const struct records_call call = {.consistency = CALLSIGN_AT_LEAST,
                                          .at_least = older.first_revision + 1,
                                          .timeout_ms = SEEK_MS};
        struct callsign_answer answer;

        if (f->task.failed || clock_now_ms() + SEEK_MS + SEEK_SPARE_MS > f->task.deadline_ms) {
            return false;
        }
        fetch_list(f, call, &answer);
        if (answer.result != CALLSIGN_DONE || f->list.first_revision < call.at_least) {
            f->list = older;
            break;
        }
    }
    return true;
}

static void call_replicas(struct records_flight *f)
{
    struct store *s = f->task.store;
    const struct records_call call = {
        .consistency = f->task.is_stale ? CALLSIGN_STALE : CALLSIGN_LINEARIZABLE,
        .timeout_ms = store_enter(&f->task),
    };
    uint64_t known = s->revision;
    struct callsign_answer answer;
    bool is_newest = true;

    if (call.timeout_ms == 0) {
        return;
    }
    fetch_list(f, call, &answer);
    if (!f->task.is_stale) {
        s->records->lacks_majority = answer.result == CALLSIGN_UNAVAILABLE;
    } else if (answer.result == CALLSIGN_DONE) {
        is_newest = seek_newer_list(f, known);
    }
    (void)store_leave(&f->task, NULL);
    if (answer.result != CALLSIGN_DONE) {
        (void)store_fail(&f->task, &answer);
        return;
    }
    /* The known revision is on lost replicas, or of another history. Do not seek it again. */
    if (is_newest && f->list.last_revision < known) {
        (void)atomic_compare_exchange_strong(&s->revision, &known, f->list.last_revision);
    }
    f->task.stale_ms = answer.staleness_ms; /* a newer list is at most this old */
    sort_items(&f->list);
}

/* --- Sharing: these functions need the lock ------------------------------------ */

static bool has_space(const struct records_flight *f, const struct records_query *q)
{
    size_t key_bytes = f->key_bytes;

    for (size_t i = 0; i < q->count; i++) {
        key_bytes += strlen(q->keys[i]);
    }
    return f->count + q->count <= CALLSIGN_BATCH_MAX && key_bytes <= RECORDS_KEY_BYTES_MAX;
}

static bool has_same_tree(const struct records_flight *f, const struct records_query *q)
{
    if (strcmp(f->keys[0], q->keys[0]) != 0 || f->limit != q->limit) {
        return false;
    }
    if (f->separator == NULL || q->separator == NULL) {
        return f->separator == q->separator;
    }
    return strcmp(f->separator, q->separator) == 0;
}

/* Finds a flight for queries like this one: with `sent`, one in progress; without, one that the
 * task can still join. */
static struct records_flight *find_flight(struct records *r, const struct task *t,
                                          const struct records_query *q, bool sent)
{
    if (q->alone) {
        return NULL;
    }
    for (struct list *at = r->flights.next; at != &r->flights; at = at->next) {
        struct records_flight *f = LIST_ENTRY(at, struct records_flight, link);

        if (f->kind != q->kind || f->sent != sent || f->task.is_stale != t->is_stale) {
            continue;
        }
        if (is_tree(q->kind) && !has_same_tree(f, q)) {
            continue;
        }
        if (sent || has_space(f, q)) {
            return f;
        }
    }
    return NULL;
}

static void join_flight(struct records_flight *f, const struct records_query *q)
{
    f->users++;
    for (size_t i = 0; i < q->count; i++) {
        size_t at = 0;

        while (at < f->count && strcmp(f->keys[at], q->keys[i]) != 0) {
            at++;
        }
        if (at == f->count) {
            f->key_bytes += strlen(q->keys[i]);
            f->keys[f->count++] = task_copy(&f->task, q->keys[i], strlen(q->keys[i]));
        }
    }
}

/* Creates a flight, lets other tasks join it, and sends it. Releases the lock meanwhile. */
static struct records_flight *lead_flight(struct records *r, const struct task *t,
                                          const struct records_query *q)
{
    const uint64_t until_ms = clock_now_ms() + PATIENCE_MS;
    struct records_flight *f = calloc(1, sizeof(*f));

    CHECK(f != NULL);
    f->kind = q->kind;
    f->separator = q->separator; /* it lasts as long as the flight can be found */
    f->limit = q->limit;
    thread_cond_init(&f->finished);
    task_init(&f->task, t->store);
    f->task.deadline_ms = t->deadline_ms;
    f->task.vital = t->vital;
    f->task.is_stale = t->is_stale;
    join_flight(f, q);
    list_push_back(&r->flights, &f->link);

    while (find_flight(r, t, q, true) != NULL && store_wait(&r->landed, &r->lock, until_ms)) {
    }
    f->sent = true;
    (void)pthread_mutex_unlock(&r->lock);
    if (f->kind == RECORDS_SNAPSHOT) {
        records_snapshot(&f->task, f->keys[0], &f->list);
    } else {
        call_replicas(f);
    }
    if (!f->task.failed) {
        store_note_revision(f->task.store, f->list.last_revision);
    }
    (void)pthread_mutex_lock(&r->lock);
    if (!f->task.failed && !f->task.is_stale) {
        r->contact_ms = clock_now_ms();
    }
    f->done = true;
    list_remove(&f->link);
    return f;
}

/* --- Reads -------------------------------------------------------------------- */

static void leave_flight(struct records_flight *f)
{
    if (atomic_fetch_sub(&f->users, 1) == 1) {
        (void)pthread_cond_destroy(&f->finished);
        task_fini(&f->task);
        free(f);
    }
}

/* Returns a flight that is done, or NULL at the deadline. */
static struct records_flight *await_flight(const struct task *t, const struct records_query *q)
{
    struct records *r = t->store->records;
    struct records_flight *f;

    (void)pthread_mutex_lock(&r->lock);
    f = find_flight(r, t, q, false);
    if (f == NULL) {
        f = lead_flight(r, t, q);
        (void)pthread_mutex_unlock(&r->lock);
        (void)pthread_cond_broadcast(&r->landed);
        (void)pthread_cond_broadcast(&f->finished);
        return f;
    }
    join_flight(f, q);
    /* A large tree may take longer than the deadline. Its sender notices an outage. */
    while (!f->done && is_tree(q->kind)) {
        (void)pthread_cond_wait(&f->finished, &r->lock);
    }
    while (!f->done && store_wait(&f->finished, &r->lock, t->deadline_ms)) {
    }
    if (!f->done) {
        leave_flight(f);
        f = NULL;
    }
    (void)pthread_mutex_unlock(&r->lock);
    return f;
}

static struct records_list copy_share(struct task *t, const struct records_query *q,
                                      const struct records_list *all)
{
    struct records_list list = {.first_revision = all->first_revision,
                                .last_revision = all->last_revision};

    if (is_tree(q->kind)) {
        for (size_t i = 0; i < all->count; i++) {
            (void)records_append(t, &list, all->items[i]);
        }
        return list;
    }
    for (size_t i = 0; i < q->count; i++) {
        const struct records_item *item = records_find(all, q->keys[i]);

        if (item != NULL) {
            (void)records_append(t, &list, *item);
        }
    }
    sort_items(&list);
    return list;
}

bool records_read(struct task *t, const struct records_query *query, struct records_list *ret_list)
{
    CHECK(query->count >= 1 && query->count <= CALLSIGN_BATCH_MAX);
    while (!t->failed) {
        struct records_flight *f = await_flight(t, query);

        if (f == NULL) {
            return store_time_out(t);
        }
        if (!f->task.failed) {
            *ret_list = copy_share(t, query, &f->list);
            t->stale_ms = MAX(t->stale_ms, f->task.stale_ms);
            leave_flight(f);
            return !t->failed;
        }
        if (t->deadline_ms < f->task.deadline_ms + RETRY_MIN_MS) {
            (void)task_fail_as(t, &f->task);
        }
        leave_flight(f);
    }
    return false;
}

bool records_read_all(struct task *t, const struct records_query *query,
                      struct records_list *ret_list)
{
    struct records_list all = {.first_revision = UINT64_MAX};
    size_t done = 0;

    while (done < query->count) {
        struct records_query next = {.kind = query->kind, .keys = query->keys + done};
        struct records_list list = {.count = 0};
        size_t key_bytes = 0;

        for (; done < query->count && next.count < CALLSIGN_BATCH_MAX; done++) {
            key_bytes += strlen(query->keys[done]);
            if (key_bytes > RECORDS_KEY_BYTES_MAX) {
                break;
            }
            next.count++;
        }
        if (!records_read(t, &next, &list)) {
            return false;
        }
        if (next.count < query->count) {
            task_extend(t);
        }
        for (size_t i = 0; i < list.count; i++) {
            all.items = task_grow(t, all.items, all.count, sizeof(*all.items));
            all.items[all.count++] = list.items[i];
        }
        all.first_revision = MIN(all.first_revision, list.first_revision);
        all.last_revision = list.last_revision;
    }
    sort_items(&all);
    *ret_list = all;
    return true;
}

bool records_probe(struct task *t)
{
    const char *name = "probe";
    const struct records_query query = {
        .kind = RECORDS_NAMES, .keys = &name, .count = 1, .alone = t->vital};
    struct records_list list;

    return records_read(t, &query, &list);
}

bool records_lack_majority(const struct records *r)
{
    return r->lacks_majority;
}

uint64_t records_contact_ms(const struct records *r)
{
    return r->contact_ms;
}
