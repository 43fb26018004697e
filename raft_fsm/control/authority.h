/*
 * authority.h - the secrets by which lunatic nodes are recognised: the key that signs their
 * certificates, and the bytes from which their tokens are computed.
 *
 * All replicas need the same key, because nodes trust each other only if one key signed both
 * certificates. Either the key is part of the state, or each replica reads it from a file and the
 * state has its fingerprint, by which a replica with another file is detected.
 *
 * Invariants
 *   1. The authority never changes once it is set. If two leaders propose one each, the first one
 *      counts.
 *   2. No list, log message or response contains it, only the Raft log, snapshots and backups.
 *
 * Threads: the registry's. Memory: 300 bytes.
 */
#ifndef CALLSIGN_RAFT_FSM_AUTHORITY_H
#define CALLSIGN_RAFT_FSM_AUTHORITY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/codec.h"

enum {
    AUTHORITY_SECRET_BYTES = 32,
    AUTHORITY_KEY_MAX = 256, /* bytes; a P-256 key has 138 */
    AUTHORITY_FINGERPRINT_BYTES = 32,
    /* Largest size of the authority in a snapshot. */
    AUTHORITY_BYTES_MAX = 1 + AUTHORITY_SECRET_BYTES + 2 + AUTHORITY_KEY_MAX,
};

/* The numbers are part of the format. */
enum authority_kind {
    AUTHORITY_NONE = 0,        /* not set yet */
    AUTHORITY_KEY = 1,         /* `key` is the private key, as PKCS #8 in DER */
    AUTHORITY_FINGERPRINT = 2, /* `key` is the SHA-256 of the public key */
};

struct authority_record {
    uint8_t kind;
    uint8_t secret[AUTHORITY_SECRET_BYTES]; /* random bytes from which tokens are computed */
    uint16_t key_len;
    uint8_t key[AUTHORITY_KEY_MAX];
};

/* The authority as a command carries it. `key` is borrowed. */
struct authority_terms {
    uint8_t kind;
    uint8_t secret[AUTHORITY_SECRET_BYTES];
    const void *key;
    size_t key_len;
};

/* Returns false for AUTHORITY_NONE, a key of the wrong length, or a secret of all zeros. */
bool authority_terms_valid(const struct authority_terms *t);
/* Writes or reads the terms, without validating the input. */
void authority_code(struct codec x, struct authority_terms *t);

/* Sets the authority from valid terms. Returns false and changes nothing if it is already set. */
bool authority_set(struct authority_record *a, const struct authority_terms *t);
/* Returns the terms of an authority that is set. They point into `a`. */
struct authority_terms authority_terms_of(const struct authority_record *a);

/* Returns the authority's part of the registry's digest, or 0 if the authority is not set. */
uint64_t authority_digest(const struct authority_record *a);

#endif
