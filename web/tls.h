/*
 * tls.h - the certificate for HTTPS, which can be replaced while connections are open.
 *
 * libmicrohttpd asks for the certificate in each handshake (tls_on_certificate). It must exist
 * until the handshake ends, so a replaced certificate is kept for TLS_RETIRED_MS, which is longer
 * than a handshake may take.
 *
 * Threads: a struct tls_store belongs to one HTTP thread and serves its handshakes; tls_load() may
 * be called by any thread. Memory: some KiB for each certificate.
 */
#ifndef CALLSIGN_WEB_TLS_H
#define CALLSIGN_WEB_TLS_H

#include <gnutls/abstract.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

enum { TLS_CHAIN_MAX = 8, TLS_RETIRED_MS = 60000 };

/* Only versions without known weaknesses: TLS 1.3 and 1.2. Sessions of 1.2 are not resumed, because
 * the key of their tickets would decrypt them later; older GnuTLS can only refuse all tickets. */
#if GNUTLS_VERSION_NUMBER >= 0x030705
#define TLS_PRIORITIES "NORMAL:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2:%NO_TICKETS_TLS12"
#else
#define TLS_PRIORITIES "NORMAL:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2:%NO_TICKETS"
#endif

struct tls_identity;

/* Reads a certificate with its chain, and its key, both PEM. If key_file is NULL, the key is in
 * cert_file. ERR_CONFIG: a file cannot be read, is open to others (that of the key, see file.h),
 * contains no certificate or key, or the two do not belong together; errmsg says which. */
enum err tls_load(const char *cert_file, const char *key_file, char *errmsg, size_t errmsg_len,
                  struct tls_identity **ret_identity);

/* NULL-safe. */
void tls_free(struct tls_identity *identity);

/* The earliest time at which a certificate of the chain expires, in seconds since 1970. */
int64_t tls_not_after(const struct tls_identity *identity);

/* Returns a sentence that says why clients refuse the certificate now. Returns NULL if they accept
 * it, or if there is no certificate. */
const char *tls_fault(const struct tls_identity *identity);

/* Returns ERR_CONFIG if the system's policy for GnuTLS permits neither TLS version in
 * TLS_PRIORITIES. */
enum err tls_check_policy(char *errmsg, size_t errmsg_len);

struct tls_store {
    struct tls_identity *current; /* NULL without TLS */
    struct tls_identity *retired; /* newest first */
};

/* Checks that `identity`, which may be NULL, may replace the current certificate. Returns
 * ERR_CONFIG if clients would refuse it but accept the current one; errmsg says why. */
enum err tls_store_judge(const struct tls_store *s, const struct tls_identity *identity,
                         char *errmsg, size_t errmsg_len);
/* Uses `identity`, which the store owns from now on, for new handshakes of the calling thread. */
void tls_store_replace(struct tls_store *s, struct tls_identity *identity, uint64_t now_ms);
/* Frees certificates that were retired TLS_RETIRED_MS ago. */
void tls_store_sweep(struct tls_store *s, uint64_t now_ms);
/* Frees everything. No handshake may be in progress. */
void tls_store_fini(struct tls_store *s);

/* Makes `s` the store of the calling thread. */
void tls_store_enter(struct tls_store *s);

/* Call before the handshake. Lets the client resume a session that this process began within the
 * last hour, with the current certificate. It still makes a new key exchange. */
void tls_allow_resumption(gnutls_session_t session);

/* For MHD_OPTION_HTTPS_CERT_CALLBACK: gnutls_certificate_retrieve_function2. */
int tls_on_certificate(gnutls_session_t session, const gnutls_datum_t *issuers, int issuers_count,
                       const gnutls_pk_algorithm_t *algorithms, int algorithms_count,
                       gnutls_pcert_st **ret_chain, unsigned *ret_chain_len,
                       gnutls_privkey_t *ret_key);

#endif
