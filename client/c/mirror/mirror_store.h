/*
 * mirror_store.h - the names of a mirror: a table that readers use (`shown`), and while all names
 * are read again, a table that is being filled (`hidden`).
 *
 *     mirror_store_begin     makes an empty hidden table; changes go there from now on
 *     mirror_store_complete  the hidden table is shown instead of the other one
 *     mirror_store_commit    readers see the changes up to this revision
 *     mirror_store_drop      nothing is shown
 *
 * `steps` counts what readers must notice: complete revisions, and other tables. A reader repeats
 * its search if a step was made meanwhile. That happens rarely: a search takes 0.1 us.
 *
 * Invariants
 *   1. Readers see one complete revision. They never wait for the thread that writes.
 *   2. Tables are kept until mirror_store_fini(), but only those in use take memory: a reader may
 *      be late. At most a few of each size are made (mirror_table_size).
 *
 * Threads: one at a time changes, any may look up and ask what is shown. Memory: up to two tables,
 * and three while one grows.
 */
#ifndef CALLSIGN_CLIENT_MIRROR_MIRROR_STORE_H
#define CALLSIGN_CLIENT_MIRROR_MIRROR_STORE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "client/c/mirror/mirror_table.h"

struct mirror_store {
    _Atomic(struct mirror_table *) shown; /* the table that readers use, or NULL */
    _Atomic(uint64_t) steps;
    uint8_t secret[16]; /* SipHash key for the names */
    _Atomic(struct mirror_table *) hidden;
    struct mirror_table *tables; /* list of all tables, including spare ones */
};

void mirror_store_init(struct mirror_store *s);
/* Call it only when no reader is left. */
void mirror_store_fini(struct mirror_store *s);

enum mirror_look {
    MIRROR_HIT,
    MIRROR_MISS, /* the name is not registered at that revision */
    MIRROR_NONE, /* there is no table for readers */
};

struct mirror_found {
    uint64_t now_ms;           /* when the search began; not valid with MIRROR_NONE */
    struct mirror_owner owner; /* valid with MIRROR_HIT */
    uint64_t revision;         /* HIT, MISS: the state that was read */
    uint64_t fresh_ms;         /* HIT, MISS: see mirror.h */
};

enum mirror_look mirror_store_find(const struct mirror_store *s, const char *name,
                                   struct mirror_found *ret_found);

/* --- The thread that writes ------------------------------------------------------ */

/* Returns false if out of memory; then nothing was changed. */
bool mirror_store_begin(struct mirror_store *s);
bool mirror_store_put(struct mirror_store *s, const char *name, const struct mirror_owner *owner);
bool mirror_store_remove(struct mirror_store *s, const char *name, uint64_t revision);
bool mirror_store_end_node(struct mirror_store *s, uint64_t node_id, uint64_t revision);

void mirror_store_complete(struct mirror_store *s, uint64_t revision);
void mirror_store_commit(struct mirror_store *s, uint64_t revision);
void mirror_store_drop(struct mirror_store *s);

/* Sets the time at which the shown revision was fresh. Commit that revision first. */
void mirror_store_set_fresh_ms(struct mirror_store *s, uint64_t fresh_ms);

/* --- What readers see: any thread ------------------------------------------------- */

bool mirror_store_is_shown(const struct mirror_store *s);
/* Both are 0 if there is no complete copy. */
uint64_t mirror_store_revision(const struct mirror_store *s);
uint64_t mirror_store_fresh_ms(const struct mirror_store *s);

#endif
