/*
 * All numbers little-endian:
 *
 *   u8 outcome     a number from the table below, which is the same in all versions
 *   u16 flags      FLAG_*
 *   u64 revision   of the registry
 *   owner          with FLAG_OWNER: u64 node, u64 process, u64 revision
 *   u64 removed    with FLAG_REMOVED: number of removed names, not 0
 *   u64 sequence   with FLAG_SEQUENCE: not 0
 *   u64 id, u64 nonce
 *                  with FLAG_CLAIM: of a ticket
 *   u8 outcome, u8 voters, u8 remaining, u8 unfit_state, u64 unfit_id
 *                  with FLAG_MAJORITY: the outcome is not 0
 *   u64 env_id, u16 len, name
 *                  with FLAG_NAME
 *   u8 at, u8 outcome
 *                  with FLAG_REFUSED: which operation of a batch, and why
 *   u8 count, then each: u8 outcome, u8 flags, the owner with RESULT_OWNER,
 *                  or u32 removed (not 0) with RESULT_REMOVED
 *                  with FLAG_RESULTS
 *
 * The short encoding leaves out each number of a result's owner that equals that of the previous
 * owner, and sets RESULT_SAME_* instead. Before the first, the numbers are 0, 0 and `revision`.
 */
#include "raft_fsm/commands/verdict.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/codec.h"
#include "base/mem.h"
#include "raft_fsm/commands/command.h"

enum {
    FLAG_CREATED = 1 << 0,
    FLAG_CHANGED = 1 << 1,
    FLAG_OWNER = 1 << 2,
    FLAG_REPLAYED = 1 << 3,
    FLAG_REFUSED = 1 << 4,
    FLAG_RESULTS = 1 << 5,
    FLAG_CLAIM = 1 << 6,
    FLAG_NAME = 1 << 7,
    FLAG_REMOVED = 1 << 8,
    FLAG_SEQUENCE = 1 << 9,
    FLAG_MAJORITY = 1 << 10,
};

enum {
    RESULT_CREATED = 1 << 0,
    RESULT_OWNER = 1 << 1,
    RESULT_REMOVED = 1 << 2,
    RESULT_DRAINED = 1 << 3,
    RESULT_SAME_NODE = 1 << 4,
    RESULT_SAME_PROCESS = 1 << 5,
    RESULT_SAME_REVISION = 1 << 6,
    RESULT_SAME = RESULT_SAME_NODE | RESULT_SAME_PROCESS | RESULT_SAME_REVISION,
};

static const struct {
    uint8_t wire;
    enum err err;
} outcomes[] = {
    {0, ERR_OK},
    {1, ERR_PROCESS_NOT_FOUND},
    {2, ERR_NAME_TAKEN},
    {3, ERR_PRECONDITION_FAILED},
    {4, ERR_NOT_OWNER},
    {5, ERR_REVISION_EXHAUSTED},
    {6, ERR_BATCH_REFUSED},
    {7, ERR_IDEMPOTENCY_MISMATCH},
    {8, ERR_NAME_CLAIMED},
    {9, ERR_CLAIM_HELD},
    {10, ERR_CLAIM_NOT_FOUND},
    {11, ERR_TOO_MANY_CLAIMS},
    {12, ERR_REGISTRY_FULL},
    {16, ERR_NODE_NOT_FOUND},
    {17, ERR_NODE_DOWN},
    {18, ERR_TOO_MANY_NODES},
    {19, ERR_INCARNATION_ENDED},
    {24, ERR_NOT_EMPTY},
    {25, ERR_RESTORE_ENDED},
    {40, ERR_MODULE_NOT_FOUND},
    {41, ERR_MODULES_FULL},
    {48, ERR_VAULT_FULL},
    {56, ERR_TOO_MANY_LOCKS},
    {57, ERR_TOO_MANY_NAMES},
    {58, ERR_NAME_LOCKED},
    {59, ERR_CLAIM_LOCKED},
    {60, ERR_LOCKS_HELD},
    {64, ERR_VALUE_NOT_FOUND},
    {65, ERR_VALUE_EXISTS},
    {66, ERR_VALUES_FULL},
    {67, ERR_LOCK_NOT_HELD},
    {68, ERR_SEQUENCE_TOO_LOW},
    {69, ERR_PREFIX_TOO_LARGE},
    {72, ERR_FORBIDDEN},
    {80, ERR_PUT_PAUSED},
    {81, ERR_NAME_PAUSED},
    {82, ERR_NO_STANDBY},
    {83, ERR_NOT_A_LOCK},
    {84, ERR_DRAIN_NOT_FOUND},
    {85, ERR_TOO_MANY_DRAINS},
    {86, ERR_WRITE_SUPERSEDED},
    {88, ERR_MAJORITY_AT_RISK},
};

