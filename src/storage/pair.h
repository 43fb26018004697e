/*
 * pair.h - a few numbers that must survive any crash, stored twice in one file of two blocks.
 *
 *   offset  field
 *   0       sector (sector.h): counter, then the values
 *   4096    the same again
 *
 * Each copy is written by its own synced write of one block, so a crash damages at most one. The
 * counter rises with every change and shows which copy is newer.
 *
 * Two files use this format:
 *
 *   ballot  term and vote. pair_store() writes both copies before it returns, and the replica
 *           answers only after that. So both copies have every vote that was given, and if one is
 *           damaged, the other replaces it. (raft_uv writes the copies alternately: if the newer
 *           one is damaged, the vote is lost.)
 *   mark    the durable watermark (writer.h). Any lower value is correct too, so
 *           pair_store_turn() writes the copies alternately: if the newer one is damaged, the older
 *           one is good enough.
 *
 * Threads: one at a time. Memory: nothing but the object.
 */
#ifndef CALLSIGN_STORAGE_PAIR_H
#define CALLSIGN_STORAGE_PAIR_H

#include "storage/sector.h"

enum { PAIR_VALUES = 4, PAIR_FILE_BYTES = 2 * DISK_BLOCK_BYTES };

/* Identifies a file. */
struct pair_file {
    int dir;
    const char *name;
    const char *magic;
    const struct sector_owner *owner; /* pair_load() accepts any owner if this is NULL */
};

struct pair_value {
    uint64_t counter; /* number of changes; 0: nothing was stored */
    uint64_t values[PAIR_VALUES];
};

/* The result of pair_load(). */
struct pair_state {
    bool found; /* the file exists */
    enum sector_state copies[2];
    bool usable;    /* at least one copy is intact: `value` is that of the newer one */
    bool unequal;   /* the copies differ, or one is not intact */
    bool too_short; /* the file ends early */
    struct pair_value value;
};

struct pair {
    int dir;
    const char *name;
    const char *magic;
    struct sector_owner owner;
    struct pair_value value; /* the value that was stored last */
    int fd;
    uint8_t *block; /* a buffer that is aligned for direct writes */
};

/* Reads the file and changes nothing. Returns 0, or an errno if reading failed. */
int pair_load(const struct pair_file *file, struct pair_state *ret);

/* Creates the file with two copies of `first`. It is renamed once it is on the disk, so it exists
 * completely or not at all. */
int pair_create(const struct pair_file *file, const struct pair_value *first);

/* Opens the file for storing; `value` is that from pair_load(). */
int pair_open(struct pair *p, const struct pair_file *file, const struct pair_value *value);
void pair_close(struct pair *p);

/* Writes both copies, with the next counter; they are on the disk on return. After an error the
 * stored value is unknown, and nothing else may be stored. If the disk was full, pair_rewrite() may
 * complete it. ENOENT: the file was deleted or replaced. */
int pair_store(struct pair *p, const uint64_t values[PAIR_VALUES]);
/* Writes only the older copy. */
int pair_store_turn(struct pair *p, const uint64_t values[PAIR_VALUES]);
/* Writes both copies without a change, to repair a damaged one or complete pair_store(). */
int pair_rewrite(struct pair *p);

#endif
