/*
 * Applies commands to the table. Each command is judged first and then carried out:
 *
 *   put, remove   one name                       apply_named
 *   batch         names, values; all or none     registry_batch.c
 *   claims                                       registry_claims.c
 *   locks                                        registry_locks*.c
 *   move, pause                                  registry_steering.c
 *   drains                                       registry_drains.c
 *   node up, down a lease and the node's names   registry_nodes.c
 *   level, found  the cluster itself             origin.c
 *   mark          revisions of a new leader      marks.c
 *   lunatic nodes                                registry_control.c
 *   secrets                                      vault.c
 */
#include "base/check.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/commands/command_scope.h"
#include "raft_fsm/feature.h"
#include "raft_fsm/registry/registry_claims.h"
#include "raft_fsm/registry/registry_control.h"
#include "raft_fsm/registry/registry_drains.h"
#include "raft_fsm/registry/registry_environments.h"
#include "raft_fsm/registry/registry_hosts.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/registry/registry_quota.h"
#include "raft_fsm/registry/registry_steering.h"
#include "raft_fsm/registry/registry_tenant.h"
#include "raft_fsm/state/history.h"

static bool same_owner(const struct owner *held, const struct command *c)
{
    return held->node_id == c->node_id && held->process_id == c->process_id;
}

/* The order of the checks must not change, because every replica has to give the same reason. */
static enum err judge_held(const struct command *c, const struct owner *held)
{
    if ((c->flags & COMMAND_IF_REVISION) != 0 && held->revision != c->if_revision) {
        return ERR_PRECONDITION_FAILED;
    }
    if ((c->flags & COMMAND_IF_OWNER) != 0 && !same_owner(held, c)) {
        return ERR_NOT_OWNER;
    }
    return ERR_OK;
}

/* A put with IF_ABSENT respects a claim on the name, or the former holder of its lock. */
static enum err judge_absent(const struct registry *r, const struct command *c,
                             const struct owner *held)
{
    const struct record_key key = {c->env_id, c->name, c->name_len};

    if (c->op != COMMAND_PUT) {
        return held != NULL ? ERR_NAME_TAKEN : ERR_OK;
    }
    if (held != NULL && !same_owner(held, c)) {
        return ERR_NAME_TAKEN;
    }
    /* This also applies if the process already owns the entry. With ERR_NAME_TAKEN, a candidate of
     * release 0.3.0 would conclude that it has won. */
    if (registry_locks_await_former(r, &key)) {
        return registry_has(r, FEATURE_LOCK_REFUSALS) ? ERR_NAME_LOCKED : ERR_NAME_CLAIMED;
    }
    if (held != NULL) {
        return ERR_NAME_TAKEN;
    }
    if (claims_claimed(&r->claims, &key)) {
        return ERR_NAME_CLAIMED;
    }
    return ERR_OK;
}

/* A put with BOUND takes no name that another node has, has claimed, or may still work under. */
static enum err judge_bound(const struct registry *r, const struct command *c,
                            const struct owner *held)
{
    const struct record_key key = {c->env_id, c->name, c->name_len};

    if (held != NULL) {
        return held->node_id == c->node_id ? ERR_OK : ERR_NOT_OWNER;
    }
    if (registry_locks_await_former(r, &key)) {
        return ERR_NAME_LOCKED;
    }
    if (claims_exclude(&r->claims, &key, c->node_id)) {
        return ERR_NAME_CLAIMED;
    }
    return ERR_OK;
}

static bool is_paused(const struct registry *r, const struct command *c)
{
    return pauses_find(&r->pauses, &(struct record_key){c->env_id, c->name, c->name_len}) != NULL;
}

