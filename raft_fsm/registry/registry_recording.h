/*
 * registry_recording.h - how the rest of the registry keeps the records of singletons up to date.
 *
 * registry_singletons.h has the invariants. Without FEATURE_SINGLETONS, nothing is recorded.
 *
 * Threads: as registry.h.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_RECORDING_H
#define CALLSIGN_RAFT_FSM_REGISTRY_RECORDING_H

#include <stdbool.h>
#include <stdint.h>

#include "raft_fsm/commands/command_singleton.h"

struct command;
struct lock;
struct lock_session;
struct record_key;
struct registry;
struct singleton_place;
struct verdict;

/* The command that is being applied. This is not part of the replicated state. */
struct registry_recording {
    const struct command *command; /* borrowed */
    uint64_t time_ms;              /* the leader's wall clock; never 0 */
};

/* Call this before each command, after the log time was advanced. */
void registry_recording_begin(struct registry *r, const struct command *c);

/* The ticket has got its name. `was_chosen`: by a move. */
void registry_recording_note_grant(struct registry *r, const struct lock *l, bool has_waited,
                                   bool was_chosen);
/* The ticket still waits at the end of its acquire. */
void registry_recording_note_waiter(struct registry *r, const struct lock *l);
/* The live session's lease was replaced, and may have other attributes. */
void registry_recording_note_lease(struct registry *r, const struct lock_session *session);

/* Describes the loss of an entry by `op`, a put or remove of the present command. */
struct singleton_loss registry_recording_loss_by(const struct registry *r, const struct command *op,
                                                 uint64_t revision);
/* The ticket has lost its entry, and its holder may still work. */
void registry_recording_note_loss(struct registry *r, const struct lock *l,
                                  const struct singleton_loss *loss);
/* The live session is about to be closed. Stores in it why its holders lose their entries. */
void registry_recording_note_close(struct registry *r, struct lock_session *session);
/* That session lingers, so its holders do not end yet. */
void registry_recording_note_lingering(struct registry *r, const struct lock_session *session);

/* The host of a ticket in a live session, as a record would have it. */
struct singleton_text registry_recording_host(const struct registry *r, const struct lock *l);
/* Where the running lease of the node is. Its strings are empty if there is none. */
struct singleton_place registry_recording_place(const struct registry *r, uint64_t node_id);

/* The name of the present command's token, which is empty in a cluster without tokens. */
struct singleton_text registry_recording_token(const struct registry *r);

/* Describes the present command, which must be a COMMAND_LOCKS_STEER. */
struct singleton_operation registry_recording_operation(const struct registry *r);
/* Adds the operation to the record of the name, which begins if there is none. */
void registry_recording_note_operation(struct registry *r, const struct record_key *name,
                                       const struct singleton_operation *op);
/* That operation has asked the ticket's holder to stop. */
void registry_recording_note_stop(struct registry *r, const struct lock *l,
                                  const struct singleton_operation *op);

/* The ticket is about to be removed. */
void registry_recording_note_drop(struct registry *r, const struct lock *l);
/* The ticket is about to be removed, because its node passes the lock to `next`. */
void registry_recording_note_pass(struct registry *r, const struct lock *l,
                                  const struct lock *next);

/* Call these after a release or a COMMAND_NODE_DOWN with any result. They add the report to a
 * holder that had lost its lock before. */
void registry_recording_report_release(struct registry *r, const struct command *op);
void registry_recording_report_deletion(struct registry *r);

/* Begins records for the locks that are singletons when FEATURE_SINGLETONS begins. */
void registry_recording_adopt_all(struct registry *r);

/* After a snapshot was loaded, finds the held singletons that have no record. */
void registry_recording_find_unrecorded(struct registry *r);

/* Adds the present holders to the records from a backup, before they lose their locks. */
void registry_recording_note_restore(struct registry *r, const struct registry *old);

/* Applies a COMMAND_LOCKS_REPORT. */
void registry_recording_report_work(struct registry *r, const struct command *c, struct verdict *v);

/* Applies a COMMAND_LOCKS_HEARD. */
void registry_recording_note_heard(struct registry *r, const struct command *c);

/* Applies a COMMAND_LOCKS_FORGET. */
void registry_recording_forget(struct registry *r, const struct command *c, struct verdict *v);

/* Ends the last holder in a record of a backup, if it has no end. */
void registry_recording_end_restored(const struct registry *r, struct singleton_item *item,
                                     uint64_t revision);

/* Whether invariants 2 and 3 of registry_singletons.h hold. */
bool registry_recording_matches_locks(const struct registry *r);

#endif
