/*
 * One request over HTTPS. The daemon does not link libcurl, which could not check the server
 * either: a host that joins knows only a hash of the CA.
 */
#include <errno.h>
#include <gnutls/gnutls.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "setup/setup_internal.h"

enum { CONNECT_S = 5, RESPONSE_MS = 20000, CHAIN_MAX = 4 };

struct setup_server {
    const char *address;
    const uint8_t *pin; /* of the CA that it must have, or NULL for any */
};

/* Returns a connected socket, or -1 with errno set. */
static int open_connection(const struct addrinfo *at)
{
    const struct timeval limit = {.tv_sec = CONNECT_S};
    const int fd = socket(at->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    int rv, failure;

    if (fd < 0) {
        return -1;
    }
    rv = setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit);
    if (rv == 0) {
        rv = connect(fd, at->ai_addr, at->ai_addrlen);
    }
    if (rv == 0) {
        return fd;
    }
    failure = errno == EINPROGRESS ? ETIMEDOUT : errno;
    (void)close(fd);
    errno = failure;
    return -1;
}

/* Returns a socket or -1. Sets *ret_is_closed if all addresses of the host refuse a connection. */
static int connect_to(struct setup *s, const char *address, bool *ret_is_closed)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *found;
    char port[DECIMAL_MAX];
    struct address a;
    const bool is_valid = address_parse(address, &a);
    bool is_closed = true;
    int fd = -1, rv;

    CHECK(is_valid);
    decimal_format(a.port, port);
    rv = getaddrinfo(a.host, port, &hints, &found);
    if (rv != 0) {
        (void)setup_fail(s, "%s: %s", address, gai_strerror(rv));
        return -1;
    }
    for (const struct addrinfo *at = found; at != NULL && fd < 0; at = at->ai_next) {
        fd = open_connection(at);
        if (fd < 0 && is_closed) {
            is_closed = errno == ECONNREFUSED;
            (void)setup_fail(s, "cannot connect to %s: %s", address, strerror(errno));
        }
    }
    freeaddrinfo(found);
    *ret_is_closed = fd < 0 && is_closed;
    return fd;
}

/* Whether the CA with that pin signed the first certificate. The host name is not checked,
 * because that CA signs only for members. Dates are not checked either: the clock of a new host
 * may be wrong, and the pin is as recent as the invitation. */
static bool is_signed_by_pin(const gnutls_x509_crt_t *chain, unsigned count, const uint8_t *pin)
{
    const unsigned flags =
        GNUTLS_VERIFY_DISABLE_TIME_CHECKS | GNUTLS_VERIFY_DISABLE_TRUSTED_TIME_CHECKS;

    for (unsigned i = 1; i < count; i++) {
        uint8_t own[CA_PIN_BYTES];
        unsigned status = 0;

        if (!ca_pin_of(chain[i], own) || memcmp(own, pin, sizeof own) != 0) {
            continue;
        }
        if (gnutls_x509_crt_verify(chain[0], &chain[i], 1, flags, &status) == 0 && status == 0) {
            return true;
        }
    }
    return false;
}

static bool is_member(gnutls_session_t session, const uint8_t *pin)
{
    unsigned count = 0, imported = 0;
    const gnutls_datum_t *raw = gnutls_certificate_get_peers(session, &count);
    gnutls_x509_crt_t chain[CHAIN_MAX];
    bool is_signed;

    for (; raw != NULL && imported < count && imported < CHAIN_MAX; imported++) {
        const int rv = gnutls_x509_crt_init(&chain[imported]);

        CHECK(rv == 0);
        if (gnutls_x509_crt_import(chain[imported], &raw[imported], GNUTLS_X509_FMT_DER) != 0) {
            gnutls_x509_crt_deinit(chain[imported]);
            break;
        }
    }
    is_signed = is_signed_by_pin(chain, imported, pin);
    while (imported > 0) {
        gnutls_x509_crt_deinit(chain[--imported]);
    }
    return is_signed;
}

