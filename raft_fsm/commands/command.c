/*
 * A command, all numbers little-endian:
 *
 *   u8 version = 2, u8 op, u8 flags
 *   u8 key_len, key                only with KEYED
 *   u8 flags (AUTHOR_*), with AUTHOR_BYTES u64 values_bytes_max,
 *   with AUTHOR_REPORT the report (command_singleton.c), with AUTHOR_SILENCE u32 silence_ms,
 *   with AUTHOR_REFUSAL u8 reason and u8 at, with AUTHOR_TRAITS u8 traits,
 *   u8 flags (EXTRA_*), with EXTRA_TIME u64 time_ms,
 *   with EXTRA_WRITER u64 id, u64 number and u64 floor, u8 name_len, name
 *                                only with AUTHORED
 *   u64 incarnation                only with INCARNATION
 *   then, of a put, a remove, a get, a set, an unset, a check, a guard and a locks forget:
 *     u16 name_len, u64 env_id
 *     u64 node_id, u64 process_id  only for a put, or with IF_OWNER
 *     u64 if_revision              only with IF_REVISION
 *     name_len bytes of name
 *     u16 size, the bytes          only for a set
 *   of operations on a prefix: the same, then the range (command_range.c)
 *   of a locks steer: the same, then the steering (command_singleton.c)
 *   of commands about claims: command_claim.c
 *   of a batch:
 *     u64 env_id, u8 count
 *     the operations, each as u16 length and its bytes, a command of its own
 *   of locks: u64 bytes_max, 16 bytes crowded, then as of a batch
 *   of values: u64 bytes_max, with ORDERED u64 sequence, then as of a batch
 *   of a locks end, away, back and skip: u64 node_id
 *     u64 session                  only of an end
 *   of a node up: u64 node_id, the terms (command_node.c)
 *   of a node down: u64 node_id
 *     u64 if_revision              only with IF_REVISION
 *   of a restore: command_restore.c
 *   about the cluster: command_origin.c
 *   about lunatic nodes: command_control.c
 *   about drains: command_drain.c
 *   of a vault set: a record (vault.c)
 *
 * Only the operation and the flags decide which fields are present, so each command has one
 * encoding (invariant 2).
 */
#include "raft_fsm/commands/command.h"

#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/codec.h"
#include "raft_fsm/feature.h"
#include "raft_fsm/state_types.h"
#include "raft_fsm/table/siphash.h"

enum {
    COMMAND_VERSION = 2,
    /* Bytes of an operation of a batch without its length and its value. */
    OP_BYTES_MAX = 3 + 2 + 8 + 16 + 8 + COMMAND_NAME_MAX,
};

enum {
    AUTHOR_REMOVES_ENVIRONMENT = 1 << 0,
    AUTHOR_ADDRESS = 1 << 1,
    AUTHOR_OWN_LEASES = 1 << 2,
    AUTHOR_BYTES = 1 << 3,
    AUTHOR_REPORT = 1 << 4,
    AUTHOR_SILENCE = 1 << 5,
    AUTHOR_REFUSAL = 1 << 6,
    AUTHOR_TRAITS = 1 << 7,
};

enum { EXTRA_TIME = 1 << 0, EXTRA_WRITER = 1 << 1 };

_Static_assert(3 + 1 + COMMAND_KEY_MAX + 61 + SINGLETON_REASON_MAX + COMMAND_AUTHOR_MAX + 8 + 8 +
                       8 + 1 + sizeof(struct command_limits) + COMMAND_OPS_BYTES_MAX <=
                   COMMAND_ENCODED_MAX,
               "the largest batch fits");

enum { FEATURE_NONE = -1 };

/* The rows of command.def, by their number. A number that does not fit a byte does not compile. */
static const struct op_row {
    uint8_t flags;
    int16_t feature; /* an enum feature, or FEATURE_NONE */
} op_rows[UINT8_MAX + 1] = {
#define OP(name, number, family, feature, flags) [number] = {(flags), FEATURE_##feature},
#include "raft_fsm/commands/command.def"
#undef OP
};

/* These hash keys are public and part of the format. Each key gives one half of a 128-bit
 * fingerprint. */
