/*
 * reaper.h - the process between `callsign run` and its command.
 *
 *     callsign run --orders--> reaper --fork--> command --> its descendants
 *                  <--reports--
 *
 * It is a subreaper, so all descendants of the command remain its own. It kills them if `callsign
 * run` ends, or lets their deadline pass because it is stopped, and reports when none is left. It
 * has a process group and a name of its own, so that a SIGKILL for `callsign run` misses it.
 *
 * It reads its orders and the clock during each scan of /proc, and gives up the scan for a kill.
 *
 * It is started before the first connection or thread. So the command inherits only the descriptors
 * that `callsign run` itself has inherited. For that reason, it also serves all restarts.
 *
 * Threads: one. Memory: see descendants.h.
 */
#ifndef CALLSIGN_COMMAND_RUN_REAPER_H
#define CALLSIGN_COMMAND_RUN_REAPER_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

enum reaper_word {
    /* Orders */
    /* Kill all descendants at this time of clock_now_ms(), unless a new deadline replaces it. */
    REAPER_DEADLINE,
    REAPER_START,  /* fork the command with this fencing token; it waits for SIGCONT */
    REAPER_SIGNAL, /* send this signal to all descendants, first to the command's group */
    REAPER_RESET,  /* after REAPER_EMPTY: prepare for another start */
    REAPER_LEAVE,  /* exit and leave the descendants running, unless they must be killed */
    /* Reports */
    REAPER_STARTED, /* the id of the command, which is also that of its process group */
    REAPER_LEFT,    /* precedes the last status if the command has left descendants */
    REAPER_STATUS,  /* the command has stopped or ended: its status from waitpid() */
    REAPER_VACATED, /* the command's group is empty, so others may get its id */
    REAPER_EXPIRED, /* the deadline has passed */
    REAPER_CRASHED, /* an orphaned descendant has crashed with this signal */
    REAPER_KILLING, /* descendants were left, and get SIGKILL now */
    REAPER_KILLED,  /* an orphaned descendant has ended by that SIGKILL */
    REAPER_DENIED,  /* a descendant cannot be killed */
    REAPER_LEAVES,  /* it exits for REAPER_LEAVE */
    REAPER_EMPTY,   /* no descendant is left; orders are ignored until REAPER_RESET */
};

struct reaper_message {
    uint64_t word;
    uint64_t value;
};

struct reaper {
    pid_t pid;
    int fd; /* a socket to the process `pid` */
};

struct reaper_job {
    char **words;    /* the command */
    bool is_watched; /* the command gets its id in WATCHDOG_PID, if that is set */
};

/* Forks the reaper. The calling process must have only one thread. On failure, returns false and
 * sets errno. */
bool reaper_start(struct reaper *r, const struct reaper_job *job);

void reaper_send(const struct reaper *r, enum reaper_word word, uint64_t value);
/* Takes the next report; with `waits`, waits for it. Returns false if there is none. Then r->fd is
 * -1 if the reaper has ended. */
bool reaper_receive(struct reaper *r, bool waits, struct reaper_message *ret);

/* Orders REAPER_LEAVE. The descendants then belong to init, and not to this process. */
void reaper_leave(const struct reaper *r);

enum reaper_end {
    REAPER_END_ORDERLY,
    REAPER_END_KILLED, /* the reaper was killed, so this process has killed the descendants */
    REAPER_END_DENIED, /* the reaper was killed, and has left a descendant that cannot be killed */
};

/* Returns when the reaper and, except with REAPER_END_DENIED or REAPER_LEAVES, all descendants have
 * ended. `command` is the id from REAPER_STARTED, or 0. */
enum reaper_end reaper_finish(struct reaper *r, pid_t command);

#endif
