/* A "slot" has the parsed entries of one prefix, which its blocked reads share. To "patch" it is to
 * replace only the entries whose checks have changed. */
#include "consul/catalog/catalog_cache.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/clock.h"
#include "consul/catalog/catalog_store.h"
#include "consul/keys/changes.h"
#include "consul/keys/indexes.h"
#include "consul/sessions/session.h"
#include "consul/store/records.h"
#include "consul/store/store.h"
#include "consul/task/task.h"

enum {
    LINGER_MS = 5000,  /* a slot outlasts its last read, whose client may return */
    PATCHES_MAX = 256, /* replaced entries keep their memory until the prefix is read again */
};

/* The entries of one prefix. */
struct catalog_state {
    struct catalog_entries entries;
    struct changes_view view;
};

struct catalog_slot {
    /* These need the lock of the cache. */
    struct list link;
    unsigned users;
    uint64_t used_ms;

    /* These need the turn that read_shared() takes. */
    struct task memory;         /* of `state`; `out` has the last response */
    struct catalog_state state; /* its revision is 0 if there is none */
    uint64_t epoch;             /* changes_epoch() before it was read */
    size_t patches;
    struct text_buf request; /* describes the request of that response; "": there is none */
    bool ignores_dead;       /* with the prefix, it identifies the slot */
    char prefix[];
};

struct catalog_cache {
    pthread_mutex_t lock;
    struct list slots;
};

struct catalog_reader {
    struct catalog_query query;
    const char *request;
    struct catalog_slot *slot; /* NULL: it always reads from the replicas */
    uint64_t revision_min;     /* of an acceptable state; 0: not known yet */
};

static int compare_entries(const void *left, const void *right)
{
    const struct catalog_entry *a = left, *b = right;
    int order = strcasecmp(a->node, b->node);

    if (order == 0) {
        order = strcasecmp(a->service.id, b->service.id);
    }
    return order != 0 ? order : strcmp(a->key, b->key);
}

static bool load_state(struct task *t, const char *prefix, bool ignores_dead,
                       struct catalog_state *ret_state)
{
    struct catalog_state s = {.view = {.key = prefix, .is_prefix = true}};
    struct pair_list list;
    bool is_read;

    if (ignores_dead) {
        is_read = catalog_store_read_live(t, prefix, &list);
    } else {
        is_read = catalog_store_read(t, prefix, &list);
    }
    if (!is_read) {
        return false;
    }
    s.view.ignores_copies = ignores_dead;
    s.view.revision = list.revision;
    s.view.nodes = task_alloc(t, list.count * sizeof *s.view.nodes);
    s.view.nodes_count = list.count;
    s.entries.items = task_alloc(t, list.count * sizeof *s.entries.items);
    s.entries.count = list.count;
    for (size_t i = 0; i < list.count; i++) {
        s.view.nodes[i] = session_nodes(list.items[i].session).holder;
        if (!catalog_entry_parse(t, &list.items[i], &s.entries.items[i])) {
            return false;
        }
    }
    qsort(s.entries.items, list.count, sizeof *s.entries.items, compare_entries);
    *ret_state = s;
    return true;
}

/* --- One slot: these functions need the turn that read_shared() takes ----------- */

static bool patch_entry(struct catalog_slot *s, const struct records_item *value)
{
    for (size_t i = 0; i < s->state.entries.count; i++) {
        struct catalog_entry *e = &s->state.entries.items[i];

        if (e->is_alive && strcmp(e->key, value->key) == 0) {
            struct pair p = {.key = e->key, .exists = true, .size = value->size};

            p.bytes = task_copy(&s->memory, value->bytes, value->size);
            s->patches++;
            text_clear(&s->request);
            return catalog_entry_parse(&s->memory, &p, e);
        }
    }
    return false;
}

/* Brings the state to the revision of the watch. Returns false if it must be read again. */
static bool patch_slot(struct catalog_slot *s, struct task *t)
{
    struct records_query query = {.kind = RECORDS_VALUES};
    struct changes_rewrites rewrites;
    struct records_list values;

    if (s->state.view.revision == 0 || !changes_find_rewrites(t, &s->state.view, &rewrites)) {
        return false;
    }
    if (s->epoch != changes_epoch(t->store->changes) || s->patches + rewrites.count > PATCHES_MAX) {
        return false;
    }
    query.keys = rewrites.keys;
    query.count = rewrites.count;
    if (!records_read_all(t, &query, &values) || values.count != rewrites.count) {
        return false;
    }
    for (size_t i = 0; i < values.count; i++) {
        if (values.items[i].revision > rewrites.revision || !patch_entry(s, &values.items[i])) {
            return false;
        }
    }
    s->state.view.revision = rewrites.revision;
    return true;
}

static bool reload_slot(struct catalog_slot *s, struct task *t)
{
    task_fini(&s->memory);
    task_init(&s->memory, t->store);
    text_clear(&s->request);
    s->memory.deadline_ms = t->deadline_ms;
    s->state.view.revision = 0;
    s->epoch = changes_epoch(t->store->changes);
    s->patches = 0;
    if (!t->failed && !load_state(&s->memory, s->prefix, s->ignores_dead, &s->state)) {
        task_fail_as(t, &s->memory);
    }
    return !t->failed;
}

