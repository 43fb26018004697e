/*
 *   NONE --> SEARCHING --------------------------------> ENTRIES --> NONE
 *                \--> READING --> SENDING --> INSTALLING --/
 *
 *   -> SEARCHING   take_over; search, after a rejection, a lost link or a loss of needed entries
 *   -> READING     read_snapshot, if the follower's log ends before that of the leader begins;
 *                  again after a failed read, when raftio_retake.h has replaced the file
 *   -> SENDING     on_read
 *   -> INSTALLING  on_receipt, when the last piece has arrived
 *   -> ENTRIES     on_success, as soon as the log continues after an entry that the follower has
 *   -> NONE        hand_back; catchup_cancel
 *
 * Raft has no response to a piece of a snapshot. So each piece is followed by a request for a
 * receipt: an AppendEntries whose previous index lies beyond any log, and encodes the transfer and
 * the offset. The follower's rejection repeats that index.
 */
#include "consensus/raftio_catchup.h"

#include <stdlib.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "consensus/raftio.h"
#include "consensus/raftio_net.h"
#include "consensus/raftio_wire.h"

/* The index of the snapshot that libraft believes to be in transfer. */
#define ENDLESS_SNAPSHOT UINT64_MAX

/* The index in a receipt: this bit, 30 bits of the transfer's id, and 32 bits of the offset. */
#define RECEIPT_BIT (UINT64_C(1) << 63)
enum { RECEIPT_TRANSFER_MASK = (1 << 30) - 1, RECEIPT_OFFSET_BITS = 32 };

enum {
    /* A follower is far behind if it exceeds one of these four limits. */
    UNSENT_ENTRIES_MAX = 64,
    PROBE_BYTES_MAX = 64 << 10, /* libraft repeats a probe with each heartbeat */
    UNACKNOWLEDGED_BYTES_MAX = 16 << 20,
    UNACKNOWLEDGED_MS_MAX = 10000,

    PIECE_ENTRIES_MAX = 512,
    RETRY_MS = 10000,   /* until a snapshot counts as lost, or a failed read is retried */
    ATTEMPTS_MAX = 2,   /* further attempts to read or to send a snapshot are reported */
    STUCK_MS = 60000,   /* a longer wait for a disk is reported */
    SAMPLE_MS = 10000,  /* the period over which the progress is judged */
    SILENCE_MS = 60000, /* nothing is kept for a follower that is silent for this long */
};

struct catchup_read {
    struct raft_io_snapshot_get req;
    struct catchup *catchup; /* NULL after catchup_cancel() */
};

static raft_time disk_time(const struct catchup *c)
{
    return c->raftio->disk->time(c->raftio->disk);
}

/* Returns libraft's record of the follower, or NULL if this replica does not replicate to it. */
static struct raft_progress *find_progress(const struct catchup *c)
{
    const struct raft *r = c->raftio->raft;
    unsigned at;

    if (r->state != RAFT_LEADER || c->id == r->id) {
        return NULL;
    }
    at = guard_server_at(r, c->id);
    if (at == r->configuration.n) {
        return NULL;
    }
    return &r->leader_state.progress[at];
}

/* Whether the log suffices for a follower that has the entries up to `index`. */
static bool continues_after(const struct catchup *c, raft_index index)
{
    if (index == 0) {
        return c->raftio->raft->log.snapshot.last_index == 0;
    }
    return raftio_term_of(c->raftio, index) != 0;
}

static void free_snapshot(struct raft_snapshot *s)
{
    if (s == NULL) {
        return;
    }
    raft_configuration_close(&s->configuration);
    raft_free(s->bufs[0].base);
    raft_free(s->bufs);
    raft_free(s);
}

static void enter_phase(struct catchup *c, enum catchup_phase phase, raft_index next)
{
    free_snapshot(c->snapshot);
    c->snapshot = NULL;
    c->phase = phase;
    c->next = next;
    c->phase_ms = disk_time(c);
}

/* --- Progress ---------------------------------------------------------------- */

static uint64_t count_total(const struct catchup *c)
{
    return c->counted_bytes + c->raftio->appended_bytes - c->counted_log_bytes;
}

