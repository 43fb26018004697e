#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client/c/call.h"
#include "client/c/local/local.h"
#include "client/c/local/local_state.h"
#include "client/c/watch.h"

/* Memory for a view of the registry (registry.h), in addition to that for each node. */
enum { VIEW_BYTES = 64 * 1024 };

/* The state of one watch. Its initial names are read from a view, so they are consistent even if
 * the registry changes while they are reported. The view keeps replaced entries until then. */
struct following {
    struct watch *watch;
    struct callsign_event event; /* the event that is being processed */
    struct local_place place;
    bool found; /* `event` is to be reported */
    bool ended; /* the watch ended while its initial names were reported */
};

/* --- The beginning ---------------------------------------------------------------- */

static bool tell(struct following *f)
{
    return watch_tell(f->watch, &f->event);
}

static bool tell_kind(struct following *f, enum callsign_event_kind kind)
{
    f->event.kind = kind;
    f->event.has_previous = false;
    f->event.revision = f->place.after;
    return tell(f);
}

/* Returns NULL if out of memory. */
static struct registry_view *take_view(struct local *l)
{
    struct registry_view *view = NULL;

    local_lock(l);
    /* A quarter is enough: a node takes up to 24 bytes in a view, and over 170 in the registry. */
    if (local_heap_reserve(VIEW_BYTES + l->heap.taken / 4)) {
        view = registry_view_new(l->registry);
    }
    local_unlock(l);
    return view;
}

static void give_view(struct local *l, struct registry_view *view)
{
    local_lock(l);
    registry_view_free(view);
    local_unlock(l);
}

/* Reports a name of the view, if the watch includes it. Called without the lock. */
static bool on_entry(void *data, const struct entry *from)
{
    struct following *f = data;
    const struct callsign_watch *w = f->watch->wanted;

    if (w->name != NULL && from->name_len != strlen(w->name)) {
        return false; /* this name, and those after it, only begin with the watched one */
    }
    f->ended = atomic_load(&f->watch->stopping);
    if (!f->ended && (!w->has_node || from->owner.node_id == w->node_id)) {
        f->event.kind = CALLSIGN_EVENT_PUT;
        f->event.has_previous = false;
        f->event.revision = from->owner.revision;
        local_copy_entry(from, &f->event.entry);
        f->ended = !tell(f);
    }
    return !f->ended;
}

/* Reports all current names, between RESET and SYNCED. Returns false if the watch has to end. */
static bool begin(struct local *l, struct following *f, bool is_reset)
{
    const struct callsign_watch *w = f->watch->wanted;
    const char *prefix = w->name != NULL ? w->name : w->prefix;
    struct registry_range range = {.env_id = w->env_id, .prefix = prefix};
    struct registry_view *view = take_view(l);

    if (view == NULL) {
        (void)call_finish(f->watch->answer, CALLSIGN_FAILED, "no_memory", "out of memory");
        return false;
    }
    if (prefix != NULL) {
        range.prefix_len = strlen(prefix);
    }
    f->place = (struct local_place){.after = registry_view_revision(view)};
    f->event.is_last = false;
    f->ended = is_reset && !tell_kind(f, CALLSIGN_EVENT_RESET);
    if (!f->ended) {
        registry_view_walk_range(view, &range, on_entry, f);
    }
    give_view(l, view);
    return !f->ended && tell_kind(f, CALLSIGN_EVENT_SYNCED);
}

/* --- Changes ------------------------------------------------------------------------ */

static void copy_change(const struct history_change *c, struct callsign_event *e)
{
    const bool is_put = c->kind == HISTORY_PUT;

    local_copy_entry(&c->entry, &e->entry);
    if (is_put) {
        e->kind = CALLSIGN_EVENT_PUT;
        e->node_id = c->entry.owner.node_id;
    } else {
        e->kind = CALLSIGN_EVENT_REMOVE;
        e->node_id = 0;
    }
    e->has_previous = c->has_previous;
    e->revision = c->revision;
    e->entry.revision = c->revision;
    e->previous_node_id = c->previous.node_id;
    e->previous_process_id = c->previous.process_id;
    e->previous_revision = c->previous.revision;
    e->removed = 0;
}

