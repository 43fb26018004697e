/*
 * access.h - writes a log line for a request, with its X-Request-Id and the trace id of W3C Trace
 * Context.
 *
 * Requests are logged at level debug. Those answered with 503 or 504 are logged at info, but only a
 * few for each second and thread, because in an outage all requests are answered like this.
 *
 * Threads: the HTTP thread of the exchange.
 */
#ifndef CALLSIGN_HTTP_ACCESS_H
#define CALLSIGN_HTTP_ACCESS_H

#include <arpa/inet.h>
#include <stdbool.h>
#include <stdint.h>

struct exchange;
struct exchange_host;
struct exchange_rate;

/* Logs the request: x->status was sent `duration_ns` after the last byte of the request arrived. */
void access_log(struct exchange *x, uint64_t duration_ns);

/* Whether one more line of the kind that `logged` counts may be logged now. The limit keeps clients
 * from flooding the log. */
bool access_may_log(const struct exchange_host *h, struct exchange_rate *logged);

/* Writes the address of the client into `text`; "" if it is unknown. */
const char *access_client(const struct exchange *x, char text[INET6_ADDRSTRLEN]);

/* Returns the name of the client's token; "anybody" if the replica has no tokens, "stranger" if the
 * client has none. */
const char *access_who(const struct exchange *x);

/* Returns "request_id=... trace_id=...", with "" for an id that the client did not send. The buffer
 * belongs to the thread and is valid until the next call. */
const char *access_ids(const struct exchange *x);

/* Logs why a lunatic node could not register or start. The node's own error message only says that
 * a field is missing. */
void access_log_node(struct exchange *x);

#endif
