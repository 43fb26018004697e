/*
 * keys_internal.h - the steps of a read. keys_lookup.c reads keys that are known, keys_tree.c finds
 * those of a prefix, and keys.c has the reads of clients.
 *
 * A key is stored as a value, a note (flags and holder) and parts (the pieces of large bytes).
 */
#ifndef CALLSIGN_CONSUL_KEYS_INTERNAL_H
#define CALLSIGN_CONSUL_KEYS_INTERNAL_H

#include "consul/keys/keys.h"

struct records_list;

struct keys_query {
    const char *key;
    enum keys_scope scope;
    const char *separator; /* as in struct records_query */
    size_t limit;
    struct pair_list *list;
};

/* Returns the pair whose value and note are in the list, without its parts. */
struct pair keys_assemble(struct task *t, const char *key, const struct records_list *list);

struct pair_selection keys_select_all(struct task *t, struct pair *pairs, size_t count);

/* Reads the notes of pairs that were listed without their bytes. */
bool keys_look_up_notes(struct task *t, struct pair_selection s);

/* Reads the values and notes again. Lowers *revision to that of the read. */
bool keys_look_up(struct task *t, struct pair_selection s, uint64_t *revision);

/* Reads the parts of the large values among the pairs. */
bool keys_complete_bytes(struct task *t, struct pair_selection s);

/* Releases or deletes keys that have lost their holder, and reads them again without parts. */
bool keys_settle(struct task *t, struct pair_selection orphans);

/* Sets *q->list, which may also have absent pairs. */
bool keys_read_tree(struct task *t, const struct keys_query *q);

#endif
