#include "registry_tenant.h"

#include "registry_internal.h"

struct tenant_survey {
    const struct tenant *tenant;
    bool has_inside;  /* the node has a ticket in the tenant's environments */
    bool has_outside; /* it has one in another environment */
};

static bool has_env(const struct tenant *t, uint64_t env_id)
{
    for (unsigned i = 0; i < t->envs_count; i++) {
        if (t->envs[i] == env_id) {
            return true;
        }
    }
    return false;
}

static bool is_survey_decided(const struct tenant_survey *s)
{
    if (s->tenant->rule == TENANT_SHARES) {
        return s->has_inside;
    }
    return s->has_outside;
}

/* Tickets of plain entries do not count: any token can cause them, for any node. */
static void survey_session(struct tenant_survey *s, const struct lock_session *session)
{
    const struct list *end = &session->tickets;

    for (struct list *at = end->next; at != end && !is_survey_decided(s); at = at->next) {
        const struct lock *l = locks_of_record(LIST_ENTRY(at, struct record, link));

        if (lock_is_plain(l)) {
            continue;
        }
        if (has_env(s->tenant, l->record.env_id)) {
            s->has_inside = true;
        } else {
            s->has_outside = true;
        }
    }
}

bool registry_tenant_permits(const struct registry *r, const struct tenant *t)
{
    struct tenant_survey s = {.tenant = t};
    const struct lock_session *session;

    if (t->rule == TENANT_UNBOUND) {
        return true;
    }
    session = locks_find_live(r->locks, t->node_id);
    if (session != NULL) {
        survey_session(&s, session);
    }
    session = locks_next_closing(r->locks, t->node_id, 0);
    while (session != NULL) {
        if (session->terms.state == LOCK_SESSION_LINGERS) {
            survey_session(&s, session);
        }
        session = locks_next_closing(r->locks, t->node_id, session->terms.number);
    }
    if (s.has_outside) {
        return t->rule == TENANT_SHARES && s.has_inside;
    }
    return t->rule != TENANT_JOINS || s.has_inside;
}
