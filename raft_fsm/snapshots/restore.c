#include "raft_fsm/snapshots/restore.h"

#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/commands/command_items.h"
#include "raft_fsm/feature.h"
#include "raft_fsm/registry/registry_control.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/registry/registry_steering.h"

void restore_init(struct restore *s, const uint8_t hash_key[16])
{
    *s = (struct restore){.id = 0};
    memcpy(s->hash_key, hash_key, sizeof s->hash_key);
}

void restore_fini(struct restore *s)
{
    restore_drop(s);
    while (s->dropped != NULL) {
        struct registry *r = s->dropped;

        s->dropped = r->next;
        registry_free(r);
    }
}

bool restore_is_open(const struct restore *s)
{
    return s->table != NULL;
}

uint64_t restore_entries_bytes(const struct restore *s)
{
    if (s->table == NULL) {
        return 0;
    }
    return registry_entries_bytes(s->table);
}

static void free_later(struct restore *s, struct registry *r)
{
    r->next = s->dropped;
    s->dropped = r;
}

void restore_drop(struct restore *s)
{
    if (s->table != NULL) {
        free_later(s, s->table);
        s->table = NULL;
    }
}

bool restore_reclaim(struct restore *s)
{
    struct registry *r = s->dropped;

    if (r != NULL) {
        struct registry *next = r->next;

        if (!registry_free_some(r)) {
            s->dropped = next;
        }
    }
    return s->dropped != NULL;
}

void restore_pass(struct restore *s, uint64_t now_ms)
{
    if (now_ms >= s->end_ms) {
        restore_drop(s);
    }
}

/* Whether there are names or values although the restore requires an empty registry. */
static bool is_prevented(const struct registry *r, const struct command *c)
{
    return (c->flags & COMMAND_IF_ABSENT) != 0 && (r->count > 0 || r->values.count > 0);
}

/* --- Begin ---------------------------------------------------------------------- */

static enum err apply_begin(struct restore *s, const struct registry *r, const struct command *c)
{
    uint64_t highest = MAX(c->restore.revision, r->revision);

    if (s->table != NULL && s->id == c->restore.id) {
        s->drivers++;
        return ERR_OK; /* the command is a retry, or comes from a second replica */
    }
    if (is_prevented(r, c) && !registry_has(r, FEATURE_KEYED_RESTORES)) {
        return ERR_NOT_EMPTY;
    }
    /* A forged backup must not use up the revisions or the claim numbers, so it may reach half of
     * them at most. */
    if (highest > INT64_MAX - RESTORE_REVISIONS || c->restore.claims_made > INT64_MAX) {
        return ERR_REVISION_EXHAUSTED;
    }
    restore_drop(s);
    s->table = registry_new(s->hash_key);
    s->id = c->restore.id;
    s->revision = highest + RESTORE_REVISIONS;
    s->names = c->restore.names;
    s->claims_made = c->restore.claims_made;
    s->next = 0;
    s->drivers = 1;
    return ERR_OK;
}

/* --- Parts ---------------------------------------------------------------------- */

static enum err load_entry(struct restore *s, struct cursor *in)
{
    struct entry e = {0};

    command_code_entry(codec_reader(in), &e);
    e.owner.revision = s->revision;
    return registry_load_entry(s->table, &e);
}

/* Only running leases are restored: a node that was down then may be up by now. */
static enum err load_node(struct restore *s, struct cursor *in)
{
    struct node_info i = {0};

    command_code_node_info(codec_reader(in), &i);
    i.revision = s->revision;
    if (i.state != REGISTRY_NODE_UP) {
        return ERR_OK;
    }
    return registry_nodes_load(s->table, &i);
}

static enum err load_value(struct restore *s, struct cursor *in)
{
    struct value v = {0};

    command_code_value(codec_reader(in), &v);
    v.revision = s->revision;
    return registry_load_value(s->table, &v);
}

static enum err load_singleton(struct restore *s, const struct registry *r, struct cursor *in)
{
    struct singleton_item item = {0};

    if (!registry_has(r, FEATURE_SINGLETONS)) {
        return ERR_MALFORMED;
    }
    command_code_singleton(codec_reader(in), &item);
    for (unsigned i = 0; i < item.head.count; i++) {
        if (command_holder_needs_reports(&item.holders[i]) && !registry_has(r, FEATURE_REPORTS)) {
            return ERR_MALFORMED;
        }
    }
    registry_recording_end_restored(r, &item, s->revision);
    return singletons_load(&s->table->singletons, &item, s->revision);
}

static enum err load_authority(struct restore *s, struct cursor *in)
{
    struct authority_terms t = {0};

    authority_code(codec_reader(in), &t);
    return registry_control_load_authority(s->table, &t);
}

static enum err load_runtime(struct restore *s, struct cursor *in)
{
    struct runtime item = {0};

    runtimes_code(codec_reader(in), &item);
    if (item.id >= s->revision) {
        return ERR_MALFORMED;
    }
    return registry_control_load_runtime(s->table, &item);
}

static enum err load_item(struct restore *s, const struct registry *r, unsigned kind,
                          struct cursor *in)
{
    switch (kind) {
    case SNAPSHOT_ENTRIES:
        return load_entry(s, in);
    case SNAPSHOT_NODES:
        return load_node(s, in);
    case SNAPSHOT_VALUES:
        return load_value(s, in);
    case SNAPSHOT_SINGLETONS:
        return load_singleton(s, r, in);
    case SNAPSHOT_PAUSES:
        if (!registry_has(r, FEATURE_STEERING)) {
            return ERR_MALFORMED;
        }
        return pauses_read(&s->table->pauses, in);
    case SNAPSHOT_AUTHORITY:
        return load_authority(s, in);
    default:
        return load_runtime(s, in);
    }
}