enum { OUTCOMES = sizeof outcomes / sizeof outcomes[0] };

static size_t results_bytes(unsigned count)
{
    return sizeof(struct verdict_results) + count * sizeof(struct verdict_result);
}

struct verdict_results *verdict_results_new(unsigned count)
{
    struct verdict_results *results = mem_zalloc(1, results_bytes(count));

    results->count = count;
    return results;
}

struct verdict_name *verdict_name_new(uint64_t env_id, const char *bytes, size_t len)
{
    struct verdict_name *name = mem_zalloc(1, sizeof *name + len);

    name->env_id = env_id;
    name->len = len;
    memcpy(name->bytes, bytes, len);
    return name;
}

void verdict_drop_results(struct verdict *v)
{
    free(v->results);
    v->results = NULL;
}

void verdict_clear(struct verdict *v)
{
    verdict_drop_results(v);
    free(v->name);
    *v = (struct verdict){.err = ERR_OK};
}

void verdict_copy(struct verdict *to, const struct verdict *from)
{
    *to = *from;
    if (from->name != NULL) {
        to->name = verdict_name_new(from->name->env_id, from->name->bytes, from->name->len);
    }
    if (from->results != NULL) {
        to->results = mem_copy(from->results, results_bytes(from->results->count));
    }
}

/* --- Encoding ------------------------------------------------------------------- */

static void put_outcome(struct buf *out, enum err e)
{
    for (unsigned i = 0; i < OUTCOMES; i++) {
        if (outcomes[i].err == e) {
            buf_put_u8(out, outcomes[i].wire);
            return;
        }
    }
    CHECK(!"the outcome must be in the table outcomes[]");
}

/* Writes or reads the numbers that `flags` does not mark as the same. */
static void code_owner(struct codec x, unsigned flags, struct owner *o)
{
    if ((flags & RESULT_SAME_NODE) == 0) {
        o->node_id = codec_u64(x, o->node_id);
    }
    if ((flags & RESULT_SAME_PROCESS) == 0) {
        o->process_id = codec_u64(x, o->process_id);
    }
    if ((flags & RESULT_SAME_REVISION) == 0) {
        o->revision = codec_u64(x, o->revision);
    }
}

static void code_majority(struct codec x, struct verdict_majority *m)
{
    m->outcome = codec_u8(x, m->outcome);
    m->voters = codec_u8(x, m->voters);
    m->remaining = codec_u8(x, m->remaining);
    m->unfit_state = codec_u8(x, m->unfit_state);
    m->unfit_id = codec_u64(x, m->unfit_id);
    if (x.in != NULL &&
        (m->outcome > VERDICT_MAJORITY_AT_RISK || m->unfit_state >= DRAIN_VOTER_STATES)) {
        x.in->bad = true;
    }
}

/* Writes or reads the numbers in front of the name. */
static void code_numbers(struct codec x, unsigned flags, struct verdict *v)
{
    v->revision = codec_u64(x, v->revision);
    if ((flags & FLAG_OWNER) != 0) {
        code_owner(x, 0, &v->owner);
    }
    if ((flags & FLAG_REMOVED) != 0) {
        v->removed = codec_u64(x, v->removed);
    }
    if ((flags & FLAG_SEQUENCE) != 0) {
        v->sequence = codec_u64(x, v->sequence);
    }
    if ((flags & FLAG_CLAIM) != 0) {
        v->claim.id = codec_u64(x, v->claim.id);
        v->claim.nonce = codec_u64(x, v->claim.nonce);
    }
    if ((flags & FLAG_MAJORITY) != 0) {
        code_majority(x, &v->majority);
    }
}

