/*
 * Requests about leases in the frames between a replica and the leader. They are repeated until
 * they are answered or taken back: to renew a lease twice is harmless, since each frame says how
 * long ago the heartbeat arrived.
 *
 * LEASE_ASK       u32 count, u32 0, count times { u64 node_id, u32 age in ms, u32 flags,
 *                 with INCARNATION u64 incarnation }
 * LEASE_RESULT    u32 count, u32 0, count times { u8 outcome, u8 parts, u16 0, u64 ttl_ms,
 *                 u64 ms left, u64 revision,
 *                 with PART_LOCKS u32 held, u32 waiting, u32 lost, u64 tokens,
 *                 with PART_NAMES u64 names_changed }
 */
#include <sys/param.h>

#include "core/leases.h"

#include "base/codec.h"

enum { FLAG_RENEW = 1 << 0, FLAG_INCARNATION = 1 << 1 };
enum { PART_LOCKS = 1 << 0, PART_NAMES = 1 << 1 };

static uint64_t now(const struct leases *l)
{
    return l->now_ms(l->clock);
}

static void code_proof(struct codec x, struct lock_proof *p)
{
    p->held = codec_u32(x, p->held);
    p->waiting = codec_u32(x, p->waiting);
    p->lost = codec_u32(x, p->lost);
    p->tokens = codec_u64(x, p->tokens);
}

/* --- Requests of other replicas ------------------------------------------------------------ */

struct inbound_ask {
    struct relay_job job; /* must be the first member */
    struct lease_ask ask;
};

static struct lease_ask *ask_of(struct relay_job *job)
{
    return &LIST_ENTRY(job, struct inbound_ask, job)->ask;
}

static void on_inbound_done(struct lease_ask *a, enum err err)
{
    relay_finish(&LIST_ENTRY(a, struct inbound_ask, ask)->job, err);
}

static bool take(void *owner, struct relay_job *job, unsigned pos, struct cursor *in)
{
    struct lease_ask *a = ask_of(job);
    uint64_t now_ms = now(owner), age_ms;
    uint32_t flags;

    (void)pos;
    a->done = on_inbound_done;
    a->remote = true;
    a->node_id = cursor_u64(in);
    age_ms = cursor_u32(in);
    a->arrived_ms = now_ms - MIN(age_ms, now_ms);
    flags = cursor_u32(in);
    a->renew = (flags & FLAG_RENEW) != 0;
    a->incarnation = 0;
    if ((flags & FLAG_INCARNATION) != 0) {
        a->incarnation = cursor_u64(in);
    }
    return true;
}

static void begin(void *owner, struct relay_job *job)
{
    struct leases *l = owner;

    list_push_back(&l->waiting, &ask_of(job)->item.link);
}

static void put_answer(void *owner, struct relay_job *job, struct buf *out)
{
    struct lease_ask *a = ask_of(job);
    uint8_t parts = 0;

    (void)owner;
    if (lock_proof_any(&a->locks)) {
        parts |= PART_LOCKS;
    }
    if (a->names_changed != 0) {
        parts |= PART_NAMES;
    }
    buf_put_u8(out, parts);
    buf_put_u16(out, 0);
    buf_put_u64(out, a->ttl_ms);
    buf_put_u64(out, a->left_ms);
    buf_put_u64(out, a->revision);
    if ((parts & PART_LOCKS) != 0) {
        code_proof(codec_writer(out), &a->locks);
    }
    if ((parts & PART_NAMES) != 0) {
        buf_put_u64(out, a->names_changed);
    }
}

/* --- Requests of this replica ------------------------------------------------------------ */

static bool put(void *owner, const struct relay_item *i, unsigned pos, struct buf *out)
{
    const struct lease_ask *a = LIST_ENTRY(i, struct lease_ask, item);
    uint64_t age_ms = now(owner) - a->arrived_ms;
    uint32_t flags = 0;

    (void)pos;
    if (a->renew) {
        flags |= FLAG_RENEW;
    }
    if (a->incarnation != 0) {
        flags |= FLAG_INCARNATION;
    }
    buf_put_u64(out, a->node_id);
    buf_put_u32(out, (uint32_t)MIN(age_ms, UINT32_MAX));
    buf_put_u32(out, flags);
    if (a->incarnation != 0) {
        buf_put_u64(out, a->incarnation);
    }
    return true;
}

static bool answered(void *owner, struct relay_item *i, enum err e, struct cursor *in)
{
    uint64_t ttl_ms, left_ms, revision, names_changed = 0;
    struct lock_proof locks = {.held = 0};
    struct lease_ask *a;
    uint8_t parts;

    (void)owner;
    parts = cursor_u8(in);
    cursor_bytes(in, 2);
    ttl_ms = cursor_u64(in);
    left_ms = cursor_u64(in);
    revision = cursor_u64(in);
    if ((parts & PART_LOCKS) != 0) {
        code_proof(codec_reader(in), &locks);
    }
    if ((parts & PART_NAMES) != 0) {
        names_changed = cursor_u64(in);
    }
    if (in->bad || i == NULL) {
        return !in->bad;
    }
    a = LIST_ENTRY(i, struct lease_ask, item);
    a->ttl_ms = ttl_ms;
    a->left_ms = left_ms;
    a->revision = revision;
    a->locks = locks;
    a->names_changed = names_changed;
    a->done(a, e);
    return true;
}

const struct relay_kind leases_asks = {
    .request = FRAME_LEASE_ASK,
    .result = FRAME_LEASE_RESULT,
    .job_bytes = sizeof(struct inbound_ask),
    .outcomes = {{1, ERR_NODE_NOT_FOUND},
                 {2, ERR_NO_LEADER},
                 {3, ERR_OVERLOADED},
                 {4, ERR_INCARNATION_ENDED}},
    .put = put,
    .answered = answered,
    .take = take,
    .begin = begin,
    .put_answer = put_answer,
};
