/*
 * All numbers little-endian.
 *
 *   head, 56 bytes
 *    0  magic "CSREGSNP"
 *    8  u32 version = 2, u32 zero
 *   16  u64 revision
 *   24  u64 log time in ms
 *   32  u64 number of entries
 *   40  u64 digest of the registry
 *   48  u32 zero
 *   52  u32 CRC32C of the 52 bytes before
 *
 *   sections of at most 1 MiB each with their head, in rising order of their kind (enum
 *   snapshot_kind); a kind may have several. The end comes last, whatever its number.
 *    0  u32 kind
 *    4  u32 number of items, not 0
 *    8  u32 bytes of the items
 *   12  u32 CRC32C of the 12 bytes before and of the items
 *   16  the items (snapshot_items.c)
 *
 *   ENTRIES      rising by (env_id, name)
 *   END          no items and no bytes; nothing follows
 *   KEYS         idempotency keys, the oldest first
 *   CLAIMS_MADE  u64: the highest number of a claim, not 0
 *   CLAIMS       rising by (env_id, name, id)
 *   CLAIM_TURNS  rising by (env_id, name): which claim holds a name whose lowest claim does not
 *                simply hold; none below FEATURE_CLAIM_OFFERS
 *   NODES        leases of nodes, rising by node_id
 *   LOCKS_VERSION  u64: the version of the table of locks, not 0
 *   LOCK_SESSIONS  rising by node_id; of each node the live one, then the others by number
 *   LOCKS        tickets, rising by (env_id, name, number). Backups have none of these three, and
 *                no entries of locks
 *   ORIGIN       the cluster itself, only above level 1: one item (origin.c)
 *   MARKS        only if there is a mark: u64 mark of the revision, u64 the revision after which
 *                it begins, then the same of the next mark, or zeros
 *   VALUES       rising by (env_id, key)
 *   HOSTS        rising by name (hosts.c). Backups have none
 *   SINGLETONS   their records, rising by (env_id, name) (command_singleton.c)
 *   PAUSES       rising by (env_id, name) (command_singleton.c)
 *   DRAINS       (drains.c). Backups have none
 *   WRITERS      their floors, the oldest first (writers.c). Backups have none
 *   AUTHORITY    the secrets by which lunatic nodes are recognised, one item (authority.c)
 *   RUNTIMES     lunatic nodes, rising by id (runtimes.c)
 *   MODULES      their modules, rising by id (modules.c)
 *   VAULT        only if it was ever changed: one item (vault.c). Backups have none, or a part
 *
 * The last four are empty below FEATURE_CONTROL, and have at most one section each.
 *
 * This file writes; snapshot_read.c reads.
 */
#include "raft_fsm/snapshots/snapshot_internal.h"

#include <string.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry_control.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/snapshots/snapshot.h"

enum {
    SECTION_HEAD_BYTES = SNAPSHOT_SECTION_HEAD_BYTES,
    NODE_BYTES_MAX =
        26 + COMMAND_AUTHOR_MAX + 4 + 1 + COMMAND_ADDRESS_MAX + 2 + COMMAND_ATTRIBUTES_MAX,
};

_Static_assert(SNAPSHOT_PIECE_MAX - SECTION_HEAD_BYTES >= RUNTIMES_MAX * RUNTIME_BYTES &&
                   SNAPSHOT_PIECE_MAX - SECTION_HEAD_BYTES >= MODULES_MAX * MODULE_BYTES &&
                   SNAPSHOT_PIECE_MAX - SECTION_HEAD_BYTES >= sizeof(uint64_t) + VAULT_BYTES_MAX,
               "lunatic nodes, modules and the vault each fit one section");

struct snapshot_writer {
    struct buf section; /* the open section with its head */
    uint32_t kind;      /* 0: no section is open */
    uint32_t count;     /* items in the section */
    snapshot_sink_cb sink;
    void *data;
    enum err err;
    const struct locks_view *omitted; /* the entries of these locks are left out; or NULL */
};

static void begin_section(struct snapshot_writer *w, uint32_t kind)
{
    buf_reset(&w->section);
    buf_put_u32(&w->section, kind);
    buf_put_u32(&w->section, 0);
    buf_put_u32(&w->section, 0);
    buf_put_u32(&w->section, 0);
    w->kind = kind;
    w->count = 0;
}

uint32_t snapshot_section_crc(const uint8_t *section, size_t n)
{
    return crc32c(crc32c(0, section, SNAPSHOT_SECTION_CRC_AT), section + SECTION_HEAD_BYTES,
                  n - SECTION_HEAD_BYTES);
}

