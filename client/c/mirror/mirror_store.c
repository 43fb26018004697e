#include "client/c/mirror/mirror_store.h"

#include <string.h>
#include <sys/random.h>
#include <time.h>

#include "base/clock.h"
#include "raft_fsm/table/siphash.h"

void mirror_store_init(struct mirror_store *s)
{
    struct timespec now;

    *s = (struct mirror_store){.hidden = NULL};
    if (getrandom(s->secret, sizeof(s->secret), 0) != sizeof(s->secret)) {
        (void)clock_gettime(CLOCK_MONOTONIC, &now); /* early in boot there are no random bytes */
        memcpy(s->secret, &now, sizeof(s->secret));
    }
}

void mirror_store_fini(struct mirror_store *s)
{
    while (s->tables != NULL) {
        struct mirror_table *next = s->tables->next;

        mirror_table_free(s->tables);
        s->tables = next;
    }
}

static struct mirror_key key_of(const struct mirror_store *s, const char *name)
{
    struct mirror_key key;

    siphash_1_3_wide(s->secret, name, strlen(name), key.words);
    key.words[0] |= 1;
    return key;
}

static struct mirror_table *shown_table(const struct mirror_store *s)
{
    return atomic_load_explicit(&s->shown, memory_order_acquire);
}

/* --- Readers ------------------------------------------------------------------------ */

enum mirror_look mirror_store_find(const struct mirror_store *s, const char *name,
                                   struct mirror_found *ret_found)
{
    const struct mirror_key key = key_of(s, name);
    const struct mirror_table *t = shown_table(s);
    uint64_t steps;
    bool found;

    if (t != NULL) {
        mirror_table_prefetch(t, &key);
    }
    ret_found->now_ms = clock_now_ms(); /* overlaps the prefetch, which takes three times as long */
    do {
        steps = atomic_load_explicit(&s->steps, memory_order_acquire);
        t = shown_table(s);
        if (t == NULL) {
            return MIRROR_NONE;
        }
        /* The revision has to be read after the time: then it is at least the one that was fresh at
         * that time. */
        ret_found->fresh_ms = atomic_load_explicit(&t->fresh_ms, memory_order_acquire);
        ret_found->revision = atomic_load_explicit(&t->revision, memory_order_acquire);
        found = mirror_table_find(t, &key, ret_found->revision, &ret_found->owner);
    } while (atomic_load_explicit(&s->steps, memory_order_acquire) != steps);
    return found ? MIRROR_HIT : MIRROR_MISS;
}

/* --- Tables ------------------------------------------------------------------------- */

static void make_step(struct mirror_store *s)
{
    (void)atomic_fetch_add(&s->steps, 1);
}

/* Returns NULL if out of memory. */
static struct mirror_table *take_table(struct mirror_store *s, size_t slots_count)
{
    struct mirror_table *t = s->tables;

    while (t != NULL && !(t->is_spare && t->slots_count == slots_count)) {
        t = t->next;
    }
    if (t == NULL) {
        t = mirror_table_new(slots_count);
        if (t == NULL) {
            return NULL;
        }
        t->next = s->tables;
        s->tables = t;
    }
    t->is_spare = false;
    return t;
}

/* Clears the table and keeps it as a spare. NULL-safe. */
static void give_table(struct mirror_table *t)
{
    if (t != NULL) {
        mirror_table_clear(t);
        t->is_spare = true;
    }
}

/* Makes `t` the table that readers use. If it is NULL, they find nothing. */
static void show(struct mirror_store *s, struct mirror_table *t)
{
    struct mirror_table *old = shown_table(s);

    atomic_store_explicit(&s->shown, t, memory_order_release);
    make_step(s);
    give_table(old);
}

/* Makes space for one more change. Sets *ret_table to the table that takes the change, or to NULL
 * if the store has no table. Returns false if out of memory. */
static bool reserve_slot(struct mirror_store *s, struct mirror_table **ret_table)
{
    struct mirror_table *t = s->hidden;
    uint64_t at = UINT64_MAX;
    struct mirror_table *larger;

    if (t == NULL) {
        t = shown_table(s);
        at = mirror_store_revision(s);
    }
    *ret_table = t;
    if (t == NULL || !mirror_table_is_full(t)) {
        return true;
    }
    larger = take_table(s, mirror_table_size(mirror_table_count(t, at)));
    if (larger == NULL) {
        return false;
    }
    mirror_table_copy(t, at, larger);
    *ret_table = larger;
    if (s->hidden != NULL) {
        s->hidden = larger;
        give_table(t);
    } else {
        show(s, larger);
    }
    return true;
}

/* --- Changes ------------------------------------------------------------------------ */

bool mirror_store_begin(struct mirror_store *s)
{
    struct mirror_table *t = take_table(s, mirror_table_size(0));

    if (t == NULL) {
        return false;
    }
    give_table(s->hidden);
    s->hidden = t;
    return true;
}

bool mirror_store_put(struct mirror_store *s, const char *name, const struct mirror_owner *owner)
{
    const struct mirror_key key = key_of(s, name);
    struct mirror_table *t;

    if (!reserve_slot(s, &t)) {
        return false;
    }
    if (t != NULL) {
        mirror_table_put(t, &key, owner);
    }
    return true;
}

bool mirror_store_remove(struct mirror_store *s, const char *name, uint64_t revision)
{
    const struct mirror_key key = key_of(s, name);
    struct mirror_table *t;

    if (!reserve_slot(s, &t)) {
        return false;
    }
    if (t != NULL) {
        mirror_table_remove(t, &key, revision);
    }
    return true;
}

bool mirror_store_end_node(struct mirror_store *s, uint64_t node_id, uint64_t revision)
{
    struct mirror_table *t;

    if (!reserve_slot(s, &t)) {
        return false;
    }
    if (t != NULL) {
        mirror_table_end_node(t, node_id, revision);
    }
    return true;
}

void mirror_store_complete(struct mirror_store *s, uint64_t revision)
{
    struct mirror_table *t = s->hidden;

    atomic_store_explicit(&t->revision, revision, memory_order_release);
    s->hidden = NULL;
    show(s, t);
}

void mirror_store_commit(struct mirror_store *s, uint64_t revision)
{
    atomic_store_explicit(&shown_table(s)->revision, revision, memory_order_release);
    make_step(s);
}

void mirror_store_drop(struct mirror_store *s)
{
    give_table(s->hidden);
    s->hidden = NULL;
    show(s, NULL);
}

/* --- What is shown ------------------------------------------------------------------- */

bool mirror_store_is_shown(const struct mirror_store *s)
{
    return shown_table(s) != NULL;
}

uint64_t mirror_store_revision(const struct mirror_store *s)
{
    const struct mirror_table *t = shown_table(s);

    if (t == NULL) {
        return 0;
    }
    return atomic_load(&t->revision);
}

uint64_t mirror_store_fresh_ms(const struct mirror_store *s)
{
    const struct mirror_table *t = shown_table(s);

    if (t == NULL) {
        return 0;
    }
    return atomic_load(&t->fresh_ms);
}

void mirror_store_set_fresh_ms(struct mirror_store *s, uint64_t fresh_ms)
{
    atomic_store_explicit(&shown_table(s)->fresh_ms, fresh_ms, memory_order_release);
}
