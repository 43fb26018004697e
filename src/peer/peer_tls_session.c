/*
 * The TLS session of one link. GnuTLS reads from and writes to buffers instead of a socket.
 */
#include "peer/peer_tls.h"

#include <errno.h>
#include <gnutls/gnutls.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "peer/peer_tls_internal.h"

enum {
    HANDSHAKE_BYTES_MAX = 16 << 10, /* limit for one message of the handshake */
    OUT_BYTES_MAX = 4 << 20,        /* the link encrypts less than 1 MiB in one call */
    RECORD_BYTES = 16 << 10,        /* the longest record */
};

struct peertls_session {
    struct peertls *tls; /* holds a reference */
    gnutls_session_t session;
    uint64_t dialled;
    uint64_t peer_id;
    bool up;
    const char *why;
    enum link_fault fault; /* valid if `why` is set */
    const uint8_t *in;     /* received bytes that were not consumed yet */
    size_t in_len;
    struct buf out;
};

/* --- The transport ------------------------------------------------------------- */

static ssize_t pull(gnutls_transport_ptr_t data, void *to, size_t n)
{
    struct peertls_session *s = data;

    if (s->in_len == 0) {
        gnutls_transport_set_errno(s->session, EAGAIN);
        return -1;
    }
    n = MIN(n, s->in_len);
    memcpy(to, s->in, n);
    s->in += n;
    s->in_len -= n;
    return (ssize_t)n;
}

static int pull_timeout(gnutls_transport_ptr_t data, unsigned ms)
{
    const struct peertls_session *s = data;

    (void)ms; /* this transport never waits */
    return s->in_len > 0;
}

static ssize_t push(gnutls_transport_ptr_t data, const void *bytes, size_t n)
{
    struct peertls_session *s = data;

    buf_put(&s->out, bytes, n);
    if (s->out.overflow) {
        gnutls_transport_set_errno(s->session, EIO);
        return -1;
    }
    return (ssize_t)n;
}

/* --- Sessions ------------------------------------------------------------------- */

/* Applies peertls_verify() to the certificate of the other side. */
static uint64_t judge_other_side(const struct peertls *t, const struct peertls_session *s,
                                 const char **ret_why)
{
    unsigned count = 0;
    const gnutls_datum_t *raw = gnutls_certificate_get_peers(s->session, &count);
    const char *purpose = s->dialled != 0 ? GNUTLS_KP_TLS_WWW_SERVER : GNUTLS_KP_TLS_WWW_CLIENT;

    if (raw == NULL) {
        count = 0;
    }
    return peertls_verify(t, raw, count, purpose, ret_why);
}

/* GnuTLS calls this when the other side's certificate has arrived. */
static int on_certificate(gnutls_session_t session)
{
    struct peertls_session *s = gnutls_session_get_ptr(session);

    s->peer_id = judge_other_side(s->tls, s, &s->why);
    if (s->peer_id == 0) {
        s->fault = s->why == peertls_wrong_dates ? LINK_FAULT_CERTIFICATE_DATES
                                                 : LINK_FAULT_CERTIFICATE_REFUSED;
        return -1;
    }
    if (s->dialled != 0 && s->peer_id != s->dialled) {
        s->why = "the certificate is another replica's";
        s->fault = LINK_FAULT_CERTIFICATE_ID;
        s->peer_id = 0;
        return -1;
    }
    s->why = NULL;
    return 0;
}

struct peertls_session *peertls_open(struct peertls *t, uint64_t dialled)
{
    struct peertls_session *s = mem_zalloc(1, sizeof *s);
    const unsigned side = dialled != 0 ? GNUTLS_CLIENT : GNUTLS_SERVER;
    unsigned flags = GNUTLS_NONBLOCK | GNUTLS_NO_SIGNAL | GNUTLS_NO_TICKETS;
    int rv;

    s->tls = peertls_hold(t);
    s->dialled = dialled;
    buf_init(&s->out, OUT_BYTES_MAX);
    rv = gnutls_init(&s->session, flags | side);
    CHECK(rv == 0);
    rv = gnutls_priority_set(s->session, t->priorities);
    CHECK(rv == 0);
    rv = gnutls_credentials_set(s->session, GNUTLS_CRD_CERTIFICATE, t->credentials);
    CHECK(rv == 0);
    gnutls_certificate_server_set_request(s->session, GNUTLS_CERT_REQUIRE);
    gnutls_handshake_set_max_packet_length(s->session, HANDSHAKE_BYTES_MAX);
    gnutls_session_set_ptr(s->session, s);
    gnutls_session_set_verify_function(s->session, on_certificate);
    gnutls_transport_set_ptr(s->session, s);
    gnutls_transport_set_pull_function(s->session, pull);
    gnutls_transport_set_pull_timeout_function(s->session, pull_timeout);
    gnutls_transport_set_push_function(s->session, push);
    return s;
}

void peertls_close(struct peertls_session *s)
{
    if (s == NULL) {
        return;
    }
    gnutls_deinit(s->session);
    buf_fini(&s->out);
    peertls_release(s->tls);
    free(s);
}