static enum err judge_put(const struct registry *r, const struct command *c,
                          const struct owner *held, uint64_t bytes_max)
{
    enum err err = ERR_OK;

    if (registry_nodes_is_down(r, c->node_id)) {
        return ERR_NODE_DOWN;
    }
    if (is_paused(r, c) && registry_changes(c, held)) {
        const bool is_taken = held != NULL && (c->flags & COMMAND_IF_ABSENT) != 0;

        return is_taken ? ERR_NAME_TAKEN : ERR_PUT_PAUSED;
    }
    if (registry_steering_is_evaded(r, c)) {
        return ERR_NAME_LOCKED;
    }
    if ((c->flags & COMMAND_IF_ABSENT) != 0) {
        err = judge_absent(r, c, held);
    } else if (held != NULL) {
        err = judge_held(c, held);
    } else if ((c->flags & COMMAND_IF_REVISION) != 0) {
        err = ERR_PRECONDITION_FAILED;
    }
    if (err == ERR_OK && (c->flags & COMMAND_BOUND) != 0) {
        err = judge_bound(r, c, held);
    }
    /* The names of one batch may exceed the limit, because none of them is counted yet. */
    if (err == ERR_OK && held == NULL && registry_entries_bytes(r) >= bytes_max) {
        err = ERR_REGISTRY_FULL;
    }
    return err;
}

static enum err judge_get_or_remove(const struct registry *r, const struct command *c,
                                    const struct owner *held)
{
    if (c->op == COMMAND_GET && (c->flags & COMMAND_IF_ABSENT) != 0) {
        return judge_absent(r, c, held);
    }
    if (held == NULL) {
        return ERR_PROCESS_NOT_FOUND;
    }
    return judge_held(c, held);
}

/* `held` has the revision of the value. */
static enum err judge_value(const struct command *c, const struct owner *held)
{
    if ((c->flags & COMMAND_IF_ABSENT) != 0) {
        return held != NULL ? ERR_VALUE_EXISTS : ERR_OK;
    }
    if (held != NULL) {
        return judge_held(c, held);
    }
    if (c->op != COMMAND_SET) {
        return ERR_VALUE_NOT_FOUND;
    }
    return (c->flags & COMMAND_IF_REVISION) != 0 ? ERR_PRECONDITION_FAILED : ERR_OK;
}

/* A lock guards exactly while its entry has the token (registry_locks.h, invariant 3). */
static enum err judge_guard(const struct registry *r, const struct command *c,
                            const struct owner *held)
{
    if (held == NULL || held->revision != c->if_revision) {
        return ERR_LOCK_NOT_HELD;
    }
    if ((c->flags & COMMAND_IF_OWNER) == 0) {
        return ERR_OK;
    }
    if (held->node_id != c->node_id) {
        return ERR_LOCK_NOT_HELD;
    }
    if (registry_has(r, FEATURE_BOUND_GUARDS) && registry_sequence_find_lock(r, c) == NULL) {
        return ERR_LOCK_NOT_HELD;
    }
    return ERR_OK;
}

enum err registry_judge_with_limit(const struct registry *r, const struct command *c,
                                   const struct owner *held, uint64_t bytes_max)
{
    switch (command_family_of(c->op)) {
    case COMMAND_FAMILY_NAME:
    case COMMAND_FAMILY_LOOKUP:
        if (c->op == COMMAND_PUT) {
            return judge_put(r, c, held, bytes_max);
        }
        return judge_get_or_remove(r, c, held);
    case COMMAND_FAMILY_VALUE:
        return judge_value(c, held);
    case COMMAND_FAMILY_GUARD:
        return judge_guard(r, c, held);
    case COMMAND_FAMILY_PREFIX:
    case COMMAND_FAMILY_BATCH:
    case COMMAND_FAMILY_CLAIM:
    case COMMAND_FAMILY_NODE:
    case COMMAND_FAMILY_RESTORE:
    case COMMAND_FAMILY_ORIGIN:
    case COMMAND_FAMILY_CONTROL:
    case COMMAND_FAMILY_VAULT:
    case COMMAND_FAMILY_LOCK_BATCH:
    case COMMAND_FAMILY_LOCK_NODE:
    case COMMAND_FAMILY_LOCK_NAME:
    case COMMAND_FAMILY_DRAIN:
    case COMMAND_FAMILY_UNKNOWN:
        break;
    }
    CHECK(!"the command must be about one name or value");
    return ERR_OK;
}

