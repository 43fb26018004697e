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
 *   ORIGIN       the cluster itself, only above level 1: one item (origin.c)
 *   MARKS        only if there is a mark: u64 mark of the revision, u64 the revision after which
 *                it begins, then the same of the next mark, or zeros
 *   AUTHORITY    the secrets by which lunatic nodes are recognised, one item (authority.c)
 *   RUNTIMES     lunatic nodes, rising by id (runtimes.c)
 *   MODULES      their modules, rising by id (modules.c)
 *   VAULT        only if it was ever changed: one item (vault.c). Backups have none, or a part
 *
 * The last four are empty below FEATURE_CONTROL, and have at most one section each.
 *
 * The reader trusts nothing. Checksums detect damage; the counts and the digest detect what
 * checksums cannot: sections that are missing or swapped.
 */
#include "snapshot_internal.h"

#include <string.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "command.h"
#include "registry_control.h"
#include "registry_internal.h"
#include "registry_nodes.h"
#include "snapshot.h"

enum {
    SNAPSHOT_VERSION = 2,
    MAGIC_BYTES = 8,
    SECTION_COUNT_AT = 4,
    SECTION_LENGTH_AT = 8,
    SECTION_CRC_AT = 12,
    SECTION_HEAD_BYTES = SNAPSHOT_SECTION_HEAD_BYTES,
    NODE_BYTES_MAX = 25 + 4 + 1 + COMMAND_ADDRESS_MAX + 2 + COMMAND_ATTRIBUTES_MAX,
};

_Static_assert(SNAPSHOT_PIECE_MAX - SECTION_HEAD_BYTES >= RUNTIMES_MAX * RUNTIME_BYTES &&
                   SNAPSHOT_PIECE_MAX - SECTION_HEAD_BYTES >= MODULES_MAX * MODULE_BYTES &&
                   SNAPSHOT_PIECE_MAX - SECTION_HEAD_BYTES >= sizeof(uint64_t) + VAULT_BYTES_MAX,
               "one section has room for all");

static const char magic[MAGIC_BYTES] = {'C', 'S', 'R', 'E', 'G', 'S', 'N', 'P'};

/* --- Writing ------------------------------------------------------------ */

