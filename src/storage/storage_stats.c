/*
 * storage_stats.c - state and statistics of a storage; see storage.h.
 */
#include "base/file.h"
#include "storage/storage_state.h"

bool storage_suspect(const struct storage *s)
{
    return s->suspect;
}

const struct raft_entry *storage_last_change(const struct storage *s)
{
    const struct recovery *r = &s->recovery;

    for (size_t i = r->n_entries; i > 0; i--) {
        if (r->entries[i - 1].type == RAFT_CHANGE) {
            return &r->entries[i - 1];
        }
    }
    return NULL;
}

const struct raft_configuration *storage_snapshot_configuration(const struct storage *s)
{
    return s->recovery.has_snapshot ? &s->recovery.snapshot.configuration : NULL;
}

bool storage_pristine(const struct storage *s)
{
    return s->found.term == 0 && s->found.vote == 0 && s->found.snapshot_index == 0 &&
           s->found.last_index == 0;
}

void storage_found(const struct storage *s, struct storage_found *ret)
{
    *ret = s->found;
}

enum storage_space storage_space(struct storage *s)
{
    uint64_t free_bytes = file_space(s->dir);

    if (free_bytes < 2 * s->segment_bytes ||
        (s->has_writer && spare_lacks_space(&s->writer.spare))) {
        return STORAGE_SPACE_FULL;
    }
    if (free_bytes < s->low_space_bytes) {
        return STORAGE_SPACE_LOW;
    }
    return STORAGE_SPACE_ENOUGH;
}

void storage_stats(struct storage *s, struct storage_stats *ret)
{
    *ret = (struct storage_stats){0};
    if (s->has_writer) {
        writer_stats(&s->writer, ret);
    }
    ret->appends_in_flight = s->in_flight;
}

void storage_note_found(struct storage *s)
{
    const struct recovery *r = &s->recovery;

    s->found = (struct storage_found){
        .term = r->ballot.value.values[RECOVERY_BALLOT_TERM],
        .vote = r->ballot.value.values[RECOVERY_BALLOT_VOTE],
        .snapshot_index = r->has_snapshot ? r->snapshot_head.index : 0,
        .first_index = r->start_index,
        .last_index = r->start_index + r->n_entries - 1,
        .torn = r->torn,
        .doubtful = r->doubtful,
        .mark_lost = r->mark_lost,
        .snapshots_damaged = r->n_snapshots_damaged,
    };
}
