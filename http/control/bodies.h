/*
 * bodies.h - the JSON that lunatic nodes send to a control server and expect from it.
 *
 * Published nodes (0.13.2) and those of lunatic's main branch ignore members they do not know, and
 * fail if one is missing. Responses have all members that either of them needs.
 *
 * Threads: pure functions. Memory: what the caller gives; strings are copied, except where noted.
 */
#ifndef CALLSIGN_HTTP_CONTROL_BODIES_H
#define CALLSIGN_HTTP_CONTROL_BODIES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/address.h"
#include "base/err.h"
#include "http/control/node_name.h"
#include "http/json.h"

struct buf;

enum {
    BODIES_CSR_MAX = 4096, /* bytes with NUL; a real node sends a request of 500 bytes */
    BODIES_URL_MAX = 512,  /* bytes with NUL */
};

/* --- POST / --------------------------------------------------------------------- */

struct bodies_registration {
    uint8_t name[NODE_NAME_BYTES];
    char name_text[NODE_NAME_DIGITS + 1];
    char csr_pem[BODIES_CSR_MAX]; /* checked later, by sign_node() */
};

/* Parses a registration, and always sets *ret_result. Returns ERR_BAD_JSON if the body is invalid.
 * Then *ret_result has the reason, and *ret is undefined. */
enum err bodies_read_registration(const char *body, size_t len, struct bodies_registration *ret,
                                  struct json_result *ret_result);

/* How the node has reached this replica. */
struct bodies_contact {
    const char *advertised; /* the URL that --advertise-url gives, or NULL */
    const char *host;       /* the header Host; NULL: absent */
    bool tls;
};

/* Writes the URL, with a slash at its end, that the node uses from now on: it never asks for
 * another one. Returns false if there is no Host, or one that cannot be part of a URL. Call it
 * before the node is registered. */
bool bodies_base_url(const struct bodies_contact *c, char ret_url[BODIES_URL_MAX]);

struct bodies_registered {
    const char *name_text;
    const char *token;
    const char *certificate;    /* the certificate of the node, in PEM */
    const char *ca_certificate; /* in PEM */
    const char *base_url;       /* from bodies_base_url() */
};

void bodies_put_registered(struct buf *out, const struct bodies_registered *r);

/* --- POST /started -------------------------------------------------------------- */

struct bodies_start {
    char address[ADDRESS_TEXT_MAX]; /* an IP address and a port */
    struct json_map attributes;     /* points into the body; the content is not checked */
};

/* Reports errors like bodies_read_registration(). The address is checked because each node gets the
 * addresses of all others, and rejects the whole list if one is not an IP address with a port. */
enum err bodies_read_start(const char *body, size_t len, struct bodies_start *ret,
                           struct json_result *ret_result);

void bodies_put_started(struct buf *out, uint64_t node_id);

#endif
