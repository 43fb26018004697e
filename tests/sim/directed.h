/*
 * directed.h - a world in which one replica is real and the test plays the others. The test sends
 * every message itself, and only messages that Raft allows.
 *
 * Replica 1 is the real one. Replicas 2 and 3 are puppets: messages to them are stored, and the
 * test decides what they send. So a test can produce the exact sequence of events that an error of
 * libraft needs, which random runs seldom contain.
 *
 * Replica 1 votes from the start. Its log contains the entry of the bootstrap, at index 1 in term
 * 1.
 */
#ifndef CALLSIGN_TESTS_SIM_DIRECTED_H
#define CALLSIGN_TESTS_SIM_DIRECTED_H

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

#include "world.h"

#define RULE(rule) (UINT32_C(1) << (rule))

/* Starts replica 1. `off`: bits of the rules of the guard that are off. */
void directed_begin(struct world *w, uint32_t off);
void directed_begin_with(struct world *w, const struct world_options *options);
/* Starts a world without puppets, and waits until the replicas are ready. */
void directed_begin_real(struct world *w, unsigned replicas);
/* As directed_begin. Then replica 1 is a follower that has received three commands of term 2 from
 * replica 2, at index 2, 3 and 4. All are durable, and none is committed. */
void directed_begin_with_log(struct world *w, uint32_t off);
/* For world_run(): whether *(bool *)data is true, or a node other than `data` leads. */
bool directed_is_done(struct world *w, void *data);
bool directed_another_leads(struct world *w, void *data);
struct node *directed_node(struct world *w);
struct raft *directed_raft(struct world *w);
void directed_restart(struct world *w);
/* Runs the world until replica 1 has processed the messages that were sent. */
void directed_settle(struct world *w);
/* Runs the world until the links of a started replica are open, but not until an election. */
void directed_connect(struct world *w);
void directed_end(struct world *w);
/* As directed_end, and fails the test if a check of the world has failed. */
void directed_end_checked(struct world *w);
/* Restarts `n` with an empty disk. */
void directed_wipe(struct node *n);
/* Writes `name` through `n`, and waits for the result. */
enum err directed_write(struct node *n, const char *name);

/* The puppets vote for replica 1 until it leads. */
void directed_elect(struct world *w);

/* One AppendEntries of puppet `from`, with entries of the terms in `terms`. The command of an entry
 * depends only on its index and term. Entry 1 is that of the bootstrap. */
struct directed_append {
    uint64_t from, term, prev_index, prev_term, commit;
    unsigned count;
    uint64_t terms[16];
    unsigned change; /* not 0: the last entry is a configuration of replicas 1 to `change` */
};
void directed_append(struct world *w, const struct directed_append *a);
void directed_say_result(struct world *w, uint64_t from,
                         const struct raft_append_entries_result *r);
void directed_ask_vote(struct world *w, const struct raft_request_vote *v);
/* Whether replica 1 votes in `term` for puppet `from`, whose log ends at `last`. */
bool directed_grants_vote(struct world *w, uint64_t from, uint64_t term, struct log_end last);
/* Whether replica 1 asks puppet 2 for a vote within a few election timeouts. */
bool directed_campaigns(struct world *w);
/* Puppet `from` leads in `term`, and sends entries 2 to `last_index`, which are all of this term.
 * Returns whether replica 1 acknowledges them. */
bool directed_replicate(struct world *w, uint64_t from, uint64_t term, unsigned last_index);
/* Puppet `from` acknowledges the whole log of replica 1, which leads. */
void directed_acknowledge(struct world *w, uint64_t from);
void directed_say_timeout_now(struct world *w, uint64_t from, const struct raft_timeout_now *t);
/* Puppet 2 sends a snapshot with the current registry of replica 1, as the state at `index`. */
void directed_install(struct world *w, uint64_t term, uint64_t index, uint64_t index_term);

/* Takes the oldest stored message of this type to puppet `at`. False: there is none. */
bool directed_take(struct world *w, uint64_t at, unsigned short type, struct raft_message *ret);
/* Takes the newest one, and drops the older ones. */
bool directed_take_last(struct world *w, uint64_t at, unsigned short type,
                        struct raft_message *ret);
/* For frames that are not messages of libraft: returns the id of the newest one; 0: there is none.
 * */
uint64_t directed_take_id(struct world *w, uint64_t at, enum frame_type type);
/* Takes the newest such frame, and drops the older ones. False: there is none. *ret_payload is
 * valid until the next call. */
bool directed_take_payload(struct world *w, uint64_t at, enum frame_type type,
                           struct cursor *ret_payload);
void directed_forget(struct world *w);
void directed_say(struct world *w, uint64_t from, enum frame_type type, uint64_t id,
                  const struct buf *payload);

/* The configuration in entry `index`. `voters` ends at the first 0. standby 0: there is none. */
struct directed_conf {
    uint64_t index;
    uint64_t voters[6];
    uint64_t standby;
};
struct raft_buffer directed_encode_conf(const struct directed_conf *c);
/* Encodes it as in the answers to PROBE and DOUBT. */
void directed_put_conf(struct buf *out, const struct directed_conf *c);
/* Replaces the configuration in entry 1 of replica 1, which must be down. */
void directed_store_conf(struct world *w, const struct directed_conf *c);

/* The content of a PROBE_RESULT. */
enum { REPORT_PRISTINE = 1, REPORT_PROBATION = 2, REPORT_LEADS = 4, REPORT_WHOLE = 8 };
struct directed_report {
    uint8_t flags;
    uint64_t term;
    struct log_end last; /* with term 0, the frame is that of the first release */
    const struct directed_conf *newest, *committed;
};
void directed_say_report(struct world *w, uint64_t from, const struct directed_report *r);
/* Puppet 2 sends a PROBE. Returns the flags, the term and the last index of the response. */
struct directed_report directed_probe(struct world *w);

#endif