static const uint8_t fingerprint_keys[2][16] = {"callsign print", "callsign PRINT"};

static bool is_printable(const char *text, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        if (text[i] < ' ' || text[i] > '~') {
            return false;
        }
    }
    return true;
}

bool command_key_valid(const char *key, size_t len)
{
    return len >= 1 && len <= COMMAND_KEY_MAX && is_printable(key, len);
}

/* The operation must be in command.def. */
static unsigned flags_allowed(enum command_op op)
{
    return op_rows[op].flags | COMMAND_AUTHORED;
}

unsigned command_level_of(enum command_op op)
{
    if (command_family_of(op) == COMMAND_FAMILY_UNKNOWN || op_rows[op].feature == FEATURE_NONE) {
        return 0;
    }
    return feature_level((enum feature)op_rows[op].feature);
}

static bool is_only_in_batch(unsigned op)
{
    return command_family_of(op) == COMMAND_FAMILY_LOOKUP || command_needs_values(op);
}

/* Whether the operation is known and allowed outside a batch. */
static bool op_known(unsigned op)
{
    return command_family_of(op) != COMMAND_FAMILY_UNKNOWN && !is_only_in_batch(op);
}

static bool op_known_in_batch(unsigned op)
{
    return command_family_of(op) == COMMAND_FAMILY_NAME || is_only_in_batch(op);
}

/* Whether the command uses node_id and process_id. */
static bool has_owner(const struct command *c)
{
    return c->op == COMMAND_PUT || (c->flags & COMMAND_IF_OWNER) != 0;
}

/* --- Commands on one name or value ------------------------------------------ */

static bool is_steering_valid(const struct command *c)
{
    if ((c->flags & COMMAND_IF_REVISION) != 0 && c->steering.action != SINGLETON_MOVE) {
        return false;
    }
    return command_steering_valid(&c->steering);
}

static enum err check_named(const struct command *c)
{
    const unsigned absent = c->flags & COMMAND_IF_ABSENT;
    const unsigned held = c->flags & (COMMAND_IF_REVISION | COMMAND_IF_OWNER);

    if ((c->flags & ~flags_allowed(c->op)) != 0 || (absent != 0 && held != 0)) {
        return ERR_MALFORMED;
    }
    /* A field without its flag is not encoded, so it would be 0 after decoding. */
    if ((c->flags & COMMAND_IF_REVISION) == 0 && c->if_revision != 0) {
        return ERR_MALFORMED;
    }
    if (!has_owner(c) && (c->node_id != 0 || c->process_id != 0)) {
        return ERR_MALFORMED;
    }
    if (c->op == COMMAND_SET && c->value.size > VALUE_SIZE_MAX) {
        return ERR_MALFORMED;
    }
    if (command_is_of_prefix(c->op)) {
        if (!command_range_valid(&c->range, c->op == COMMAND_CHECK_PREFIX)) {
            return ERR_MALFORMED;
        }
        if (c->name_len == 0) {
            return ERR_OK;
        }
    }
    if (c->op == COMMAND_LOCKS_STEER && !is_steering_valid(c)) {
        return ERR_MALFORMED;
    }
    if (c->op == COMMAND_LOCKS_FORGET && c->name_len == 0) {
        return ERR_OK;
    }
    return command_name_valid(c->name, c->name_len) ? ERR_OK : ERR_BAD_NAME;
}

static void code_if_revision(struct codec x, struct command *c)
{
    if ((c->flags & COMMAND_IF_REVISION) != 0) {
        c->if_revision = codec_u64(x, c->if_revision);
    }
}

static void code_named(struct codec x, struct command *c)
{
    CHECK(x.out == NULL || c->name_len <= COMMAND_NAME_MAX);
    c->name_len = codec_u16(x, c->name_len);
    c->env_id = codec_u64(x, c->env_id);
    if (has_owner(c)) {
        c->node_id = codec_u64(x, c->node_id);
        c->process_id = codec_u64(x, c->process_id);
    }
    code_if_revision(x, c);
    c->name = codec_bytes(x, c->name, c->name_len);
    if (c->op == COMMAND_SET) {
        c->value.size = codec_u16(x, c->value.size);
        c->value.bytes = codec_bytes(x, c->value.bytes, c->value.size);
    } else if (command_is_of_prefix(c->op)) {
        command_range_code(x, &c->range, c->op == COMMAND_CHECK_PREFIX);
    } else if (c->op == COMMAND_LOCKS_STEER) {
        command_code_steering(x, &c->steering);
    }
}

