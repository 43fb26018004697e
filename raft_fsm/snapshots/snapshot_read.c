/*
 * Reads a snapshot; snapshot.c has the format.
 *
 * The reader trusts nothing. Checksums detect damage; the counts and the digest detect what
 * checksums cannot: sections that are missing or swapped.
 */
#include "raft_fsm/snapshots/snapshot_internal.h"

#include <stdio.h>
#include <string.h>

#include "base/crc32c.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/invariants.h"
#include "raft_fsm/registry/registry_control.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/snapshots/snapshot.h"

enum err snapshot_read_head(struct cursor *in, struct snapshot_head *ret_head)
{
    const uint8_t *start = in->at;
    const uint8_t *found = cursor_bytes(in, SNAPSHOT_MAGIC_BYTES);
    uint32_t version = cursor_u32(in);
    uint32_t zeros = cursor_u32(in);
    struct snapshot_head h;
    uint32_t crc;

    if (in->bad || memcmp(found, SNAPSHOT_MAGIC, SNAPSHOT_MAGIC_BYTES) != 0) {
        return ERR_MALFORMED;
    }
    if (version != SNAPSHOT_VERSION) {
        return ERR_VERSION;
    }
    h.revision = cursor_u64(in);
    h.log_time_ms = cursor_u64(in);
    h.count = cursor_u64(in);
    h.digest = cursor_u64(in);
    zeros |= cursor_u32(in);
    crc = cursor_u32(in);
    if (in->bad || zeros != 0 || crc != crc32c(0, start, SNAPSHOT_HEAD_CRC_AT)) {
        return ERR_MALFORMED;
    }
    *ret_head = h;
    return ERR_OK;
}

static enum err read_entry(struct cursor *in, struct registry *r)
{
    struct entry e = {0};

    command_code_entry(codec_reader(in), &e);
    if (in->bad) {
        return ERR_MALFORMED;
    }
    return registry_load_entry(r, &e);
}

static enum err read_key(struct cursor *in, struct registry *r, uint64_t log_time_ms)
{
    struct keys_entry e = {0};

    snapshot_code_key(codec_reader(in), &e);
    if (in->bad) {
        return ERR_MALFORMED;
    }
    return keys_load(&r->keys, &e, log_time_ms);
}

static enum err read_claims_made(struct cursor *in, struct snapshot_reader *r)
{
    uint64_t made = cursor_u64(in);

    if (in->bad || made == 0 || r->claims_made != 0) {
        return ERR_MALFORMED;
    }
    r->claims_made = made;
    return ERR_OK;
}

static enum err read_claim(struct cursor *in, struct registry *r)
{
    struct claim_info i = {0};

    snapshot_code_claim(codec_reader(in), &i);
    if (in->bad) {
        return ERR_MALFORMED;
    }
    return claims_load(&r->claims, &i);
}

static enum err read_claim_turn(struct cursor *in, struct registry *r)
{
    struct claim_turn t = {0};

    snapshot_code_claim_turn(codec_reader(in), &t);
    if (in->bad) {
        return ERR_MALFORMED;
    }
    return claims_load_turn(&r->claims, &t);
}

static enum err read_node(struct cursor *in, struct registry *r)
{
    struct node_info i = {0};

    command_code_node_info(codec_reader(in), &i);
    if (in->bad) {
        return ERR_MALFORMED;
    }
    return registry_nodes_load(r, &i);
}

static enum err read_locks_version(struct cursor *in, struct registry *r)
{
    const uint64_t version = cursor_u64(in);

    if (in->bad) {
        return ERR_MALFORMED;
    }
    return locks_load_version(r->locks, version);
}

static enum err read_lock_session(struct cursor *in, struct registry *r)
{
    struct lock_session_terms t = {0};

    snapshot_code_lock_session(codec_reader(in), &t);
    if (in->bad) {
        return ERR_MALFORMED;
    }
    return locks_load_session(r->locks, &t);
}