static void end_section(struct snapshot_writer *w)
{
    struct buf *s = &w->section;

    CHECK(!s->overflow);
    buf_patch_u32(s, SNAPSHOT_SECTION_COUNT_AT, w->count);
    buf_patch_u32(s, SNAPSHOT_SECTION_LENGTH_AT, (uint32_t)(s->len - SECTION_HEAD_BYTES));
    buf_patch_u32(s, SNAPSHOT_SECTION_CRC_AT, snapshot_section_crc(s->data, s->len));
    w->err = w->sink(w->data, s->data, s->len);
    w->kind = 0;
}

/* Makes sure that a section of that kind is open and has room for n bytes, and counts the item,
 * which the caller then writes. Returns false if an error has ended the writing. */
static bool begin_item(struct snapshot_writer *w, uint32_t kind, size_t n)
{
    if (w->kind != 0 && (w->kind != kind || w->section.len + n > SNAPSHOT_PIECE_MAX)) {
        end_section(w);
    }
    if (w->err != ERR_OK) {
        return false;
    }
    if (w->kind == 0) {
        begin_section(w, kind);
    }
    w->count++;
    return true;
}

static void write_head(struct snapshot_writer *w, const struct snapshot_head *head)
{
    struct buf *s = &w->section;

    buf_put(s, SNAPSHOT_MAGIC, SNAPSHOT_MAGIC_BYTES);
    buf_put_u32(s, SNAPSHOT_VERSION);
    buf_put_u32(s, 0);
    buf_put_u64(s, head->revision);
    buf_put_u64(s, head->log_time_ms);
    buf_put_u64(s, head->count);
    buf_put_u64(s, head->digest);
    buf_put_u32(s, 0);
    buf_put_u32(s, crc32c(0, s->data, s->len));
    CHECK(s->len == SNAPSHOT_HEAD_BYTES);
    w->err = w->sink(w->data, s->data, s->len);
}

static bool on_entry(void *data, const struct entry *e)
{
    struct snapshot_writer *w = data;
    const struct record_key name = {e->env_id, e->name, e->name_len};
    struct entry item = *e;
    bool can_write;

    if (w->omitted != NULL && locks_view_holds(w->omitted, &name, e->owner.revision)) {
        return true;
    }
    can_write = begin_item(w, SNAPSHOT_ENTRIES, SNAPSHOT_ENTRY_HEAD_BYTES + e->name_len);
    if (can_write) {
        command_code_entry(codec_writer(&w->section), &item);
    }
    return can_write;
}

static bool on_key(void *data, const struct keys_entry *e)
{
    struct snapshot_writer *w = data;
    struct keys_entry item = *e;
    bool can_write =
        begin_item(w, SNAPSHOT_KEYS, SNAPSHOT_KEY_HEAD_BYTES + e->key_len + e->verdict_len);

    if (can_write) {
        snapshot_code_key(codec_writer(&w->section), &item);
    }
    return can_write;
}

static bool on_claim(void *data, const struct claim_info *i)
{
    struct snapshot_writer *w = data;
    struct claim_info item = *i;
    bool can_write = begin_item(w, SNAPSHOT_CLAIMS, SNAPSHOT_CLAIM_HEAD_BYTES + i->name_len);

    if (can_write) {
        snapshot_code_claim(codec_writer(&w->section), &item);
    }
    return can_write;
}

static bool on_claim_turn(void *data, const struct claim_turn *t)
{
    struct snapshot_writer *w = data;
    struct claim_turn item = *t;
    bool can_write =
        begin_item(w, SNAPSHOT_CLAIM_TURNS, SNAPSHOT_CLAIM_TURN_HEAD_BYTES + t->name_len);

    if (can_write) {
        snapshot_code_claim_turn(codec_writer(&w->section), &item);
    }
    return can_write;
}

static void write_claims(struct snapshot_writer *w, const struct claims_view *v)
{
    if (v->made > 0 && begin_item(w, SNAPSHOT_CLAIMS_MADE, sizeof v->made)) {
        buf_put_u64(&w->section, v->made);
        claims_walk(v, on_claim, w);
        claims_walk_turns(v, on_claim_turn, w);
    }
}

static bool on_node(void *data, const struct node_info *i)
{
    struct snapshot_writer *w = data;
    struct node_info item = *i;
    bool can_write = begin_item(w, SNAPSHOT_NODES, NODE_BYTES_MAX);

    if (can_write) {
        command_code_node_info(codec_writer(&w->section), &item);
    }
    return can_write;
}

