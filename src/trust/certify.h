/*
 * certify.h - makes keys and X.509 certificates with GnuTLS: for replicas, for lunatic nodes, and
 * for a sandbox. All keys are P-256.
 *
 * Functions return false if GnuTLS fails. They use nothing else, so the command can link them.
 *
 * Threads: an identity belongs to one thread at a time. Memory: some KiB for an identity.
 */
#ifndef CALLSIGN_TRUST_CERTIFY_H
#define CALLSIGN_TRUST_CERTIFY_H

#include <gnutls/x509.h>
#include <stdbool.h>
#include <stdint.h>

/* A key and its certificate. Either all zero or initialised by certify_init(). */
struct certify_identity {
    gnutls_x509_privkey_t key;
    gnutls_x509_crt_t certificate;
};

struct certify_subject {
    const char *cluster; /* the organization */
    const char *name;    /* the common name */
    int64_t expires_s;   /* the expiry, in seconds since 1970 */
};

/* The end of the year 9999, which means that there is no expiry (RFC 5280, 4.1.2.5). */
#define CERTIFY_NEVER_S INT64_C(253402300799)

bool certify_make_key(gnutls_x509_privkey_t key);
/* Sets the version, serial number and validity period. The period begins in January 1970: a later
 * start would protect nothing here, and a wrong clock would make the certificate useless. */
bool certify_set_period(gnutls_x509_crt_t certificate, int64_t expires_s);

/* Makes a key, and a certificate without purposes and signature. Call certify_fini() also after a
 * failure. */
bool certify_init(struct certify_identity *i, const struct certify_subject *subject);
void certify_fini(struct certify_identity *i);

/* Completes and signs the certificate of a CA. */
bool certify_as_ca(const struct certify_identity *ca);
/* Lets a certificate serve TLS. */
bool certify_as_server(gnutls_x509_crt_t certificate);
/* Adds a host name or an IP address. */
bool certify_add_host(gnutls_x509_crt_t certificate, const char *host);
/* Lets the certificate of a server also connect as a replica (peer/peer_tls.h). `cluster` must need
 * no escapes in a URI. */
bool certify_add_replica(gnutls_x509_crt_t certificate, const char *cluster, uint64_t id);
bool certify_sign(gnutls_x509_crt_t certificate, const struct certify_identity *ca);

/* The common name of a managed cluster's CA is this prefix followed by the CA's generation. */
#define CERTIFY_CA_PREFIX "callsign CA "

/* A client's CA file may start with this prefix and the path of a local replica's CA file.
 * Programs that read PEM skip that line. */
#define CERTIFY_SOURCE_PREFIX "# callsign copies new CAs from "

enum { CERTIFY_CLUSTER_MAX = 65 }; /* bytes with NUL */

/* Reads the cluster name from the organization field. Returns false if it is missing or too
 * long. */
bool certify_get_cluster(gnutls_x509_crt_t certificate, char ret_cluster[CERTIFY_CLUSTER_MAX]);

#endif