static enum setup_outcome send_and_receive(struct setup *s, gnutls_session_t session,
                                           const struct setup_server *server,
                                           const struct buf *request, struct buf *response)
{
    const uint64_t end_ms = clock_now_ms() + RESPONSE_MS;
    const char *address = server->address;
    char piece[4096];
    ssize_t n;

    do {
        n = gnutls_handshake(session);
    } while (n < 0 && gnutls_error_is_fatal((int)n) == 0 && clock_now_ms() < end_ms);
    if (n < 0) {
        (void)setup_fail(s, "the TLS handshake with %s failed: %s", address,
                         gnutls_strerror((int)n));
        return SETUP_NO_TLS;
    }
    if (server->pin != NULL && !is_member(session, server->pin)) {
        (void)setup_fail(
            s,
            "the invitation was not sent to %s: it does not have the CA of the invitation, which "
            "belongs to another cluster or was made before a CA rotation",
            address);
        return SETUP_OTHER_CA;
    }
    /* The request fits into one TLS record, so one call sends all of it. */
    n = gnutls_record_send(session, request->data, request->len);
    while ((n > 0 || n == GNUTLS_E_AGAIN || n == GNUTLS_E_INTERRUPTED) && !response->overflow &&
           clock_now_ms() < end_ms) {
        n = gnutls_record_recv(session, piece, sizeof piece);
        if (n > 0) {
            buf_put(response, piece, (size_t)n);
        }
    }
    if (response->len == 0) {
        (void)setup_fail(s, "%s did not respond", address);
        return SETUP_LOST;
    }
    return SETUP_RESPONDED;
}

static enum setup_outcome ask_server(struct setup *s, const struct setup_server *server,
                                     const struct buf *request, struct buf *response)
{
    bool is_closed = false;
    const int fd = connect_to(s, server->address, &is_closed);
    gnutls_certificate_credentials_t credentials;
    enum setup_outcome outcome = SETUP_NO_TLS;
    gnutls_session_t session;
    int rv;

    if (fd < 0) {
        return is_closed ? SETUP_CLOSED : SETUP_UNREACHABLE;
    }
    rv = gnutls_certificate_allocate_credentials(&credentials);
    CHECK(rv == 0);
    rv = gnutls_init(&session, GNUTLS_CLIENT | GNUTLS_NO_SIGNAL);
    CHECK(rv == 0);
    rv = gnutls_credentials_set(session, GNUTLS_CRD_CERTIFICATE, credentials);
    CHECK(rv == 0);
    gnutls_transport_set_int(session, fd);
    gnutls_handshake_set_timeout(session, CONNECT_S * 1000);
    gnutls_record_set_timeout(session, RESPONSE_MS);
    if (gnutls_priority_set_direct(session, "NORMAL:-VERS-ALL:+VERS-TLS1.3", NULL) == 0) {
        outcome = send_and_receive(s, session, server, request, response);
    } else {
        (void)setup_fail(s, "the system's policy for GnuTLS does not permit TLS 1.3");
    }
    gnutls_deinit(session);
    gnutls_certificate_free_credentials(credentials);
    (void)close(fd);
    return outcome;
}

enum setup_outcome setup_request(struct setup *s, const char *address, const struct buf *request,
                                 struct buf *response)
{
    const struct setup_server server = {address, s->invitation.pin};

    return ask_server(s, &server, request, response);
}

enum setup_outcome setup_request_anyone(struct setup *s, const char *address,
                                        const struct buf *request, struct buf *response)
{
    const struct setup_server server = {address, NULL};

    return ask_server(s, &server, request, response);
}

enum setup_outcome setup_probe(struct setup *s, const char *address, const uint8_t *pin)
{
    static const char header[] = "\r\nCallsign-Served-By:";
    const struct setup_server server = {address, pin};
    struct buf request, response;
    enum setup_outcome outcome;

    buf_init(&request, SETUP_RESPONSE_MAX);
    buf_init(&response, SETUP_RESPONSE_MAX);
    buf_printf(&request, "GET /livez HTTP/1.0\r\nHost: %s\r\n\r\n", address);
    outcome = ask_server(s, &server, &request, &response);
    if (outcome == SETUP_RESPONDED &&
        memmem(response.data, response.len, header, strlen(header)) == NULL) {
        (void)setup_fail(s, "the server at %s is not a replica", address);
        outcome = SETUP_LOST;
    }
    buf_fini(&request);
    buf_fini(&response);
    return outcome;
}
