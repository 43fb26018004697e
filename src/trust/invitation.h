/*
 * invitation.h - what lets a host join a managed cluster: the text that the operator gives it, and
 * the record in the vault, whose key is the id of the new replica.
 *
 *     INVITATION_OPEN  ->  INVITATION_TAKEN  ->  INVITATION_ADMITTED
 *
 * The first host that shows the secret takes the invitation, and is recognised by a random number
 * of its own if it has to ask again. It is admitted when it is a member, and gets the CA only then.
 * An invitation becomes invalid when it expires or is revoked, when the token that made it is
 * no longer valid, and when the CA changes (http/api/invitations.h).
 *
 * Threads: pure functions. Memory: that of the caller.
 */
#ifndef CALLSIGN_TRUST_INVITATION_H
#define CALLSIGN_TRUST_INVITATION_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/address.h"
#include "base/buf.h"
#include "trust/ca.h"

/* Begins like a token, so that logs and messages hide it (base/redact.h). */
#define INVITATION_PREFIX "callsign_join_"

enum {
    INVITATION_SECRET_BYTES = 32,
    INVITATION_ADDRESSES_MAX = 3,
    INVITATION_TEXT_MAX = 2048, /* bytes without NUL */
};

struct invitation {
    uint64_t id;
    uint8_t secret[INVITATION_SECRET_BYTES];
    uint8_t pin[CA_PIN_BYTES];
    unsigned count; /* the number of addresses, at least 1 */
    char addresses[INVITATION_ADDRESSES_MAX][ADDRESS_TEXT_MAX]; /* HTTPS addresses of members */
};

/* Appends the invitation as one word that needs no quotes in a shell. */
void invitation_format(const struct invitation *i, struct buf *out);
/* Parses an invitation. If it is incomplete or damaged, returns false and leaves *ret_invitation
 * undefined. */
bool invitation_parse(const char *text, struct invitation *ret_invitation);

/* These values are stored in the vault, and must not change. */
enum invitation_state { INVITATION_OPEN = 0, INVITATION_TAKEN = 1, INVITATION_ADMITTED = 2 };

enum invitation_author {
    INVITATION_BY_UNKNOWN = 0, /* created before the cluster had FEATURE_KEY_HOLDERS */
    INVITATION_BY_CLUSTER_TOKEN = 1,
    INVITATION_BY_FILE_TOKEN = 2,
};

struct invitation_record {
    enum invitation_state state;
    uint64_t replaces;                       /* the member to remove first, or 0 */
    uint8_t secret[INVITATION_SECRET_BYTES]; /* SHA-256 of the invitation's secret */
    uint8_t host[INVITATION_SECRET_BYTES];   /* SHA-256 of the joining host's random number */
    enum invitation_author author;
    /* The hash of the token that created the invitation. Set only if `author` is known. */
    uint8_t token[INVITATION_SECRET_BYTES];
    /* The CA's step when the invitation was created. Set only if `author` is known. */
    uint64_t ca_step;
};

void invitation_encode(const struct invitation_record *record, struct buf *out);
/* Decodes a record. If the bytes are malformed, returns false and leaves *ret_record undefined. */
bool invitation_decode(const void *bytes, size_t n, struct invitation_record *ret_record);

#endif
