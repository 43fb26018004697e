/*
 * pipeline.h - decides whether a leader submits another log entry while others are in flight.
 *
 * With one entry in flight, a write waits for the commit of that entry and then for its own. This
 * is best on a fast network, where large entries save more time than the wait costs. If commits are
 * slow, further entries follow at short intervals, so that a write takes about one round trip.
 *
 * Invariants
 *   1. At most PIPELINE_ENTRIES_MAX entries are in flight.
 *   2. Together they have no more commands and bytes than one entry may have. So the memory of a
 *      leader, and the amount by which a limit can be exceeded, do not depend on their number.
 *   3. Nothing is added while the oldest entry is overdue. A leader that has lost its majority
 *      keeps later writes in its queue, where they certainly had no effect.
 *   4. No command is added once those in flight change PIPELINE_TICKETS_MAX tickets of locks. A
 *      replica may have to apply them all in one iteration. The values that operations on
 *      prefixes visit count as tickets too.
 *
 * Threads: the core thread. Memory: none of its own.
 */
#ifndef CALLSIGN_PIPELINE_H
#define CALLSIGN_PIPELINE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    PIPELINE_ENTRIES_MAX = 32,
    PIPELINE_TICKETS_MAX = 8192, /* each takes a few microseconds */
    PIPELINE_VALUES_PER_TICKET = 2,
};

struct pipeline_entry {
    uint64_t submitted_ms;
    unsigned commands;
    size_t bytes;
    unsigned tickets; /* the estimated work of its commands */
};

/* A new pipeline is all zeros. */
struct pipeline {
    struct pipeline_entry entries[PIPELINE_ENTRIES_MAX]; /* a ring */
    unsigned first, count;
    unsigned commands; /* total number of commands in the entries in flight */
    size_t bytes;
    unsigned tickets;
    uint64_t commit_us; /* moving average of the time from submitting an entry to applying it */
};

enum pipeline_state {
    PIPELINE_OPEN,
    PIPELINE_SOON,   /* the pipeline opens in a few milliseconds, without any event */
    PIPELINE_CLOSED, /* the pipeline stays closed until an entry is removed */
};

enum pipeline_state pipeline_state(const struct pipeline *w, uint64_t now_ms);

/* Whether an entry that follows others may have this many commands and bytes. */
bool pipeline_fits(const struct pipeline *w, unsigned commands, size_t bytes);

/* The place in the ring that the next entry gets. */
unsigned pipeline_next(const struct pipeline *w);
void pipeline_add(struct pipeline *w, const struct pipeline_entry *e);
/* Removes the oldest entry, because it was applied, or this replica does not lead any more. */
void pipeline_remove(struct pipeline *w, bool applied, uint64_t now_ms);

#endif
