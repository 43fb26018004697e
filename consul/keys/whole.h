/*
 * whole.h - for `callsign value`: treats the values that store one of Consul's keys as a whole.
 *
 * These are the value itself, a "note" with the flags and the holder, and the "parts" into which
 * large bytes are split. consul/store/pair.h has the format.
 *
 * Invariants
 *   1. A value counts as a note or part only if a gateway could have written it exactly so. All
 *      other values are plain, whatever their keys contain. Their note_revision is 0.
 *   2. `modified` is the revision of the value, as other clients see it, or else that of the note.
 *   3. A change takes effect in one batch, which requires the note that was read.
 *
 * A function that returns false has described the failure in *answer.
 *
 * Threads: one. Memory: that of the task.
 */
#ifndef CALLSIGN_CONSUL_WHOLE_H
#define CALLSIGN_CONSUL_WHOLE_H

#include "consul/store/pair.h"
#include "consul/store/records.h"
#include "consul/store/store.h"
#include "consul/task/task.h"

struct whole {
    struct store store;
    struct task task;
    struct callsign_answer *answer;
    struct callsign_value_list query; /* what whole_list() visits; the consistency of all reads */
};

/* Returns false to stop. The pair, and what the callback allocates in the task, are freed later. */
typedef bool (*whole_visit_cb)(void *data, const struct pair *p);

void whole_init(struct whole *w, struct callsign *c, const struct callsign_value_list *query,
                struct callsign_answer *answer);
void whole_fini(struct whole *w);

/* Sets *answer, and returns false. */
bool whole_fail(struct whole *w, enum callsign_result result, const char *code, const char *why);

/* Whether a gateway could have this key. */
bool whole_may_have_note(const char *key);

/* Whether the key is the gateway's own: it marks an unfinished upload, or is in the catalog. */
bool whole_is_internal(const char *key);

/* The length of the key's folder in w->query; 0: it is in none. */
size_t whole_folder_len(const struct whole *w, const char *key);

/* Appends an item, whose key and bytes stay borrowed. */
void whole_append(struct whole *w, struct records_list *list, struct records_item item);

/* Finds the pair that an item of a sorted list stands for; it may have only a note, and not exist.
 * Its key is NULL if another item stands for it. Its bytes are NULL if the parts are incomplete. */
struct pair whole_assemble(struct whole *w, const struct records_list *list,
                           const struct records_item *item);

/* Fails with "value_damaged" if the pair lacks its bytes. */
bool whole_check_bytes(struct whole *w, const struct pair *p);

/* Reads the value and the note of p->key. note_revision is set even for a plain value there, which
 * *ret_has_note tells apart. */
bool whole_look_up(struct whole *w, struct pair *p, bool *ret_has_note);

/* Reads p->key with its parts. It need not exist. */
bool whole_read(struct whole *w, struct pair *p);

/* Visits the pairs of w->query, including those that have only a note. A folder is visited as one
 * plain value. */
bool whole_list(struct whole *w, whole_visit_cb visit, void *data);

/* Like callsign_value_set(), with up to PAIR_SIZE_MAX bytes if `flags` is given. The holder stays,
 * and so do the flags if `flags` is NULL. */
bool whole_set(struct whole *w, const struct callsign_value_change *change, const uint64_t *flags);

/* Like callsign_value_remove(). Also removes the name that a live session has for the key. */
bool whole_remove(struct whole *w, const struct callsign_value_change *change);

#endif
