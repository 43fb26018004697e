/*
 * replica.h - creates and runs one replica: its loop, files, links and HTTP port.
 *
 *   replica_run
 *     open the data directory; bootstrap it if it is new   datadir.h
 *     load snapshot and log                                core.h
 *     accept peers                                         peer.h
 *     accept clients                                       struct replica_front, from main
 *     run the loop until a signal
 *     drain, and close everything in the opposite order
 *
 * Threads: runs the core loop on the calling thread. Ends the process with exit code
 * REPLICA_EXIT_BROKEN when the replica cannot continue.
 */
#ifndef CALLSIGN_REPLICA_H
#define CALLSIGN_REPLICA_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "base/err.h"

struct config;
struct service;

enum {
    REPLICA_EXIT_OK = 0,
    REPLICA_EXIT_CONFIG = 2,  /* wrong options, an address that cannot be used */
    REPLICA_EXIT_BROKEN = 3,  /* storage, identity or a broken invariant */
    REPLICA_EXIT_REMOVED = 4, /* this replica was removed from its cluster */
    REPLICA_EXIT_LOST = 5,    /* its data directory was deleted, moved, unmounted or replaced */
};

/* The interface to the HTTP server, whose headers this directory must not include. `stop` returns
 * immediately and calls `stopped` later, from any thread. The replica then calls `free`. */
struct replica_front {
    enum err (*start)(void *front, struct service *service, char *errmsg, unsigned errmsg_len);
    void (*stop)(void *front, void (*stopped)(void *data), void *data);
    void (*free)(void *front);
    /* Reloads the certificate and the tokens; returns immediately. */
    void (*reload)(void *front);
    /* Whether new connections have to wait. */
    bool (*is_congested)(void *front);
    /* Whether the clients are too many to move at the same time. */
    bool (*has_crowd)(void *front);
    /* Begins to send the clients to other replicas; slowly while it is throttled. */
    void (*dismiss)(void *front);
    void (*throttle)(void *front, bool is_throttled);
    bool (*has_dismissed)(void *front);
    void *front;
};

/* Runs the replica until SIGTERM or SIGINT, and returns the exit code. SIGHUP reloads the files
 * with tokens, certificates and keys. */
int replica_run(const struct config *config, const struct replica_front *front);

/* Checks the certificates for the links, and whether the data directory belongs to this replica or
 * can be created. Changes nothing.
 * Errors as in datadir_open(), and ERR_CONFIG; errmsg says why. */
enum err replica_check(const struct config *config, char *errmsg, size_t errmsg_len);

/* Makes this replica, which must not be running, the only member of a cluster with a new id, and
 * prints what to do next. The cluster also gets a new identity if `is_separate` is set, or a
 * majority of the old one responds. Returns the exit code; errors are logged. */
int replica_recover(const struct config *config, bool is_separate, FILE *out);

struct replica_recovery {
    const char *cluster_id; /* the new id, as hexadecimal digits */
    /* A directory without a log gets an empty one. The new cluster then raises its revision as
     * after any other loss of data. */
    bool bootstraps;
    uint64_t used_revision; /* with `bootstraps`: the cluster begins above this revision */
};

/* Like replica_recover(), but keeps the identity, and prints nothing. */
int replica_recover_as(const struct config *config, const struct replica_recovery *how);

#endif
