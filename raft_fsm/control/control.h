/*
 * control.h - the part of the replicated state that lunatic nodes need: who they are, by which
 * secrets they are recognised, and which modules they use. It is empty below FEATURE_CONTROL.
 *
 * Threads: the registry's; any may read a view. Memory: at most 800 KiB, and as much for a view.
 */
#ifndef CALLSIGN_RAFT_FSM_CONTROL_H
#define CALLSIGN_RAFT_FSM_CONTROL_H

#include <stddef.h>
#include <stdint.h>

#include "raft_fsm/control/authority.h"
#include "raft_fsm/control/modules.h"
#include "raft_fsm/control/runtimes.h"

struct control {
    struct authority_record authority;
    struct runtimes runtimes; /* empty while no authority is set */
    struct modules modules;
};

/* The copy of this state in a view of the registry. */
struct control_view {
    struct authority_record authority;
    const struct runtime *runtimes;
    unsigned runtimes_count;
    const struct module *modules;
    unsigned modules_count;
    uint64_t secret_digest; /* the part of the registry's digest for authority and runtimes */
};

/* Frees the state. A struct of all zeros is a valid, empty state. */
void control_fini(struct control *k);

/* Part of the digest of the registry; 0 for an empty state. */
uint64_t control_digest(const struct control *k);

/* Bytes of memory for a view. The memory must be aligned to 8 bytes. */
size_t control_view_bytes(const struct control *k);
void control_view_init(const struct control *k, struct control_view *view, void *memory);

#endif
