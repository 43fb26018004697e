#include "core/core_view.h"

#include <stddef.h>

#include "raft_fsm/registry/registry.h"
#include "raft_fsm/state/history.h"
#include "service.h"

void core_view_drop(struct core_view *c)
{
    registry_view_free(c->view);
    c->view = NULL;
}

void core_view_turn(struct core_view *c, const struct registry *registry, uint64_t now_ms)
{
    if (c->view != NULL && now_ms - c->taken_ms > CORE_VIEW_SHARED_MS &&
        registry_views(registry) < CORE_VIEWS_MAX) {
        core_view_drop(c);
    }
}

static bool serve_backup(struct registry *registry, struct service_request *r)
{
    if (registry_views(registry) >= CORE_VIEWS_MAX + CORE_VIEWS_BACKUPS) {
        return false;
    }
    r->view = registry_view_new(registry);
    return true;
}

bool core_view_serve(struct core_view *c, struct registry *registry, struct history *history,
                     uint64_t now_ms, struct service_request *r)
{
    r->view = NULL;
    if (r->resumes && !r->is_foreign && history_holds(history, r->at_least)) {
        return true;
    }
    if (r->fresh) {
        return serve_backup(registry, r);
    }
    core_view_turn(c, registry, now_ms);
    if (c->view != NULL && !history_holds(history, registry_view_revision(c->view))) {
        core_view_drop(c); /* the view belongs to a registry that was replaced */
    }
    if (c->view == NULL) {
        if (registry_views(registry) >= CORE_VIEWS_MAX) {
            return false;
        }
        c->view = registry_view_new(registry);
        c->taken_ms = now_ms;
    }
    registry_view_hold(c->view);
    r->view = c->view;
    return true;
}