/* --- A batch ------------------------------------------------------------------- */

static void put_head(const struct command *c, struct buf *out)
{
    buf_put_u8(out, COMMAND_VERSION);
    buf_put_u8(out, (uint8_t)c->op);
    buf_put_u8(out, (uint8_t)c->flags);
}

void command_ops_add(struct buf *out, const struct command *op)
{
    size_t before = out->len;
    struct command coded = *op;

    DCHECK(op_known_in_batch(op->op) && (op->flags & (COMMAND_KEYED | COMMAND_AUTHORED)) == 0);
    DCHECK(check_named(op) == ERR_OK);
    buf_put_u16(out, 0);
    put_head(op, out);
    code_named(codec_writer(out), &coded);
    if (!out->overflow) {
        size_t n = out->len - before - 2;

        CHECK(n <= OP_BYTES_MAX + VALUE_SIZE_MAX);
        out->data[before] = (uint8_t)n;
        out->data[before + 1] = (uint8_t)(n >> 8);
    }
}

/* Decodes one operation of n bytes. Errors: ERR_MALFORMED, ERR_VERSION. */
static enum err decode_op(const uint8_t *bytes, size_t n, struct command *ret_op)
{
    struct cursor in;
    struct command c = {.op = COMMAND_GET};
    unsigned version, op;

    cursor_init(&in, bytes, n);
    version = cursor_u8(&in);
    op = cursor_u8(&in);
    c.flags = cursor_u8(&in);
    if (in.bad) {
        return ERR_MALFORMED;
    }
    if (version != COMMAND_VERSION || !op_known_in_batch(op)) {
        return ERR_VERSION;
    }
    c.op = (enum command_op)op;
    code_named(codec_reader(&in), &c);
    if (in.bad || cursor_left(&in) != 0 ||
        (c.flags & (COMMAND_KEYED | COMMAND_AUTHORED | COMMAND_INCARNATION | COMMAND_BOUND)) != 0 ||
        check_named(&c) != ERR_OK) {
        return ERR_MALFORMED;
    }
    *ret_op = c;
    return ERR_OK;
}

static enum err check_ops(const struct command_ops *ops, bool with_values)
{
    struct cursor in;
    struct command op;

    if (ops->count < 1 || ops->count > COMMAND_GUARDED_OPS_MAX ||
        ops->len > COMMAND_OPS_BYTES_MAX) {
        return ERR_MALFORMED;
    }
    cursor_init(&in, ops->bytes, ops->len);
    for (unsigned i = 0; i < ops->count; i++) {
        size_t n = cursor_u16(&in);
        const uint8_t *bytes = cursor_bytes(&in, n);
        enum err err;

        if (in.bad) {
            return ERR_MALFORMED;
        }
        err = decode_op(bytes, n, &op);
        if (err != ERR_OK) {
            return err;
        }
        if (command_needs_values(op.op) && !with_values) {
            return ERR_MALFORMED;
        }
        if (i == 0 && op.op != COMMAND_GUARD && ops->count > COMMAND_OPS_MAX) {
            return ERR_MALFORMED;
        }
    }
    return cursor_left(&in) == 0 ? ERR_OK : ERR_MALFORMED;
}

void command_ops_next(const struct command_ops *ops, size_t *at, struct command *ret_op)
{
    struct cursor in;
    enum err err;
    size_t n;

    CHECK(*at < ops->len);
    cursor_init(&in, ops->bytes + *at, ops->len - *at);
    n = cursor_u16(&in);
    err = decode_op(cursor_bytes(&in, n), n, ret_op);
    CHECK(err == ERR_OK);
    *at += 2 + n;
}

bool command_has_prefixes(const struct command *c)
{
    struct command op;
    size_t at = 0;

    while (c->op == COMMAND_VALUES && at < c->ops.len) {
        command_ops_next(&c->ops, &at, &op);
        if (command_is_of_prefix(op.op)) {
            return true;
        }
    }
    return false;
}

