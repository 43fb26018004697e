/*
 * parts.h - splits bytes that do not fit in one value into several values, the "parts".
 *
 * An upload first sets a marker, a hidden value that names the key, and then writes the parts.
 * Readers see them only when the key's note, the value with its metadata, names the upload.
 *
 * Invariant: each part belongs to a marker or to a note. Each batch that writes, commits or
 * discards the parts of an upload requires its marker, and the last two remove it. So any gateway
 * may discard any upload at any time.
 *
 * Threads: any. Memory: that of the task.
 */
#ifndef CALLSIGN_CONSUL_PARTS_H
#define CALLSIGN_CONSUL_PARTS_H

#include "consul/store/plan.h"

struct records_list;

struct parts_upload {
    uint64_t id;
    uint64_t revision;       /* of the marker; 0: there is none */
    uint64_t first_revision; /* of the first part */
};

/* 0: the bytes fit in one value. */
size_t parts_count(size_t size);

/* Writes the bytes of `p`, unless `upload` has them already, and sets p->upload. */
bool parts_write(struct task *t, struct pair *p, struct parts_upload *upload);

/* Adds the removal of the marker to the batch that sets the note. */
void parts_commit(struct plan_batch *plan, const struct parts_upload *upload);

/* Tries to remove an upload that was not committed. Never fails the task, which may have failed. */
void parts_discard(const struct task *t, const char *key, const struct parts_upload *upload);

/* Discards the uploads that had begun at `*revision`, and sets that to the current revision. */
void parts_sweep(struct task *t, uint64_t *revision);

/* Returns false unless the key has exactly the form that a gateway gives to a part. */
bool parts_parse_key(const char *key, uint64_t *ret_upload);

/* Removes an upload that the note of `p` does not name, unless it has a marker. Only other clients
 * of callsign leave such parts. */
void parts_remove_unused(struct task *t, const struct pair *p, uint64_t upload);

/* Set the bytes of `p`, from a list or from the replicas. They stay NULL if a part is missing, or
 * was overwritten. */
void parts_join(struct task *t, struct pair *p, const struct records_list *list);
bool parts_read(struct task *t, struct pair *p);

#endif