void peertls_feed(struct peertls_session *s, const void *bytes, size_t n)
{
    CHECK(s->in_len == 0);
    s->in = bytes;
    s->in_len = n;
}

static enum link_fault fault_of_alert(int alert)
{
    switch (alert) {
    case GNUTLS_A_BAD_CERTIFICATE:
    case GNUTLS_A_UNSUPPORTED_CERTIFICATE:
    case GNUTLS_A_CERTIFICATE_REVOKED:
    case GNUTLS_A_CERTIFICATE_EXPIRED:
    case GNUTLS_A_CERTIFICATE_UNKNOWN:
    case GNUTLS_A_CERTIFICATE_REQUIRED:
    case GNUTLS_A_UNKNOWN_CA:
        return LINK_FAULT_CERTIFICATE_REFUSED;
    default:
        return LINK_FAULT_OTHER;
    }
}

static enum link_fault fault_of_error(const struct peertls_session *s, int rv)
{
    switch (rv) {
    case GNUTLS_E_FATAL_ALERT_RECEIVED:
        return fault_of_alert((int)gnutls_alert_get(s->session));
    case GNUTLS_E_UNEXPECTED_PACKET:
    case GNUTLS_E_UNEXPECTED_PACKET_LENGTH:
        return LINK_FAULT_TLS_MISMATCH;
    case GNUTLS_E_CERTIFICATE_ERROR:
    case GNUTLS_E_NO_CERTIFICATE_FOUND:
        return LINK_FAULT_CERTIFICATE_REFUSED;
    default:
        return LINK_FAULT_OTHER;
    }
}

/* Ends the session. If a reason was already recorded, it is kept. */
static enum err end(struct peertls_session *s, int rv)
{
    s->in_len = 0;
    s->up = false;
    if (s->why != NULL) {
        return ERR_MALFORMED;
    }
    s->fault = fault_of_error(s, rv);
    if (rv == GNUTLS_E_FATAL_ALERT_RECEIVED) {
        s->why = gnutls_alert_get_name(gnutls_alert_get(s->session));
    }
    if (s->why == NULL) {
        s->why = gnutls_strerror(rv);
    }
    return ERR_MALFORMED;
}

/* Whether GnuTLS must be called again. It also returns GNUTLS_E_AGAIN with input left, after an
 * internal message such as a key update. Each call consumes input, so the loop terminates. */
static bool is_not_done(const struct peertls_session *s, int rv)
{
    return rv < 0 && !gnutls_error_is_fatal(rv) && (rv != GNUTLS_E_AGAIN || s->in_len > 0);
}

enum err peertls_handshake(struct peertls_session *s)
{
    int rv;

    CHECK(!s->up);
    do {
        rv = gnutls_handshake(s->session);
    } while (is_not_done(s, rv));
    if (rv == GNUTLS_E_AGAIN) {
        return ERR_AGAIN;
    }
    if (rv != GNUTLS_E_SUCCESS) {
        (void)gnutls_alert_send_appropriate(s->session, rv);
        return end(s, rv);
    }
    CHECK(s->peer_id != 0);
    s->up = true;
    return ERR_OK;
}

bool peertls_is_up(const struct peertls_session *s)
{
    return s->up;
}

uint64_t peertls_peer_id(const struct peertls_session *s)
{
    return s->up ? s->peer_id : 0;
}

enum err peertls_read(struct peertls_session *s, void *to, size_t n, size_t *ret_n)
{
    ssize_t rv;

    CHECK(s->up && n > 0);
    do {
        rv = gnutls_record_recv(s->session, to, n);
    } while (is_not_done(s, (int)rv));
    if (rv == GNUTLS_E_AGAIN) {
        return ERR_AGAIN;
    }
    if (rv == 0) {
        s->why = "closed by the other side";
        s->fault = LINK_FAULT_CLOSED;
    }
    if (rv <= 0) {
        return end(s, (int)rv);
    }
    *ret_n = (size_t)rv;
    return ERR_OK;
}

enum err peertls_write(struct peertls_session *s, const void *bytes, size_t n)
{
    const uint8_t *at = bytes;

    CHECK(s->up);
    while (n > 0) {
        ssize_t rv = gnutls_record_send(s->session, at, MIN(n, RECORD_BYTES));

        if (rv <= 0) {
            return end(s, (int)rv);
        }
        at += rv;
        n -= (size_t)rv;
    }
    return ERR_OK;
}

void peertls_bye(struct peertls_session *s)
{
    if (s->up) {
        (void)gnutls_bye(s->session, GNUTLS_SHUT_WR);
    }
}

struct buf *peertls_out(struct peertls_session *s)
{
    return &s->out;
}

const char *peertls_why(const struct peertls_session *s)
{
    return s->why != NULL ? s->why : "";
}

enum link_fault peertls_fault(const struct peertls_session *s)
{
    return s->why != NULL ? s->fault : LINK_FAULT_OTHER;
}

bool peertls_trusts(const struct peertls *t, const struct peertls_session *s)
{
    const char *why;

    return !s->up || judge_other_side(t, s, &why) == s->peer_id;
}
