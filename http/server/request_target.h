/*
 * request_target.h - finds the route, the query and the name in the target of a request, and checks
 * whether its client may use that route.
 */
#ifndef CALLSIGN_HTTP_SERVER_REQUEST_TARGET_H
#define CALLSIGN_HTTP_SERVER_REQUEST_TARGET_H

#include "base/err.h"

struct exchange;

/* Checks the sizes of the request line and the headers. Returns ERR_OK, ERR_URI_TOO_LONG or
 * ERR_HEADERS_TOO_LARGE. */
enum err request_target_check_sizes(const struct exchange *x, const char *method,
                                    const char *version);

/* Reads x->uri, after the headers: sets the route, the token, the query and the name or id, or
 * refuses the request. */
void request_target_read(struct exchange *x, const char *method);

#endif