static enum err read_lock(struct cursor *in, struct registry *r)
{
    struct lock_terms t = {0};

    snapshot_code_lock(codec_reader(in), &t);
    if (in->bad) {
        return ERR_MALFORMED;
    }
    return locks_load(r->locks, &t);
}

static enum err read_origin(struct cursor *in, struct registry *r)
{
    if (r->origin.level != FEATURE_LEVEL_RELEASED) {
        return ERR_MALFORMED;
    }
    return origin_read(in, &r->origin);
}

static enum err read_marks(struct cursor *in, struct registry *r, uint64_t revision)
{
    if (marks_any(&r->marks)) {
        return ERR_MALFORMED;
    }
    return marks_read(in, revision, &r->marks);
}

static enum err read_value(struct cursor *in, struct registry *r)
{
    struct value v = {0};

    command_code_value(codec_reader(in), &v);
    if (in->bad) {
        return ERR_MALFORMED;
    }
    return registry_load_value(r, &v);
}

static enum err read_singleton(struct cursor *in, struct registry *r, uint64_t revision)
{
    struct singleton_item item = {0};

    command_code_singleton(codec_reader(in), &item);
    if (in->bad) {
        return ERR_MALFORMED;
    }
    return singletons_load(&r->singletons, &item, revision);
}

static enum err read_authority(struct cursor *in, struct registry *r)
{
    struct authority_terms t = {0};

    authority_code(codec_reader(in), &t);
    if (in->bad) {
        return ERR_MALFORMED;
    }
    return registry_control_load_authority(r, &t);
}

static enum err read_runtime(struct cursor *in, struct registry *r)
{
    struct runtime item = {0};

    runtimes_code(codec_reader(in), &item);
    if (in->bad) {
        return ERR_MALFORMED;
    }
    return registry_control_load_runtime(r, &item);
}

static enum err read_module(struct cursor *in, struct registry *r)
{
    struct module item = {0};

    modules_code(codec_reader(in), &item);
    if (in->bad) {
        return ERR_MALFORMED;
    }
    return registry_control_load_module(r, &item);
}

static enum err read_item(struct snapshot_reader *r, struct cursor *in)
{
    switch (r->kind) {
    case SNAPSHOT_ENTRIES:
        return read_entry(in, r->registry);
    case SNAPSHOT_KEYS:
        return read_key(in, r->registry, r->head.log_time_ms);
    case SNAPSHOT_CLAIMS_MADE:
        return read_claims_made(in, r);
    case SNAPSHOT_CLAIMS:
        return read_claim(in, r->registry);
    case SNAPSHOT_CLAIM_TURNS:
        return read_claim_turn(in, r->registry);
    case SNAPSHOT_NODES:
        return read_node(in, r->registry);
    case SNAPSHOT_LOCKS_VERSION:
        return read_locks_version(in, r->registry);
    case SNAPSHOT_LOCK_SESSIONS:
        return read_lock_session(in, r->registry);
    case SNAPSHOT_LOCKS:
        return read_lock(in, r->registry);
    case SNAPSHOT_ORIGIN:
        return read_origin(in, r->registry);
    case SNAPSHOT_MARKS:
        return read_marks(in, r->registry, r->head.revision);
    case SNAPSHOT_VALUES:
        return read_value(in, r->registry);
    case SNAPSHOT_HOSTS:
        return hosts_read(&r->registry->hosts, in, r->head.log_time_ms);
    case SNAPSHOT_SINGLETONS:
        return read_singleton(in, r->registry, r->head.revision);
    case SNAPSHOT_PAUSES:
        return pauses_read(&r->registry->pauses, in);
    case SNAPSHOT_DRAINS:
        return drains_read(&r->registry->drains, in, r->head.revision);
    case SNAPSHOT_WRITERS:
        return writers_read(r->registry->writers, in, r->head.log_time_ms);
    case SNAPSHOT_AUTHORITY:
        return read_authority(in, r->registry);
    case SNAPSHOT_RUNTIMES:
        return read_runtime(in, r->registry);
    case SNAPSHOT_MODULES:
        return read_module(in, r->registry);
    case SNAPSHOT_VAULT:
        return vault_read(in, &r->registry->vault);
    default:
        return ERR_MALFORMED;
    }
}

