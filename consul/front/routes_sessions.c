/* The routes below /v1/session/. A "kept" session has no TTL, so the gateway renews it. */
#include <string.h>
#include <sys/param.h>

#include "consul/agent/upkeep.h"
#include "consul/front/routes.h"
#include "consul/keys/changes.h"
#include "consul/keys/indexes.h"
#include "consul/sessions/session.h"

struct sessions_query {
    const char *id;   /* "": all */
    const char *name; /* of that session, or the prefix of all */
    struct session_list list;
};

static void put_session(struct task *t, const struct session *s)
{
    task_put_string(t, "{\"ID\":", s->id);
    task_put_string(t, ",\"Name\":", s->name);
    task_put_string(t, ",\"Node\":", s->node);
    task_put_number(t, ",\"LockDelay\":", s->delay_ns);
    task_put_string(t, ",\"Behavior\":", s->ephemeral ? "delete" : "release");
    task_put_string(t, ",\"TTL\":", s->ttl);
    text_put_string(&t->out, ",\"NodeChecks\":");
    text_put_string(&t->out, s->unchecked ? "[]" : "[\"serfHealth\"]");
    task_put_number(t, ",\"ServiceChecks\":null,\"CreateIndex\":", s->index);
    task_put_number(t, ",\"ModifyIndex\":", s->index);
    text_put_string(&t->out, "}");
}

static void refuse_kept_session(struct task *t)
{
    (void)task_fail(t, 500, "a gateway has up to %d sessions without a TTL: destroy unused ones",
                    UPKEEP_SESSIONS_MAX);
}

static void create_session(struct task *t, void *data)
{
    struct upkeep *upkeep = data;
    struct session s;
    bool is_kept;

    if (!session_parse(t, &s)) {
        return;
    }
    is_kept = session_ttl_ms(&s) == 0;
    if (is_kept && upkeep_is_full(upkeep)) {
        refuse_kept_session(t);
        return;
    }
    if (!session_create(t, &s)) {
        return;
    }
    if (is_kept && !upkeep_keep(upkeep, s.id)) {
        (void)session_destroy(t, s.id);
        refuse_kept_session(t);
        return;
    }
    task_put_string(t, "{\"ID\":", s.id);
    text_put_string(&t->out, "}");
}

static void renew_session(struct task *t, void *data)
{
    struct session s;

    (void)data;
    if (!task_require_rest(t, "session")) {
        return;
    }
    switch (session_renew(t, t->rest, &s)) {
    case SESSION_LIVE:
        text_put_string(&t->out, "[");
        put_session(t, &s);
        text_put_string(&t->out, "]");
        break;
    case SESSION_ENDED:
        (void)task_fail(t, 404, "Session id '%s' not found", t->rest);
        break;
    case SESSION_UNKNOWN:
        break;
    }
}

static void destroy_session(struct task *t, void *data)
{
    if (task_require_rest(t, "session") && session_destroy(t, t->rest)) {
        upkeep_forget(data, t->rest);
        text_put_string(&t->out, "true");
    }
}

static bool view_sessions(struct task *t, void *data, struct changes_view *view)
{
    struct sessions_query *q = data;

    if (!session_list(t, q->id, &q->list)) {
        return false;
    }
    view->key = q->name;
    view->is_prefix = q->id[0] == '\0';
    view->any_node = view->is_prefix;
    view->revision = q->list.revision;
    view->nodes = task_alloc(t, sizeof(*view->nodes));
    view->nodes[view->nodes_count++] = session_nodes(q->id).own;
    for (size_t i = 0; i < q->list.count; i++) {
        view->modified = MAX(view->modified, q->list.items[i].index);
        indexes_mix(&view->fingerprint, q->list.items[i].id, q->list.items[i].index);
    }
    return true;
}

/* An empty `id` or `node` selects all. */
static void read_sessions(struct task *t, const char *id, const char *node)
{
    struct sessions_query q = {.id = id, .name = session_name(t, id)};

    t->may_be_stale = false; /* a holder may take its listed session for proof of its lock */
    if (!changes_read(t, &q, view_sessions)) {
        return;
    }
    text_put_string(&t->out, "[");
    for (size_t i = 0; i < q.list.count; i++) {
        const struct session *s = &q.list.items[i];
        const bool has_id = id[0] == '\0' || strcmp(s->id, id) == 0;
        const bool has_node = node[0] == '\0' || strcmp(s->node, node) == 0;

        if (has_id && has_node) {
            task_put_comma(t);
            put_session(t, s);
        }
    }
    text_put_string(&t->out, "]");
}

static void get_session(struct task *t, void *data)
{
    (void)data;
    if (task_require_rest(t, "session")) {
        read_sessions(t, t->rest, "");
    }
}

static void get_all_sessions(struct task *t, void *data)
{
    (void)data;
    read_sessions(t, "", "");
}

static void get_node_sessions(struct task *t, void *data)
{
    (void)data;
    if (task_require_rest(t, "node name")) {
        read_sessions(t, "", t->rest);
    }
}

const struct task_route routes_of_sessions[] = {
    {"PUT", "session/create", "", create_session},
    {"PUT", "session/renew/", "", renew_session},
    {"PUT", "session/destroy/", "", destroy_session},
    {"GET", "session/info/", "", get_session},
    {"GET", "session/list", "", get_all_sessions},
    {"GET", "session/node/", "", get_node_sessions},
    {.method = NULL},
};
