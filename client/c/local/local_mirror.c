#include "client/c/local/local_mirror.h"

#include <string.h>

#include "client/c/local/local_state.h"

atomic_uint_fast64_t *local_seen(struct local *l)
{
    return &l->seen;
}

struct comparison {
    const struct callsign_watch *watch;
    bool changed;
};

static bool is_prefixed(const struct entry *e, const char *prefix)
{
    size_t len;

    if (prefix == NULL) {
        return true;
    }
    len = strlen(prefix);
    return e->name_len >= len && (len == 0 || memcmp(e->name, prefix, len) == 0);
}

/* Whether the watch reports this change. This must be exact, because a mirror waits for the
 * event. */
static bool concerns(const struct callsign_watch *w, const struct history_change *c)
{
    switch (c->kind) {
    case HISTORY_PUT:
    case HISTORY_REMOVE:
        return c->entry.env_id == w->env_id && is_prefixed(&c->entry, w->prefix) &&
               (!w->has_node || (c->kind == HISTORY_PUT && c->entry.owner.node_id == w->node_id) ||
                (c->has_previous && c->previous.node_id == w->node_id));
    case HISTORY_NODE_DOWN:
        return c->names_removed > 0 && (!w->has_node || c->node_id == w->node_id);
    default:
        return false;
    }
}

static bool on_change(void *data, const struct history_change *c)
{
    struct comparison *comparison = data;

    comparison->changed = concerns(comparison->watch, c);
    return !comparison->changed;
}

bool local_is_unchanged(struct local *l, const struct callsign_watch *watch, uint64_t after,
                        uint64_t *ret_revision)
{
    struct local_place place = {.after = after};
    struct comparison comparison = {.watch = watch};
    bool is_known;

    local_lock(l);
    is_known = local_walk_changes(l, &place, on_change, &comparison);
    *ret_revision = registry_revision(l->registry);
    local_unlock(l);
    return is_known && !comparison.changed;
}