/* Begins to count a transfer of `snapshot_bytes` and of the entries from `next` on. */
static void begin_flow(struct catchup *c, uint64_t done_bytes, uint64_t snapshot_bytes)
{
    const struct raftio *x = c->raftio;
    const uint64_t entries_bytes = logbound_count(x->raft, c->next, x->next_index - 1);

    flow_init(&c->flow, done_bytes);
    c->has_begun = true;
    c->confirmed = c->next - 1;
    c->counted_bytes = done_bytes + snapshot_bytes + entries_bytes;
    c->counted_log_bytes = x->appended_bytes;
    c->sampled_ms = disk_time(c);
    c->sampled_left_bytes = snapshot_bytes + entries_bytes;
    if (done_bytes == 0) {
        c->began_ms = c->sampled_ms;
    }
}

static void judge_speed(struct catchup *c)
{
    const uint64_t left_bytes = count_total(c) - c->flow.done_bytes;

    if (disk_time(c) - c->sampled_ms < SAMPLE_MS) {
        return;
    }
    c->is_too_slow = left_bytes >= c->sampled_left_bytes;
    c->sampled_ms = disk_time(c);
    c->sampled_left_bytes = left_bytes;
}

/* --- Sending ------------------------------------------------------------------ */

/* Sends `count` entries that begin at `next`. Without entries, asks whether the follower has the
 * entry before that. */
static enum err send_entries(struct catchup *c, struct raft_entry *entries, unsigned count)
{
    const struct raft *r = c->raftio->raft;
    const struct raft_append_entries a = {
        .term = r->current_term,
        .prev_log_index = c->next - 1,
        .prev_log_term = raftio_term_of(c->raftio, c->next - 1),
        .leader_commit = r->commit_index,
        .entries = entries,
        .n_entries = count,
    };

    CHECK(continues_after(c, a.prev_log_index));
    return raftio_net_send_entries(c->raftio, c->id, &a);
}

static raft_index encode_receipt(const struct catchup *c, uint32_t offset)
{
    return RECEIPT_BIT | (c->transfer & RECEIPT_TRANSFER_MASK) << RECEIPT_OFFSET_BITS | offset;
}

/* Sends a message without data, whose response says what the follower has. If one of them is lost,
 * the next heartbeat asks again. */
static void ask_follower(struct catchup *c)
{
    const raft_term term = c->raftio->raft->current_term;
    struct raft_append_entries a = {.term = term, .prev_log_term = term};

    if (c->phase == CATCHUP_SENDING) {
        a.prev_log_index = encode_receipt(c, (uint32_t)c->flow.sent_bytes);
    } else if (!continues_after(c, c->next - 1)) {
        a.prev_log_index = encode_receipt(c, 0);
    } else {
        (void)send_entries(c, NULL, 0);
        return;
    }
    (void)raftio_net_send_entries(c->raftio, c->id, &a);
}

/* Sends about `most` bytes of the snapshot. Returns their number, or 0 if it sent nothing. */
static uint64_t send_snapshot_piece(struct catchup *c, uint64_t most)
{
    const struct raft_snapshot *s = c->snapshot;
    const uint64_t offset = c->flow.sent_bytes;
    struct raft_buffer conf = {0};
    struct wire_chunk chunk = {
        .term = c->raftio->raft->current_term,
        .last_index = s->index,
        .last_term = s->term,
        .conf_index = s->configuration_index,
        .total = s->bufs[0].len,
        .offset = offset,
        .data = (const uint8_t *)s->bufs[0].base + offset,
        .data_len = (uint32_t)MIN(s->bufs[0].len - offset, most),
    };
    enum err e;

    if (chunk.data_len == 0) {
        return 0;
    }
    if (offset == 0 && raft_configuration_encode(&s->configuration, &conf) != 0) {
        return 0;
    }
    chunk.conf = conf.base;
    chunk.conf_len = (uint32_t)conf.len;
    e = raftio_net_send_chunk(c->raftio, c->id, c->transfer, &chunk);
    raft_free(conf.base);
    if (e != ERR_OK) {
        return 0;
    }
    /* The log needs this memory meanwhile, and freeing all of it at once would block the loop. */
    mem_discard(s->bufs[0].base, offset, offset + chunk.data_len);
    return chunk.data_len;
}