/* Checks that each operation is an acquire or a release. */
static enum err check_lock_ops(const struct command_ops *ops)
{
    const enum err err = check_ops(ops, false);
    struct command op;
    size_t at = 0;

    if (err != ERR_OK) {
        return err;
    }
    while (at < ops->len) {
        command_ops_next(ops, &at, &op);
        if (op.op == COMMAND_GET || !has_owner(&op)) {
            return ERR_MALFORMED;
        }
    }
    return ERR_OK;
}

/* --- Any command ----------------------------------------------------------------- */

static bool is_key_valid(const struct command *c)
{
    if ((c->flags & COMMAND_KEYED) == 0) {
        return c->key_len == 0;
    }
    return command_key_valid(c->key, c->key_len);
}

bool command_author_valid(const char *name, size_t len)
{
    return len <= COMMAND_AUTHOR_MAX && is_printable(name, len);
}

struct command_context *command_ensure_context(struct command *c)
{
    if ((c->flags & COMMAND_AUTHORED) == 0) {
        c->flags |= COMMAND_AUTHORED;
        c->context = (struct command_context){.name_len = 0};
    }
    return &c->context;
}

static bool is_refusal_valid(const struct command *c)
{
    const struct command_refusal *refusal = &c->context.refusal;

    if (refusal->reason > COMMAND_REFUSED_CROWDED || (c->flags & COMMAND_KEYED) == 0) {
        return false;
    }
    if (command_is_batch(c->op)) {
        return refusal->at < c->ops.count;
    }
    return (c->op == COMMAND_PUT || c->op == COMMAND_CLAIM) && refusal->at == 0;
}

static bool are_traits_valid(const struct command *c)
{
    if (!ticket_traits_any(c->context.traits)) {
        return true;
    }
    return c->op == COMMAND_LOCKS && c->context.traits.role < SINGLETON_KINDS;
}

static bool is_writer_valid(const struct command_writer *w)
{
    return w->id == 0 || (w->number != 0 && w->number >= w->floor);
}

static bool is_author_valid(const struct command *c)
{
    if ((c->flags & COMMAND_AUTHORED) == 0) {
        return true;
    }
    if (command_is_refused(c) && !is_refusal_valid(c)) {
        return false;
    }
    if (!are_traits_valid(c) || !is_writer_valid(&c->context.writer)) {
        return false;
    }
    return command_author_valid(c->context.name, c->context.name_len) &&
           command_report_valid(&c->context.report);
}

static unsigned flags_of_context(const struct command_context *a)
{
    unsigned flags = 0;

    if (a->removes_environment) {
        flags |= AUTHOR_REMOVES_ENVIRONMENT;
    }
    if (a->is_address) {
        flags |= AUTHOR_ADDRESS;
    }
    if (a->own_leases) {
        flags |= AUTHOR_OWN_LEASES;
    }
    if (a->values_bytes_max != 0) {
        flags |= AUTHOR_BYTES;
    }
    if (singleton_report_any(&a->report)) {
        flags |= AUTHOR_REPORT;
    }
    if (a->silence_ms != 0) {
        flags |= AUTHOR_SILENCE;
    }
    if (a->refusal.reason != COMMAND_NOT_REFUSED) {
        flags |= AUTHOR_REFUSAL;
    }
    if (ticket_traits_any(a->traits)) {
        flags |= AUTHOR_TRAITS;
    }
    return flags;
}

static void code_context_flags(struct codec x, struct command_context *a)
{
    const unsigned flags = codec_u8(x, flags_of_context(a));

    a->removes_environment = (flags & AUTHOR_REMOVES_ENVIRONMENT) != 0;
    a->is_address = (flags & AUTHOR_ADDRESS) != 0;
    a->own_leases = (flags & AUTHOR_OWN_LEASES) != 0;
    if ((flags & AUTHOR_BYTES) != 0) {
        a->values_bytes_max = codec_u64(x, a->values_bytes_max);
    }
    if ((flags & AUTHOR_REPORT) != 0) {
        command_code_report(x, &a->report);
    }
    if ((flags & AUTHOR_SILENCE) != 0) {
        a->silence_ms = codec_u32(x, a->silence_ms);
    }
    if ((flags & AUTHOR_REFUSAL) != 0) {
        a->refusal.reason = codec_u8(x, a->refusal.reason);
        a->refusal.at = codec_u8(x, a->refusal.at);
    }
    if ((flags & AUTHOR_TRAITS) != 0) {
        const unsigned bits = codec_u8(x, ticket_traits_pack(a->traits));

        a->traits = ticket_traits_unpack(bits);
    }
    if (x.in != NULL && flags != flags_of_context(a)) {
        x.in->bad = true;
    }
}

