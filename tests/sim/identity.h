/*
 * identity.h - the identity of the cluster and the program version of each replica in a simulated
 * world. It does what the daemon does in src/daemon/replica_identity.c and
 * src/peer/peer_identity.c.
 *
 * Sometimes a replica starts with a program that is too old. It is refused, and soon upgraded.
 */
#ifndef CALLSIGN_TESTS_SIM_IDENTITY_H
#define CALLSIGN_TESTS_SIM_IDENTITY_H

#include <stdbool.h>

struct node;

/* Call it when the process of `n` starts. */
void identity_start(struct node *n);
/* Call it before the core of `n` starts. Among puppets, the cluster has its identity and its level
 * from the beginning, so that the test knows each entry of the log. */
void identity_preset(struct node *n);
/* Call it after each step of `n`: stores what it has learnt, and tells the other replicas. */
void identity_step(struct node *n);
/* `from` dials `to`. True: they have exchanged greetings, and accept each other. */
bool identity_meet(struct node *from, struct node *to);

#endif
