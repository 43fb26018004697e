/*
 * request_body.h - receives the body of a request, within the size limit of its route.
 *
 * Threads: the HTTP thread of the exchange. Memory: x->body, limited by exchange_budget.h.
 */
#ifndef CALLSIGN_HTTP_SERVER_REQUEST_BODY_H
#define CALLSIGN_HTTP_SERVER_REQUEST_BODY_H

#include <microhttpd.h>
#include <stdbool.h>
#include <stddef.h>

struct exchange;

/* A refused body is read to its end, so that the connection stays usable, but at most this many
 * bytes beyond the limit of its route. */
enum { REQUEST_BODY_DRAINED_MAX = 192 * 1024 };

/* Returns the size of the largest body that the route accepts, in bytes. */
size_t request_body_max(const struct exchange *x);

/* Whether the body is needed, or is small enough to be read to keep the connection usable. */
bool request_body_should_read(const struct exchange *x);

/* Prepares for the body once the headers are checked. May refuse the request. */
void request_body_begin(struct exchange *x);

/* Takes a piece of the body. Returns MHD_NO if the body is far too long, and the connection must
 * close. */
enum MHD_Result request_body_receive(struct exchange *x, const char *bytes, size_t n);

#endif