/* Sends the next entries, and adds none once they have `most` bytes. Returns their size, or 0 if
 * nothing was sent. */
static uint64_t send_log_piece(struct catchup *c, uint64_t most)
{
    const struct raft *r = c->raftio->raft;
    struct raft_entry entries[PIECE_ENTRIES_MAX];
    uint64_t bytes = 0;
    unsigned count = 0;

    while (count < PIECE_ENTRIES_MAX && bytes < most && c->next + count <= r->last_stored) {
        const struct raft_entry *e = guard_entry_of(r, c->next + count);

        CHECK(e != NULL);
        entries[count++] = *e;
        bytes += e->buf.len;
    }
    if (count == 0 || send_entries(c, entries, count) != ERR_OK) {
        return 0;
    }
    c->next += count;
    return bytes;
}

static void fill_window(struct catchup *c)
{
    while (flow_piece_bytes(&c->flow) != 0) {
        const uint64_t most = MIN(flow_piece_bytes(&c->flow), WIRE_CHUNK_BYTES);
        uint64_t bytes;

        if (c->phase == CATCHUP_SENDING) {
            bytes = send_snapshot_piece(c, most);
        } else {
            bytes = send_log_piece(c, most);
        }
        if (bytes == 0) {
            break;
        }
        c->flow.sent_bytes += bytes;
        c->raftio->catchup_bytes += bytes;
        if (c->phase == CATCHUP_SENDING) {
            ask_follower(c);
        }
    }
    flow_begin_round(&c->flow, disk_time(c), c->raftio->appended_bytes);
}

/* --- Transitions -------------------------------------------------------------- */

/* Whether the file that was read last is no longer the newest snapshot. */
static bool has_newer_snapshot(const struct catchup *c)
{
    return c->raftio->snapshots_taken != c->read_snapshots_taken;
}

/* catchup_heartbeat() reads the snapshot that replaces this one. In case none can be written,
 * on_rejection() also tries this one again. */
static void note_failed_read(struct catchup *c)
{
    c->failed_reads++;
    if (!has_newer_snapshot(c)) {
        retake_note_unread(c->raftio, c->raftio->disk->errmsg);
    }
}

static void on_read(struct raft_io_snapshot_get *req, struct raft_snapshot *snapshot, int status)
{
    struct catchup_read *read = req->data;
    struct catchup *c = read->catchup;

    free(read);
    if (c != NULL) {
        c->read = NULL;
        (void)catchup_update(c);
    }
    if (c == NULL || c->phase != CATCHUP_READING) {
        free_snapshot(snapshot);
        return;
    }
    if (status != 0) {
        note_failed_read(c);
        return;
    }
    CHECK(snapshot->n_bufs == 1);
    if (c->failed_reads > 0) {
        c->failed_reads = 0;
        c->is_too_slow = false;
    }
    c->transfers++;
    enter_phase(c, CATCHUP_SENDING, snapshot->index + 1);
    c->snapshot = snapshot;
    c->transfer = ++c->raftio->snapshots_sent;
    begin_flow(c, 0, snapshot->bufs[0].len);
    fill_window(c);
}

static void read_snapshot(struct catchup *c)
{
    struct raftio *x = c->raftio;

    enter_phase(c, CATCHUP_READING, x->snapshot_index + 1);
    begin_flow(c, 0, x->log_bound.snapshot_bytes);
    if (c->read != NULL) {
        return;
    }
    c->read_snapshots_taken = x->snapshots_taken;
    c->read = mem_zalloc(1, sizeof *c->read);
    c->read->catchup = c;
    c->read->req.data = c->read;
    if (x->disk->snapshot_get(x->disk, &c->read->req, on_read) != 0) {
        free(c->read);
        c->read = NULL;
    }
}

/* Continues with a follower that has no useful entry after `index`. */
static void search(struct catchup *c, raft_index index)
{
    if (!continues_after(c, index)) {
        read_snapshot(c);
        return;
    }
    enter_phase(c, CATCHUP_SEARCHING, index + 1);
    ask_follower(c);
}

