/*
 * invitations.h - the invitations in the vault, for the routes that make, list, revoke and use them
 * (trust/invitation.h).
 *
 * Threads: the HTTP thread of the exchange, inside `decide` of a vault_call. Memory: that of the
 * caller.
 */
#ifndef CALLSIGN_HTTP_API_INVITATIONS_H
#define CALLSIGN_HTTP_API_INVITATIONS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "trust/invitation.h"

struct exchange;

struct invitations_entry {
    uint64_t id;
    uint64_t version; /* the version of the vault record, or 0 for a new record */
    uint64_t expires_s;
    struct invitation_record record;
    uint8_t key[VAULT_ID_BYTES];
};

/* Why an invitation admits no host, whatever its state. */
enum invitations_end {
    INVITATIONS_VALID,
    INVITATIONS_REVOKED,
    INVITATIONS_TOKEN_REVOKED, /* the token that made it was revoked */
    INVITATIONS_CA_CHANGED,
    INVITATIONS_EXPIRED,
};

/* Reads the next invitation from offset `*at`, which must be 0 in the first call. Returns false if
 * there are no more invitations. */
bool invitations_next(const struct exchange *x, size_t *at, struct invitations_entry *ret_entry);
/* Finds the invitation with this id. Returns false if there is none. */
bool invitations_find(const struct exchange *x, uint64_t id, struct invitations_entry *ret_entry);

/* Returns why the invitation has ended, if it has. Does not check tokens from a file, because only
 * the replicas with that file know them. */
enum invitations_end invitations_find_end(const struct exchange *x,
                                          const struct invitations_entry *entry);

/* Marks the entry as revoked. The record stays, because it shows that its id was used. */
void invitations_revoke(struct invitations_entry *entry);
/* Returns the command that stores the entry. The command points to the entry and to
 * x->call->texts. */
struct vault_record invitations_change(struct exchange *x, struct invitations_entry *entry);

#endif
