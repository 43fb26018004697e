/*
 * operator.h - the operator of a simulated world, which adds, removes and replaces replicas, and
 * transfers leadership. It uses the same requests as a real operator.
 *
 * Such a world has more replicas than its first configuration. A replica that is not a member has
 * no process until the operator adds it. A removed replica stops by itself and keeps its disk. It
 * may be added again, with this disk or an empty one.
 *
 * As docs/operations/members.md requires, the operator removes no replica while another one has
 * just lost its machine or its disk.
 */
#ifndef CALLSIGN_TESTS_SIM_OPERATOR_H
#define CALLSIGN_TESTS_SIM_OPERATOR_H

#include <stdbool.h>
#include <stdint.h>

struct node;
struct service_request;
struct world;

struct operator
{
    bool on;
    uint64_t busy_until_us; /* a request may be in progress until then, so few others are sent */
    unsigned asked;         /* requests without an answer */
    uint64_t gap_us;
};

/* Draws whether the world has an operator, and how many replicas there may be. These must be the
 * first random numbers of the world. */
void operator_init(struct world *w);
void operator_begin(struct world *w);
/* Gives a new machine to every member that lost its own, and starts all replicas that should run.
 * */
void operator_heal(struct world *w);

void operator_answered(struct world *w, const struct service_request *r);
/* Call it after each step of a running replica. */
void operator_look(struct node *n);

/* Returns the replicas that the operator names to a replica that joins (--join). */
unsigned operator_members(const struct world *w, const struct node *n, uint64_t *ret_ids);
bool operator_is_member(const struct world *w, const struct node *n);
bool operator_is_voter(const struct world *w, const struct node *n);
/* Whether all members vote, and no change is under way. */
bool operator_is_done(const struct world *w);
/* Whether `n` may lose its disk: in every configuration that any replica has, a majority keeps its
 * past. */
bool operator_may_lose(const struct world *w, const struct node *n);

#endif