static unsigned extras_of_context(const struct command_context *a)
{
    unsigned extras = 0;

    if (a->time_ms != 0) {
        extras |= EXTRA_TIME;
    }
    if (a->writer.id != 0) {
        extras |= EXTRA_WRITER;
    }
    return extras;
}

static void code_context_extras(struct codec x, struct command_context *a)
{
    const unsigned extras = codec_u8(x, extras_of_context(a));

    if ((extras & EXTRA_TIME) != 0) {
        a->time_ms = codec_u64(x, a->time_ms);
    }
    if ((extras & EXTRA_WRITER) != 0) {
        a->writer.id = codec_u64(x, a->writer.id);
        a->writer.number = codec_u64(x, a->writer.number);
        a->writer.floor = codec_u64(x, a->writer.floor);
    }
    if (x.in != NULL && extras != extras_of_context(a)) {
        x.in->bad = true;
    }
}

static void code_author(struct codec x, struct command *c)
{
    if ((c->flags & COMMAND_AUTHORED) != 0) {
        code_context_flags(x, &c->context);
        code_context_extras(x, &c->context);
        c->context.name_len = codec_u8(x, c->context.name_len);
        c->context.name = codec_bytes(x, c->context.name, c->context.name_len);
    }
}

/* Only a node up may have incarnation 0. A remove has to name the node. */
static bool is_incarnation_valid(const struct command *c)
{
    if ((c->flags & COMMAND_INCARNATION) == 0 || c->op == COMMAND_NODE_UP) {
        return true;
    }
    if (c->op == COMMAND_REMOVE && !has_owner(c)) {
        return false;
    }
    return c->incarnation != 0;
}

/* For the commands about a claim that exists. */
static bool is_claim_step_valid(const struct command *c)
{
    if (c->claim.id == 0) {
        return false;
    }
    if (c->op == COMMAND_CLAIM_CONFIRM || c->op == COMMAND_CLAIM_ABORT) {
        return command_binding_valid(c);
    }
    return c->op != COMMAND_CLAIM_TAKE || c->claim.by != 0;
}

static bool is_lease_valid(const struct command *c)
{
    if (c->env_id != 0) {
        return false;
    }
    if (c->op == COMMAND_NODE_UP && !command_node_valid(&c->node)) {
        return false;
    }
    return (c->flags & COMMAND_IF_REVISION) != 0 || c->if_revision == 0;
}

/* Checks the members that the operation uses. */
static enum err check_members(const struct command *c)
{
    bool valid = false;

    switch (command_family_of(c->op)) {
    case COMMAND_FAMILY_NAME:
    case COMMAND_FAMILY_LOCK_NAME:
        return check_named(c);
    case COMMAND_FAMILY_BATCH:
        return check_ops(&c->ops, c->op == COMMAND_VALUES);
    case COMMAND_FAMILY_LOCK_BATCH:
        return check_lock_ops(&c->ops);
    case COMMAND_FAMILY_LOCK_NODE:
        return ERR_OK;
    case COMMAND_FAMILY_NODE:
        valid = is_lease_valid(c);
        break;
    case COMMAND_FAMILY_CLAIM:
        if (c->op == COMMAND_CLAIM) {
            return command_claim_check(c);
        }
        valid = is_claim_step_valid(c);
        break;
    case COMMAND_FAMILY_RESTORE:
        valid = command_restore_valid(c);
        break;
    case COMMAND_FAMILY_ORIGIN:
        return command_origin_check(c);
    case COMMAND_FAMILY_CONTROL:
        valid = command_control_valid(c);
        break;
    case COMMAND_FAMILY_DRAIN:
        valid = command_drain_valid(c);
        break;
    case COMMAND_FAMILY_VAULT:
        valid = c->env_id == 0 && vault_record_valid(&c->record);
        break;
    case COMMAND_FAMILY_LOOKUP:
    case COMMAND_FAMILY_GUARD:
    case COMMAND_FAMILY_VALUE:
    case COMMAND_FAMILY_PREFIX:
    case COMMAND_FAMILY_UNKNOWN:
        break;
    }
    return valid ? ERR_OK : ERR_MALFORMED;
}

