/*
 * peer_tls.h - TLS 1.3 between replicas; both sides have certificates.
 *
 * It uses no socket: the link passes received bytes to peertls_feed() and sends what is in
 * peertls_out(). A certificate names its replica in the subject alternative name, which has
 * exactly one URI of the form
 *
 *     spiffe://callsign/CLUSTER-NAME/replica/ID
 *
 * Bytes of the name that are not letters, digits or "-._~" are escaped as %XX.
 *
 * Invariants
 *   1. Nothing is read or written before the handshake is complete and the other side's
 *      certificate is verified: signed by a CA in the file, valid now, for this
 *      purpose, for this cluster and, if this side connected, for the expected replica.
 *   2. There are no session tickets, no early data, and no TLS below 1.3, so recorded
 *      traffic cannot be replayed.
 *   3. A handshake message has at most HANDSHAKE_BYTES_MAX bytes.
 *
 * Threads: peertls_load() in any; the rest in the core thread. Memory: about 30 KiB per
 * session, and the bytes that wait to be sent.
 */
#ifndef CALLSIGN_PEER_TLS_H
#define CALLSIGN_PEER_TLS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/link_fault.h"

struct peertls;         /* certificate and key of this replica, and the trusted CAs */
struct peertls_session; /* the TLS session of one link */

struct peertls_files {
    const char *cert; /* this replica's certificate and chain, PEM */
    /* The private key in PEM, or NULL if it is in `cert`. Other users must not be able to read the
     * file (base/file.h). */
    const char *key;
    const char *ca; /* PEM, the trusted CAs */
    const char *cluster_name;
    uint64_t id; /* the id of this replica */
    /* Accepts certificates at any time. This is for replicas that all have the key of the CA. Each
     * can sign itself a new certificate, so checking dates would only let a wrong clock cut the
     * links. */
    bool ignores_dates;
};

/* Loads the files. Returns ERR_CONFIG if a file cannot be used, the key does not match, the other
 * replicas would not accept the certificate, or the system does not permit TLS 1.3; errmsg has the
 * reason. The caller must release the result. */
enum err peertls_load(const struct peertls_files *files, char *errmsg, size_t errmsg_len,
                      struct peertls **ret_tls);
/* Reference counting; sessions hold a reference as well. Both accept NULL. */
struct peertls *peertls_hold(struct peertls *t);
void peertls_release(struct peertls *t);
/* When this replica's certificate expires, in seconds since 1970. */
int64_t peertls_not_after(const struct peertls *t);
/* Whether this replica's certificate is not valid yet: the clock of this machine is probably not
 * set. Until the clock is set, the certificates of the others are refused. */
bool peertls_is_early(const struct peertls *t);

/* Creates a session. `dialled` is the replica expected at the other end, or 0 if the other side
 * opened the connection. */
struct peertls_session *peertls_open(struct peertls *t, uint64_t dialled);
/* NULL-safe. */
void peertls_close(struct peertls_session *s);

/* Passes received bytes. The calls below consume them until they return ERR_AGAIN; the bytes must
 * stay valid until then. */
void peertls_feed(struct peertls_session *s, const void *bytes, size_t n);

/* Continues the handshake. ERR_OK: it is complete; ERR_AGAIN: it needs more bytes; ERR_MALFORMED:
 * it failed, see peertls_why(). */
enum err peertls_handshake(struct peertls_session *s);
bool peertls_is_up(const struct peertls_session *s);
/* The replica at the other end; 0 before the handshake is complete. */
uint64_t peertls_peer_id(const struct peertls_session *s);

/* Reads up to n decrypted bytes. ERR_AGAIN: more must arrive; ERR_MALFORMED: the session is over,
 * see peertls_why(). */
enum err peertls_read(struct peertls_session *s, void *to, size_t n, size_t *ret_n);
/* Encrypts all bytes. Returns ERR_MALFORMED if the session is over; see peertls_why(). */
enum err peertls_write(struct peertls_session *s, const void *bytes, size_t n);
/* Tells the other side that no more bytes follow. */
void peertls_bye(struct peertls_session *s);

/* Bytes to be sent. The caller empties the buffer after sending them. */
struct buf *peertls_out(struct peertls_session *s);

/* Returns why the session failed, as a static string. */
const char *peertls_why(const struct peertls_session *s);
/* Returns the kind of that failure. */
enum link_fault peertls_fault(const struct peertls_session *s);

/* Whether `t` would accept the other side's certificate now. */
bool peertls_trusts(const struct peertls *t, const struct peertls_session *s);

#endif
