/*
 * open_pipes.h - keeps the pipes of other processes open for writing, so that their readers do not
 * see the end of their input meanwhile.
 *
 * Only unnamed pipes are opened. A named one lies in a file system, whose calls may hang.
 *
 * Threads: one. Memory: that of the caller, and at most half of the permitted descriptors.
 */
#ifndef CALLSIGN_COMMAND_OPEN_PIPES_H
#define CALLSIGN_COMMAND_OPEN_PIPES_H

#include <stddef.h>
#include <sys/types.h>

enum { OPEN_PIPES_MAX = 256 };

/* Begins as zero. */
struct open_pipes {
    struct {
        unsigned long inode;
        int fd;
    } at[OPEN_PIPES_MAX];
    size_t count;
};

/* Opens the pipes of the process `pid` in the directory `proc_fd`, which is /proc. Skips those that
 * this process may not open, or has no room for. */
void open_pipes_add(struct open_pipes *o, int proc_fd, pid_t pid);

void open_pipes_fini(struct open_pipes *o);

#endif
