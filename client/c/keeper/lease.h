/*
 * lease.h - the requests about the lease of a node, with all that a keeper needs.
 *
 * Threads: any number may share the handle.
 */
#ifndef CALLSIGN_CLIENT_LEASE_H
#define CALLSIGN_CLIENT_LEASE_H

#include <stdbool.h>
#include <stdint.h>

#include "client/callsign.h"

struct json_doc;

enum { LEASE_ATTRIBUTES_MAX = 16, LEASE_HOST_MAX = 256 };

enum { LEASE_STOP_AT = 10 }; /* a holder is told to stop when a tenth of its lease is left */

/* The tickets of a node, in the response to a heartbeat. */
struct lease_tally {
    uint64_t held, waiting, lost;
    uint64_t tokens; /* sum of the fencing tokens of the held tickets */
};

/* A request about the lease that has succeeded. */
struct lease_beat {
    uint64_t sent_ms;
    unsigned switches;    /* cluster_switch_count() before it was sent */
    uint64_t incarnation; /* 0: none */
    uint64_t revision;    /* 0: not known */
    uint32_t ttl_ms;      /* how long the lease lasts from `sent_ms` */
    struct lease_tally tally;
    /* Changes when another program may have replaced or removed a name of the node. */
    uint64_t names_changed;
};

/* Memory for lease_add_origin(). */
struct lease_origin {
    const char *attributes[2 * LEASE_ATTRIBUTES_MAX + 1];
    char host[LEASE_HOST_MAX];
    char pid[24];
};

/* Returns `attributes`, which may be NULL, with callsign.host and callsign.pid added if they are
 * missing and fit. The result borrows from both arguments. */
const char *const *lease_add_origin(struct lease_origin *o, const char *const *attributes);

/* Returns false if the object lacks a member. *tally is changed even then. */
bool lease_read_tally(const struct json_doc *doc, unsigned node, struct lease_tally *tally);

/* An id for a node or process that is not 0, and that JavaScript reads exactly. */
uint64_t lease_random_id(void);

/* Whether the cluster was restored or rebuilt between two revisions. Returns false if `before` is
 * 0, which means unknown. */
bool lease_is_break(uint64_t before, uint64_t revision);

/* Whether a backup was restored between *revision and the revision of `a`, which is then stored in
 * *revision. A restore raises the revision by a billion (RESTORE_REVISIONS in
 * raft_fsm/snapshots/restore.h).
 * Ordinary writes cannot raise it by half as much, either between two heartbeats or during a
 * restore. */
bool lease_saw_restore(const struct callsign_answer *a, uint64_t *revision);

/* As callsign_node_register(). `key` is the Idempotency-Key (transport_make_key()): requests with
 * the same key begin an incarnation only once. If `key` is NULL, a new one is made. */
enum callsign_result lease_take(struct callsign *c, const struct callsign_node *node,
                                const char *key, struct callsign_answer *ret_answer);
/* Replaces the lease only while the one with that revision runs; otherwise REFUSED. Not in local
 * mode. */
enum callsign_result lease_replace(struct callsign *c, const struct callsign_node *node,
                                   uint64_t revision, struct callsign_answer *ret_answer);

/* Renews the lease like callsign_node_heartbeat(), but returns REFUSED if a later incarnation has
 * begun. If `incarnation` is 0, the request names none. */
enum callsign_result lease_renew(struct callsign *c, uint64_t node_id, uint64_t incarnation,
                                 struct callsign_answer *ret_answer);

/* Like lease_renew(). With DONE, it also sets beat->tally and beat->names_changed, and lowers
 * beat->ttl_ms if the lease is shorter. */
enum callsign_result lease_prove(struct callsign *c, uint64_t node_id, uint64_t incarnation,
                                 struct lease_beat *beat, struct callsign_answer *ret_answer);

/* Ends the lease like callsign_node_remove(), but returns REFUSED if a later incarnation has begun.
 * If `incarnation` is 0, the request names none. */
enum callsign_result lease_drop(struct callsign *c, uint64_t node_id, uint64_t incarnation,
                                uint64_t *ret_removed, struct callsign_answer *ret_answer);

/* Ends the lease like lease_drop(), but returns REFUSED "locks_held" if it has a ticket. Not for
 * local mode. */
enum callsign_result lease_drop_unlocked(struct callsign *c, uint64_t node_id, uint64_t incarnation,
                                         uint64_t *ret_removed, struct callsign_answer *ret_answer);

#endif
