/*
 * raftio_net.h - the network half of raftio.h. Outgoing messages pass gate, guard
 * and wire; incoming ones pass wire, gate and guard. Used by raftio.c and raftio_catchup.c.
 */
#ifndef CALLSIGN_RAFTIO_NET_H
#define CALLSIGN_RAFTIO_NET_H

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

struct raftio;
struct wire_chunk;

/* The `send` of struct raft_io. raftio_net_complete reports its completion. */
int raftio_net_send(struct raft_io *io, struct raft_io_send *req,
                    const struct raft_message *message, raft_io_send_cb cb);

/* These send a leader's message that does not come from libraft, and return the errors of net.h. */
enum err raftio_net_send_entries(struct raftio *x, raft_id to, const struct raft_append_entries *a);
enum err raftio_net_send_chunk(struct raftio *x, raft_id to, uint64_t transfer,
                               const struct wire_chunk *chunk);

/* Gives libraft a message that passed gate and guard. */
void raftio_net_hand_over(struct raftio *x, struct raft_message *m);

/* Once per loop iteration: continues snapshot transfers in both directions and reports completed
 * sends. */
void raftio_net_turn(struct raftio *x);

/* Calls the callbacks of all completed sends; with `closing`, reports them as cancelled. */
void raftio_net_complete(struct raftio *x, bool closing);

/* Ends transfers in both directions. */
void raftio_net_close(struct raftio *x);

#endif
