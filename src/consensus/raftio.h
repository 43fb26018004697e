/*
 * raftio.h - callsign's implementation of libraft's struct raft_io. It combines a
 * disk half that the caller provides (storage/, or a simulated disk), a network
 * half that sends frames, and the guard, which checks everything on the way.
 *
 *   libraft --send--> guard --> wire --> net        net --> wire --> guard --recv--> libraft
 *   libraft --append, truncate, snapshot_put--> guard --> disk --callbacks--> guard --> libraft
 *
 * Invariants
 *   1. Every message that libraft receives has passed the guard.
 *   2. The completion of a send is reported in raftio_turn(), never inside send.
 *   3. At most one snapshot is in transfer to each peer, and one from each peer.
 *
 * Threads: the core thread. Memory: one buffer for frames, and at most
 * WIRE_SNAPSHOT_BYTES_MAX per peer for a snapshot that is being received.
 */
#ifndef CALLSIGN_RAFTIO_H
#define CALLSIGN_RAFTIO_H

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/clock.h"
#include "base/list.h"
#include "base/log_end.h"
#include "consensus/raftio_catchup.h"
#include "consensus/raftio_guard.h"
#include "consensus/raftio_logbound.h"
#include "consensus/raftio_retake.h"

struct fsm;
struct net;
struct frame;

enum { RAFTIO_PEERS_MAX = 16, RAFTIO_ADDRESS_MAX = 32 };

/* A snapshot that arrives from a peer. */
struct raftio_incoming {
    uint64_t id; /* identifies the transfer; 0 if there is none */
    struct raft_message message;
    uint64_t received;
    bool held; /* complete, but waits until this replica's own snapshot is written */
};

struct raftio_peer {
    raft_id id; /* 0 if the slot is free */
    struct catchup catchup;
    struct raftio_incoming incoming;
    raft_index commit_sent; /* highest commit index sent to this peer */
    raft_index commit_owed; /* commit index to send after the peer's next acknowledgement, or 0 */
};

/* Which Raft messages may pass. A replica that may have lost its data is restricted
 * (probation.h). */
struct raftio_gate {
    bool closed;          /* nothing passes */
    bool no_votes;        /* no votes are requested or given */
    raft_term floor;      /* below this term only votes pass */
    raft_term vote_floor; /* no vote is given in this term or below */
    /* No vote is given to a candidate whose log ends before this entry, and none is requested while
     * the local log does. */
    raft_term log_floor_term;
    raft_index log_floor_index;
};

struct raftio {
    struct raft_io io; /* pass &raftio->io to raft_init */
    struct raft *raft;
    struct raft_io *disk;  /* borrowed */
    const struct net *net; /* borrowed */
    struct fsm *fsm;       /* borrowed */
    struct logbound log_bound;
    struct retake retake;
    struct guard guard;
    struct guard_boot boot;
    struct raftio_gate gate;
    raft_io_tick_cb tick;
    unsigned tick_ms; /* interval between ticks */
    struct clock_pause pause;
    raft_io_recv_cb recv;
    raft_io_close_cb close_cb;
    struct list sent; /* sends that are complete, but not reported to libraft yet */
    struct buf frame;
    raft_index next_index;     /* index of the next entry that is written */
    raft_term last_term;       /* term of the last entry; 0: unknown after a truncation */
    raft_index snapshot_index; /* last index in the newest snapshot on disk, or 0 */
    /* The last entry of an earlier snapshot, directly after which the log may still begin. libraft
     * only remembers that of the newest one. */
    struct log_end log_base;
    uint64_t appended_bytes;  /* size of all entries that this process has appended */
    uint64_t snapshots_taken; /* own snapshots that were stored */
    uint64_t snapshots_sent;  /* counts the transfers that were begun, and provides their ids */
    uint64_t catchup_bytes;   /* size of the snapshots and entries that were sent to catch up */
    uint64_t incoming_bytes;  /* size of the last snapshot that began to arrive */
    raft_time incoming_ms;    /* when it began */
    /* The highest entry acknowledged to the leader of `verified_term`. */
    raft_term verified_term;
    raft_index verified_index;
    raft_term heard_term;      /* term of the last message from a leader */
    raft_time regular_from_ms; /* from this time on, the leader's messages count as regular */
    struct raftio_peer peers[RAFTIO_PEERS_MAX];
};

/* The objects that a raftio borrows. raftio_init() sets `disk->data`. */
struct raftio_env {
    struct raft_io *disk; /* each entry that it loads must be a batch of its own */
    const struct net *net;
    struct fsm *fsm;
    guard_fatal_cb fatal; /* must not return */
    void *data;
};

void raftio_init(struct raftio *x, struct raft *raft, const struct raftio_env *env);
void raftio_fini(struct raftio *x);

/* Call this immediately after raft_start. */
void raftio_started(struct raftio *x);

/* Handles a frame with a Raft message. Ignores an invalid frame and returns ERR_MALFORMED. */
enum err raftio_receive(struct raftio *x, uint64_t from, const struct frame *f);
/* Call it when the connection to `id` was lost. */
void raftio_link_down(struct raftio *x, uint64_t id);
/* Frees the slot of a peer that is no longer a member. */
void raftio_forget(struct raftio *x, unsigned slot);

/* See consensus_catchup(). */
void raftio_describe_catchup(const struct raftio *x, uint64_t id, struct catchup_report *ret);

/* The term of an entry, or 0 unless it is known and the log has all entries after it. */
raft_term raftio_term_of(const struct raftio *x, raft_index index);

/* Exits the process if `status` is an error (GUARD_EXIT_ON_ERROR). Adds the disk's message, which
 * names the file and the reason. */
void raftio_stop_on_error(struct raftio *x, const char *what, int status);

/* Reports completed sends and runs the guard's periodic checks. Once per loop iteration. */
void raftio_turn(struct raftio *x);

/* Sends the commit index to a follower immediately instead of with the next heartbeat, as an
 * AppendEntries without entries. A leader may send that at any time. If the follower has not
 * acknowledged the committed entries yet, it gets the index as soon as it has. */
void raftio_push_commit(struct raftio *x, uint64_t to);

/* The address of replica `id` in libraft's messages. It is only a name, so that a replica can move
 * to another host. ret_address must have room for RAFTIO_ADDRESS_MAX bytes. */
void raftio_address(uint64_t id, char *ret_address);

#endif
