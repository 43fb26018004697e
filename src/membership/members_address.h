/*
 * members_address.h - checks whether a new member would take an address of another member.
 *
 * The configuration in the log has no addresses of the first members (members.h). The caller adds
 * what the leader's options say about them, and what the leader has learnt from its links. Host
 * names are not resolved, so two spellings of one host may pass. Then the new member is never
 * reached under its id, and does not become a voter.
 *
 * Threads: pure functions.
 */
#ifndef CALLSIGN_MEMBERS_ADDRESS_H
#define CALLSIGN_MEMBERS_ADDRESS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/address.h"

enum { MEMBERS_PLACES_MAX = 6 };

/* All known addresses of one member. */
struct members_places {
    unsigned peers, https;
    struct address peer[MEMBERS_PLACES_MAX];
    struct address http[MEMBERS_PLACES_MAX];
};

/* Add an address. Text that is not an address is ignored, for example "" for an unknown one. */
void members_add_peer_place(struct members_places *p, const char *address);
void members_add_http_place(struct members_places *p, const char *address);

/* Checks the two addresses of a new member against the addresses `p` of an existing member.
 * Returns the one that is already in use, or NULL. */
const char *members_taken_address(const struct members_places *p, const char *peer,
                                  const char *http);

#endif
