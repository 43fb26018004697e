/*
 * filewatch.h - decides when files that belong together, such as a certificate and its key, are
 * read again.
 *
 * A detached thread polls the files with stat(). That works on every file system, and also when a
 * symbolic link in the path is replaced. Each user of the files has a reader, which remembers the
 * version that it has read.
 *
 * Invariants
 *   1. A change is due when all files were the same in two polls. A file that was shortened in
 *      place may be half written, and must stay the same for FILEWATCH_PATIENCE more polls.
 *   2. Files that could not be used are due again after FILEWATCH_PATIENCE polls: a certificate
 *      may become valid without a change.
 *   3. The thread reads changed files before they are due. So a hanging file system normally
 *      blocks only this thread.
 *
 * Threads: any; a reader belongs to one thread at a time. Memory: the paths.
 */
#ifndef CALLSIGN_BASE_FILEWATCH_H
#define CALLSIGN_BASE_FILEWATCH_H

#include <stdbool.h>
#include <stdint.h>

enum { FILEWATCH_FILES_MAX = 3, FILEWATCH_POLL_MS = 1000, FILEWATCH_PATIENCE = 10 };

struct filewatch;

/* All members are 0 for a missing file. */
struct filewatch_stamp {
    uint64_t device, inode, size, changed_ns;
};

struct filewatch_version {
    struct filewatch_stamp files[FILEWATCH_FILES_MAX];
};

/* Zeroed at first, except for `watch`. */
struct filewatch_reader {
    struct filewatch *watch; /* borrowed; NULL: nothing is ever due */
    struct filewatch_version due, tried, used;
    uint64_t polls;    /* of the watch, at the last attempt */
    unsigned failures; /* consecutive failed attempts to use `tried` */
};

/* Watches those `paths` that are not NULL. Returns NULL if the first one is NULL. */
struct filewatch *filewatch_new(const char *const paths[FILEWATCH_FILES_MAX], int poll_ms);
/* Releases the watch without waiting for its thread. NULL-safe. */
void filewatch_free(struct filewatch *w);

/* Whether the files should be read again. Does not access the file system. */
bool filewatch_is_due(struct filewatch_reader *r);
/* Whether the files are still those that were due. Blocks. */
bool filewatch_is_settled(const struct filewatch_reader *r);
/* Call it before reading the files, whether or not they are due. Blocks. */
void filewatch_begin(struct filewatch_reader *r);
/* Whether file number `i`, which is being read, is the one in use and not a replacement. */
bool filewatch_is_in_place(const struct filewatch_reader *r, unsigned i);
/* Call it after reading the files. `is_used`: they were valid. */
void filewatch_end(struct filewatch_reader *r, bool is_used);

#endif
