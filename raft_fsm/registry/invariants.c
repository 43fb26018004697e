#include "raft_fsm/registry/invariants.h"

#include <sys/param.h>

#include "raft_fsm/commands/command_items.h"
#include "raft_fsm/findings.h"
#include "raft_fsm/locks/ticket_key.h"
#include "raft_fsm/registry/registry_internal.h"

/* --- Entries and their nodes ---------------------------------------------------- */

struct entries_tally {
    const struct registry *registry;
    struct findings *findings;
    /* Counted in the tree. */
    uint64_t records;
    struct shares environments, environments_bytes;
    /* Counted in the lists of the nodes. */
    uint64_t entries, digest, names_bytes, unleased, gone, gone_nodes, leases;
};

static bool is_hashed(const struct registry *r, const struct record *record)
{
    const struct record_key key = record_key(record);
    const uint64_t hash = registry_hash_value(&r->hash, &key);

    return registry_hash_find(&r->hash, hash, &key) == record;
}

static bool on_verify_record(void *data, const struct record *record)
{
    struct entries_tally *t = data;
    struct findings *f = t->findings;

    findings_expect(f, is_hashed(t->registry, record),
                    "names: each record of the tree is in the hash table");
    findings_expect(f, record->revision <= t->registry->revision,
                    "names: no record is newer than the registry");
    t->records++;
    shares_add(&t->environments, record->env_id, 1);
    shares_add(&t->environments_bytes, record->env_id,
               (uint64_t)SNAPSHOT_ENTRY_HEAD_BYTES + record->name_len);
    return true;
}

static void verify_listed(const struct entries_tally *t, const struct node *node,
                          const struct record *record, bool is_gone)
{
    struct findings *f = t->findings;

    findings_expect(f, record->node_id == node->id && is_hashed(t->registry, record),
                    "nodes: a node lists only its own records");
    findings_expect(f, is_gone == (record->revision <= node->gone_revision),
                    "nodes: exactly the records up to gone_revision are gone");
}

static void verify_node(struct entries_tally *t, const struct node *node)
{
    struct findings *f = t->findings;
    const bool has_gone = !list_empty(&node->gone);
    uint64_t count = 0, digest = 0, names_bytes = 0;

    for (const struct list *at = node->records.next; at != &node->records; at = at->next) {
        const struct record *record = LIST_ENTRY(at, struct record, link);

        verify_listed(t, node, record, false);
        count++;
        digest += registry_mix_record(record);
        names_bytes += record->name_len;
    }
    for (const struct list *at = node->gone.next; at != &node->gone; at = at->next) {
        verify_listed(t, node, LIST_ENTRY(at, struct record, link), true);
        t->gone++;
    }
    findings_expect(
        f, count == node->count && digest == node->digest && names_bytes == node->names_bytes,
        "nodes: the sums of a node match its list of entries");
    findings_expect(f, count > 0 || has_gone || node->lease != NULL,
                    "nodes: a node has a lease or a record");
    findings_expect(f, has_gone == list_linked(&node->gone_link),
                    "nodes: records that are gone are queued to be freed");
    if (node->lease == NULL) {
        t->unleased += count;
    } else {
        findings_expect(f, node->lease->up || count == 0,
                        "nodes: a node that is down has no entry");
        t->leases++;
    }
    t->entries += count;
    t->digest += digest;
    t->names_bytes += names_bytes;
    t->gone_nodes += has_gone;
}

static void verify_shard(struct entries_tally *t, const struct nodes_shard *s)
{
    struct findings *f = t->findings;
    uint32_t used = 0;

    for (uint32_t i = 0; i < s->capacity; i++) {
        for (const struct node *node = s->buckets[i]; node != NULL; node = node->next) {
            findings_expect(f, nodes_find(&t->registry->nodes, node->id) == node,
                            "nodes: each node is found by its id");
            verify_node(t, node);
            used++;
        }
    }
    findings_expect(f, used == s->used, "nodes: a shard counts its nodes");
}