enum err registry_judge(const struct registry *r, const struct command *c, const struct owner *held)
{
    return registry_judge_with_limit(r, c, held,
                                     registry_add_reserve(r, REGISTRY_ENTRIES_BYTES_MAX));
}

bool registry_changes(const struct command *c, const struct owner *held)
{
    if (c->op == COMMAND_PUT) {
        return held == NULL || !same_owner(held, c);
    }
    if (c->op == COMMAND_REMOVE || c->op == COMMAND_UNSET) {
        return held != NULL;
    }
    return c->op == COMMAND_SET;
}

/* --- Carrying out ----------------------------------------------------------- */

static void add_put_to_history(struct registry *r, const struct record *held,
                               const struct node *holder, const struct owner *previous)
{
    const struct entry e = registry_entry_of(held);

    if (r->history != NULL) {
        history_put(r->history, &e, previous);
        registry_nodes_add_to_history(r, holder);
    }
}

static void add_remove_to_history(struct registry *r, const struct record *held, uint64_t revision)
{
    const struct entry e = registry_entry_of(held);

    if (r->history != NULL) {
        history_remove(r->history, &e, revision);
        registry_nodes_add_to_history(r, nodes_find(&r->nodes, held->node_id));
    }
}

/* For the record of a dead node, after it has left both indexes. */
static void retire_gone(struct registry *r, struct record *record)
{
    const struct record_key key = record_key(record);

    if (r->history != NULL) {
        const struct entry e = registry_entry_of(record);

        history_depart(r->history, &e);
    }
    nodes_remove_gone(&r->nodes, record);
    registry_environments_count(r, &key, -1);
    registry_heap_retire(&r->heap, record);
}

static void add_entry(struct registry *r, const struct registry_change *change,
                      const struct owner *owner)
{
    const struct node *holder;
    struct record *made;
    uint64_t mix;

    claims_end_all(&r->claims, &change->key, owner->revision);
    made = registry_make_record(r, &change->key, owner);
    mix = registry_mix_record(made);
    if (change->gone != NULL) {
        registry_tree_replace(&r->tree, made);
        registry_hash_replace(&r->hash, change->hash, change->gone, made);
        retire_gone(r, change->gone);
    } else {
        registry_tree_insert(&r->tree, made);
        registry_hash_insert(&r->hash, change->hash, made);
    }
    holder = nodes_add(&r->nodes, made, mix);
    r->entries_digest += mix;
    r->count++;
    registry_environments_count(r, &change->key, 1);
    add_put_to_history(r, made, holder, NULL);
}

/* Changes the record in place if no view can see it. Then neither index changes. */
static void replace_owner(struct registry *r, const struct registry_change *change,
                          const struct owner *owner)
{
    struct record *held = change->held;
    const struct owner previous = registry_owner_of(held);
    uint64_t mix = registry_mix_record(held);
    const struct node *holder;

    r->entries_digest -= mix;
    nodes_remove(&r->nodes, held, mix);
    if (registry_heap_shared(&r->heap, held->revision)) {
        struct record *made = registry_make_record(r, &change->key, owner);

        registry_tree_replace(&r->tree, made);
        registry_hash_replace(&r->hash, change->hash, held, made);
        registry_heap_retire(&r->heap, held);
        held = made;
    } else {
        held->node_id = owner->node_id;
        held->process_id = owner->process_id;
        held->revision = owner->revision;
    }
    mix = registry_mix_record(held);
    r->entries_digest += mix;
    holder = nodes_add(&r->nodes, held, mix);
    add_put_to_history(r, held, holder, &previous);
}

