/*
 * issuer.h - finds the certificate authority (CA) of a certificate. Inline, because nothing else in
 * base needs GnuTLS.
 */
#ifndef CALLSIGN_BASE_ISSUER_H
#define CALLSIGN_BASE_ISSUER_H

#include <gnutls/x509.h>
#include <stdint.h>

/* Returns the latest expiry among the trusted CAs that issued the certificate, in seconds since
 * 1970. Returns 0 if no trusted CA issued it. */
static inline int64_t issuer_expiry(gnutls_x509_trust_list_t trusted, gnutls_x509_crt_t certificate)
{
    gnutls_x509_trust_list_iter_t next = NULL;
    gnutls_x509_crt_t ca;
    int64_t end = 0;

    while (gnutls_x509_trust_list_iter_get_ca(trusted, &next, &ca) == 0) {
        const int64_t own = gnutls_x509_crt_get_expiration_time(ca);

        if (gnutls_x509_crt_check_issuer(certificate, ca) != 0 && own > end) {
            end = own;
        }
        gnutls_x509_crt_deinit(ca);
    }
    return end;
}

#endif
