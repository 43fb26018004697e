/*
 * Turns the queued proposals into log entries, and gives them their outcomes.
 */
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "consensus/consensus.h"
#include "consensus/consensus_mark.h"
#include "consensus/consensus_quota.h"
#include "consensus/consensus_stats.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_locks.h"

static uint64_t now(struct consensus *c)
{
    return c->raftio.io.time(&c->raftio.io);
}

static void on_applied(struct raft_apply *req, int status, void *result)
{
    struct consensus_flight *f = req->data;
    struct consensus *c = f->consensus;
    const struct fsm_result *r = result;

    CHECK(f == &c->flights[c->pipeline.first]);
    CHECK(status != 0 || (r != NULL && r->count == f->count));
    for (unsigned i = 0; i < f->count; i++) {
        struct proposal *p = f->slots[i];

        if (p == NULL) {
            continue;
        }
        f->slots[i] = NULL;
        p->slot = NULL;
        if (status == 0) {
            p->done(p, ERR_OK, &r->verdicts[i]);
        } else {
            c->stats.outcomes_unknown++;
            p->done(p, ERR_OUTCOME_UNKNOWN, NULL);
        }
    }
    if (status == 0) {
        histogram_add(&c->stats.commit, consensus_stats_now_ns() - f->began_ns);
    }
    pipeline_remove(&c->pipeline, status == 0, now(c));
}

static uint64_t stamp(struct consensus *c)
{
    const struct registry *r = c->fsm.registry;
    const struct logclock_sight s = {
        .term = c->raft.current_term,
        .now_ms = now(c),
        .wall_ms = c->wall_ms(c->data),
        .log_ms = registry_log_time_ms(r),
        /* No key is stored, and no entry in flight can add one. */
        .free = registry_keys(r) == 0 && consensus_leads_for_sure(c) && c->pipeline.count == 0,
    };

    return logclock_stamp(&c->clock, &s);
}

static bool add_command(struct consensus *c, struct consensus_flight *f,
                        struct command_batch *batch, const struct command *command)
{
    buf_reset(&c->encoded);
    command_encode(command, &c->encoded);
    if (!command_batch_fits(batch, c->encoded.len)) {
        return false;
    }
    if (c->pipeline.count > 0 &&
        !pipeline_fits(&c->pipeline, f->count + 1, batch->out->len + c->encoded.len)) {
        return false;
    }
    command_batch_add(batch, c->encoded.data, c->encoded.len);
    f->slots[f->count++] = NULL;
    return true;
}

/* Adds the wall-clock time, which the history takes from the first command of each entry.
 * Returns `copy`. */
static const struct command *add_time(const struct consensus *c, const struct command *command,
                                      struct command *copy)
{
    *copy = *command;
    command_ensure_context(copy)->time_ms = c->wall_ms(c->data);
    return copy;
}

/* Whether a proposal is queued that may enter the log now (invariant 6). */
static bool has_next(const struct consensus *c)
{
    if (list_empty(&c->queue)) {
        return false;
    }
    return LIST_ENTRY(c->queue.next, struct proposal, link)->first || !consensus_must_raise(c);
}

/* Estimates the work of the last command of an entry that has `entry_bytes` so far. */
static unsigned estimate_tickets(const struct consensus *c, const struct command *command,
                                 size_t entry_bytes)
{
    const struct registry *r = c->fsm.registry;
    size_t pending_bytes = c->pipeline.bytes + entry_bytes;
    unsigned values;

    /* A restore, or the entries of an earlier leader, may add any number of values. */
    if (restore_is_open(&c->fsm.restore) || !consensus_leads_for_sure(c)) {
        pending_bytes = SIZE_MAX;
    }
    values = registry_estimate_prefixes(r, command, pending_bytes);
    return registry_locks_estimate(r, command) + values / PIPELINE_VALUES_PER_TICKET;
}

/* Encodes as many waiting proposals as one entry takes and binds them to `f`. Returns the
 * estimate of the tickets that they change. */
