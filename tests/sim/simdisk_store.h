/*
 * simdisk_store.h - the durable state of a simulated disk, and how each operation changes it. Only
 * simdisk.c uses it.
 */
#ifndef CALLSIGN_TESTS_SIM_SIMDISK_STORE_H
#define CALLSIGN_TESTS_SIM_SIMDISK_STORE_H

#include <raft.h>
#include <stdbool.h>

#include "base/list.h"
#include "simdisk.h"

enum op_kind { OP_APPEND, OP_TRUNCATE, OP_INSTALL, OP_SNAPSHOT, OP_GET, OP_WORK };

/* An operation that is not finished. */
struct simdisk_op {
    struct list link;
    enum op_kind kind;
    struct simdisk_entry *entries; /* APPEND */
    unsigned count;
    raft_index index; /* TRUNCATE */
    bool fails;
    struct raft_snapshot *loaded; /* GET: the newest snapshot when the read began */
    unsigned trailing;
    struct simdisk_snapshot snapshot; /* INSTALL, SNAPSHOT */
    int status;                       /* WORK */
    union {
        struct raft_io_append *append;
        struct raft_io_snapshot_put *put;
        struct raft_io_snapshot_get *get;
        struct raft_io_async_work *work;
    } req;
};

/* Makes an append, a truncation or an installed snapshot durable. */
void simdisk_store(struct simdisk *d, const struct simdisk_op *op);
void simdisk_store_entries(struct simdisk *d, const struct simdisk_entry *entries, unsigned n);
/* Makes an own snapshot durable. `trim`: also removes the log before it. This is a second step,
 * which a crash may prevent. */
void simdisk_store_snapshot(struct simdisk *d, const struct simdisk_op *op, bool trim);

/* Returns the snapshot and the entries that a start finds. RAFT_CORRUPT: the entries overlap. */
int simdisk_load(const struct simdisk *d, struct raft_snapshot **snapshot,
                 struct raft_entry *entries[]);
struct raft_snapshot *simdisk_load_snapshot(const struct simdisk *d);

#endif