static bool on_lock(void *data, const struct lock_terms *t)
{
    struct snapshot_writer *w = data;
    struct lock_terms item = *t;
    bool can_write = begin_item(w, SNAPSHOT_LOCKS, SNAPSHOT_LOCK_HEAD_BYTES + t->name.name_len);

    if (can_write) {
        snapshot_code_lock(codec_writer(&w->section), &item);
    }
    return can_write;
}

static void write_locks(struct snapshot_writer *w, const struct locks_view *v)
{
    if (v->version == 0 || !begin_item(w, SNAPSHOT_LOCKS_VERSION, sizeof v->version)) {
        return;
    }
    buf_put_u64(&w->section, v->version);
    for (unsigned i = 0; i < v->sessions_count; i++) {
        struct lock_session_terms item = v->sessions[i];

        if (!begin_item(w, SNAPSHOT_LOCK_SESSIONS, SNAPSHOT_LOCK_SESSION_BYTES)) {
            return;
        }
        snapshot_code_lock_session(codec_writer(&w->section), &item);
    }
    locks_view_walk(v, on_lock, w);
}

static void write_origin(struct snapshot_writer *w, const struct origin *o)
{
    if (o->level > FEATURE_LEVEL_RELEASED && begin_item(w, SNAPSHOT_ORIGIN, ORIGIN_BYTES)) {
        origin_write(o, &w->section);
    }
}

static void write_marks(struct snapshot_writer *w, const struct marks_kept *k)
{
    if (marks_kept_any(k) && begin_item(w, SNAPSHOT_MARKS, MARKS_BYTES)) {
        marks_write(k, &w->section);
    }
}

static bool on_value(void *data, const struct record *r)
{
    struct snapshot_writer *w = data;
    struct value item = values_of_record(r);
    bool can_write =
        begin_item(w, SNAPSHOT_VALUES, SNAPSHOT_VALUE_HEAD_BYTES + item.key_len + item.size);

    if (can_write) {
        command_code_value(codec_writer(&w->section), &item);
    }
    return can_write;
}

static void write_hosts(struct snapshot_writer *w, const struct hosts *t)
{
    for (unsigned i = 0; i < t->count && begin_item(w, SNAPSHOT_HOSTS, HOSTS_ITEM_BYTES_MAX); i++) {
        hosts_write(&t->at[i], &w->section);
    }
}

static bool on_singleton(void *data, const struct record *r)
{
    struct snapshot_writer *w = data;
    struct singleton_item item;
    bool can_write = begin_item(w, SNAPSHOT_SINGLETONS, SINGLETON_BYTES_MAX);

    if (can_write) {
        singletons_unpack(singletons_of_record(r), &item);
        command_code_singleton(codec_writer(&w->section), &item);
    }
    return can_write;
}

static bool on_pause(void *data, const struct record *r)
{
    struct snapshot_writer *w = data;
    struct singleton_pause p = *pauses_of_record(r);
    bool can_write = begin_item(w, SNAPSHOT_PAUSES, SINGLETON_PAUSE_BYTES_MAX);

    if (can_write) {
        command_code_pause(codec_writer(&w->section), &p);
    }
    return can_write;
}

static void write_drains(struct snapshot_writer *w, const struct drains *t)
{
    for (unsigned i = 0; i < t->count && begin_item(w, SNAPSHOT_DRAINS, DRAIN_BYTES_MAX); i++) {
        drains_write(&t->at[i], &w->section);
    }
}

static void write_writers(struct snapshot_writer *w, const struct writers_view *v)
{
    for (size_t i = 0; i < v->count && begin_item(w, SNAPSHOT_WRITERS, WRITERS_ROW_BYTES); i++) {
        writers_write(&v->rows[i], &w->section);
    }
}

static void write_secrets(struct snapshot_writer *w, const struct control_view *k)
{
    if (k->authority.kind != AUTHORITY_NONE &&
        begin_item(w, SNAPSHOT_AUTHORITY, AUTHORITY_BYTES_MAX)) {
        struct authority_terms item = authority_terms_of(&k->authority);

        authority_code(codec_writer(&w->section), &item);
    }
    for (unsigned i = 0; i < k->runtimes_count && begin_item(w, SNAPSHOT_RUNTIMES, RUNTIME_BYTES);
         i++) {
        struct runtime item = k->runtimes[i];

        runtimes_code(codec_writer(&w->section), &item);
    }
}

static void write_modules(struct snapshot_writer *w, const struct control_view *k)
{
    for (unsigned i = 0; i < k->modules_count && begin_item(w, SNAPSHOT_MODULES, MODULE_BYTES);
         i++) {
        struct module item = k->modules[i];

        modules_code(codec_writer(&w->section), &item);
    }
}

static void write_vault(struct snapshot_writer *w, const struct vault *vault)
{
    if (vault->version != 0 && begin_item(w, SNAPSHOT_VAULT, vault->len)) {
        vault_write(vault, &w->section);
    }
}