enum err command_check(const struct command *c)
{
    if (!op_known(c->op) || (c->flags & ~flags_allowed(c->op)) != 0 || !is_key_valid(c) ||
        !is_author_valid(c) || !is_incarnation_valid(c)) {
        return ERR_MALFORMED;
    }
    return check_members(c);
}

static void code_ops(struct codec x, struct command *c)
{
    if (c->op != COMMAND_BATCH) {
        c->limits.bytes_max = codec_u64(x, c->limits.bytes_max);
    }
    if (c->op == COMMAND_LOCKS) {
        codec_array(x, c->limits.crowded, sizeof c->limits.crowded);
    }
    if (command_is_ordered(c)) {
        c->sequence = codec_u64(x, c->sequence);
    }
    c->env_id = codec_u64(x, c->env_id);
    c->ops.count = codec_u8(x, c->ops.count);
    c->ops.len = codec_rest(x, c->ops.len);
    c->ops.bytes = codec_bytes(x, c->ops.bytes, c->ops.len);
}

static void code_incarnation(struct codec x, struct command *c)
{
    if ((c->flags & COMMAND_INCARNATION) != 0) {
        c->incarnation = codec_u64(x, c->incarnation);
    }
}

static void code_of_node(struct codec x, struct command *c)
{
    c->node_id = codec_u64(x, c->node_id);
    if (c->op == COMMAND_NODE_UP) {
        command_node_code(x, &c->node);
        code_if_revision(x, c);
    } else if (c->op == COMMAND_NODE_DOWN) {
        code_if_revision(x, c);
    } else if (c->op == COMMAND_LOCKS_END) {
        c->session = codec_u64(x, c->session);
    } else if (c->op == COMMAND_LOCKS_HEARD) {
        c->heard_revision = codec_u64(x, c->heard_revision);
    }
}

/* Writes or reads the members that the operation has. */
static void code_members(struct codec x, struct command *c)
{
    code_incarnation(x, c);
    switch (command_family_of(c->op)) {
    case COMMAND_FAMILY_NAME:
    case COMMAND_FAMILY_LOCK_NAME:
    case COMMAND_FAMILY_LOOKUP:
    case COMMAND_FAMILY_GUARD:
    case COMMAND_FAMILY_VALUE:
    case COMMAND_FAMILY_PREFIX:
        code_named(x, c);
        break;
    case COMMAND_FAMILY_BATCH:
    case COMMAND_FAMILY_LOCK_BATCH:
        code_ops(x, c);
        break;
    case COMMAND_FAMILY_NODE:
    case COMMAND_FAMILY_LOCK_NODE:
        code_of_node(x, c);
        break;
    case COMMAND_FAMILY_CLAIM:
        command_claim_code(x, c);
        break;
    case COMMAND_FAMILY_RESTORE:
        command_restore_code(x, c);
        break;
    case COMMAND_FAMILY_ORIGIN:
        command_origin_code(x, c);
        break;
    case COMMAND_FAMILY_CONTROL:
        command_control_code(x, c);
        break;
    case COMMAND_FAMILY_DRAIN:
        command_drain_code(x, c);
        break;
    case COMMAND_FAMILY_VAULT:
        vault_code_record(x, &c->record);
        break;
    case COMMAND_FAMILY_UNKNOWN:
        break;
    }
}

void command_encode(const struct command *c, struct buf *out)
{
    struct command coded = *c;

    DCHECK(command_check(c) == ERR_OK);
    put_head(c, out);
    if ((c->flags & COMMAND_KEYED) != 0) {
        CHECK(c->key_len <= COMMAND_KEY_MAX);
        buf_put_u8(out, (uint8_t)c->key_len);
        buf_put(out, c->key, c->key_len);
    }
    code_author(codec_writer(out), &coded);
    code_members(codec_writer(out), &coded);
}

