/*
 * Each section is loaded into a registry of its own, which checks the items as in a whole snapshot.
 * Digests are sums, so the sum over the sections is the digest of the whole. The order from one
 * section to the next is checked here.
 */
#include "raft_fsm/snapshots/snapshot_scan.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/buf.h"
#include "base/mem.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/snapshots/snapshot.h"
#include "raft_fsm/snapshots/snapshot_internal.h"

/* This key affects only the places in hash tables that exist for one section, so it need not be
 * random. */
static const uint8_t hash_key[16] = "snapshot scan";

/* The last name or value so far. */
struct scan_end {
    struct record_key key; /* name_len 0: there was none */
    char name[COMMAND_NAME_MAX];
};

struct scan {
    const struct snapshot_scan *with;
    struct snapshot_reader reader;
    uint8_t *section; /* owned, SNAPSHOT_PIECE_MAX bytes */
    size_t len;
    uint64_t names;
    uint64_t values;
    uint64_t values_bytes;
    uint64_t singletons_bytes;
    uint64_t pauses;
    uint64_t digest;
    uint64_t bytes;
    struct scan_end names_end;
    struct scan_end values_end;
    struct scan_end singletons_end;
    struct scan_end pauses_end;
    bool has_node;
    uint64_t last_node;
    struct vault *vault; /* receives the vault of the snapshot; may be NULL */
};

static bool read_bytes(struct scan *s, void *bytes, size_t n)
{
    return s->with->read(s->with->data, bytes, n);
}

/* --- One section ---------------------------------------------------------------- */

/* Reads a section with its head into s->section. */
static enum err fetch_section(struct scan *s)
{
    struct cursor in;
    uint32_t n;

    if (!read_bytes(s, s->section, SNAPSHOT_SECTION_HEAD_BYTES)) {
        return ERR_MALFORMED;
    }
    cursor_init(&in, s->section + SNAPSHOT_SECTION_LENGTH_AT, sizeof n);
    n = cursor_u32(&in);
    if (n > SNAPSHOT_PIECE_MAX - SNAPSHOT_SECTION_HEAD_BYTES ||
        !read_bytes(s, s->section + SNAPSHOT_SECTION_HEAD_BYTES, n)) {
        return ERR_MALFORMED;
    }
    s->len = SNAPSHOT_SECTION_HEAD_BYTES + (size_t)n;
    return ERR_OK;
}

/* Whether the keys of the section come after `end`, which then moves to the last of them. */
static bool keys_follow(struct scan_end *end, const struct registry_tree *tree)
{
    const struct record *first = registry_tree_first(tree, NULL);
    const struct record *last = registry_tree_last(tree);

    if (first == NULL) {
        return true;
    }
    if (end->key.name_len > 0 && record_compare(&end->key, first) >= 0) {
        return false;
    }
    memcpy(end->name, last->name, last->name_len);
    end->key = (struct record_key){last->env_id, end->name, last->name_len};
    return true;
}

static bool nodes_follow(struct scan *s, const struct registry *r)
{
    const struct nodes *n = &r->nodes;

    if (n->leases_count == 0) {
        return true;
    }
    if (s->has_node && n->leases[0]->node_id <= s->last_node) {
        return false;
    }
    s->has_node = true;
    s->last_node = n->leases[n->leases_count - 1]->node_id;
    return true;
}

static bool singletons_follow(struct scan *s, const struct singletons *t)
{
    s->singletons_bytes += t->bytes;
    return s->singletons_bytes <= SINGLETONS_BYTES_MAX && keys_follow(&s->singletons_end, &t->tree);
}

static bool pauses_follow(struct scan *s, const struct pauses *t)
{
    s->pauses += t->count;
    return s->pauses <= PAUSES_RESTORED_MAX && keys_follow(&s->pauses_end, &t->tree);
}

static enum err check_section(struct scan *s)
{
    struct registry *r = registry_new(hash_key);
    struct cursor in;
    enum err err;

