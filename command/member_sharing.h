/*
 * member_sharing.h - carries the members that a command has learned to later commands: through the
 * cache (member_cache.h), and from `callsign run` to its job (job_members.h).
 *
 * It also warns once if no endpoint of `run` or the gateway is a member any longer.
 *
 * Threads: one for these functions. The first change starts another one, so that a slow disk delays
 * no heartbeat. Memory: only the struct.
 */
#ifndef CALLSIGN_COMMAND_MEMBER_SHARING_H
#define CALLSIGN_COMMAND_MEMBER_SHARING_H

#include <pthread.h>
#include <stdbool.h>

#include "command/member_cache.h"

struct options;
struct transport;

struct member_sharing {
    struct transport *transport; /* NULL: nothing is remembered */
    struct member_cache cache;
    char saved[LEARNING_SAVED_MAX]; /* what was last loaded or stored */
    bool is_job; /* it stays in the cluster of its lock, and leaves the cache alone */
    bool may_warn;
    pthread_mutex_t lock; /* protects the members below */
    pthread_cond_t wake;
    pthread_t thread;
    bool has_thread;
    bool has_changed;
    bool is_stopped;
};

/* `t` is borrowed, and may be NULL. For `callsign run`, this changes the environment, so the
 * process must have only one thread. */
void member_sharing_init(struct member_sharing *m, struct transport *t, const struct options *o);
/* Gives the transport what earlier commands have learned, and begins to save its changes. Call it
 * before the first request. It starts threads that resolve host names. */
void member_sharing_start(struct member_sharing *m);
/* Saves the last change. */
void member_sharing_fini(struct member_sharing *m);

#endif