static void copy_node_change(const struct history_change *c, struct callsign_event *e)
{
    static const enum callsign_event_kind kinds[] = {
        [HISTORY_NODE_DOWN] = CALLSIGN_EVENT_NODE_DOWN,
        [HISTORY_NODE_UP] = CALLSIGN_EVENT_NODE_UP,
        [HISTORY_NODE_CHANGED] = CALLSIGN_EVENT_NODE_CHANGED,
    };

    *e = (struct callsign_event){.kind = kinds[c->kind],
                                 .revision = c->revision,
                                 .entry.node_id = c->node_id,
                                 .entry.revision = c->revision,
                                 .node_id = c->node_id,
                                 .removed = c->names_removed};
    (void)text_copy(e->address, sizeof(e->address), c->entry.name, c->entry.name_len);
}

static bool accepts(const struct callsign_watch *w, const struct callsign_event *e)
{
    return watch_accepts_name(w, e->entry.env_id, e->entry.name) &&
           (!w->has_node || (e->kind == CALLSIGN_EVENT_PUT && e->node_id == w->node_id) ||
            (e->has_previous && e->previous_node_id == w->node_id));
}

static bool on_change(void *data, const struct history_change *c)
{
    struct following *f = data;
    const struct callsign_watch *w = f->watch->wanted;

    if (history_is_of_node(c)) {
        copy_node_change(c, &f->event);
        f->found = (!w->has_node || c->node_id == w->node_id) && watch_knows(w, f->event.kind);
    } else if (history_is_of_name(c)) {
        copy_change(c, &f->event);
        f->found = accepts(w, &f->event);
    }
    return !f->found;
}

/* Whether the watch gets no other change of the revision of `event`. */
static bool is_last(struct local *l, const struct following *f)
{
    struct following next = *f;

    next.found = false;
    if (f->place.seen == 0) {
        return true;
    }
    if (!local_walk_changes(l, &next.place, on_change, &next)) {
        return true;
    }
    return !next.found || next.event.revision != f->event.revision;
}

/* Waits for the next change of a watched name, and copies it. Returns false if the watch has to end
 * or, with *ret_lost, has missed changes. */
static bool next_change(struct local *l, struct following *f, bool *ret_lost)
{
    f->found = false;
    *ret_lost = false;
    local_lock(l);
    while (!atomic_load(&f->watch->stopping)) {
        *ret_lost = !local_walk_changes(l, &f->place, on_change, f);
        if (f->found || *ret_lost) {
            break;
        }
        local_wait(l, UINT64_MAX);
    }
    f->event.is_last = f->found && is_last(l, f);
    local_unlock(l);
    return f->found;
}

static void follow(struct local *l, struct following *f)
{
    const struct callsign_watch *w = f->watch->wanted;
    bool lost = false;
    bool continues = true;

    /* A history mark comes from a cluster, so its revision is not valid in local mode. */
    if ((!w->has_after || w->mark != 0) && !begin(l, f, w->has_after)) {
        return;
    }
    while (continues) {
        if (next_change(l, f, &lost)) {
            continues = tell(f);
        } else if (lost) {
            continues = begin(l, f, true);
        } else {
            continues = false;
        }
    }
}

enum callsign_result local_watch(struct local *l, struct watch *w)
{
    struct following *f = calloc(1, sizeof(*f));

    if (f == NULL) {
        return call_finish(w->answer, CALLSIGN_FAILED, "no_memory", "out of memory");
    }
    f->watch = w;
    f->place.after = w->wanted->after;
    follow(l, f);
    free(f);
    return w->answer->result;
}