static void remove_entry(struct registry *r, const struct registry_change *change,
                         uint64_t revision)
{
    struct record *held = change->held;
    const uint64_t mix = registry_mix_record(held);

    add_remove_to_history(r, held, revision);
    r->entries_digest -= mix;
    nodes_remove(&r->nodes, held, mix);
    registry_hash_remove(&r->hash, change->hash, held);
    registry_tree_remove(&r->tree, &change->key, revision);
    registry_heap_retire(&r->heap, held);
    r->count--;
    registry_environments_count(r, &change->key, -1);
}

void registry_change_entry(struct registry *r, const struct registry_change *change,
                           uint64_t revision)
{
    const struct command *c = change->command;
    const struct owner owner = {c->node_id, c->process_id, revision};

    if (c->op == COMMAND_REMOVE) {
        CHECK(change->held != NULL);
        remove_entry(r, change, revision);
    } else if (change->held != NULL) {
        replace_owner(r, change, &owner);
    } else {
        add_entry(r, change, &owner);
    }
}

static uint64_t present_writer(const struct registry *r)
{
    const struct command *c = r->recording.command;

    return command_has_writer(c) ? c->context.writer.id : 0;
}

/* Whether the client of `holder` makes the change of its name. */
static bool is_own_change(const struct registry *r, const struct command *c,
                          const struct node *holder)
{
    const bool names_node = c->op == COMMAND_PUT || (c->flags & COMMAND_IF_OWNER) != 0;

    if (!names_node || c->node_id != holder->id) {
        return false;
    }
    if (holder->lease != NULL && holder->lease->incarnation != 0) {
        return (r->recording.command->flags & COMMAND_INCARNATION) != 0;
    }
    return holder->writer != 0 && holder->writer == present_writer(r);
}

void registry_carry_out(struct registry *r, const struct registry_change *change, uint64_t revision)
{
    const struct command *c = change->command;
    const struct singleton_loss loss = registry_recording_loss_by(r, c, revision);
    bool gains_name = c->op == COMMAND_PUT;

    if (change->held != NULL) {
        struct node *holder = nodes_find(&r->nodes, change->held->node_id);

        gains_name &= holder->id != c->node_id;
        if (!is_own_change(r, c, holder)) {
            holder->names_changed = revision;
        }
    }
    registry_locks_note_change(r, &change->key, &loss);
    registry_change_entry(r, change, revision);
    if (gains_name) {
        nodes_find(&r->nodes, c->node_id)->writer = present_writer(r);
    }
}

void registry_free_gone(struct registry *r, struct record *record, uint64_t revision)
{
    const struct record_key key = record_key(record);

    registry_hash_remove(&r->hash, registry_hash_value(&r->hash, &key), record);
    registry_tree_remove(&r->tree, &key, revision);
    retire_gone(r, record);
}

/* --- Commands ----------------------------------------------------------------- */

void registry_change_init(const struct registry *r, const struct command *c,
                          struct registry_change *ret_change)
{
    struct registry_change change = {.command = c, .key = {c->env_id, c->name, c->name_len}};

    change.hash = registry_hash_value(&r->hash, &change.key);
    change.held = registry_hash_find(&r->hash, change.hash, &change.key);
    if (change.held != NULL && nodes_gone(&r->nodes, change.held)) {
        change.gone = change.held;
        change.held = NULL;
    }
    *ret_change = change;
}

/* Applies a put or a remove that is not part of a batch. */
static void apply_named(struct registry *r, const struct command *c, struct verdict *v)
{
    struct registry_change change;
    const struct owner *held = NULL;

    registry_change_init(r, c, &change);
    if (change.held != NULL) {
        v->has_owner = true;
        v->owner = registry_owner_of(change.held);
        held = &v->owner;
    }
    v->err = registry_judge(r, c, held);
    if (v->err != ERR_OK || !registry_changes(c, held)) {
        return;
    }
    if (r->revision == UINT64_MAX) {
        v->err = ERR_REVISION_EXHAUSTED;
        return;
    }
    registry_carry_out(r, &change, r->revision + 1);
    r->revision++;
    v->changed = true;
    if (c->op == COMMAND_PUT) {
        v->created = change.held == NULL;
        v->has_owner = true;
        v->owner = (struct owner){c->node_id, c->process_id, r->revision};
    }
}

