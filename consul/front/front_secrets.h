/*
 * front_secrets.h - the secret that clients must send, and the certificate for HTTPS.
 *
 * Threads: any; one at a time loads.
 * Memory: static, because the callback for certificates gets no data. A replaced certificate, which
 * a handshake may still use, keeps its few KiB until front_secrets_fini().
 */
#ifndef CALLSIGN_CONSUL_FRONT_SECRETS_H
#define CALLSIGN_CONSUL_FRONT_SECRETS_H

#include <gnutls/abstract.h>
#include <stdbool.h>

struct consul_config;
struct task;

/* Reads the files that the options name. Fails with 400 if the secret or the certificate is
 * unusable; its former version then stays, and the other one is replaced. */
bool front_secrets_load(struct task *t, const struct consul_config *config);

/* Returns the path of one of these files that is a credential of systemd, or NULL. That is a copy
 * from the start of the unit, so a reload misses changes of the original. */
const char *front_secrets_find_copy(const struct consul_config *config);

/* No handshake may be in progress. */
void front_secrets_fini(void);

/* Whether `token`, which may be NULL, is the secret. */
bool front_secrets_match(const char *token);

/* Gives GnuTLS the current certificate for a handshake. */
gnutls_certificate_retrieve_function2 front_secrets_on_certificate;

#endif
