/*
 * spool.h - an unnamed file that holds a backup while it is transferred.
 *
 * The kernel would write the whole file in one burst after 30 s, and writes to the log would wait
 * for seconds. So a thread sends it to the disk earlier, with pauses (pace.h). The users of the
 * file do not wait for that. The file is never synced: its readers verify checksums.
 *
 * Threads: one of its own; one other opens and closes it. Memory: that of the caller.
 */
#ifndef CALLSIGN_HTTP_SPOOL_H
#define CALLSIGN_HTTP_SPOOL_H

#include <pthread.h>
#include <stdatomic.h>

#include "base/wakeup.h"

struct spool {
    int fd; /* owned; the caller appends to it and reads it */
    pthread_t thread;
    struct wakeup wake;
    atomic_bool closing;
};

/* Creates the file in `directory`. Returns 0, or an errno if there is nothing to close. */
int spool_open(struct spool *s, const char *directory);

/* Waits for the piece that is being written, if any. */
void spool_close(struct spool *s);

#endif
