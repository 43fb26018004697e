/*
 * simdisk.h - the disk functions of struct raft_io, with the same contract as those of raft_uv.
 *
 * Appends, truncations and installed snapshots are in one queue, and become durable in this order
 * after some time. A replica's own snapshot is written in parallel. The term, the vote and the
 * marker of a voter are durable immediately.
 *
 * After a crash a prefix of the queue of any length is on the disk. The last append in it may be
 * torn, so that only some of its entries are there. Everything acknowledged is always kept.
 *
 * Damage at the end of the log removes the last write, and nothing before it. As in src/storage, a
 * write is a batch, which may hold several appends and a truncation before them.
 */
#ifndef CALLSIGN_TESTS_SIM_SIMDISK_H
#define CALLSIGN_TESTS_SIM_SIMDISK_H

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "membership/consent.h"
#include "peer/greeting.h"

struct node;

struct simdisk_entry {
    raft_term term;
    unsigned short type;
    size_t len;
    void *bytes; /* shared by all copies of the entry; never freed while the world exists */
};

struct simdisk_snapshot {
    raft_index index; /* 0: none */
    raft_term term;
    raft_index configuration_index;
    struct raft_buffer configuration; /* encoded */
    struct raft_buffer data;
};

/* How to undo the last write of the log. */
struct simdisk_undo {
    raft_index from;            /* first index that it changed; 0: none */
    struct simdisk_entry *tail; /* the previous entries from there on */
    size_t count;
    bool goes_on; /* the next change belongs to the same write */
};

struct simdisk {
    struct node *node;
    struct raft_io io;

    /* Durable state. */
    raft_term term;
    raft_id vote;
    struct simdisk_snapshot snapshot;
    raft_index start; /* index of the first entry */
    struct simdisk_entry *entries;
    size_t count, capacity;
    bool voter;
    bool doubt; /* entries at the end may be lost (doubt.h); set instead of voter */
    uint64_t vote_floor;
    struct consent_note note;
    struct log_end loss;
    struct greeting identity; /* identity of the cluster, if `founded` */
    struct simdisk_undo undo;

    /* State that a crash loses. */
    struct list queue;
    bool busy;    /* the head of the queue is being written */
    unsigned own; /* number of own snapshots being written and of background jobs */
    bool writing_snapshot;
    struct simdisk_op *snapshot_op;
    raft_io_tick_cb tick;
    unsigned tick_ms;
    raft_io_close_cb close_cb;
    bool closing;

    /* Faults. */
    uint64_t slow_us; /* added to the time of every write */
    uint64_t slow_until_us;
    /* Added to the time of reading and of writing a snapshot, and of a background job, which
     * encodes or loads one. */
    uint64_t read_us, write_us, work_us;
    unsigned fail_reads;      /* number of next reads of the snapshot that fail */
    bool is_snapshot_damaged; /* all reads of the snapshot fail until another one is stored */
    bool is_full;             /* no own snapshot can be written */
    uint64_t fail_appends;    /* number of next appends that fail */
    bool fail_metadata;       /* the next set_term or set_vote fails */
    bool fail_install;        /* the next installed snapshot fails */
    bool trap;                /* the process crashes at the next append of several entries */
    bool hold;                /* no write becomes durable (directed tests) */
    bool error_injected;      /* a write failed since the last start */
};

void simdisk_init(struct simdisk *d, struct node *node);
/* The process starts, with an empty queue. */
void simdisk_open(struct simdisk *d);
void simdisk_crash(struct simdisk *d);
/* Deletes everything on the disk. */
void simdisk_wipe(struct simdisk *d);
/* After a crash: marks the last write, which may have been acknowledged, as damaged. `lost`: also
 * removes it. */
void simdisk_doubt(struct simdisk *d, bool lost);
/* Whether one of the last two configurations in the log has replica `id`. */
bool simdisk_names(const struct simdisk *d, uint64_t id);
/* Ends `hold`, so that the queue is written. */
void simdisk_release(struct simdisk *d);

/* Term of the durable entry `index`; 0: there is none. */
raft_term simdisk_term_of(const struct simdisk *d, raft_index index);
raft_index simdisk_last(const struct simdisk *d);
/* Number of entries in the queue. */
unsigned simdisk_waiting(const struct simdisk *d);

#endif
