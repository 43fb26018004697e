/*
 * registry_hosts.h - the hosts on which a drain could have an effect (docs/api/drains.md).
 *
 * A host is seen when a lease with callsign.lead, or a request with a role, asks for a lock from
 * there. A ticket may outlast its row in the table, so a list adds the hosts of the present ones.
 *
 * Invariants
 *   1. Hosts change no revision, no grant and no result.
 *   2. There are none without FEATURE_KNOWN_HOSTS.
 *
 * Threads: as registry.h. Memory: see hosts.h.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_HOSTS_H
#define CALLSIGN_RAFT_FSM_REGISTRY_HOSTS_H

#include <stdint.h>

#include "raft_fsm/locks/hosts.h"

struct registry;

/* Returns the known hosts; the caller passes them to hosts_fini(). Those that wait or hold are seen
 * at `now_ms`, which must not be 0. This may visit each ticket. */
struct hosts registry_hosts_list(const struct registry *r, uint64_t now_ms);

/* The same for one host, which is also known if a record names it. Records can name more hosts than
 * a list has room for. This may also visit each holder of each record. */
struct hosts registry_hosts_find(const struct registry *r, struct singleton_text name,
                                 uint64_t now_ms);

/* --- For the rest of the registry ---------------------------------------------- */

/* The node asks for a lock, with a ticket of that role. */
void registry_hosts_note_acquire(struct registry *r, uint64_t node_id, enum singleton_kind role);

/* Fills the table from the tickets and the records when FEATURE_KNOWN_HOSTS begins. */
void registry_hosts_adopt_all(struct registry *r);

#endif
