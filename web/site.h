/*
 * site.h - which web pages may use this replica.
 *
 * A browser sends requests for any page, also to loopback. Two rules keep other sites out:
 *
 *   1. A request that changes something, and has an `Origin`, is taken only from a page of this
 *      replica. Its origin is the `Host`. Behind a proxy that changes `Host` it is the
 *      `X-Forwarded-Host` or a name given by --http-name, or the browser itself has compared
 *      (`Sec-Fetch-Site`). A page of another site cannot set any of these headers.
 *   2. The owner of a domain can point its name at 127.0.0.1 (DNS rebinding): then pages of that
 *      domain have the same origin as this replica. So a replica on loopback without tokens
 *      takes requests only if no other site can have the name in `Host`.
 *
 * Clients other than browsers send no `Origin`.
 *
 * Threads: any.
 */
#ifndef CALLSIGN_WEB_SITE_H
#define CALLSIGN_WEB_SITE_H

#include <stdbool.h>

struct head;

/* Whether the request meets rule 1. `names` is the comma-separated list of --http-name, or NULL. */
bool site_is_own_page(const char *names, const struct head *h);

/* Rule 2: whether `host`, the value of Host, is an IP address, localhost, the name of this machine
 * or one of `names`. Also returns true if `host` is NULL: HTTP/1.0 clients need not send it, but
 * browsers do. */
bool site_is_own_host(const char *names, const char *host);

#endif
