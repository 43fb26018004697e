/*
 * peer_tls_internal.h - shared by peer_tls.c (loading and verifying certificates) and
 * peer_tls_session.c (the session of one link).
 */
#ifndef CALLSIGN_PEER_TLS_INTERNAL_H
#define CALLSIGN_PEER_TLS_INTERNAL_H

#include <gnutls/gnutls.h>
#include <gnutls/x509.h>
#include <stdint.h>

enum { URI_MAX = 512 }; /* bytes with NUL; enough for a cluster name of 64 escaped bytes */

struct peertls {
    unsigned holders;
    uint64_t id;
    int64_t not_before, not_after;
    unsigned verify_flags; /* flags for the certificate checks of GnuTLS */
    char prefix[URI_MAX];  /* common beginning of the URIs of all replicas */
    gnutls_priority_t priorities;
    gnutls_certificate_credentials_t credentials;
    gnutls_x509_trust_list_t trusted;
};

/* Verifies a chain of `count` certificates for `purpose` (server or client), and returns the id of
 * the replica that it names. On failure, returns 0 and sets *ret_why to the reason. */
uint64_t peertls_verify(const struct peertls *t, const gnutls_datum_t *raw, unsigned count,
                        const char *purpose, const char **ret_why);

/* *ret_why points here if the certificate has expired or is not valid yet. */
extern const char peertls_wrong_dates[];

#endif
