/*
 * sign.h - the certificate authority (CA) that signs the certificates of lunatic nodes.
 *
 * Nodes accept each other if the same key has signed their certificates. The replicas share only
 * that key: each makes its own CA certificate from it, and nodes that got different ones still
 * accept each other.
 *
 * Invariants
 *   1. A certificate contains the name of the node and its public key, and allows all environments.
 *      Nothing else that a request asks for, such as to be an authority itself, gets into it.
 *   2. The private key is written only by sign_make_key().
 *
 * Threads: an authority belongs to one thread at a time. Memory: some KiB for an authority.
 */
#ifndef CALLSIGN_HTTP_CONTROL_SIGN_H
#define CALLSIGN_HTTP_CONTROL_SIGN_H

#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

enum {
    SIGN_KEY_MAX = 256, /* bytes of a key that sign_make_key() writes */
    SIGN_FINGERPRINT_BYTES = 32,
};

struct sign_authority;

/* Makes a key for a new authority: P-256, as PKCS #8 in DER. Returns its length. */
size_t sign_make_key(uint8_t ret_key[SIGN_KEY_MAX]);

/*
 * Creates a CA from a key of sign_make_key(), or a P-256 key in PEM without a password. ERR_CONFIG:
 * it is not such a key; *ret_why, static text, says what is wrong.
 */
enum err sign_authority_new(const void *key, size_t key_len, struct sign_authority **ret_authority,
                            const char **ret_why);

/* NULL-safe. */
void sign_authority_free(struct sign_authority *a);

/* SHA-256 of the public key (SubjectPublicKeyInfo). */
const uint8_t *sign_fingerprint(const struct sign_authority *a);

/* The CA certificate in PEM, which belongs to the authority. */
const char *sign_ca_certificate(const struct sign_authority *a);

struct sign_request {
    const char *node_name; /* as text (node_name.h) */
    const char *pem;       /* PKCS #10, signed with the key of the node */
    int64_t now_s; /* the time in seconds since 1970; the certificate expires ten years later */
};

/*
 * Signs the certificate of a node. *ret_pem is freed with free(). ERR_BAD_REQUEST: the request is
 * malformed, for another name, for a key other than P-256, or not signed with that key; *ret_why,
 * static text, says which.
 */
enum err sign_node(const struct sign_authority *a, const struct sign_request *r, char **ret_pem,
                   const char **ret_why);

#endif
