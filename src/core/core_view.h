/*
 * core_view.h - the views that watches begin with.
 *
 * Watches that begin within a short time share one view: it may be slightly older
 * than a watch, which reads the later changes from the history. A backup needs the
 * present state, and gets a view that is not shared.
 *
 * Threads: the core thread; a view may be walked and freed in any. Memory: a
 * view keeps what was replaced since it was taken. At most CORE_VIEWS_MAX are held,
 * and CORE_VIEWS_BACKUPS more that only backups get: one for each HTTP thread.
 */
#ifndef CALLSIGN_CORE_CORE_VIEW_H
#define CALLSIGN_CORE_CORE_VIEW_H

#include <stdbool.h>
#include <stdint.h>

struct history;
struct registry;
struct registry_view;
struct service_request;

enum { CORE_VIEWS_MAX = 64, CORE_VIEWS_BACKUPS = 16, CORE_VIEW_SHARED_MS = 200 };

struct core_view {
    struct registry_view *view; /* the newest view, as long as it may be shared */
    uint64_t taken_ms;
};

/* Handles SERVICE_WATCH. Sets r->view, or leaves it NULL if the watch can resume from the
 * history. Returns false if too many views are held. */
bool core_view_serve(struct core_view *c, struct registry *registry, struct history *history,
                     uint64_t now_ms, struct service_request *r);

/* Drops a view that is too old to be shared. If there are already CORE_VIEWS_MAX views it is kept
 * for new watches, as long as the history has all later changes. */
void core_view_turn(struct core_view *c, const struct registry *registry, uint64_t now_ms);
void core_view_drop(struct core_view *c);

#endif