static void take_over(struct catchup *c, struct raft_progress *p)
{
    enter_phase(c, CATCHUP_SEARCHING, MIN(p->next_index, c->raftio->next_index));
    p->state = GUARD_PROGRESS_SNAPSHOT;
    p->snapshot_index = ENDLESS_SNAPSHOT;
    p->snapshot_last_send = disk_time(c);
    p->next_index = p->match_index + 1; /* so that it does not seem ready to lead */
}

static void hand_back(struct catchup *c)
{
    struct raft_progress *p = find_progress(c);

    CHECK(p != NULL);
    p->state = GUARD_PROGRESS_PIPELINE;
    p->snapshot_index = 0;
    p->next_index = c->next;
    catchup_cancel(c);
}

/* --- Responses ---------------------------------------------------------------- */

static void on_receipt(struct catchup *c, const struct raft_append_entries_result *result)
{
    const struct raftio *x = c->raftio;
    const uint32_t offset = (uint32_t)result->rejected;

    if (c->phase == CATCHUP_SEARCHING && !continues_after(c, c->next - 1)) {
        search(c, MIN(result->last_log_index, x->next_index - 1));
        return;
    }
    if (c->phase != CATCHUP_SENDING || result->rejected != encode_receipt(c, offset)) {
        return;
    }
    flow_confirm(&c->flow, offset, disk_time(c), x->appended_bytes);
    if (c->flow.done_bytes == c->snapshot->bufs[0].len) {
        enter_phase(c, CATCHUP_INSTALLING, c->next);
    } else {
        fill_window(c);
    }
}

static void on_rejection(struct catchup *c, const struct raft_append_entries_result *result)
{
    const bool may_retry = c->read == NULL && disk_time(c) - c->phase_ms >= RETRY_MS;
    const bool is_replacing = guard_busy_with_snapshot(&c->raftio->guard);
    bool is_current = false;

    switch (c->phase) {
    case CATCHUP_SEARCHING:
        is_current = result->rejected == c->next - 1;
        break;
    case CATCHUP_ENTRIES:
        is_current = result->rejected < c->next;
        break;
    case CATCHUP_READING:
        is_current = result->rejected == c->next - 1 && may_retry && !is_replacing;
        break;
    case CATCHUP_INSTALLING: /* a follower of 0.8.0 may still write a snapshot of its own */
        is_current = result->rejected == c->next - 1 && may_retry;
        break;
    case CATCHUP_NONE:
    case CATCHUP_SENDING:
        break;
    }
    if (is_current) {
        search(c, MIN(result->rejected - 1, result->last_log_index));
    }
}

/* The follower has stored the leader's log up to `index`. */
static void on_success(struct catchup *c, raft_index index)
{
    const struct raftio *x = c->raftio;

    if (c->phase != CATCHUP_ENTRIES || index >= c->next) {
        const bool may_have_more = c->phase == CATCHUP_SEARCHING && index < c->next - 1;

        /* Keep the log while the follower stores what it has already received. */
        if (may_have_more && !c->has_begun) {
            enter_phase(c, CATCHUP_SEARCHING, c->next);
            begin_flow(c, 0, 0);
        }
        if (may_have_more || !continues_after(c, index)) {
            return;
        }
        enter_phase(c, CATCHUP_ENTRIES, index + 1);
        begin_flow(c, c->flow.done_bytes, 0);
    } else if (index > c->confirmed) {
        const uint64_t bytes = logbound_count(x->raft, c->confirmed + 1, index);

        c->confirmed = index;
        flow_confirm(&c->flow, c->flow.done_bytes + bytes, disk_time(c), x->appended_bytes);
    }
    fill_window(c);
    if (c->next > x->raft->last_stored) {
        hand_back(c);
    }
}

/* --- Interface ---------------------------------------------------------------- */

static bool is_far_behind(const struct catchup *c, const struct raft_progress *p)
{
    const struct raftio *x = c->raftio;

    if (p->next_index + UNSENT_ENTRIES_MAX < x->next_index) {
        return true;
    }
    if (!continues_after(c, p->next_index - 1)) {
        return true;
    }
    /* libraft cannot continue after an earlier snapshot, because it has forgotten its term. */
    if (p->next_index > 1 && guard_term_of(x->raft, p->next_index - 1) == 0) {
        return true;
    }
    if (disk_time(c) - c->awaited_ms > UNACKNOWLEDGED_MS_MAX) {
        return true;
    }
    if (p->state == GUARD_PROGRESS_PROBE) {
        return logbound_count(x->raft, p->next_index, x->next_index - 1) > PROBE_BYTES_MAX;
    }
    return x->appended_bytes - c->awaited_log_bytes > UNACKNOWLEDGED_BYTES_MAX;
}