static uint8_t flags_of_result(const struct verdict_result *r)
{
    uint8_t flags = 0;

    if (r->created) {
        flags |= RESULT_CREATED;
    }
    if (r->is_drained) {
        flags |= RESULT_DRAINED;
    }
    if (r->has_owner) {
        flags |= RESULT_OWNER;
    } else if (r->removed != 0) {
        flags |= RESULT_REMOVED;
    }
    return flags;
}

static uint8_t flags_of_same(const struct owner *o, const struct owner *previous)
{
    uint8_t flags = 0;

    if (o->node_id == previous->node_id) {
        flags |= RESULT_SAME_NODE;
    }
    if (o->process_id == previous->process_id) {
        flags |= RESULT_SAME_PROCESS;
    }
    if (o->revision == previous->revision) {
        flags |= RESULT_SAME_REVISION;
    }
    return flags;
}

static void put_results(struct buf *out, const struct verdict *v, bool is_short)
{
    const struct verdict_results *results = v->results;
    struct owner previous = {.revision = v->revision};

    CHECK(results->count >= 1 && results->count <= COMMAND_GUARDED_OPS_MAX);
    buf_put_u8(out, (uint8_t)results->count);
    for (unsigned i = 0; i < results->count; i++) {
        const struct verdict_result *r = &results->at[i];
        uint8_t flags = flags_of_result(r);

        if (is_short && r->has_owner) {
            flags |= flags_of_same(&r->owner, &previous);
        }
        put_outcome(out, r->err);
        buf_put_u8(out, flags);
        if (r->has_owner) {
            previous = r->owner;
            code_owner(codec_writer(out), flags, &previous);
        } else if (r->removed != 0) {
            buf_put_u32(out, r->removed);
        }
    }
}

static unsigned flags_of(const struct verdict *v)
{
    unsigned flags = 0;

    if (v->created) {
        flags |= FLAG_CREATED;
    }
    if (v->changed) {
        flags |= FLAG_CHANGED;
    }
    if (v->has_owner) {
        flags |= FLAG_OWNER;
    }
    if (v->replayed) {
        flags |= FLAG_REPLAYED;
    }
    if (v->err == ERR_BATCH_REFUSED) {
        flags |= FLAG_REFUSED;
    }
    if (v->results != NULL) {
        flags |= FLAG_RESULTS;
    }
    if (v->removed != 0) {
        flags |= FLAG_REMOVED;
    }
    if (v->sequence != 0) {
        flags |= FLAG_SEQUENCE;
    }
    if (v->claim.id != 0) {
        flags |= FLAG_CLAIM;
    }
    if (v->majority.outcome != VERDICT_MAJORITY_UNCHECKED) {
        flags |= FLAG_MAJORITY;
    }
    if (v->name != NULL) {
        flags |= FLAG_NAME;
    }
    return flags;
}

bool verdict_known(const struct verdict *v)
{
    bool known = v->err != ERR_OUTCOME_UNKNOWN && v->refused_by != ERR_OUTCOME_UNKNOWN;

    for (unsigned i = 0; v->results != NULL && i < v->results->count; i++) {
        known = known && v->results->at[i].err != ERR_OUTCOME_UNKNOWN;
    }
    return known;
}

static void put_verdict(const struct verdict *v, bool is_short, struct buf *out)
{
    unsigned flags = flags_of(v);
    struct verdict numbers = *v;

    put_outcome(out, v->err);
    buf_put_u16(out, (uint16_t)flags);
    code_numbers(codec_writer(out), flags, &numbers);
    if ((flags & FLAG_NAME) != 0) {
        buf_put_u64(out, v->name->env_id);
        buf_put_u16(out, (uint16_t)v->name->len);
        buf_put(out, v->name->bytes, v->name->len);
    }
    if ((flags & FLAG_REFUSED) != 0) {
        buf_put_u8(out, (uint8_t)v->refused_at);
        put_outcome(out, v->refused_by);
    }
    if ((flags & FLAG_RESULTS) != 0) {
        put_results(out, v, is_short);
    }
}

