/*
 * mirror.h - a copy of names, made from the events of a watch, and how fresh it is.
 *
 * An open event stream does not show that the copy is fresh: a replica that has lost the others
 * keeps it open. So the copy is probed: a linearizable read is repeated in the background. Its
 * answer has a revision that includes every write that was acknowledged before the read began. Once
 * the copy has reached that revision, it is as fresh as the beginning of the read (`fresh_ms`).
 *
 *     probe       begins at 100 ms ---- answer: revision 7
 *     copy        revision 5 --------------------- 6 ---- 7: fresh_ms = 100
 *
 * The stream does not report changes of other names. So a probe also asks whether any name of the
 * copy has changed since the revision of the copy. If not, the copy has reached the revision of the
 * answer without an event.
 *
 * All revisions can start again, when a cluster is rebuilt with empty disks, or when an address
 * leads to another cluster. So a revision of the copy counts only if its mark (mark.h) is that of
 * the response. If the response is older than the copy was when the probe began, or older than what
 * the handle had returned, the copy is dropped.
 *
 * Invariants
 *   1. Readers see one complete revision of one history.
 *   2. They see all that was acknowledged before `fresh_ms`.
 *   3. `seen` is at least as high as every revision that a reader of this copy may have seen in a
 *      table that was replaced. So a reader that compares with it never goes back.
 *
 * Threads: one at a time changes it; any may read `store` and `seen`. Memory: that of the store.
 */
#ifndef CALLSIGN_CLIENT_MIRROR_MIRROR_H
#define CALLSIGN_CLIENT_MIRROR_MIRROR_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "client/c/mirror/mirror_store.h"

struct callsign_event;

struct mirror_probe {
    uint64_t sent_ms; /* the probe was sent after this time */
    bool has_copy;    /* readers had a copy, at revision `after` */
    uint64_t after;
    uint64_t after_mark; /* the history mark of `after`, or 0 if unknown */
    /* Mirror.seen when the probe began. A linearizable response of the same history cannot have a
     * lower revision. */
    uint64_t seen;
    uint64_t generation;

    /* The response: */
    uint64_t revision;
    uint64_t mark;
    bool unchanged; /* no name of the copy has changed since `after` */
};

struct mirror {
    struct mirror_store store;
    atomic_uint_fast64_t *seen; /* the highest revision that the handle has returned; borrowed */
    bool has_node;              /* only the names of `node_id` */
    uint64_t node_id;
    uint64_t mark;       /* the history mark of the visible revision, or 0 if unknown */
    uint64_t generation; /* how often another table was completed or dropped */
    /* The probe whose revision the copy has not reached yet. Its sent_ms is 0 if there is none. */
    struct mirror_probe awaited;
};

void mirror_init(struct mirror *m, atomic_uint_fast64_t *seen);
/* Call it only when no reader is left. */
void mirror_fini(struct mirror *m);

/* A new copy begins: all names follow, and then SYNCED. Until then readers see the old one. Returns
 * false if there is no memory. */
bool mirror_begin(struct mirror *m);
/* Readers find nothing until mirror_begin() and SYNCED. */
void mirror_drop(struct mirror *m);
/* Whether SYNCED is still to come. Any thread may call it. */
bool mirror_is_filling(const struct mirror *m);
/* Applies an event. Returns false if out of memory, or for a revision of 2^63 or more. Readers then
 * find nothing until mirror_begin() and SYNCED. */
bool mirror_on_event(struct mirror *m, const struct callsign_event *event);

void mirror_begin_probe(const struct mirror *m, uint64_t now_ms, struct mirror_probe *ret_probe);
/* Processes the response to a probe. Returns false if the copy belonged to another history and was
 * dropped. Call mirror_begin() in that case. */
bool mirror_end_probe(struct mirror *m, const struct mirror_probe *probe);

/* Notes that the handle has returned this revision. Any thread may call it. */
void mirror_raise(atomic_uint_fast64_t *seen, uint64_t revision);

#endif
