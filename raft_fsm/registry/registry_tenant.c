#include "raft_fsm/registry/registry_tenant.h"

#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry_internal.h"

static bool has_env(const struct tenant *t, uint64_t env_id)
{
    for (unsigned i = 0; i < t->envs_count; i++) {
        if (t->envs[i] == env_id) {
            return true;
        }
    }
    return false;
}

/* Whether it is known without a walk that the session has no tickets of other tenants. */
static bool is_within(const struct lock_session *s, const struct tenant *t)
{
    if (s->envs_count > LOCKS_ENVS_MAX) {
        return false;
    }
    for (unsigned i = 0; i < s->envs_count; i++) {
        if (!has_env(t, s->envs[i])) {
            return false;
        }
    }
    return true;
}

/* Sums up the tickets outside of the tenant's environments. Tickets of plain entries do not count:
 * any token can cause them, for any node. `s` may be NULL. */
static struct lock_proof sum_foreign(const struct lock_session *s, const struct tenant *t)
{
    struct lock_proof sum = {.held = 0};

    if (s == NULL || is_within(s, t)) {
        return sum;
    }
    for (struct list *at = s->tickets.next; at != &s->tickets; at = at->next) {
        const struct lock *l = locks_of_record(LIST_ENTRY(at, struct record, link));

        if (lock_is_plain(l) || has_env(t, l->record.env_id)) {
            continue;
        }
        if (l->stage == LOCK_HOLDS) {
            sum.held++;
            sum.tokens += l->token;
        } else if (l->stage == LOCK_LOST || l->stage == LOCK_STOPS) {
            sum.lost++;
        } else {
            sum.waiting++;
        }
    }
    return sum;
}

bool registry_tenant_permits(const struct registry *r, const struct tenant *t)
{
    const struct lock_session *s;
    struct lock_proof foreign;

    if (!t->is_guest) {
        return true;
    }
    foreign = sum_foreign(locks_find_live(r->locks, t->node_id), t);
    s = locks_next_closing(r->locks, t->node_id, 0);
    while (s != NULL && !lock_proof_any(&foreign)) {
        if (s->terms.state == LOCK_SESSION_LINGERS) {
            foreign = sum_foreign(s, t);
        }
        s = locks_next_closing(r->locks, t->node_id, s->terms.number);
    }
    return !lock_proof_any(&foreign);
}

struct lock_proof registry_tenant_proof(const struct registry *r, const struct tenant *t,
                                        uint64_t node_id)
{
    struct lock_proof proof = registry_locks_proof(r, node_id);
    struct lock_proof foreign;

    if (t->envs_count == 0) {
        return proof;
    }
    foreign = sum_foreign(locks_find_live(r->locks, node_id), t);
    proof.held -= foreign.held;
    proof.waiting -= foreign.waiting;
    proof.lost -= foreign.lost;
    proof.tokens -= foreign.tokens;
    return proof;
}

/* --- own-leases ------------------------------------------------------------------ */

static bool has_foreign_lease(const struct registry *r, uint64_t client, uint64_t node_id)
{
    const struct node_lease *lease = nodes_find_running_lease(&r->nodes, node_id);

    return lease != NULL && nodes_client_of(lease) != client;
}

bool registry_tenant_is_foreign(const struct registry *r, const struct tenant *t, uint64_t node_id)
{
    return t->client != 0 && has_foreign_lease(r, t->client, node_id);
}

static bool has_foreign_formers(const struct registry *r, uint64_t client, uint64_t node_id)
{
    const struct lock_session *s = locks_next_closing(r->locks, node_id, 0);

    for (; s != NULL; s = locks_next_closing(r->locks, node_id, s->terms.number)) {
        if (registry_locks_has_formers(s) && s->terms.client != client) {
            return true;
        }
    }
    return false;
}

static bool is_foreign_node(const struct registry *r, uint64_t client, uint64_t node_id)
{
    const struct node *node = nodes_find(&r->nodes, node_id);
    const bool has_lease = node != NULL && node->lease != NULL;
    const bool has_names = node != NULL && node->count > 0;

    /* The end of a new lease would remove these, in any environment. */
    if (!has_lease && (has_names || claims_of_node(&r->claims, node_id))) {
        return true;
    }
    if (runtimes_find(&r->control.runtimes, node_id) != NULL) {
        return true;
    }
    return has_foreign_lease(r, client, node_id) || has_foreign_formers(r, client, node_id);
}

bool registry_tenant_intrudes(const struct registry *r, const struct command *c)
{
    struct command op;
    uint64_t client;
    size_t at = 0;

    if ((c->flags & COMMAND_AUTHORED) == 0 || !c->context.own_leases) {
        return false;
    }
    client = shares_user_of(c->context.name, c->context.name_len);
    if (c->op == COMMAND_NODE_UP || c->op == COMMAND_NODE_DOWN) {
        return is_foreign_node(r, client, c->node_id);
    }
    while (c->op == COMMAND_LOCKS && at < c->ops.len) {
        command_ops_next(&c->ops, &at, &op);
        if (is_foreign_node(r, client, op.node_id)) {
            return true;
        }
    }
    return false;
}
