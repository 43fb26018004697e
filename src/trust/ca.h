/*
 * ca.h - the certificate authority (CA) of a managed cluster, as the value of a record in the
 * vault.
 *
 * Every replica has the CA's key, and signs its own certificate. A rotation has three steps; each
 * begins when every member has installed the previous one (daemon/replica_duties.c):
 *
 *     CA_STEADY     trusted: A       signs: A
 *     CA_TRUSTING   trusted: A, B    signs: A    lasts until `switch_s`, for the clients
 *     CA_SWITCHING  trusted: A, B    signs: B
 *     CA_STEADY     trusted: B       signs: B
 *
 * So replicas at adjacent steps accept each other. While CA_TRUSTING, B has signed nothing, and can
 * be replaced; that counts as three steps. docs/decisions/0111-managed-clusters.md has the
 * threat model.
 *
 * Threads: none of its own. Memory: that of the caller; 4 KiB for a struct ca.
 */
#ifndef CALLSIGN_TRUST_CA_H
#define CALLSIGN_TRUST_CA_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "raft_fsm/vault.h"
#include "trust/certify.h"

enum { CA_PIN_BYTES = 32, CA_PEM_MAX = 1000 };

/* These values are stored in the vault, and must not change. */
enum ca_phase { CA_STEADY = 0, CA_TRUSTING = 1, CA_SWITCHING = 2 };

struct ca_pair {
    char key[CA_PEM_MAX], certificate[CA_PEM_MAX]; /* PEM */
};

struct ca {
    enum ca_phase phase;
    uint64_t step;     /* counts the changes of `phase`, from 1 */
    uint64_t switch_s; /* earliest end of CA_TRUSTING, in seconds since 1970; 0: no wait */
    struct ca_pair signer;
    struct ca_pair other; /* the trusted CA that does not sign; empty in CA_STEADY */
    uint64_t version;     /* the version of the vault record; ca_encode() omits it */
};

/* Makes the CA of a new cluster. */
void ca_init(struct ca *ca, const char *cluster);
/* Overwrites the keys. */
void ca_fini(struct ca *ca);

void ca_encode(const struct ca *ca, struct buf *out);
/* Decodes a CA without validating its keys. If the bytes are malformed, returns false and leaves
 * *ret_ca undefined. */
bool ca_decode(const void *bytes, size_t n, struct ca *ret_ca);
/* Reads the CA from the vault. Returns false if there is none. */
bool ca_find(const struct vault *v, struct ca *ret_ca);
/* Returns the vault change that replaces version ca->version of the record with `ca`. The
 * result points into `value`, which is overwritten. */
struct vault_record ca_change(const struct ca *ca, struct buf *value);

/* Begins a rotation, or replaces the new CA of a running rotation. The phase must not be
 * CA_SWITCHING. Returns false if the CA is damaged. */
bool ca_rotate(struct ca *ca);
/* Takes the next step of a rotation. */
void ca_advance(struct ca *ca);
/* Whether the replica has reported that it has installed the present step. */
bool ca_is_installed(const struct ca *ca, const struct vault *v, uint64_t id);
/* Returns the generation of the newest CA key at `step`. The first key is generation 1. */
uint64_t ca_generation(uint64_t step);
/* Whether a key was added or the signer has changed since `step`. */
bool ca_has_changed_since(const struct ca *ca, uint64_t step);
/* Whether the certificate of the newest key is valid at `now_s`. It may not be, because release
 * 0.3.0 took the start of the validity from one replica's clock. */
bool ca_newest_is_valid(const struct ca *ca, int64_t now_s);

/* Appends the certificates that replicas and clients have to trust, in PEM. */
void ca_put_trusted(const struct ca *ca, struct buf *out);

/* Gets the name of the cluster. This and the following functions return false if the CA is
 * damaged. */
bool ca_get_cluster(const struct ca *ca, char ret_cluster[CERTIFY_CLUSTER_MAX]);
/* The SHA-256 of the public key that signs. */
bool ca_get_pin(const struct ca *ca, uint8_t ret_pin[CA_PIN_BYTES]);
/* The SHA-256 of the public key of any certificate. */
bool ca_pin_of(gnutls_x509_crt_t certificate, uint8_t ret_pin[CA_PIN_BYTES]);

struct ca_replica {
    uint64_t id;
    const char *hosts; /* names and IP addresses, separated by commas */
    int64_t now_s, valid_s;
};

/* Appends, in PEM, a new key for the replica, its certificate for the peer and HTTP ports, and the
 * certificate of the signing CA. */
bool ca_issue(const struct ca *ca, const struct ca_replica *replica, struct buf *out);

#endif
