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

/* Whether a backup was restored since the answer with *revision, which becomes that of `a`. A
 * restore raises the revision by a billion (RESTORE_REVISIONS in raft_fsm/restore.h). No writes
 * raise it by half of that between two heartbeats, and a restore is not so slow that they do
 * meanwhile. */
bool lease_saw_restore(const struct callsign_answer *a, uint64_t *revision);

/* As callsign_node_register(). `key` is the Idempotency-Key (transport_make_key()): requests with
 * the same key begin an incarnation only once. NULL: a new key. */
enum callsign_result lease_take(struct callsign *c, const struct callsign_node *node,
                                const char *key, struct callsign_answer *ret_answer);

/* The same as callsign_node_heartbeat(), but REFUSED if a later incarnation has begun. incarnation
 * 0: the request names none. */
enum callsign_result lease_renew(struct callsign *c, uint64_t node_id, uint64_t incarnation,
                                 struct callsign_answer *ret_answer);

/* The same as callsign_node_remove(), but REFUSED if a later incarnation has begun. incarnation 0:
 * the request names none. */
enum callsign_result lease_drop(struct callsign *c, uint64_t node_id, uint64_t incarnation,
                                uint64_t *ret_removed, struct callsign_answer *ret_answer);

#endif