struct snapshot_writer {
    struct buf section; /* the open section with its head */
    uint32_t kind;      /* 0: no section is open */
    uint32_t count;     /* items in the section */
    snapshot_sink_cb sink;
    void *data;
    enum err err;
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

static uint32_t section_crc(const uint8_t *section, size_t n)
{
    return crc32c(crc32c(0, section, SECTION_CRC_AT), section + SECTION_HEAD_BYTES,
                  n - SECTION_HEAD_BYTES);
}

static void end_section(struct snapshot_writer *w)
{
    struct buf *s = &w->section;

    CHECK(!s->overflow);
    buf_patch_u32(s, SECTION_COUNT_AT, w->count);
    buf_patch_u32(s, SECTION_LENGTH_AT, (uint32_t)(s->len - SECTION_HEAD_BYTES));
    buf_patch_u32(s, SECTION_CRC_AT, section_crc(s->data, s->len));
    w->err = w->sink(w->data, s->data, s->len);
    w->kind = 0;
}

/* Makes sure that a section of that kind is open and has room for n bytes, and counts the item,
 * which the caller then writes. False: an error has ended the writing. */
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

static void write_head(struct snapshot_writer *w, const struct registry_view *v, uint64_t digest)
{
    struct buf *s = &w->section;

    buf_put(s, magic, sizeof magic);
    buf_put_u32(s, SNAPSHOT_VERSION);
    buf_put_u32(s, 0);
    buf_put_u64(s, registry_view_revision(v));
    buf_put_u64(s, registry_view_log_time_ms(v));
    buf_put_u64(s, registry_view_count(v));
    buf_put_u64(s, digest);
    buf_put_u32(s, 0);
    buf_put_u32(s, crc32c(0, s->data, s->len));
    CHECK(s->len == SNAPSHOT_HEAD_BYTES);
    w->err = w->sink(w->data, s->data, s->len);
}

static bool on_entry(void *data, const struct entry *e)
{
    struct snapshot_writer *w = data;
    struct entry item = *e;
    bool goes_on = begin_item(w, SNAPSHOT_ENTRIES, SNAPSHOT_ENTRY_HEAD_BYTES + e->name_len);

    if (goes_on) {
        command_code_entry(codec_writer(&w->section), &item);
    }
    return goes_on;
}

static bool on_key(void *data, const struct keys_entry *e)
{
    struct snapshot_writer *w = data;
    struct keys_entry item = *e;
    bool goes_on =
        begin_item(w, SNAPSHOT_KEYS, SNAPSHOT_KEY_HEAD_BYTES + e->key_len + e->verdict_len);

    if (goes_on) {
        snapshot_code_key(codec_writer(&w->section), &item);
    }
    return goes_on;
}

static bool on_claim(void *data, const struct claim_info *i)
{
    struct snapshot_writer *w = data;
    struct claim_info item = *i;
    bool goes_on = begin_item(w, SNAPSHOT_CLAIMS, SNAPSHOT_CLAIM_HEAD_BYTES + i->name_len);

    if (goes_on) {
        snapshot_code_claim(codec_writer(&w->section), &item);
    }
    return goes_on;
}

static bool on_claim_turn(void *data, const struct claim_turn *t)
{
    struct snapshot_writer *w = data;
    struct claim_turn item = *t;
    bool goes_on =
        begin_item(w, SNAPSHOT_CLAIM_TURNS, SNAPSHOT_CLAIM_TURN_HEAD_BYTES + t->name_len);

    if (goes_on) {
        snapshot_code_claim_turn(codec_writer(&w->section), &item);
    }
    return goes_on;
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
    bool goes_on = begin_item(w, SNAPSHOT_NODES, NODE_BYTES_MAX);

    if (goes_on) {
        command_code_node_info(codec_writer(&w->section), &item);
    }
    return goes_on;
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

/* `vault` is written in place of the view's. */
static enum err write_view(const struct registry_view *v, bool with_secrets,
                           const struct vault *vault, snapshot_sink_cb sink, void *data)
{
    const uint64_t omitted = v->vault.digest + (with_secrets ? 0 : v->control.secret_digest);
    struct snapshot_writer w = {.sink = sink, .data = data};

    buf_init(&w.section, SNAPSHOT_PIECE_MAX);
    write_head(&w, v, registry_view_digest(v) - omitted + vault->digest);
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
    if (w.err == ERR_OK) {
        write_origin(&w, &v->origin);
    }
    if (w.err == ERR_OK) {
        write_marks(&w, &v->marks);
    }
    if (w.err == ERR_OK && with_secrets) {
        write_secrets(&w, &v->control);
    }
    if (w.err == ERR_OK) {
        write_modules(&w, &v->control);
    }
    if (w.err == ERR_OK) {
        write_vault(&w, vault);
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
    return write_view(v, true, &v->vault, sink, data);
}

enum err snapshot_write_backup(const struct registry_view *v, unsigned with, snapshot_sink_cb sink,
                               void *data)
{
    struct vault vault = {.version = 0};
    enum err err;

    if ((with & SNAPSHOT_WITH_CREDENTIALS) != 0) {
        vault_copy_credentials(&vault, &v->vault);
    }
    err = write_view(v, (with & SNAPSHOT_WITH_AUTHORITY) != 0, &vault, sink, data);
    vault_fini(&vault);
    return err;
}

/* --- Reading ------------------------------------------------------------ */

enum err snapshot_read_head(struct cursor *in, struct snapshot_head *ret_head)
{
    const uint8_t *start = in->at;
    const uint8_t *found = cursor_bytes(in, MAGIC_BYTES);
    uint32_t version = cursor_u32(in);
    uint32_t zeros = cursor_u32(in);
    struct snapshot_head h;
    uint32_t crc;

    if (in->bad || memcmp(found, magic, MAGIC_BYTES) != 0) {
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
    if (in->bad || zeros != 0 || crc != crc32c(0, start, SNAPSHOT_HEAD_BYTES - sizeof crc)) {
        return ERR_MALFORMED;
    }
    *ret_head = h;
    return ERR_OK;
}

static enum err read_entry(struct cursor *in, struct registry *r)
{
    struct entry e = {0};

    command_code_entry(codec_reader(in), &e);
    return in->bad ? ERR_MALFORMED : registry_load_entry(r, &e);
}

static enum err read_key(struct cursor *in, struct registry *r, uint64_t log_time_ms)
{
    struct keys_entry e = {0};

    snapshot_code_key(codec_reader(in), &e);
    return in->bad ? ERR_MALFORMED : keys_load(&r->keys, &e, log_time_ms);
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
    return in->bad ? ERR_MALFORMED : claims_load(&r->claims, &i);
}

static enum err read_claim_turn(struct cursor *in, struct registry *r)
{
    struct claim_turn t = {0};

    snapshot_code_claim_turn(codec_reader(in), &t);
    return in->bad ? ERR_MALFORMED : claims_load_turn(&r->claims, &t);
}

static enum err read_node(struct cursor *in, struct registry *r)
{
    struct node_info i = {0};

    command_code_node_info(codec_reader(in), &i);
    return in->bad ? ERR_MALFORMED : registry_nodes_load(r, &i);
}

static enum err read_origin(struct cursor *in, struct registry *r)
{
    return r->origin.level != FEATURE_LEVEL_RELEASED ? ERR_MALFORMED : origin_read(in, &r->origin);
}

static enum err read_marks(struct cursor *in, struct registry *r, uint64_t revision)
{
    return marks_any(&r->marks) ? ERR_MALFORMED : marks_read(in, revision, &r->marks);
}

static enum err read_authority(struct cursor *in, struct registry *r)
{
    struct authority_terms t = {0};

    authority_code(codec_reader(in), &t);
    return in->bad ? ERR_MALFORMED : registry_control_load_authority(r, &t);
}

static enum err read_runtime(struct cursor *in, struct registry *r)
{
    struct runtime item = {0};

    runtimes_code(codec_reader(in), &item);
    return in->bad ? ERR_MALFORMED : registry_control_load_runtime(r, &item);
}

static enum err read_module(struct cursor *in, struct registry *r)
{
    struct module item = {0};

    modules_code(codec_reader(in), &item);
    return in->bad ? ERR_MALFORMED : registry_control_load_module(r, &item);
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
    case SNAPSHOT_ORIGIN:
        return read_origin(in, r->registry);
    case SNAPSHOT_MARKS:
        return read_marks(in, r->registry, r->head.revision);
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

    if (in->bad || bytes > SNAPSHOT_PIECE_MAX - SECTION_HEAD_BYTES ||
        crc != section_crc(start, SECTION_HEAD_BYTES + (size_t)bytes)) {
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
    return cursor_left(&items) == 0 ? ERR_OK : ERR_MALFORMED;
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
        err = registry_load_end(r, head->revision, head->log_time_ms);
    }
    if (err == ERR_OK && registry_digest(r) != head->digest) {
        err = ERR_MALFORMED;
    }
    return err;
}

enum err snapshot_read(const void *bytes, size_t n, const uint8_t hash_key[16],
                       struct registry **ret_registry)
{
    struct registry *r = registry_new(hash_key);
    struct cursor in;
    enum err err;

    cursor_init(&in, bytes, n);
    err = read_all(&in, r);
    if (err != ERR_OK) {
        registry_free(r);
        return err;
    }
    *ret_registry = r;
    return ERR_OK;
}