static enum err apply_part(struct restore *s, const struct registry *r, const struct command *c)
{
    const uint64_t bytes_max = registry_add_reserve(r, REGISTRY_ENTRIES_BYTES_MAX);
    const struct command_restore *part = &c->restore;
    struct cursor in;
    enum err err = ERR_OK;

    if (part->number < s->next) {
        return ERR_OK; /* this part is already loaded */
    }
    /* Checks the limit for all names, with a margin, because the last batch before the backup may
     * have exceeded it. */
    if (registry_entries_bytes(s->table) >= bytes_max + COMMAND_ENCODED_MAX) {
        return ERR_REGISTRY_FULL;
    }
    cursor_init(&in, part->items, part->items_len);
    while (err == ERR_OK && cursor_left(&in) > 0) {
        err = load_item(s, r, part->kind, &in);
    }
    if (err != ERR_OK || part->number > s->next) {
        restore_drop(s); /* a backup that was checked cannot cause this */
        return ERR_RESTORE_ENDED;
    }
    s->next++;
    return ERR_OK;
}

/* --- Commit --------------------------------------------------------------------- */

static enum err judge_commit(const struct restore *s, const struct registry *r,
                             const struct command *c)
{
    if (is_prevented(r, c) && registry_has(r, FEATURE_KEYED_RESTORES)) {
        return ERR_NOT_EMPTY;
    }
    if (s->table == NULL || s->id != c->restore.id || s->next != c->restore.number ||
        s->table->count != s->names || r->revision >= s->revision) {
        return ERR_RESTORE_ENDED;
    }
    if (is_prevented(r, c)) {
        return ERR_NOT_EMPTY;
    }
    if (s->table->pauses.count + r->pauses.count > PAUSES_RESTORED_MAX) {
        return ERR_TOO_MANY_LOCKS;
    }
    return ERR_OK;
}

/* Completes the table, which replaces `old`. */
static struct registry *finish_table(struct restore *s, struct registry *old)
{
    struct registry *r = s->table;
    uint64_t made = MAX(s->claims_made, old->claims.made);
    enum err err;

    err = claims_load_end(&r->claims, made);
    CHECK(err == ERR_OK);
    err = registry_load_end(r, s->revision, old->log_time_ms);
    CHECK(err == ERR_OK);
    registry_succeed(r, old);
    r->origin = old->origin;
    vault_copy(&r->vault, &old->vault);
    vault_note_restore(&r->vault);
    /* This must run before registry_keep(), which ends the claims on registered names. */
    registry_nodes_end_runs(r, old);
    if (registry_has(old, FEATURE_KEYED_RESTORES)) {
        registry_keep(r, old);
        registry_nodes_end_claims(r);
    }
    r->marks = old->marks;
    registry_control_keep(r, old);
    nodes_load_end(&r->nodes); /* sorts again, because more nodes may be down now */
    registry_steering_note_restore(r);
    registry_locks_note_restore(r, old);
    s->table = NULL;
    return r;
}

/* Whether a refusal is stored under the commit's idempotency key. If not, the commit can be
 * retried. */
static bool is_final(const struct registry *r, const struct command *c, enum err refusal)
{
    return registry_has(r, FEATURE_KEYED_RESTORES) &&
           (refusal != ERR_RESTORE_ENDED || c->restore.id != 0);
}

static bool apply_commit(struct restore *s, struct registry **registry, const struct command *c,
                         struct verdict *v)
{
    struct registry *old = *registry;
    const struct keys_use use = {c, command_fingerprint(c), old->log_time_ms};
    struct registry *made;

    if (registry_key_decides(old, &use, v)) {
        return false;
    }
    v->err = judge_commit(s, old, c);
    if (v->err != ERR_OK) {
        if (is_final(old, c, v->err)) {
            keys_add(&old->keys, &use, v, old->revision);
        }
        return false;
    }
    made = finish_table(s, old);
    registry_set_history(old, NULL);
    free_later(s, old);
    v->changed = true;
    v->revision = made->revision;
    keys_add(&made->keys, &use, v, made->revision);
    *registry = made;
    return true;
}

/* --- Any command of a restore ----------------------------------------------------- */

bool restore_apply(struct restore *s, struct registry **registry, const struct command *c,
                   uint64_t now_ms, struct verdict *ret_verdict)
{
    struct registry *r = *registry;
    bool is_open = s->table != NULL && s->id == c->restore.id;
    struct verdict v = {.revision = r->revision};
    bool replaced = false;

    DCHECK(command_check(c) == ERR_OK);
    registry_begin(r, c, now_ms);
    if (c->op == COMMAND_RESTORE_COMMIT) {
        replaced = apply_commit(s, registry, c, &v);
    } else if (c->op == COMMAND_RESTORE_BEGIN) {
        v.err = apply_begin(s, r, c);
    } else if (!is_open) {
        v.err = ERR_RESTORE_ENDED;
    } else if (c->op == COMMAND_RESTORE_PART) {
        v.err = apply_part(s, r, c);
    } else {
        s->drivers--;
        if (s->drivers == 0 || !registry_has(r, FEATURE_KEYED_RESTORES)) {
            restore_drop(s);
        }
    }
    if (v.err == ERR_OK) {
        s->end_ms = r->log_time_ms + RESTORE_IDLE_MS;
    }
    *ret_verdict = v;
    return replaced;
}
