/*
 * modstore.h - the modules of lunatic nodes on this replica: files that are copied between the
 * replicas, outside the log.
 *
 * The replicated state lists the modules (raft_fsm/control/modules.h). A thread of its own keeps a
 * file for each of them. It reads from other replicas what is missing or damaged, and carries out
 * the jobs of the HTTP threads:
 *
 *   ADD   hash and sync the file -> a majority of the voters has it on disk -> MODULE_ADD applied
 *   GET   open the file; if it is missing or damaged, first read it from another replica
 *
 * Invariants
 *   1. A module is in the list only after a majority of the voters had it on disk.
 *   2. A file that is not in the list is removed only if this replica is up to date, and not
 *      within MODSTORE_UNLISTED_S after it was written or confirmed to another replica.
 *   3. Modules leave `spare_bytes` of the disk free, so they cannot stop the log.
 *   4. Each job is done once, within MODSTORE_JOB_MS and the time that the disk takes.
 *
 * Threads: each function says which. Memory: MODSTORE_FRAMES_MAX bytes for frames in each
 * direction, and 64 KiB to read files.
 */
#ifndef CALLSIGN_MODULES_MODSTORE_H
#define CALLSIGN_MODULES_MODSTORE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "base/list.h"
#include "modules/modfile.h"
#include "service.h"

struct frame;
struct modstore;
struct net;
struct wakeup;

enum {
    MODSTORE_JOB_MS = 50000, /* time limit of a job; lunatic nodes and their proxies wait 60 s */
    MODSTORE_UNLISTED_S = 600,
    MODSTORE_FRAMES_MAX = 16 << 20,
    MODSTORE_WHY_MAX = 160,
};

struct modstore_config {
    struct service *service;
    const char *folder; /* copied */
    uint64_t replica_id;
    uint64_t bytes_max;   /* limit for the total size of all modules */
    uint64_t spare_bytes; /* disk space that must stay free for the log */
    /* Called from the module thread when modstore_send() has work, and when that thread exits. */
    void (*wake_core)(void *data);
    void *data;
};

/* --- The core thread ------------------------------------------------------------- */

struct modstore *modstore_start(const struct modstore_config *config);

/* The part of the replicated state that the thread needs. */
struct modstore_view {
    bool enabled;    /* see registry_may_serve() */
    bool up_to_date; /* this replica has caught up with the leader */
    uint64_t newest; /* the id of the lunatic node that joined last, or 0 */
    unsigned members_count;
    uint64_t members[SERVICE_MEMBERS_MAX];
    bool voters[SERVICE_MEMBERS_MAX];
    uint64_t bytes; /* total size of all modules */
    unsigned count;
    struct module at[]; /* sorted by id */
};

/* Takes ownership of `view`, which is one piece of memory. */
void modstore_set_view(struct modstore *s, struct modstore_view *view);

/* Queues a received module frame for the thread. ERR_MALFORMED: the payload is invalid. */
enum err modstore_on_frame(struct modstore *s, uint64_t from, const struct frame *f);
/* Sends the queued frames. Frames for a replica whose link is congested stay in the queue. */
void modstore_send(struct modstore *s, const struct net *net);

struct modstore_stats {
    uint64_t modules, bytes; /* number and total size of the listed modules */
    uint64_t missing;        /* listed modules that are not on this replica's disk */
    uint64_t fetched;        /* modules read from other replicas */
    uint64_t damaged;        /* files that were removed because of their content */
};
void modstore_get_stats(const struct modstore *s, struct modstore_stats *ret);

/* Tells the thread to exit once the core has responded to all its requests. All jobs must be done,
 * and no new ones may be submitted. */
void modstore_end(struct modstore *s);
bool modstore_ended(const struct modstore *s);
/* Waits for the end of the thread. NULL-safe. */
void modstore_free(struct modstore *s);

/* --- HTTP threads ------------------------------------------------------------------ */

/* A request from the module thread to the core. */
struct modstore_ask {
    struct service_request request;
    bool waits;    /* the core still owns the request */
    bool answered; /* the response has arrived */
};

struct modstore_job {
    /* The caller sets these fields before it submits the job. */
    bool adds;                 /* true for ADD, false for GET */
    struct modfile file;       /* the content to ADD, or the open file that GET returns */
    uint64_t id;               /* the module: input of GET, result of ADD */
    const struct wakeup *wake; /* signalled when the job is done */
    atomic_bool cancelled;     /* set at any time if the result is no longer needed */

    /* The result, valid once the job is done. */
    enum err err;
    char why[MODSTORE_WHY_MAX]; /* details of `err`, or "" to use the text of err.def */
    struct modfile_sum sum;

    /* Only the store uses the remaining fields. */
    struct list link;
    bool done;
    struct modstore_ask ask;
    uint64_t deadline_ms;
    uint64_t again_ms; /* ADD: when the other replicas are asked again */
    /* For ADD, the file is on this replica's disk. For GET, other replicas were asked for it. */
    bool begun;
    unsigned replies_count;
    struct {
        uint64_t from;
        bool kept; /* true if that replica has the module on disk, false if it cannot write it */
    } replies[SERVICE_MEMBERS_MAX];
};

/* Creates the file of an ADD. Returns 0 or an errno. */
int modstore_new_file(const struct modstore *s, struct modfile *ret);
/* Appends to the file of an ADD. Returns 0 or an errno. */
int modstore_write_file(const struct modstore *s, const struct modfile *f, const void *bytes,
                        size_t n);
/* The job belongs to the store until it is done. */
void modstore_submit(struct modstore *s, struct modstore_job *j);
bool modstore_done(struct modstore *s, const struct modstore_job *j);
/* Frees a job from the heap that is done or was never submitted, with its file. NULL-safe. */
void modstore_free_job(struct modstore_job *j);

#endif