static void verify_entries(const struct registry *r, struct findings *f)
{
    const struct nodes *n = &r->nodes;
    struct entries_tally t = {.registry = r, .findings = f};

    shares_init(&t.environments, r->hash.key);
    shares_init(&t.environments_bytes, r->hash.key);
    findings_expect(f, registry_tree_is_valid(&r->tree), "names: the tree is in order");
    registry_tree_walk(r->tree.root, NULL, on_verify_record, &t);
    findings_expect(f, t.records == registry_hash_count(&r->hash),
                    "names: each record of the hash table is in the tree");
    shares_add(&t.environments, r->counted_env, (uint64_t)-r->counted_change);
    findings_expect(f, shares_match(&r->environments, &t.environments),
                    "names: each environment is charged for its records");
    shares_fini(&t.environments);
    shares_add(&t.environments_bytes, r->counted_env, (uint64_t)-r->counted_bytes);
    findings_expect(f, shares_match(&r->environments_bytes, &t.environments_bytes),
                    "names: each environment is charged for its bytes");
    shares_fini(&t.environments_bytes);

    for (unsigned i = 0; i < NODES_SHARDS; i++) {
        verify_shard(&t, &n->shards[i]);
    }
    findings_expect(f, t.entries + t.gone == t.records,
                    "nodes: each record is in a list of its node");
    findings_expect(f, t.entries == r->count && t.digest == r->entries_digest,
                    "names: count and digest match the entries");
    findings_expect(f, t.names_bytes == n->names_bytes,
                    "names: the used quota matches the entries");
    findings_expect(f, t.unleased == n->unleased, "nodes: entries without a lease are counted");
    findings_expect(f, t.gone == n->gone_count && t.gone_nodes == n->gone_nodes_count,
                    "nodes: records that are gone are counted");
    findings_expect(f, t.leases == n->leases_count, "leases: each lease is in the array");
}

/* --- Rules between the tables ---------------------------------------------------- */

struct rules_walk {
    const struct registry *registry;
    struct findings *findings;
    const struct lock_index *verified; /* the index of the last name whose queue was verified */
};

/* Not registry_locks_queue(), which relies on the rules that are verified here. */
struct queue_tally {
    const struct lock *holder;
    const struct lock *waiter; /* the chosen or first live one that is not passed over */
    unsigned holders, blockers, ended, chosen;
};

static bool on_tally_queue(void *data, struct lock *l)
{
    struct queue_tally *q = data;

    q->blockers += lock_blocks(l);
    q->ended += l->session->terms.state == LOCK_SESSION_ENDED;
    if (!lock_is_live(l)) {
        return true;
    }
    q->chosen += l->is_chosen;
    if (lock_has_entry(l) || l->stage == LOCK_PLAIN) {
        q->holder = l;
        q->holders++;
    } else if (l->stage == LOCK_WAITS && (q->waiter == NULL || l->is_chosen)) {
        q->waiter = l;
    }
    return true;
}

static bool owns_entry(const struct registry *r, const struct lock *l)
{
    const struct record_key name = ticket_key_name(&l->record);
    struct owner owner;

    if (!registry_find(r, name.env_id, name.name, name.name_len, &owner)) {
        return false;
    }
    return owner.node_id == l->record.node_id && owner.process_id == l->record.process_id &&
           owner.revision == l->token;
}

/* See the invariants of registry_locks.h. */
static void verify_queue(const struct registry *r, const struct record_key *name,
                         struct findings *f)
{
    struct queue_tally q = {.holders = 0};

    locks_walk_name(r->locks->tree.root, name, on_tally_queue, &q);
    findings_expect(f, q.holders <= 1, "locks: a name has at most one holder");
    findings_expect(f, q.chosen <= 1, "locks: a name has at most one chosen waiter");
    if (q.holder != NULL) {
        findings_expect(f, owns_entry(r, q.holder), "locks: a holder owns the entry of its name");
        findings_expect(f, q.holder->stage == LOCK_PLAIN || q.blockers == 1,
                        "locks: no lock is held while a former holder may work");
        findings_expect(f, q.holder->stage != LOCK_HOLDS || q.chosen == 0,
                        "locks: a choice ends with the next grant");
    }
    /* Nothing can be granted at the last revision. */
    if (q.waiter != NULL && r->revision != UINT64_MAX && pauses_find(&r->pauses, name) == NULL) {
        const bool is_reserved = q.waiter->session->terms.presence == LOCK_CLIENT_MISSED;

        findings_expect(f, q.blockers > 0 || q.ended > 0 || is_reserved,
                        "locks: no ticket waits for a name that it could get");
    }
    if (q.blockers > 0) {
        findings_expect(f, !claims_claimed(&r->claims, name), "locks: a blocked name has no claim");
    }
}