/* Whether a section of `kind` may follow one of kind `last`. */
static bool may_follow(uint32_t last, uint32_t kind)
{
    return kind == SNAPSHOT_END || kind > last || (kind == last && kind < SNAPSHOT_AUTHORITY);
}

enum err snapshot_read_section(struct snapshot_reader *r, struct cursor *in)
{
    const uint8_t *start = in->at;
    uint32_t kind = cursor_u32(in);
    uint32_t count = cursor_u32(in);
    uint32_t bytes = cursor_u32(in);
    uint32_t crc = cursor_u32(in);
    const uint8_t *payload = cursor_bytes(in, bytes);
    struct cursor items;
    enum err err;

    if (in->bad || bytes > SNAPSHOT_PIECE_MAX - SNAPSHOT_SECTION_HEAD_BYTES ||
        crc != snapshot_section_crc(start, SNAPSHOT_SECTION_HEAD_BYTES + (size_t)bytes)) {
        return ERR_MALFORMED;
    }
    if ((kind == SNAPSHOT_END) != (count == 0) || !may_follow(r->kind, kind)) {
        return ERR_MALFORMED;
    }
    r->kind = kind;
    cursor_init(&items, payload, bytes);
    for (uint32_t i = 0; i < count; i++) {
        err = read_item(r, &items);
        if (err != ERR_OK) {
            return err;
        }
    }
    if (cursor_left(&items) != 0) {
        return ERR_MALFORMED;
    }
    return ERR_OK;
}

/* A debug build checks the whole state. A snapshot is input, so this is no assertion. */
static enum err check_invariants(const struct registry *r)
{
#ifdef CALLSIGN_DEBUG
    const char *broken = invariants_find_broken(r);

    if (broken != NULL) {
        fprintf(stderr, "callsign: a snapshot breaks an invariant: %s\n", broken);
        return ERR_MALFORMED;
    }
#else
    (void)r;
#endif
    return ERR_OK;
}

static enum err read_all(struct cursor *in, struct registry *r)
{
    struct snapshot_reader reader = {.registry = r};
    const struct snapshot_head *head = &reader.head;
    enum err err = snapshot_read_head(in, &reader.head);

    while (err == ERR_OK && reader.kind != SNAPSHOT_END) {
        err = snapshot_read_section(&reader, in);
    }
    if (err == ERR_OK && (cursor_left(in) != 0 || registry_count(r) != head->count)) {
        err = ERR_MALFORMED;
    }
    if (err == ERR_OK) {
        err = claims_load_end(&r->claims, reader.claims_made);
    }
    if (err == ERR_OK) {
        err = locks_load_end(r->locks);
    }
    if (err == ERR_OK && !registry_locks_are_loadable(r)) {
        err = ERR_MALFORMED;
    }
    if (err == ERR_OK) {
        err = registry_load_end(r, head->revision, head->log_time_ms);
    }
    if (err == ERR_OK && registry_digest(r) != head->digest) {
        err = ERR_MALFORMED;
    }
    if (err == ERR_OK) {
        registry_recording_find_unrecorded(r);
        nodes_note_all_names_changed(&r->nodes, head->revision);
        err = check_invariants(r);
    }
    return err;
}

enum err snapshot_read(const void *bytes, size_t n, const uint8_t hash_key[16],
                       struct registry **ret_registry)
{
    struct registry *r = registry_new(hash_key);
    struct cursor in;
    enum err err;

    r->loads_in_bulk = true;
    cursor_init(&in, bytes, n);
    err = read_all(&in, r);
    if (err != ERR_OK) {
        registry_free(r);
        return err;
    }
    *ret_registry = r;
    return ERR_OK;
}
