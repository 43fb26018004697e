/*
 * changes_stale.h - lets reads with `stale` or `cached` continue without a majority.
 *
 * Such a read is first tried briefly as a consistent one, unless the majority is known to be lost.
 * Then it is repeated with t->is_stale, and any replica may respond.
 *
 * Invariant: a task with `is_stale` writes nothing, shares no request with a consistent read, and
 * fills no cache that writes use.
 *
 * Threads: any. Memory: that of the task.
 */
#ifndef CALLSIGN_CONSUL_CHANGES_STALE_H
#define CALLSIGN_CONSUL_CHANGES_STALE_H

#include "consul/keys/changes.h"

/* Calls `read` once or twice, each time with an empty view. The response must still be empty.
 * Clears t->after if that index is from a former cluster. */
bool changes_stale_read(struct task *t, void *data, struct changes_view *view,
                        changes_read_cb read);

#endif