void verdict_encode(const struct verdict *v, struct buf *out)
{
    put_verdict(v, false, out);
}

void verdict_encode_short(const struct verdict *v, struct buf *out)
{
    put_verdict(v, true, out);
}

/* --- Decoding ------------------------------------------------------------------- */

/* An outcome that this version does not know is reported as unknown. */
static enum err take_outcome(struct cursor *in)
{
    uint8_t wire = cursor_u8(in);

    for (unsigned i = 0; i < OUTCOMES; i++) {
        if (outcomes[i].wire == wire) {
            return outcomes[i].err;
        }
    }
    return ERR_OUTCOME_UNKNOWN;
}

/* Reads the results. Returns NULL if the bytes are not valid results. */
static struct verdict_results *take_results(struct cursor *in, uint64_t revision, bool may_be_short)
{
    struct owner previous = {.revision = revision};
    unsigned count = cursor_u8(in);
    struct verdict_results *results;

    if (count < 1 || count > COMMAND_GUARDED_OPS_MAX) {
        return NULL;
    }
    results = verdict_results_new(count);
    for (unsigned i = 0; i < count; i++) {
        struct verdict_result *r = &results->at[i];
        unsigned flags, same = 0;

        r->err = take_outcome(in);
        flags = cursor_u8(in);
        r->created = (flags & RESULT_CREATED) != 0;
        r->is_drained = (flags & RESULT_DRAINED) != 0;
        r->has_owner = (flags & RESULT_OWNER) != 0;
        if (r->has_owner) {
            same = may_be_short ? flags & RESULT_SAME : 0;
            code_owner(codec_reader(in), same, &previous);
            r->owner = previous;
        } else if ((flags & RESULT_REMOVED) != 0) {
            r->removed = cursor_u32(in);
        }
        if (flags != (flags_of_result(r) | same)) {
            in->bad = true;
        }
    }
    return results;
}

/* Reads a name. Returns NULL if the bytes are not a valid name. */
static struct verdict_name *take_name(struct cursor *in)
{
    uint64_t env_id = cursor_u64(in);
    size_t len = cursor_u16(in);
    const char *bytes = (const char *)cursor_bytes(in, len);

    if (in->bad || !command_name_valid(bytes, len)) {
        return NULL;
    }
    return verdict_name_new(env_id, bytes, len);
}

static bool take_verdict(struct cursor *in, bool may_be_short, struct verdict *ret_verdict)
{
    struct verdict v = {.err = take_outcome(in)};
    unsigned flags = cursor_u16(in);

    code_numbers(codec_reader(in), flags, &v);
    v.created = (flags & FLAG_CREATED) != 0;
    v.changed = (flags & FLAG_CHANGED) != 0;
    v.replayed = (flags & FLAG_REPLAYED) != 0;
    v.has_owner = (flags & FLAG_OWNER) != 0;
    if ((flags & FLAG_NAME) != 0) {
        v.name = take_name(in);
    }
    if ((flags & FLAG_REFUSED) != 0) {
        v.refused_at = cursor_u8(in);
        v.refused_by = take_outcome(in);
    }
    if ((flags & FLAG_RESULTS) != 0) {
        v.results = take_results(in, v.revision, may_be_short);
    }
    /* The flags differ if one is unknown, or if the field that it announces is not valid. */
    if (in->bad || flags != flags_of(&v)) {
        verdict_clear(&v);
        return false;
    }
    *ret_verdict = v;
    return true;
}

bool verdict_decode(struct cursor *in, struct verdict *ret_verdict)
{
    return take_verdict(in, false, ret_verdict);
}

bool verdict_decode_either(struct cursor *in, struct verdict *ret_verdict)
{
    return take_verdict(in, true, ret_verdict);
}
