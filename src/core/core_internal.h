/*
 * core_internal.h - functions that the parts of the core (core_*.c) call in each other.
 *
 * core_reads.c decides when this replica may answer a read:
 *
 *   core_reads_begin  linearizable -> readgate -> core_reads_open -> lane
 *                     stale, at_least                             -> lane
 *   lane -> core_reads_turn -> answered, or waits for the revision it asks for -> lane
 *
 * A read may stay in its lane for some iterations (core_lanes.h). The state that answers it is then
 * newer than the one that it waited for; is_foreign and at_least are checked against that state.
 *
 * core_nodes.c handles requests about nodes. Heartbeats go to the leader (leases.h). Pages of nodes
 * are read from the state of this replica. Only the leader knows how much time is left of a lease,
 * so linearizable reads ask it.
 *
 * Threads: the core thread.
 */
#ifndef CALLSIGN_CORE_INTERNAL_H
#define CALLSIGN_CORE_INTERNAL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "service.h"

struct core;
struct core_config;
struct core_contact;

/* A write waits for a leader until there has been none for this many election timeouts. An ordinary
 * election takes two. After a longer time the cluster has probably no quorum, and clients should
 * learn this. */
enum { CORE_LEADER_PATIENCE = 5 };

/* --- core.c --- */

/* Whether there has been no leader for CORE_LEADER_PATIENCE election timeouts. */
bool core_leader_wait_expired(const struct core *c);
/* Sends the request's command to the leader, or keeps it until there is one. */
void core_propose(struct core *c, struct service_request *r);
/* Whether the level that is applied here suffices to serve `r` (core.h, invariant 4). */
bool core_has_level_for(const struct core *c, const struct service_request *r);
/* Handles SERVICE_WRITE. */
void core_write_begin(struct core *c, struct service_request *r);
/* Answers the request, which then belongs to its caller again. */
void core_answer(struct core *c, struct service_request *r, enum err e);

/* --- core_commits.c --- */

/* Notices new commits. Call it in each iteration, before entries are proposed. */
void core_commits_observe(struct core *c);
/* Records that a new entry has carried the commit index to the followers. */
void core_commits_note_entry(struct core *c);
/* Sends the commit index to all followers now, if this replica leads. */
void core_commits_push(struct core *c);
/* Sends the commit index if it is due. Returns true if it waits for the next entry. */
bool core_commits_turn(struct core *c);

/* --- core_confirm.c --- */

/* Notices a new leader, and asks for the next confirmation. Call it before readgate_turn(). */
void core_confirm_turn(struct core *c);
/* Records a confirmation. Call it when c->confirm.waiter has passed the read gate. */
void core_confirm_passed(struct core *c);
/* Like core_confirm_expired(), but false while the process is recovering from a pause. */
bool core_confirm_has_failed(const struct core *c);
/* The age of the last confirmation if the next one is overdue, otherwise 0. */
uint64_t core_confirm_late_ms(const struct core *c);

/* --- core_decree.c --- */

/* Proposes a command that this leader has decided by its own clock. The command must borrow
 * nothing. The caller proposes it again if it has no effect. Returns false if it cannot be proposed
 * now. */
bool core_decree(struct core *c, const struct command *command);

/* --- core_status.c --- */

/* Answers SERVICE_CLUSTER. */
void core_status_cluster(struct core *c, struct service_request *r);
/* Answers SERVICE_METRICS. */
void core_status_metrics(struct core *c, struct service_request *r);

/* --- core_contact.c --- */

/* Returns the time since the last message from a leader. On the leader, returns the time since a
 * majority responded. If confirmations are overdue, the result is at least the age of the last
 * one. */
uint64_t core_staleness_ms(const struct core *c);
/* Records the leader's last contact with a majority, so that it knows the age of its state
 * after it is replaced. Call it regularly. */
void core_note_leading(struct core *c);
/* Returns the record of voter `id`, or NULL if that voter has never responded. */
struct core_contact *core_find_contact(struct core *c, uint64_t id);
/* Records that voter `from` has responded. */
void core_note_contact(struct core *c, uint64_t from);
/* Records that a message from the leader has arrived. */
void core_note_leader(struct core *c);
/* Call it at the start of each iteration. Returns true if the process was paused for an
 * election timeout. Received messages may then be old, until the next confirmation arrives. */
bool core_note_turn(struct core *c);

/* --- core_kinds.c: the functions in the request's row of SERVICE_KINDS --- */

/* Returns the lane in which a read or a poll is served. */
enum core_lane core_kinds_lane(const struct service_request *r);
/* Does the work of the request, which is answered now or later. */
void core_kinds_serve(struct core *c, struct service_request *r);

/* --- core_links.c: frames, links and members --- */

/* `answer` is called for each finished membership change, with the result in r->err. */
void core_links_init(struct core *c, const struct core_config *config,
                     void (*answer)(void *data, struct service_request *r));
/* Frees the records of removed members. Call it after members_turn(). */
void core_links_turn(struct core *c);

/* --- core_nodes.c --- */

/* Handles SERVICE_HEARTBEAT. */
void core_nodes_beat(struct core *c, struct service_request *r);
/* Continues a heartbeat whose summary had to wait for the read gate. */
void core_nodes_caught_up(struct core *c, struct service_request *r);
/* Handles SERVICE_NODES once this replica's state is new enough. Responds immediately, or after the
 * leader has reported the remaining lease times. */
void core_nodes_read(struct core *c, struct service_request *r);
/* Ends the wait of a SERVICE_NODES for the leader. Returns false if it was not waiting for it. */
bool core_nodes_take_back(struct service_request *r);

/* --- core_reads.c --- */

void core_reads_begin(struct core *c, struct service_request *r);
/* Queues a read that may be answered from the state applied now, or from a later one. */
void core_reads_open(struct core *c, struct service_request *r);
/* Answers queued reads within the time of this iteration. Call it after readgate_turn(). */
void core_reads_turn(struct core *c);

#endif
