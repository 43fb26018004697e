/*
 * modstore_internal.h - the thread of modstore.h and its parts:
 *
 *   modstore.c         the thread, its queues, and the files that it keeps up to date
 *   modstore_jobs.c    the jobs of HTTP threads
 *   modstore_fetch.c   reads modules from other replicas, and lets them read
 *
 * Threads: the thread of the store, except for what is guarded by the mutex.
 */
#ifndef CALLSIGN_MODULES_MODSTORE_INTERNAL_H
#define CALLSIGN_MODULES_MODSTORE_INTERNAL_H

#include <pthread.h>

#include "base/wakeup.h"
#include "modules/modstore.h"
#include "peer/frame.h"

/* A frame from or to another replica. All types have the same layout. */
struct modstore_frame {
    struct list link;
    uint64_t peer;
    enum frame_type type;
    uint8_t hash[MODULE_HASH_BYTES];
    uint32_t size; /* size of the module */
    /* In READ and PART, the position in the module. In KEPT, 1 if the module could not be written,
     * otherwise 0. */
    uint32_t offset;
    size_t len;
    uint8_t data[]; /* the content of a PART; empty if the sender lacks the module */
};

/* The last use of a module that the log does not have yet. */
struct modstore_use {
    struct list link;
    uint64_t id;
    uint64_t since; /* the use happened after this revision */
    uint64_t again_ms;
    struct modstore_ask ask;
};

struct modstore {
    struct modstore_config config;
    char folder[MODFILE_PATH_MAX];
    pthread_t thread;
    struct wakeup wake;
    atomic_bool ended;
    atomic_uint_fast64_t modules, bytes, missing, fetched, damaged; /* see struct modstore_stats */

    pthread_mutex_t mutex;
    struct list new_jobs;          /* under mutex */
    struct list received, sending; /* under mutex: frames */
    size_t received_bytes, sending_bytes;
    struct modstore_view *new_view; /* under mutex; NULL: unchanged */
    bool ending;                    /* under mutex */

    /* Only the module thread uses the remaining fields. */
    struct service_port *port;
    unsigned asked; /* requests that wait for the core's response */
    struct modstore_view *view;
    struct list jobs, fetches, uses;
    uint64_t now_ms;
    uint64_t upkeep_ms;     /* when files were last compared with the list */
    uint64_t complained_ms; /* when a failed write was last logged */
    uint64_t checked_id;    /* files up to this id were read since the start */
};

/* --- modstore.c --- */

/* Returns the listed module with this id, or NULL. */
const struct module *modstore_find(const struct modstore *s, uint64_t id);
/* Submits ask->request, which the caller has filled in. */
void modstore_ask(struct modstore *s, struct modstore_ask *ask);
/* Removes the job from its list and returns it to its HTTP thread. */
void modstore_give_back(struct modstore *s, struct modstore_job *j);
/* Like modfile_open(), but also logs and counts damaged files. */
int modstore_open(struct modstore *s, const uint8_t hash[MODULE_HASH_BYTES], int *ret_fd,
                  struct modfile_sum *ret_sum);
/* Returns whether this replica has an intact file of the module. A damaged one is removed. */
bool modstore_verify(struct modstore *s, const uint8_t hash[MODULE_HASH_BYTES]);
/* Queues a frame for sending: a copy of `head` and head->len bytes of `data`, which may be NULL. */
void modstore_queue(struct modstore *s, const struct modstore_frame *head, const void *data);

/* --- modstore_jobs.c --- */

/* Does the work that is due for all jobs and uses. */
void modstore_jobs_turn(struct modstore *s);
/* Handles KEPT, in which another replica reports whether it has stored the module of a job. */
void modstore_jobs_on_kept(struct modstore *s, const struct modstore_frame *f);

/* --- modstore_fetch.c --- */

/* Starts to fetch a module from other replicas. If `from` is not 0, that replica is asked first and
 * is told the outcome. Returns false if too many fetches are running. */
bool modstore_fetch(struct modstore *s, const uint8_t hash[MODULE_HASH_BYTES], uint32_t size,
                    uint64_t from);
bool modstore_fetches(const struct modstore *s, const uint8_t hash[MODULE_HASH_BYTES]);
void modstore_fetch_turn(struct modstore *s);
void modstore_fetch_on_frame(struct modstore *s, const struct modstore_frame *f);
void modstore_fetch_fini(struct modstore *s);

#endif