static unsigned fill(struct consensus *c, struct consensus_flight *f, struct raft_buffer *ret_entry)
{
    struct command_batch batch;
    struct buf out;
    uint8_t *bytes;
    unsigned tickets = 0;

    buf_init(&out, COMMAND_BATCH_BYTES_MAX);
    command_batch_begin(&batch, &out);
    f->count = 0;
    while (has_next(c) && c->pipeline.tickets + tickets < PIPELINE_TICKETS_MAX) {
        struct proposal *p = LIST_ENTRY(c->queue.next, struct proposal, link);
        struct command mark, refused, surveyed, timed;
        const struct command *command = p->command;

        if (p->refusal.reason != COMMAND_NOT_REFUSED) {
            refused = *command;
            command_ensure_context(&refused)->refusal = p->refusal;
            command = &refused;
        }
        if (command_drain_needs_voters(command)) {
            surveyed = *command;
            surveyed.drain.voters = c->voters;
            command = &surveyed;
        }
        if (f->count == 0) {
            command = add_time(c, command, &timed);
        }
        if (consensus_mark_due(c, p->command, &mark)) {
            const bool is_added = add_command(c, f, &batch, &mark);

            /* A history mark precedes the first write of the entry, so it always fits. */
            CHECK(is_added);
        }
        if (!add_command(c, f, &batch, command)) {
            break;
        }
        tickets += estimate_tickets(c, command, out.len);
        list_remove(&p->link);
        c->queued--;
        p->slot = &f->slots[f->count - 1];
        *p->slot = p;
    }
    command_batch_end(&batch, stamp(c));
    CHECK(!out.overflow && f->count > 0);
    bytes = raft_malloc(out.len);
    CHECK(bytes != NULL);
    memcpy(bytes, out.data, out.len);
    *ret_entry = (struct raft_buffer){.base = bytes, .len = out.len};
    buf_fini(&out);
    return tickets;
}

/* libraft refused the entry, so nothing happened. Puts the proposals back at the head of the queue,
 * in their order. */
static void requeue_proposals(struct consensus *c, struct consensus_flight *f)
{
    struct list back;

    list_init(&back);
    for (unsigned i = 0; i < f->count; i++) {
        struct proposal *p = f->slots[i];

        if (p != NULL) {
            p->slot = NULL;
            list_push_back(&back, &p->link);
            f->slots[i] = NULL;
            c->queued++;
        }
    }
    c->marked_term = 0;
    f->count = 0;
    list_splice_back(&back, &c->queue);
    list_splice_back(&c->queue, &back);
}

/* Submits queued proposals as one log entry. Returns false if libraft refuses the entry. */
static bool submit(struct consensus *c)
{
    struct consensus_flight *f = &c->flights[pipeline_next(&c->pipeline)];
    struct raft_buffer entry;
    unsigned tickets;
    int rv;

    if (f->slots == NULL) {
        f->slots = mem_zalloc(COMMAND_BATCH_COUNT_MAX, sizeof(struct proposal *));
    }
    tickets = fill(c, f, &entry);
    f->consensus = c;
    f->apply.data = f;
    f->began_ns = consensus_stats_now_ns();
    rv = raft_apply(&c->raft, &f->apply, &entry, 1, on_applied);
    if (rv != 0) {
        raft_free(entry.base);
        requeue_proposals(c, f);
        if (rv != RAFT_NOTLEADER) {
            /* The process must exit, because libraft keeps a pointer to the failed request. */
            c->fatal(c->data, ERR_STORAGE, raft_strerror(rv));
        }
        return false;
    }
    pipeline_add(&c->pipeline, &(struct pipeline_entry){now(c), f->count, entry.len, tickets});
    c->stats.entries_proposed++;
    c->stats.commands_proposed += f->count;
    return true;
}

/* Whether an entry may be submitted before the earlier ones are applied. Its contents depend on
 * the applied state, so that state must include all entries of earlier terms. A higher
 * level in flight is harmless: it only permits features that the entry does not use yet. */
static bool may_follow(const struct consensus *c)
{
    return !c->draining_pipeline && consensus_leads_for_sure(c);
}

bool consensus_flush(struct consensus *c)
{
    while (has_next(c) && !c->closing && consensus_leads(c) && consensus_quota_settled(c)) {
        if (c->pipeline.count == 0) {
            c->draining_pipeline = false;
            consensus_quota_refuse(c);
        } else {
            enum pipeline_state state;

            if (!may_follow(c)) {
                return false;
            }
            state = pipeline_state(&c->pipeline, now(c));
            if (state != PIPELINE_OPEN) {
                return state == PIPELINE_SOON;
            }
            c->draining_pipeline = consensus_quota_would_refuse(c);
        }
        if (list_empty(&c->queue) || c->draining_pipeline) {
            break;
        }
        if (!submit(c)) {
            break;
        }
    }
    return false;
}
