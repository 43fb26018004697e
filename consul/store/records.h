/*
 * records.h - linearizable reads of values and names, which concurrent tasks share.
 * A task with `is_stale` reads the state of any replica instead. It prefers one that is not behind
 * the last result of this gateway, and otherwise the most advanced one that responds.
 *
 * While one request is in progress, the next one collects the keys of all tasks that arrive. The
 * first of these tasks sends it. Reads of the same prefix are shared likewise.
 *
 * Invariant: a task joins only a request that was not sent yet. An earlier one could miss a write
 * that the task's client has seen.
 *
 * Threads: any. Memory: results are copied to the task.
 */
#ifndef CALLSIGN_CONSUL_RECORDS_H
#define CALLSIGN_CONSUL_RECORDS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The limit for all keys of a query together. They fit in one request even if they need escapes. */
enum { RECORDS_KEY_BYTES_MAX = 10 << 10 };

struct records;
struct task;

enum records_kind {
    RECORDS_VALUES,
    RECORDS_NAMES,
    RECORDS_TREE,     /* the values whose keys begin with keys[0] */
    RECORDS_OUTLINE,  /* the values of RECORDS_TREE, without their bytes */
    RECORDS_SNAPSHOT, /* a tree at one revision, whatever its size */
};

struct records_query {
    enum records_kind kind;
    const char *const *keys;
    size_t count;          /* 1 to CALLSIGN_BATCH_MAX */
    bool alone;            /* do not share the request */
    const char *separator; /* outlines: only the first value of each folder; NULL: all */
    size_t limit;          /* outlines: only this many values; 0: all */
};

struct records_item {
    const char *key;
    const char *bytes; /* NULL for names and outlines */
    size_t size;
    uint64_t revision;
    uint64_t as_of;   /* values: the revision of the page */
    uint64_t node_id; /* names: the owner */
};

/* The records that exist, sorted by key. The revisions are those of the first and the last page of
 * the response; if they are equal, the list is consistent. */
struct records_list {
    struct records_item *items;
    size_t count;
    uint64_t first_revision;
    uint64_t last_revision;
};

struct records *records_new(void);
void records_free(struct records *r);

/* The time that the task has left applies to each page of a tree. */
bool records_read(struct task *t, const struct records_query *query, struct records_list *ret_list);

/* As records_read(), for any number of keys or names. Each further request extends the deadline. */
bool records_read_all(struct task *t, const struct records_query *query,
                      struct records_list *ret_list);

/* Appends a copy of the item. Fails if the task has no memory for it. */
bool records_append(struct task *t, struct records_list *list, struct records_item item);

/* NULL: the list does not have it. */
const struct records_item *records_find(const struct records_list *list, const char *key);

/* Succeeds if a majority of the replicas works; for a stale task, if any replica does. */
bool records_probe(struct task *t);

/* Whether the last linearizable request has found the cluster unavailable. */
bool records_lack_majority(const struct records *r);

/* When a majority last confirmed a read, by clock_now_ms(); 0: never. */
uint64_t records_contact_ms(const struct records *r);

#endif
