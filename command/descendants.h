/*
 * descendants.h - sends a signal to all descendants of this process, whatever their process group,
 * session or user.
 *
 * They are found by their parents in /proc, so the process has to be a subreaper (prctl(2)):
 * orphans would be lost otherwise. /proc may be that of an outer namespace, with other process ids.
 *
 * With hidepid, /proc hides even a child of the same user if that has a file capability. Its
 * parent's list of children still has it, unless the parent is hidden too.
 *
 * Threads: one. Memory: under 100 bytes for each process of the machine, during the call.
 */
#ifndef CALLSIGN_COMMAND_DESCENDANTS_H
#define CALLSIGN_COMMAND_DESCENDANTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#define DESCENDANTS_REAPER_NAME  "run-reaper" /* the process name of a reaper (reaper.h) */
#define DESCENDANTS_UNKNOWN_NAME "a process"

enum descendants_result {
    DESCENDANTS_SIGNALLED,
    /* A descendant belongs to another user, and this process is not privileged. */
    DESCENDANTS_DENIED,
    DESCENDANTS_HIDDEN, /* /proc cannot be read, or shows none of them; no signal was sent */
};

enum { DESCENDANTS_NAME_BYTES = 16, DESCENDANTS_LIST_BYTES = 80 };

/* Ends a scan of /proc, which can take seconds under a CPU limit. It is asked at each process. */
struct descendants_guard {
    bool (*may_continue)(void *data);
    void *data;
};

struct descendants_order {
    int number;
    /* Unless 0, a descendant to leave out. It gets the signal too if /proc has other ids than
     * kill(), or if it shares its group with a hidden process. */
    pid_t spared;
    /* Unless 0, a process group that gets the signal first and in one step, so that no member acts
     * on the end of another. Ignored if /proc has other ids than kill(). With a group, the pipes of
     * the other processes also stay open until all have the signal, which takes time. */
    pid_t first_group;
    const struct descendants_guard *guard; /* may be NULL */
};

/* A daemon is a process that leads a session, or descends from one that does. A mere member of
 * another session is none: `su -c` puts the whole work of a job there. The names may have any
 * bytes, and are "" if there is no such process. */
struct descendants_survey {
    bool has_worker;                   /* a process that is no daemon */
    char name[DESCENDANTS_NAME_BYTES]; /* of one process; of a worker if there is one */
    /* Each name once, as in "nginx, gpg-agent". A list that is too long ends with "...". */
    char all[DESCENDANTS_LIST_BYTES];
    char daemons[DESCENDANTS_LIST_BYTES];
};

/* A process that begins during the call may be missed. Except for SIGKILL, SIGSTOP and SIGCONT, a
 * signal leaves out the job of a nested `callsign run`, which forwards it. */
enum descendants_result descendants_signal(int number);

/* The same for some of them. If the guard ends the scan, the result means nothing. */
enum descendants_result descendants_signal_some(const struct descendants_order *order);

/* Names living descendants of this process's reaper. Returns false if /proc does not show the
 * reaper, or if the guard ends the scan. */
bool descendants_survey_job(const struct descendants_guard *guard, struct descendants_survey *ret);

/* Whether this process has a child, even one that is hidden or has not been reaped. */
bool descendants_exist(void);

/* Kills and reaps until no descendant is left. Returns false if one is left after `most_ms`. */
bool descendants_kill(uint64_t most_ms);

/* Whether a descendant could change to a user whose processes this one may not signal. */
bool descendants_can_escape(void);

/* Whether that process is a descendant. False if it was reaped, or if /proc does not show it under
 * this id. Any thread may call it. */
bool descendants_include(pid_t pid);

#endif