/* Selects the parts of a view that are written. */
struct selection {
    bool with_secrets;
    bool with_locks;           /* and hosts, drains and writers */
    const struct vault *vault; /* written instead of the vault of the view */
};

struct lock_omission {
    const struct locks_view *locks;
    struct snapshot_head *head;
};

static bool on_omitted(void *data, const struct entry *e)
{
    const struct lock_omission *o = data;
    const struct record_key name = {e->env_id, e->name, e->name_len};

    if (locks_view_holds(o->locks, &name, e->owner.revision)) {
        o->head->count--;
        o->head->digest -= registry_mix_entry(e);
    }
    return true;
}

static struct snapshot_head make_head(const struct registry_view *v, const struct selection *s)
{
    struct snapshot_head head = {.revision = registry_view_revision(v),
                                 .log_time_ms = registry_view_log_time_ms(v),
                                 .count = registry_view_count(v),
                                 .digest = registry_view_digest(v)};
    struct lock_omission omission = {&v->locks, &head};

    head.digest += s->vault->digest - v->vault.digest;
    if (!s->with_secrets) {
        head.digest -= v->control.secret_digest;
    }
    if (!s->with_locks) {
        head.digest -= v->locks.digest + v->hosts.digest + v->drains.digest + v->writers.digest;
    }
    if (!s->with_locks && v->locks.sessions_count > 0) {
        registry_view_walk(v, on_omitted, &omission);
    }
    return head;
}

static enum err write_view(const struct registry_view *v, const struct selection *s,
                           snapshot_sink_cb sink, void *data)
{
    const struct snapshot_head head = make_head(v, s);
    struct snapshot_writer w = {.sink = sink, .data = data};

    if (head.count != registry_view_count(v)) {
        w.omitted = &v->locks;
    }
    buf_init(&w.section, SNAPSHOT_PIECE_MAX);
    write_head(&w, &head);
    if (w.err == ERR_OK) {
        registry_view_walk(v, on_entry, &w);
    }
    if (w.err == ERR_OK) {
        registry_view_walk_keys(v, on_key, &w);
    }
    if (w.err == ERR_OK) {
        write_claims(&w, &v->claims);
    }
    if (w.err == ERR_OK) {
        registry_nodes_view_walk(v, on_node, &w);
    }
    if (w.err == ERR_OK && s->with_locks) {
        write_locks(&w, &v->locks);
    }
    if (w.err == ERR_OK) {
        write_origin(&w, &v->origin);
    }
    if (w.err == ERR_OK) {
        write_marks(&w, &v->marks);
    }
    if (w.err == ERR_OK) {
        registry_tree_walk(v->values_root, NULL, on_value, &w);
    }
    if (w.err == ERR_OK && s->with_locks) {
        write_hosts(&w, &v->hosts);
    }
    if (w.err == ERR_OK) {
        registry_tree_walk(v->singletons_root, NULL, on_singleton, &w);
    }
    if (w.err == ERR_OK) {
        registry_tree_walk(v->pauses_root, NULL, on_pause, &w);
    }
    if (w.err == ERR_OK && s->with_locks) {
        write_drains(&w, &v->drains);
        write_writers(&w, &v->writers);
    }
    if (w.err == ERR_OK && s->with_secrets) {
        write_secrets(&w, &v->control);
    }
    if (w.err == ERR_OK) {
        write_modules(&w, &v->control);
    }
    if (w.err == ERR_OK) {
        write_vault(&w, s->vault);
    }
    if (w.err == ERR_OK && w.kind != 0) {
        end_section(&w);
    }
    if (w.err == ERR_OK) {
        begin_section(&w, SNAPSHOT_END);
        end_section(&w);
    }
    buf_fini(&w.section);
    return w.err;
}

enum err snapshot_write(const struct registry_view *v, snapshot_sink_cb sink, void *data)
{
    const struct selection all = {.with_secrets = true, .with_locks = true, .vault = &v->vault};

    return write_view(v, &all, sink, data);
}

enum err snapshot_write_backup(const struct registry_view *v, unsigned with, snapshot_sink_cb sink,
                               void *data)
{
    struct vault vault = {.version = 0};
    const struct selection some = {.with_secrets = (with & SNAPSHOT_WITH_AUTHORITY) != 0,
                                   .vault = &vault};
    enum err err;

    if ((with & SNAPSHOT_WITH_CREDENTIALS) != 0) {
        vault_copy_credentials(&vault, &v->vault);
    }
    err = write_view(v, &some, sink, data);
    vault_fini(&vault);
    return err;
}
