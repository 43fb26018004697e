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

struct command;
struct core;
struct core_config;
struct core_heard;
struct service_request;

/* A write waits for a leader until there has been none for this many election timeouts. An ordinary
 * election takes two. After a longer time the cluster has probably no quorum, and clients should
 * learn this. */
enum { CORE_LEADER_PATIENCE = 5 };

/* --- core.c --- */

/* There has been no leader for CORE_LEADER_PATIENCE election timeouts. */
bool core_leader_wait_expired(const struct core *c);
/* Sends the request's command to the leader, or keeps it until there is one. */
void core_propose(struct core *c, struct service_request *r);
/* Answers the request, which then belongs to its caller again. */
void core_answer(struct core *c, struct service_request *r, enum err e);

/* --- core_confirm.c --- */

/* Notices a new leader, and asks for the next confirmation. Call it before readgate_turn(). */
void core_confirm_turn(struct core *c);
/* The read gate has let c->confirm.waiter through. */
void core_confirm_passed(struct core *c);
/* Whether the last confirmation is too old. False if there was none yet. */
bool core_confirm_expired(const struct core *c);
/* Like core_confirm_expired(), but false while the process is recovering from a pause. */
bool core_confirm_has_failed(const struct core *c);
/* The age of the last confirmation if the next one is overdue, otherwise 0. */
uint64_t core_confirm_late_ms(const struct core *c);

/* --- core_decree.c --- */

/* Proposes a command that this leader has decided by its own clock. The command must borrow
 * nothing. The caller proposes it again if it has no effect. False: this is not possible now. */
bool core_decree(struct core *c, const struct command *command);

/* --- core_fill.c --- */

/* Answers SERVICE_CLUSTER and SERVICE_METRICS. */
void core_fill(struct core *c, struct service_request *r);

/* --- core_heard.c --- */

/* Time since a leader was heard; on a leader, since a majority was heard. If confirmations are
 * overdue, at least the age of the last one. */
uint64_t core_staleness_ms(const struct core *c);
/* Records the leader's last contact with a majority, so that it knows the age of its state
 * after it is replaced. Call it regularly. */
void core_note_leading(struct core *c);
/* Returns the record of voter `id`, or NULL if that voter has never responded. */
struct core_heard *core_find_heard(struct core *c, uint64_t id);
/* The voter `from` has answered. */
void core_note_heard(struct core *c, uint64_t from);
/* The leader has sent something. */
void core_note_leader(struct core *c);
/* Call it at the start of each iteration. Returns true if the process was paused for an
 * election timeout. Received messages may then be old, until the next confirmation arrives. */
bool core_note_turn(struct core *c);

/* --- core_links.c: frames, links and members --- */

/* answer: called for each finished change of the members; r->err is set. */
void core_links_init(struct core *c, const struct core_config *config,
                     void (*answer)(void *data, struct service_request *r));
/* Frees the records of removed members. Call it after members_turn(). */
void core_links_turn(struct core *c);

/* --- core_nodes.c --- */

/* Handles SERVICE_HEARTBEAT. */
void core_nodes_beat(struct core *c, struct service_request *r);
/* SERVICE_NODES, when this replica's state is new enough. Answers now, or after the leader did. */
void core_nodes_read(struct core *c, struct service_request *r);
/* Stops waiting for the leader. Returns false if the request was not waiting for it. Otherwise
 * a page of nodes can be sent without the missing lease times, and a heartbeat has failed. */
bool core_nodes_take_back(struct service_request *r);

/* --- core_reads.c --- */

void core_reads_begin(struct core *c, struct service_request *r);
/* The read may be answered from the state applied now, or from a later one. */
void core_reads_open(struct core *c, struct service_request *r);
/* Answers queued reads within the time of this iteration. Call it after readgate_turn(). */
void core_reads_turn(struct core *c);

#endif