static void respond_from_slot(struct task *t, const struct catalog_reader *r,
                              struct changes_view *view)
{
    struct catalog_slot *s = r->slot;
    const bool is_current = patch_slot(s, t) && s->state.view.revision >= r->revision_min;

    if (!is_current && !reload_slot(s, t)) {
        return;
    }
    *view = s->state.view;
    view->nodes = (void *)task_copy(t, view->nodes, view->nodes_count * sizeof *view->nodes);
    if (strcmp(text_string(&s->request), r->request) == 0) {
        text_put(&t->out, s->memory.out.data, s->memory.out.len);
        return;
    }
    r->query.put(t, s->state.entries);
    text_clear(&s->request);
    text_clear(&s->memory.out);
    text_put(&s->memory.out, t->out.data, t->out.len);
    if (!t->out.failed && !s->memory.out.failed) {
        text_put_string(&s->request, r->request);
    }
}

/* --- The slots ----------------------------------------------------------------- */

static void free_slot(struct catalog_slot *s)
{
    list_remove(&s->link);
    task_fini(&s->memory);
    text_fini(&s->request);
    free(s);
}

/* Also frees the slots that are not used any more. */
static struct catalog_slot *take_slot(struct catalog_cache *c, const char *prefix,
                                      bool ignores_dead)
{
    const uint64_t now_ms = clock_now_ms();
    struct catalog_slot *found = NULL;

    pthread_mutex_lock(&c->lock);
    for (struct list *at = c->slots.next; at != &c->slots;) {
        struct catalog_slot *s = LIST_ENTRY(at, struct catalog_slot, link);

        at = at->next;
        if (s->users == 0 && now_ms > s->used_ms + LINGER_MS) {
            free_slot(s);
        } else if (s->ignores_dead == ignores_dead && strcmp(s->prefix, prefix) == 0) {
            found = s;
        }
    }
    if (found == NULL) {
        found = calloc(1, sizeof *found + strlen(prefix) + 1);
        CHECK(found != NULL);
        memcpy(found->prefix, prefix, strlen(prefix) + 1);
        found->ignores_dead = ignores_dead;
        task_init(&found->memory, NULL);
        text_init(&found->request, TASK_RESPONSE_MAX);
        list_push_back(&c->slots, &found->link);
    }
    found->users++;
    pthread_mutex_unlock(&c->lock);
    return found;
}

struct catalog_cache *catalog_cache_new(void)
{
    struct catalog_cache *c = calloc(1, sizeof *c);

    CHECK(c != NULL);
    pthread_mutex_init(&c->lock, NULL);
    list_init(&c->slots);
    return c;
}

void catalog_cache_free(struct catalog_cache *c)
{
    for (struct list *at = c->slots.next; at != &c->slots;) {
        struct catalog_slot *s = LIST_ENTRY(at, struct catalog_slot, link);

        at = at->next;
        free_slot(s);
    }
    pthread_mutex_destroy(&c->lock);
    free(c);
}

/* --- Reads --------------------------------------------------------------------- */

static void read_shared(struct task *t, struct catalog_reader *r, struct changes_view *view)
{
    const char *key = r->query.prefix;
    struct store_turn turn;

    /* The two slots of a prefix do not wait for each other. */
    if (!r->query.ignores_dead) {
        key = catalog_entry_kept_key(t, key);
    }
    if (r->revision_min == 0) {
        r->revision_min = catalog_store_revision(t);
    }
    if (!t->failed && store_lock_key(t, key, &turn)) {
        respond_from_slot(t, r, view);
        store_unlock_key(t, &turn);
    }
}

static bool view_catalog(struct task *t, void *data, struct changes_view *view)
{
    struct catalog_reader *r = data;
    struct catalog_state state;

    if (r->slot != NULL && !t->is_stale) {
        read_shared(t, r, view);
    } else if (load_state(t, r->query.prefix, r->query.ignores_dead, &state)) {
        *view = state.view;
        r->query.put(t, state.entries);
    }
    r->revision_min = MAX(r->revision_min, view->revision);
    view->query = r->request;
    view->ignores_rewrites = r->query.ignores_checks;
    indexes_mix(&view->fingerprint, text_string(&t->out), t->out.len);
    return !t->failed;
}

/* Requests with the same description get the same response. */
static const char *describe_request(struct task *t)
{
    const char *text = task_format(t, "%zu:%s", strlen(t->path), t->path);

    for (size_t i = 0; i < t->parameters_count; i++) {
        const struct task_parameter *p = &t->parameters[i];

        if (fields_is_listed("tag passing", p->name)) {
            text = task_format(t, "%s %s=%zu:%s", text, p->name, strlen(p->value), p->value);
        }
    }
    return text;
}

void catalog_cache_read(struct catalog_cache *c, struct task *t, struct catalog_query query)
{
    struct catalog_reader r = {.query = query, .request = describe_request(t)};

    /* A read that ignores checks wakes only if the prefix must be read again anyway. */
    if (t->after == 0 || query.ignores_checks) {
        changes_read(t, &r, view_catalog);
        return;
    }
    if (t->may_be_stale) {
        r.revision_min = t->after;
    }
    r.slot = take_slot(c, query.prefix, query.ignores_dead);
    changes_read(t, &r, view_catalog);
    pthread_mutex_lock(&c->lock);
    r.slot->users--;
    r.slot->used_ms = clock_now_ms();
    pthread_mutex_unlock(&c->lock);
}