bool catchup_update(struct catchup *c)
{
    struct raft_progress *p = find_progress(c);
    const bool is_taken = p != NULL && p->snapshot_index == ENDLESS_SNAPSHOT;

    if (c->phase != CATCHUP_NONE && !is_taken) {
        catchup_cancel(c);
    }
    if (p == NULL) {
        c->awaited = 0;
        return false;
    }
    if (p->match_index >= c->awaited) {
        c->awaited = c->raftio->next_index - 1;
        c->awaited_log_bytes = c->raftio->appended_bytes;
        c->awaited_ms = disk_time(c);
    }
    if (c->phase == CATCHUP_NONE && (is_taken || is_far_behind(c, p))) {
        take_over(c, p);
    }
    /* The rest of a transfer is useless without the entries after it. */
    if (c->phase > CATCHUP_SEARCHING && !continues_after(c, c->confirmed)) {
        c->is_too_slow = c->confirmed != 0;
        enter_phase(c, CATCHUP_SEARCHING, c->next);
    }
    return c->phase != CATCHUP_NONE;
}

void catchup_heartbeat(struct catchup *c)
{
    CHECK(c->phase != CATCHUP_NONE);
    if (c->has_begun && disk_time(c) - c->heard_ms > SILENCE_MS) {
        const raft_index next = c->next;

        catchup_cancel(c);
        enter_phase(c, CATCHUP_SEARCHING, next);
    }
    if (c->phase == CATCHUP_READING && c->read == NULL && has_newer_snapshot(c)) {
        read_snapshot(c);
    }
    if (c->phase == CATCHUP_SENDING || c->phase == CATCHUP_ENTRIES) {
        judge_speed(c);
    } else if (c->has_begun && c->heard_ms > c->phase_ms + STUCK_MS) {
        c->is_too_slow = true;
    }
    ask_follower(c);
}

bool catchup_on_result(struct catchup *c, const struct raft_append_entries_result *result)
{
    const bool is_receipt = (result->rejected & RECEIPT_BIT) != 0;

    if (result->term != c->raftio->raft->current_term) {
        return true;
    }
    if (!catchup_update(c)) {
        return !is_receipt;
    }
    c->heard_ms = disk_time(c);
    if (is_receipt) {
        on_receipt(c, result);
    } else if (result->rejected != 0) {
        on_rejection(c, result);
    } else {
        on_success(c, result->last_log_index);
    }
    return true;
}

void catchup_on_link_down(struct catchup *c)
{
    if (c->phase > CATCHUP_READING) {
        enter_phase(c, CATCHUP_SEARCHING, c->next);
    }
}

raft_index catchup_needed(const struct catchup *c)
{
    if (!c->has_begun) {
        return 0;
    }
    return c->confirmed + 1;
}

void catchup_describe(const struct catchup *c, struct catchup_report *ret)
{
    *ret = (struct catchup_report){.phase = c->phase, .is_too_slow = c->is_too_slow};
    if (c->failed_reads > 0 && c->phase == CATCHUP_READING) {
        ret->is_too_slow = c->is_too_slow || c->failed_reads > ATTEMPTS_MAX;
        ret->cause = CATCHUP_UNREADABLE;
    } else if (!c->is_too_slow && c->transfers > ATTEMPTS_MAX && c->phase != CATCHUP_ENTRIES) {
        ret->is_too_slow = true;
        ret->cause = CATCHUP_RESTARTS;
    }
    if (c->has_begun) {
        ret->done_bytes = c->flow.done_bytes;
        ret->total_bytes = count_total(c);
        ret->elapsed_ms = disk_time(c) - c->began_ms;
    }
}

void catchup_cancel(struct catchup *c)
{
    if (c->read != NULL) {
        c->read->catchup = NULL;
    }
    free_snapshot(c->snapshot);
    *c = (struct catchup){.raftio = c->raftio, .id = c->id};
}
