/*
 * lead_parent.h - the lock that a process has inherited from `callsign run`.
 *
 * A candidate only passes it on (docs/internals/clients.md, rule 47).
 *
 * Threads: any, while none changes the environment. Memory: none of its own.
 */
#ifndef CALLSIGN_CLIENT_LEAD_PARENT_H
#define CALLSIGN_CLIENT_LEAD_PARENT_H

#define LEAD_PARENT_ATTRIBUTE "callsign.parent"

enum { LEAD_PARENT_BYTES_MAX = 256 }; /* the limit on the value of an attribute */

struct lead_parent {
    char text[LEAD_PARENT_BYTES_MAX + 1]; /* the value of the attribute, or "" */
};

/* Reads the environment. The text is empty if a variable is missing or invalid. */
struct lead_parent lead_parent_read(void);

#endif
