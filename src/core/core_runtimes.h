/*
 * core_runtimes.h - what the core does for lunatic nodes without being asked.
 *
 * Each replica makes a new runtime list (src/runtime_list.h) when a lunatic node, its lease, the
 * authority or the level of the cluster has changed: in the same iteration, but not more often than
 * every CORE_RUNTIME_LIST_MS.
 *
 * The leader ends the lease of a node that another node seems to have replaced, because it started
 * with the same address (leases_note_rival()). It also deletes unused modules.
 *
 * Threads: the core thread. Memory: 200 bytes; a runtime list while it is being made.
 */
#ifndef CALLSIGN_CORE_RUNTIMES_H
#define CALLSIGN_CORE_RUNTIMES_H

#include <stdbool.h>
#include <stdint.h>

#include "consensus/proposal.h"
#include "raft_fsm/commands/command.h"

struct core;

enum {
    CORE_RUNTIME_LIST_MS = 50,
    /* A module is deleted after it was unused at two scans. So a node that was unreachable for a
     * shorter time can still load its modules. */
    CORE_MODULES_SCAN_MS = 600000,
};

struct core_runtimes {
    uint64_t seen_version; /* registry_control_version() when the last runtime list was made */
    bool seen_enabled;
    uint64_t made_ms; /* when the last runtime list was made */

    /* Only the leader uses the fields below. */
    uint64_t term;           /* the term in which this replica leads, or 0 if it does not lead */
    uint64_t seen_revision;  /* nodes with newer leases have started since the last runtime list */
    uint64_t next_scan_ms;   /* time of the next scan for unused modules */
    uint64_t oldest;         /* lowest id of a node that ran at the last scan; 0: none did */
    struct proposal removal; /* the proposal that removes an unused module */
    struct command removes;
    bool removing;
};

void core_runtimes_init(struct core_runtimes *k);

/* Call it once per iteration, after leases_turn(). Returns true if a runtime list has to be made
 * soon. */
bool core_runtimes_turn(struct core *c);

#endif