static bool on_verify_queue(void *data, const struct record *record)
{
    struct rules_walk *w = data;
    const struct lock *l = locks_of_record(record);
    const struct record_key name = ticket_key_name(record);

    if (ticket_traits_any(l->traits)) {
        findings_expect(w->findings, registry_has(w->registry, FEATURE_TICKET_TRAITS),
                        "locks: traits need their feature level");
        findings_expect(w->findings, !lock_is_plain(l), "locks: a plain ticket has no traits");
    }
    if (l->index != w->verified) {
        verify_queue(w->registry, &name, w->findings);
        w->verified = l->index;
    }
    return true;
}

static void verify_live_session(const struct registry *r, const struct lock_session *s,
                                struct findings *f)
{
    const struct node_lease *lease = nodes_find_running_lease(&r->nodes, s->terms.node_id);

    if (lease == NULL) {
        findings_expect(f, s->count == s->counts[LOCK_PLAIN] + s->counts[LOCK_PLAIN_LOST],
                        "locks: holders and waiters have a running lease");
        return;
    }
    findings_expect(f, s->terms.ttl_ms >= MIN(lease->ttl_ms, (uint32_t)COMMAND_TTL_MAX_MS),
                    "locks: a session lasts as long as its holders may count with");
}

static bool on_verify_unregistered(void *data, const struct claim_info *i)
{
    const struct rules_walk *w = data;
    struct owner owner;
    const bool is_registered = registry_find(w->registry, i->env_id, i->name, i->name_len, &owner);

    findings_expect(w->findings, !is_registered, "claims: a registered name has no claim");
    return true;
}

static bool on_verify_pause(void *data, const struct record *record)
{
    const struct rules_walk *w = data;
    const struct registry *r = w->registry;
    const struct record_key name = record_key(record);
    struct queue_tally q = {.holders = 0};
    struct owner owner;

    locks_walk_name(r->locks->tree.root, &name, on_tally_queue, &q);
    if (registry_find(r, name.env_id, name.name, name.name_len, &owner)) {
        findings_expect(w->findings, q.holder != NULL && q.holder->stage == LOCK_STOPS,
                        "pauses: only a holder that stops has a paused name");
    }
    findings_expect(w->findings, !claims_claimed(&r->claims, &name),
                    "pauses: a paused name has no claim");
    return true;
}

static void verify_rules(const struct registry *r, struct findings *f)
{
    const struct claims_view claims = claims_view(&r->claims);
    struct rules_walk w = {.registry = r, .findings = f};

    for (unsigned i = 0; i < r->locks->sessions_count; i++) {
        const struct lock_session *s = r->locks->sessions[i];

        if (s->terms.state == LOCK_SESSION_LIVE) {
            verify_live_session(r, s, f);
        }
    }
    claims_walk(&claims, on_verify_unregistered, &w);
    registry_tree_walk(r->locks->tree.root, NULL, on_verify_queue, &w);
    registry_tree_walk(r->pauses.tree.root, NULL, on_verify_pause, &w);
    if (r->drains.count > 0 || r->locks->counts[LOCK_WITHHELD] > 0) {
        findings_expect(f, registry_has(r, FEATURE_DRAINS), "drains: they need their level");
    }
    if (r->hosts.count > 0) {
        findings_expect(f, registry_has(r, FEATURE_KNOWN_HOSTS), "hosts: they need their level");
    }
    findings_expect(f, registry_recording_matches_locks(r),
                    "singletons: the holder without an end is the ticket that blocks");
}

const char *invariants_find_broken(const struct registry *r)
{
    struct findings f = {.broken = NULL};

    verify_entries(r, &f);
    nodes_verify_leases(&r->nodes, &f);
    values_verify(&r->values, &f);
    keys_verify(&r->keys, &f);
    writers_verify(r->writers, &f);
    claims_verify(&r->claims, &f);
    locks_verify(r->locks, &f);
    singletons_verify(&r->singletons, &f);
    pauses_verify(&r->pauses, &f);
    drains_verify(&r->drains, &f);
    hosts_verify(&r->hosts, &f);
    runtimes_verify(&r->control.runtimes, &f);
    modules_verify(&r->control.modules, &f);
    vault_verify(&r->vault, &f);
    /* The rules use lookups, which may abort if an index is broken. */
    if (f.broken == NULL) {
        verify_rules(r, &f);
    }
    return f.broken;
}
