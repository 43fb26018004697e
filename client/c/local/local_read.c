#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "client/c/call.h"
#include "client/c/cancel.h"
#include "client/c/local/local.h"
#include "client/c/local/local_state.h"

bool local_find(const struct local *l, uint64_t env_id, const char *name, struct owner *ret_owner)
{
    return registry_find(l->registry, env_id, name, strlen(name), ret_owner);
}

/* Whether the registry has the revision that a read requires. A cluster would wait for it; here
 * only this process can change it. */
static bool is_reached(const struct local *l, enum callsign_consistency consistency,
                       uint64_t at_least, struct callsign_answer *a)
{
    if (consistency != CALLSIGN_AT_LEAST || at_least <= registry_revision(l->registry)) {
        return true;
    }
    (void)call_finish(a, CALLSIGN_INVALID, "bad_request", "there is no such revision yet");
    return false;
}

/* --- Changes ------------------------------------------------------------------------------ */

bool local_walk_changes(struct local *l, struct local_place *place, local_change_cb visit,
                        void *data)
{
    struct history_cursor cursor;
    struct history_change c;
    bool continues = true;

    if (!history_seek(l->history, place->after, &cursor)) {
        return false;
    }
    for (unsigned i = 0; i < place->seen; i++) {
        (void)history_next(&cursor, &c);
    }
    while (continues && history_next(&cursor, &c) == HISTORY_CHANGE) {
        if (c.last) {
            place->after = c.revision;
            place->seen = 0;
        } else {
            place->seen++;
        }
        continues = visit(data, &c);
    }
    history_close(&cursor);
    return true;
}

/* --- One name ------------------------------------------------------------------------------ */

/* A get that may wait for a change of its name. */
struct awaited {
    const struct callsign_get *get;
    struct local_place place;
    struct owner owner; /* valid if `held` is set */
    bool held;
    bool changed;
};

static bool on_change(void *data, const struct history_change *c)
{
    struct awaited *w = data;
    const struct entry *e = &c->entry;

    if (c->kind == HISTORY_NODE_DOWN) {
        w->changed = !w->held; /* the node may have had the name */
    } else if (history_is_of_name(c)) {
        w->changed = e->env_id == w->get->env_id && e->name_len == strlen(w->get->name) &&
                     memcmp(e->name, w->get->name, e->name_len) == 0;
    }
    return !w->changed;
}

/* Looks the name up, and returns whether the wait is over: the name is registered or, with
 * has_after, has changed after `after`. Changes that are no longer stored count as a change of the
 * name. */
static bool look(struct local *l, struct awaited *w)
{
    const struct callsign_get *get = w->get;

    w->held = local_find(l, get->env_id, get->name, &w->owner);
    if (!get->has_after) {
        return w->held;
    }
    if (get->mark != 0 || (w->held && w->owner.revision > get->after)) {
        return true;
    }
    if (!local_walk_changes(l, &w->place, on_change, w)) {
        return true;
    }
    return w->changed;
}

static enum callsign_result await_name(struct local *l, const struct cancel *cancel,
                                       const struct callsign_get *get,
                                       struct callsign_node_info *ret_node,
                                       struct callsign_answer *a)
{
    const bool waits = get->wait_ms != 0 && (get->has_after || get->until_registered);
    uint64_t until = 0;
    struct awaited w = {.get = get, .place = {.after = get->after}};
    bool over;

    if (waits) {
        until = clock_now_ms() + get->wait_ms;
    }
    local_lock(l);
    over = look(l, &w);
    while (!over && waits && clock_now_ms() < until) {
        if (cancel_is_set(cancel)) {
            (void)call_finish_cancelled(a);
            return local_end(l, a, ERR_OK);
        }
        local_wait(l, until);
        over = look(l, &w);
    }
    if (!over && get->has_after) {
        (void)call_finish(a, CALLSIGN_UNCHANGED, "unchanged", "nothing changed in that time");
        return local_end(l, a, ERR_OK);
    }
    if (!is_reached(l, get->consistency, get->at_least, a)) {
        return local_end(l, a, ERR_OK);
    }
    if (!w.held) {
        return local_end(l, a, ERR_PROCESS_NOT_FOUND);
    }
    local_show(a, get->env_id, get->name, &w.owner);
    if (ret_node != NULL) {
        (void)local_find_node(l, w.owner.node_id, ret_node);
    }
    return local_end(l, a, ERR_OK);
}

enum callsign_result local_get(struct local *l, struct cancel *cancel,
                               const struct callsign_get *get, struct callsign_node_info *ret_node,
                               struct callsign_answer *a)
{
    struct cancel_waiter waiter;

    cancel_enter(get->wait_ms != 0 ? cancel : NULL, &waiter, local_wake, l);
    (void)await_name(l, cancel, get, ret_node, a);
    cancel_leave(&waiter);
    return a->result;
}

/* --- Lists ------------------------------------------------------------------------------------ */

struct local_listing {
    const struct callsign_list *list;
    struct callsign_entry entry; /* the entry that was found last */
    bool found;
};

static bool on_entry(void *data, const struct entry *e)
{
    struct local_listing *s = data;

    s->found = !s->list->has_node || e->owner.node_id == s->list->node_id;
    if (s->found) {
        local_copy_entry(e, &s->entry);
    }
    return !s->found;
}

/* Reads one name at a time and releases the lock in between, so that the visitor may use the
 * handle. */
enum callsign_result local_list(struct local *l, const struct callsign_list *list,
                                callsign_entry_cb visit, void *data, struct callsign_answer *a)
{
    struct local_listing s = {.list = list};
    struct registry_range range = {
        .env_id = list->env_id, .prefix = list->prefix, .after = s.entry.name};

    if (list->prefix != NULL) {
        range.prefix_len = strlen(list->prefix);
    }
    do {
        range.after_len = strlen(s.entry.name);
        s.found = false;
        local_lock(l);
        if (is_reached(l, list->consistency, list->at_least, a)) {
            registry_walk(l->registry, &range, on_entry, &s);
        }
        (void)local_end(l, a, ERR_OK);
    } while (s.found && visit(data, &s.entry));
    return a->result;
}

enum callsign_result local_status(struct local *l, struct callsign_cluster *ret_cluster,
                                  struct callsign_answer *a)
{
    *ret_cluster = (struct callsign_cluster){.state = "local", .health = "ok", .ready = true};
    local_lock(l);
    ret_cluster->revision = registry_revision(l->registry);
    ret_cluster->names = registry_count(l->registry);
    return local_end(l, a, ERR_OK);
}