static void apply_origin(struct registry *r, const struct command *c)
{
    const bool had_singletons = registry_has(r, FEATURE_SINGLETONS);
    const bool had_hosts = registry_has(r, FEATURE_KNOWN_HOSTS);

    CHECK(c->op != COMMAND_RAISE); /* registry_raise() applies it */
    if (c->op == COMMAND_MARK) {
        marks_begin(&r->marks, c->origin.mark, r->revision);
        return;
    }
    origin_apply(&r->origin, c);
    if (!had_singletons && registry_has(r, FEATURE_SINGLETONS)) {
        registry_recording_adopt_all(r);
    }
    if (!had_hosts && registry_has(r, FEATURE_KNOWN_HOSTS)) {
        registry_hosts_adopt_all(r);
    }
}

static enum err apply_vault_set(struct registry *r, const struct command *c)
{
    if (!registry_has(r, FEATURE_VAULT)) {
        return ERR_PRECONDITION_FAILED;
    }
    return vault_set(&r->vault, &c->record);
}

static void apply_op(struct registry *r, const struct command *c, struct verdict *v)
{
    switch (command_family_of(c->op)) {
    case COMMAND_FAMILY_NAME:
        apply_named(r, c, v);
        break;
    case COMMAND_FAMILY_BATCH:
        registry_apply_batch(r, c, v);
        break;
    case COMMAND_FAMILY_NODE:
        registry_nodes_apply(r, c, v);
        break;
    case COMMAND_FAMILY_CLAIM:
        registry_claims_apply(r, c, v);
        break;
    case COMMAND_FAMILY_LOCK_BATCH:
    case COMMAND_FAMILY_LOCK_NODE:
    case COMMAND_FAMILY_LOCK_NAME:
        registry_locks_apply(r, c, v);
        break;
    case COMMAND_FAMILY_DRAIN:
        registry_drains_apply(r, c, v);
        break;
    case COMMAND_FAMILY_ORIGIN:
        apply_origin(r, c);
        break;
    case COMMAND_FAMILY_CONTROL:
        registry_control_apply(r, c, v);
        break;
    case COMMAND_FAMILY_VAULT:
        v->err = apply_vault_set(r, c);
        break;
    case COMMAND_FAMILY_RESTORE:
    case COMMAND_FAMILY_LOOKUP:
    case COMMAND_FAMILY_GUARD:
    case COMMAND_FAMILY_VALUE:
    case COMMAND_FAMILY_PREFIX:
    case COMMAND_FAMILY_UNKNOWN:
        CHECK(!"restore_apply() or a batch must apply this operation");
        break;
    }
}

/* Applies any command, without regard to its idempotency key. `v` must be all zero on entry. */
static void apply(struct registry *r, const struct command *c, struct verdict *v)
{
    const bool releases_formers = !command_spares_locks(c) && registry_locks_releases_formers(r, c);

    if (command_is_refused(c)) {
        registry_quota_apply_refusal(c, v);
    } else if (registry_tenant_intrudes(r, c)) {
        v->err = ERR_FORBIDDEN;
    } else if ((c->flags & COMMAND_INCARNATION) != 0 && !command_has_ops(c->op)) {
        v->err = registry_nodes_judge(r, c->node_id, c->incarnation);
    }
    if (v->err == ERR_OK) {
        apply_op(r, c, v);
    }
    if (releases_formers) {
        registry_locks_release_formers(r, c, v);
    }
    if (c->op == COMMAND_NODE_DOWN && v->err != ERR_FORBIDDEN) {
        registry_recording_report_deletion(r);
    }
    v->revision = r->revision;
}

struct keys_use registry_key_use(const struct registry *r, const struct command *c)
{
    if (registry_has(r, FEATURE_UNBOUND_PRINTS)) {
        return (struct keys_use){c, command_fingerprint_unbound(c), r->log_time_ms};
    }
    return (struct keys_use){c, command_fingerprint(c), r->log_time_ms};
}

