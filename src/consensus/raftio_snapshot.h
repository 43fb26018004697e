/*
 * raftio_snapshot.h - how a raftio stores snapshots: its own, and those from the leader.
 */
#ifndef CALLSIGN_RAFTIO_SNAPSHOT_H
#define CALLSIGN_RAFTIO_SNAPSHOT_H

#include <raft.h>

/* The `async_work` of struct raft_io, which is only used to encode a snapshot. */
int raftio_snapshot_encode(struct raft_io *io, struct raft_io_async_work *req,
                           raft_io_async_work_cb cb);

/* The `snapshot_put` of struct raft_io. The state machine reads a snapshot from the leader in the
 * pool while the disk writes it, so that the replica continues to respond. */
int raftio_snapshot_put(struct raft_io *io, unsigned trailing, struct raft_io_snapshot_put *req,
                        const struct raft_snapshot *snapshot, raft_io_snapshot_put_cb cb);

#endif
