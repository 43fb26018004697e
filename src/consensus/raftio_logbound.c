#include "consensus/raftio_logbound.h"

#include <limits.h>
#include <sys/param.h>

#include "base/log_end.h"
#include "consensus/raftio_guard.h"

/* Replicas wait 0 to 4 twentieths longer, by their id, so that they take snapshots at different
 * times. */
enum { STAGGER_STEPS = 5, STAGGER_PARTS = 20 };

static uint64_t interval_bytes(const struct logbound *l)
{
    return MAX(l->snapshot_bytes, l->bytes_max);
}

uint64_t logbound_count(const struct raft *r, raft_index first, raft_index last)
{
    uint64_t bytes = 0;

    for (raft_index index = MAX(first, r->log.offset + 1); index <= last; index++) {
        const struct raft_entry *e = guard_entry_of(r, index);

        if (e == NULL) {
            break;
        }
        bytes += e->buf.len;
    }
    return bytes;
}

void logbound_note_snapshot(struct logbound *l, raft_index index, uint64_t bytes)
{
    l->snapshot_bytes = bytes;
    l->applied_bytes = logbound_count(l->raft, index + 1, l->raft->last_applied);
}

unsigned logbound_threshold(const struct logbound *l)
{
    const uint64_t stagger_bytes =
        l->snapshot_bytes / STAGGER_PARTS * (l->raft->id % STAGGER_STEPS);
    const uint64_t due_bytes = l->snapshot_bytes + stagger_bytes;
    const uint64_t padding_bytes = due_bytes - MIN(due_bytes, l->applied_bytes);

    if (l->applied_bytes >= interval_bytes(l)) {
        return 1;
    }
    if (l->threshold != 0) {
        return l->threshold;
    }
    /* A start applies the log in one iteration, and a few entries can hold much work. */
    if (l->applied_ops >= MAX(due_bytes / LOGBOUND_OP_SNAPSHOT_BYTES, LOGBOUND_OPS_MIN)) {
        return 1;
    }
    /* The log then takes about as much disk as the snapshot. */
    return (unsigned)MAX(padding_bytes / LOGBOUND_ENTRY_DISK_BYTES, LOGBOUND_THRESHOLD_MIN);
}

/* Counts the entries from `index` back that fit into `bytes` of memory, up to `most`. */
static unsigned count_fitting(const struct logbound *l, raft_index index, uint64_t bytes,
                              unsigned most)
{
    unsigned count = 0;
    uint64_t used = 0;

    while (count < most) {
        const struct raft_entry *e = guard_entry_of(l->raft, index - count);

        if (e == NULL) {
            break;
        }
        used += e->buf.len + LOGBOUND_ENTRY_MEMORY_BYTES;
        if (used > bytes) {
            break;
        }
        count++;
    }
    return count;
}

unsigned logbound_trailing_on_disk(const struct logbound *l, raft_index index)
{
    const unsigned most = l->trailing != 0 ? l->trailing : LOG_TRAILING_DEFAULT;
    const unsigned count = count_fitting(l, index, l->bytes_max / 2, most);

    return MAX(count, 1); /* 0 would mean that the snapshot replaces the log */
}

/* The entries from `needed` to `index`, or 0 if none is needed. */
static unsigned count_wanted(raft_index index, raft_index needed)
{
    if (needed == 0 || needed > index) {
        return 0;
    }
    return (unsigned)(index - needed + 1);
}

static unsigned count_for_followers(const struct logbound *l, raft_index index,
                                    const raft_index needed[], unsigned followers)
{
    unsigned most = 0, count = 0, fitting;

    for (unsigned i = 0; i < followers; i++) {
        most = MAX(most, count_wanted(index, needed[i]));
    }
    fitting = count_fitting(l, index, 5 * interval_bytes(l) / 2, most);
    for (unsigned i = 0; i < followers; i++) {
        const unsigned wanted = count_wanted(index, needed[i]);

        /* A part of the entries would be useless. The term of the one before is needed too. */
        if (wanted <= fitting) {
            count = MAX(count, wanted + 1);
        }
    }
    return count;
}

unsigned logbound_trailing(const struct logbound *l, raft_index index, const raft_index needed[],
                           unsigned followers)
{
    const unsigned for_followers = count_for_followers(l, index, needed, followers);
    unsigned trailing = logbound_trailing_on_disk(l, index);

    /* Keep the entries that are cheaper to send than the snapshot. */
    if (l->trailing == 0) {
        const uint64_t bytes = MIN(l->snapshot_bytes, l->bytes_max / 2);
        const unsigned count = count_fitting(l, index, bytes, UINT_MAX);

        trailing = MAX(trailing, count);
    }
    return MAX(trailing, for_followers);
}