static enum keys_find find_key(const struct registry *r, const struct keys_use *use,
                               struct verdict *v)
{
    const enum keys_find found = keys_find(&r->keys, use, v);
    struct keys_use bound = *use;

    if (found != KEYS_OTHER) {
        return found;
    }
    /* The key may have been added before the cluster had FEATURE_UNBOUND_PRINTS. */
    bound.print = command_fingerprint(use->command);
    return keys_find(&r->keys, &bound, v);
}

bool registry_key_decides(const struct registry *r, const struct keys_use *use, struct verdict *v)
{
    switch (find_key(r, use, v)) {
    case KEYS_SAME:
        return true;
    case KEYS_OTHER:
        v->err = ERR_IDEMPOTENCY_MISMATCH;
        v->revision = r->revision;
        return true;
    case KEYS_NEW:
        break;
    }
    return false;
}

/* Keeps the floor of the command's writer. Returns true if the command is below that floor. */
static bool advance_writer(struct registry *r, const struct command *c)
{
    const struct command_writer *w = &c->context.writer;

    if (!command_has_writer(c)) {
        return false;
    }
    if (w->floor != 0) {
        const struct writers_row row = {w->id, w->floor, command_scope(c), r->log_time_ms};

        writers_raise(r->writers, &row);
    }
    return w->number < writers_floor(r->writers, w->id);
}

/* Applies a command, unless it was applied before or a later one has overtaken it. */
static void apply_once(struct registry *r, const struct command *c, struct verdict *v)
{
    const bool is_keyed = (c->flags & COMMAND_KEYED) != 0;
    const bool is_below_floor = advance_writer(r, c);
    const uint64_t needed = registry_sequence_advance(r, c);
    struct keys_use use = {.command = c};

    if (is_keyed) {
        use = registry_key_use(r, c);
        if (registry_key_decides(r, &use, v)) {
            return;
        }
    }
    /* The key does not keep these refusals, so that a retry with a higher number is applied. */
    if (is_keyed && is_below_floor) {
        *v = (struct verdict){.err = ERR_WRITE_SUPERSEDED, .revision = r->revision};
        return;
    }
    if (needed != 0) {
        *v = (struct verdict){
            .err = ERR_SEQUENCE_TOO_LOW, .sequence = needed, .revision = r->revision};
        return;
    }
    apply(r, c, v);
    if (is_keyed) {
        keys_add(&r->keys, &use, v, r->revision);
    }
}

void registry_begin(struct registry *r, const struct command *c, uint64_t now_ms)
{
    registry_heap_sweep(&r->heap, REGISTRY_SWEEP_OBJECTS);
    registry_heap_sweep(r->kept, REGISTRY_SWEEP_OBJECTS);
    registry_nodes_reclaim(r, REGISTRY_RECLAIM_RECORDS);
    if (now_ms > r->log_time_ms) {
        r->log_time_ms = now_ms;
    }
    r->keys.scoped = registry_has(r, FEATURE_KEY_SCOPES);
    r->keys.fair = registry_has(r, FEATURE_FAIR_SHARES);
    r->keys.bounded = registry_has(r, FEATURE_BOUNDED_KEYS);
    keys_expire(&r->keys, r->log_time_ms);
    writers_expire(r->writers, r->log_time_ms);
    r->claims.offers = registry_has(r, FEATURE_CLAIM_OFFERS);
    registry_recording_begin(r, c);
}

void registry_apply(struct registry *r, const struct command *c, uint64_t now_ms,
                    struct verdict *ret_verdict)
{
    struct verdict v = {.err = ERR_OK};

    DCHECK(command_check(c) == ERR_OK);
    CHECK(!command_restores(c->op));
    registry_begin(r, c, now_ms);
    apply_once(r, c, &v);
    registry_locks_settle(r);
    *ret_verdict = v;
}
