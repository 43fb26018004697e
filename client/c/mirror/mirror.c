#include "client/c/mirror/mirror.h"

#include "client/callsign.h"

void mirror_init(struct mirror *m, atomic_uint_fast64_t *seen)
{
    *m = (struct mirror){.seen = seen};
    mirror_store_init(&m->store);
}

void mirror_fini(struct mirror *m)
{
    mirror_store_fini(&m->store);
}

void mirror_raise(atomic_uint_fast64_t *seen, uint64_t revision)
{
    uint_fast64_t old = atomic_load(seen);

    while (old < revision && !atomic_compare_exchange_weak(seen, &old, revision)) {
    }
}

bool mirror_begin(struct mirror *m)
{
    return mirror_store_begin(&m->store);
}

bool mirror_is_filling(const struct mirror *m)
{
    return m->store.hidden != NULL;
}

void mirror_drop(struct mirror *m)
{
    mirror_store_drop(&m->store);
    m->awaited.sent_ms = 0;
    m->generation++;
}

/* --- Freshness ------------------------------------------------------------------- */

/* Whether two marks may belong to the same history. Old replicas and local mode send none. */
static bool may_match(uint64_t a, uint64_t b)
{
    return a == 0 || b == 0 || a == b;
}

/* If the copy has reached the awaited revision, it is as fresh as the beginning of that probe. With
 * different marks this is not certain, and the next probe decides. */
static void compare(struct mirror *m)
{
    const struct mirror_probe *p = &m->awaited;

    if (p->sent_ms == 0 || !mirror_store_is_shown(&m->store) ||
        mirror_store_revision(&m->store) < p->revision) {
        return;
    }
    if (may_match(p->mark, m->mark)) {
        mirror_store_set_fresh_ms(&m->store, p->sent_ms);
    }
    m->awaited.sent_ms = 0;
}

/* Makes the changes up to this revision visible to readers. */
static void reach(struct mirror *m, uint64_t revision, uint64_t mark)
{
    m->mark = mark;
    mirror_store_commit(&m->store, revision);
    compare(m);
}

void mirror_begin_probe(const struct mirror *m, uint64_t now_ms, struct mirror_probe *ret_probe)
{
    *ret_probe = (struct mirror_probe){.sent_ms = now_ms,
                                       .has_copy = mirror_store_is_shown(&m->store),
                                       .after = mirror_store_revision(&m->store),
                                       .after_mark = m->mark,
                                       .seen = atomic_load(m->seen),
                                       .generation = m->generation};
}

/* Whether the response is of another history than the copy, or than what the handle has
 * returned. */
static bool is_foreign(const struct mirror_probe *p)
{
    return p->revision < p->seen || (p->has_copy && p->revision < p->after);
}

bool mirror_end_probe(struct mirror *m, const struct mirror_probe *p)
{
    uint_fast64_t seen = p->seen;

    if (is_foreign(p)) {
        /* `seen` still had a higher revision of the old history, so it missed what the handle has
         * returned from the new one. Only a copy that is made after this point is safe. */
        if (p->revision < p->seen) {
            (void)atomic_compare_exchange_strong(m->seen, &seen, p->revision);
        }
        mirror_drop(m);
        return false;
    }
    if (p->has_copy && p->unchanged && p->generation == m->generation &&
        p->after == mirror_store_revision(&m->store)) {
        reach(m, p->revision, p->mark);
    }
    /* Keep waiting for an older probe, or a copy that always lags a little would never be fresh.
     * Replace that probe only if the new revision is lower, which means another history. */
    if (m->awaited.sent_ms == 0 || p->revision < m->awaited.revision) {
        m->awaited = *p;
        compare(m);
    }
    return true;
}

/* --- Events ------------------------------------------------------------------------ */

static bool put(struct mirror *m, const struct callsign_entry *e)
{
    const struct mirror_owner owner = {
        .revision = e->revision, .node_id = e->node_id, .process_id = e->process_id};

    if (m->has_node && e->node_id != m->node_id) {
        /* Later changes of this name are not reported to the mirror. */
        return mirror_store_remove(&m->store, e->name, e->revision);
    }
    return mirror_store_put(&m->store, e->name, &owner);
}

static bool apply(struct mirror *m, const struct callsign_event *e)
{
    switch (e->kind) {
    case CALLSIGN_EVENT_PUT:
        return put(m, &e->entry);
    case CALLSIGN_EVENT_REMOVE:
        return mirror_store_remove(&m->store, e->entry.name, e->revision);
    case CALLSIGN_EVENT_NODE_DOWN:
        return e->removed == 0 || mirror_store_end_node(&m->store, e->node_id, e->revision);
    case CALLSIGN_EVENT_RESET:
        return mirror_begin(m);
    default:
        return true;
    }
}

/* Shows the table that was filled. It may be older than the one before, if another replica sent it:
 * then readers use the cluster until it has caught up. */
static void complete(struct mirror *m, const struct callsign_event *e)
{
    mirror_raise(m->seen, mirror_store_revision(&m->store));
    m->generation++;
    m->mark = e->mark;
    mirror_store_complete(&m->store, e->revision);
    compare(m);
}

/* The table has 63 bits for a revision. */
static bool is_storable(const struct callsign_event *e)
{
    return e->revision < (uint64_t)1 << 63 &&
           (e->kind != CALLSIGN_EVENT_PUT || e->entry.revision < (uint64_t)1 << 63);
}

bool mirror_on_event(struct mirror *m, const struct callsign_event *e)
{
    const bool is_place = e->is_last || e->kind == CALLSIGN_EVENT_BOOKMARK;

    /* After a new connection, the stream may repeat what a probe has found out. */
    if (!mirror_is_filling(m) && e->kind != CALLSIGN_EVENT_RESET &&
        e->revision <= mirror_store_revision(&m->store)) {
        return true;
    }
    if (!is_storable(e) || !apply(m, e)) {
        mirror_raise(m->seen, mirror_store_revision(&m->store));
        mirror_drop(m);
        return false;
    }
    if (mirror_is_filling(m)) {
        if (e->kind == CALLSIGN_EVENT_SYNCED) {
            complete(m, e);
        }
    } else if (is_place && mirror_store_is_shown(&m->store)) {
        reach(m, e->revision, e->mark);
    }
    return true;
}