enum err command_decode(const void *bytes, size_t n, struct command *ret_command)
{
    struct cursor in;
    struct command c = {.op = COMMAND_PUT};
    unsigned version, op;
    enum err err;

    cursor_init(&in, bytes, n);
    version = cursor_u8(&in);
    op = cursor_u8(&in);
    if (in.bad) {
        return ERR_MALFORMED;
    }
    if (version != COMMAND_VERSION || !op_known(op)) {
        return ERR_VERSION;
    }
    c.op = (enum command_op)op;
    c.flags = cursor_u8(&in);
    if ((c.flags & COMMAND_KEYED) != 0) {
        c.key_len = cursor_u8(&in);
        c.key = (const char *)cursor_bytes(&in, c.key_len);
    }
    code_author(codec_reader(&in), &c);
    code_members(codec_reader(&in), &c);
    if (in.bad || cursor_left(&in) != 0 || n > COMMAND_ENCODED_MAX) {
        return ERR_MALFORMED;
    }
    err = command_check(&c);
    if (err != ERR_OK) {
        return err == ERR_VERSION ? err : ERR_MALFORMED;
    }
    *ret_command = c;
    return ERR_OK;
}

struct command_fingerprint command_fingerprint(const struct command *c)
{
    struct command_fingerprint print;
    struct command asked = *c;
    struct buf bytes;

    /* A client may retry its request with another token. */
    asked.flags &= ~(unsigned)(COMMAND_KEYED | COMMAND_BOUND | COMMAND_AUTHORED);
    /* Leaves out the fields that the replica chose, because they differ in a retry. */
    if (c->op == COMMAND_CLAIM) {
        asked.claim.nonce = 0;
    } else if (c->op == COMMAND_RESTORE_COMMIT) {
        asked.restore.id = 0;
    } else if (c->op == COMMAND_DRAIN_SET) {
        asked.drain.time_ms = 0;
        asked.drain.check = DRAIN_CHECK_IF_NEW; /* it is dropped below its level */
        asked.drain.voters.len = 0;
    } else if (c->op == COMMAND_VALUES) {
        asked.limits.bytes_max = 0;
        asked.flags &= ~(unsigned)COMMAND_ORDERED; /* a client may raise the number for a retry */
    }
    buf_init(&bytes, COMMAND_ENCODED_MAX);
    buf_put_u8(&bytes, (uint8_t)c->op);
    buf_put_u8(&bytes, (uint8_t)asked.flags);
    code_members(codec_writer(&bytes), &asked);
    CHECK(!bytes.overflow);
    for (unsigned i = 0; i < 2; i++) {
        print.words[i] = siphash_1_3(fingerprint_keys[i], NULL, 0, bytes.data, bytes.len);
    }
    buf_fini(&bytes);
    return print;
}

static bool has_bound_guard(const struct command *c)
{
    struct command op;
    size_t at = 0;

    while (c->op == COMMAND_VALUES && at < c->ops.len) {
        command_ops_next(&c->ops, &at, &op);
        if (op.op == COMMAND_GUARD && (op.flags & COMMAND_IF_OWNER) != 0) {
            return true;
        }
    }
    return false;
}

struct command_fingerprint command_fingerprint_unbound(const struct command *c)
{
    struct command_fingerprint print;
    struct command unbound, op;
    struct buf ops;
    size_t at = 0;

    if (!has_bound_guard(c)) {
        return command_fingerprint(c);
    }
    buf_init(&ops, COMMAND_OPS_BYTES_MAX);
    while (at < c->ops.len) {
        command_ops_next(&c->ops, &at, &op);
        if (op.op == COMMAND_GUARD) {
            op.flags &= ~(unsigned)COMMAND_IF_OWNER;
            op.node_id = 0;
            op.process_id = 0;
        }
        command_ops_add(&ops, &op);
    }
    CHECK(!ops.overflow);
    unbound = *c;
    unbound.ops.bytes = ops.data;
    unbound.ops.len = ops.len;
    print = command_fingerprint(&unbound);
    buf_fini(&ops);
    return print;
}
