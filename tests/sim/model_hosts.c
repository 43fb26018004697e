#include "model_hosts.h"

#include "base/check.h"
#include "model.h"
#include "raft_fsm/registry/registry_hosts.h"
#include "world.h"

static bool has_model_host(const struct model_host_set *set, uint64_t host)
{
    for (size_t i = 0; i < set->count; i++) {
        if (set->at[i] == host) {
            return true;
        }
    }
    return false;
}

static void add_model_host(struct model_host_set *set, uint64_t host)
{
    if (host != 0 && !has_model_host(set, host)) {
        CHECK(set->count < MODEL_HOSTS_MAX);
        set->at[set->count++] = host;
    }
}

static void add_hosts_of_tickets(const struct history *h, struct model_host_set *set)
{
    for (size_t i = 0; i < h->locks.count; i++) {
        const struct model_lock *t = &h->locks.rows[i];
        const struct model_node *n = model_nodes_find(&h->nodes, t->owner.node_id);

        if (!t->plain && !t->expiring && (n->leads || t->traits.role != SINGLETON_NO_KIND)) {
            add_model_host(set, n->host);
        }
    }
}

void model_hosts_enable(struct history *h)
{
    if (h->hosts.enabled) {
        return;
    }
    h->hosts.enabled = true;
    add_hosts_of_tickets(h, &h->hosts.asked);
    for (size_t i = 0; i < h->names_count; i++) {
        const struct model_singleton *s = &h->names[i].singleton;

        for (unsigned j = 0; j < s->count; j++) {
            add_model_host(&h->hosts.recorded, s->holders[j].host);
            if (s->holders[j].is_declared) {
                add_model_host(&h->hosts.asked, s->holders[j].host);
            }
        }
    }
}

void model_hosts_note_acquire(struct history *h, uint64_t node_id)
{
    const struct command *c = h->singletons.command;
    const struct model_node *n = model_nodes_find(&h->nodes, node_id);
    const bool has_role =
        (c->flags & COMMAND_AUTHORED) != 0 && c->context.traits.role != SINGLETON_NO_KIND;

    if (h->hosts.enabled && (n->leads || has_role)) {
        add_model_host(&h->hosts.asked, n->host);
    }
}

void model_hosts_compare(struct history *h, const struct registry *r)
{
    struct model_host_set expected = h->hosts.asked;
    struct hosts listed;
    size_t found = 0;

    if (!h->hosts.enabled) {
        return;
    }
    add_hosts_of_tickets(h, &expected);
    listed = registry_hosts_list(r, 1);
    for (unsigned i = 0; i < listed.count; i++) {
        const uint64_t host = model_singletons_hash(listed.at[i].name, listed.at[i].name_len);

        if (has_model_host(&expected, host)) {
            found++;
        } else if (!has_model_host(&h->hosts.recorded, host)) {
            world_fail(h->world, "a host is known that has asked for no lock");
        }
    }
    if (found != expected.count) {
        world_fail(h->world, "a host has asked for a lock, but is not known");
    }
    hosts_fini(&listed);
}