    s->reader.registry = r;
    cursor_init(&in, s->section, s->len);
    err = snapshot_read_section(&s->reader, &in);
    if (err == ERR_OK &&
        (r->loaded_max > s->reader.head.revision || r->claims.made > s->reader.claims_made ||
         !keys_follow(&s->names_end, &r->tree) || !keys_follow(&s->values_end, &r->values.tree) ||
         !nodes_follow(s, r) || !singletons_follow(s, &r->singletons) ||
         !pauses_follow(s, &r->pauses))) {
        err = ERR_MALFORMED;
    }
    /* A restore would bring back the entries of locks as plain ones, which no client releases. */
    if (r->locks->weight > 0) {
        err = ERR_MALFORMED;
    }
    s->names += r->count;
    s->values += r->values.count;
    s->values_bytes += r->values.bytes;
    s->digest += r->entries_digest + r->keys.digest + r->claims.digest + r->nodes.digest +
                 origin_digest(&r->origin) + marks_digest(&r->marks, s->reader.head.revision) +
                 control_digest(&r->control) + r->vault.digest + locks_digest(r->locks) +
                 r->values.digest + r->singletons.digest + r->pauses.digest + r->drains.digest +
                 r->hosts.digest + writers_digest(r->writers);
    if (s->vault != NULL && s->reader.kind == SNAPSHOT_VAULT) {
        vault_copy(s->vault, &r->vault);
    }
    registry_free(r);
    return err;
}

/* Passes the checked items to the visitor, in groups of up to COMMAND_RESTORE_ITEMS_MAX bytes. */
static enum err visit_section(struct scan *s)
{
    const uint8_t *run = s->section + SNAPSHOT_SECTION_HEAD_BYTES;
    const uint8_t *end = s->section + s->len;
    const unsigned kind = s->reader.kind;
    struct cursor in;

    cursor_init(&in, run, (size_t)(end - run));
    while (run < end) {
        const uint8_t *item = in.at;

        if (item < end) {
            command_skip_item(kind, &in);
        }
        if (item == end || in.at - run > COMMAND_RESTORE_ITEMS_MAX) {
            if (!s->with->visit(s->with->data, kind, run, (size_t)(item - run))) {
                return ERR_SYSTEM;
            }
            run = item;
        }
    }
    return ERR_OK;
}

/* --- The whole ------------------------------------------------------------------- */

static enum err scan_head(struct scan *s)
{
    uint8_t head[SNAPSHOT_HEAD_BYTES];
    struct cursor in;

    if (!read_bytes(s, head, sizeof head)) {
        return ERR_MALFORMED;
    }
    s->bytes = sizeof head;
    cursor_init(&in, head, sizeof head);
    return snapshot_read_head(&in, &s->reader.head);
}

static enum err scan_sections(struct scan *s)
{
    enum err err = ERR_OK;

    while (err == ERR_OK && s->reader.kind != SNAPSHOT_END) {
        err = fetch_section(s);
        if (err == ERR_OK) {
            err = check_section(s);
        }
        if (err == ERR_OK) {
            s->bytes += s->len;
            if (command_carries_items(s->reader.kind)) {
                err = visit_section(s);
            }
        }
    }
    return err;
}

/* Checks what concerns all sections: the counters, the digest, and that nothing is missing. */
static enum err check_whole(struct scan *s)
{
    const struct snapshot_head *head = &s->reader.head;
    struct registry *r = registry_new(hash_key);
    enum err err = claims_load_end(&r->claims, s->reader.claims_made);
    uint8_t more;

    if (err == ERR_OK) {
        err = registry_load_end(r, head->revision, head->log_time_ms);
    }
    if (err == ERR_OK && (s->names != head->count || read_bytes(s, &more, sizeof more) ||
                          s->digest + registry_digest(r) != head->digest)) {
        err = ERR_MALFORMED;
    }
    registry_free(r);
    return err;
}

static enum err scan_all(struct scan *s)
{
    enum err err = scan_head(s);

    s->section = mem_alloc(SNAPSHOT_PIECE_MAX);
    if (err == ERR_OK) {
        err = scan_sections(s);
    }
    if (err == ERR_OK) {
        err = check_whole(s);
    }
    free(s->section);
    return err;
}

enum err snapshot_scan(const struct snapshot_scan *with, struct snapshot_summary *ret_summary)
{
    struct scan s = {.with = with};
    const enum err err = scan_all(&s);

    *ret_summary = (struct snapshot_summary){.revision = s.reader.head.revision,
                                             .log_time_ms = s.reader.head.log_time_ms,
                                             .names = s.reader.head.count,
                                             .values = s.values,
                                             .digest = s.reader.head.digest,
                                             .claims_made = s.reader.claims_made,
                                             .bytes = s.bytes};
    return err;
}

enum err snapshot_scan_vault(const struct snapshot_scan *with, struct vault *ret_vault)
{
    struct vault vault = {.version = 0};
    struct scan s = {.with = with, .vault = &vault};
    const enum err err = scan_all(&s);

    if (err == ERR_OK) {
        vault_copy(ret_vault, &vault);
    }
    vault_fini(&vault);
    return err;
}
