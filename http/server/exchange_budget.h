/*
 * exchange_budget.h - limits the memory of bodies and responses.
 *
 * Each exchange keeps two small buffers (exchange_pool.h). Memory beyond them is reserved before it
 * is used: for a body as it arrives; for a response before the core is asked, as much as the
 * longest response of its kind takes. When the response is formatted, the reservation shrinks to
 * its real size.
 *
 * Invariants
 *   1. The sum of all reservations of a thread is at most config->held_bytes_max, and an eighth
 *      more as a reserve. A client that leaves as much of this free as it holds is exempt from the
 *      next two rules.
 *   2. A sixteenth of it is left to the routes of operators, so that lists cannot block metrics
 *      and the state of the cluster.
 *   3. A quarter of it is left to bodies, so that lists cannot block batches.
 *      One stale read at a time may use it too: in an outage, the lists that wait for a majority
 *      keep all the rest.
 *   4. A reservation ends when its exchange is released, on every path. If the client has gone
 *      while the core works on the request, the reservation lasts until the core has answered.
 *
 * Threads: the HTTP thread of the exchange.
 */
#ifndef CALLSIGN_HTTP_SERVER_EXCHANGE_BUDGET_H
#define CALLSIGN_HTTP_SERVER_EXCHANGE_BUDGET_H

#include <stdbool.h>
#include <stddef.h>

struct exchange;
struct value;

/* Reserves memory for n more bytes in x->body. Returns false if the memory is not free. */
bool exchange_budget_for_body(struct exchange *x, size_t n);

/* Returns the bytes that the response to x->request may take; 0 if the small buffer is enough. */
size_t exchange_budget_needed(const struct exchange *x);

/* Reserves x->answer_budget bytes for the response. Returns false if they are not free now. */
bool exchange_budget_for_answer(struct exchange *x);

/* Reserves x->answer_budget bytes for a stale read that passes the others (invariant 3). Returns
 * false for any other request, while another read is passing, or if the bytes are not free. */
bool exchange_budget_overtake(struct exchange *x);

/* Whether one more entry, node or value fits into the memory reserved for the text of a page. A
 * full page of names without escapes always fits; with many escapes a page has fewer entries, but
 * at least one. */
bool exchange_budget_for_entry(const struct exchange *x);
bool exchange_budget_for_node(const struct exchange *x);
bool exchange_budget_for_singleton(const struct exchange *x);
/* `later_bytes` will be appended for the values before this one. */
bool exchange_budget_for_value(const struct exchange *x, const struct value *v, size_t later_bytes);

/* Shrinks the reservation to the real size, once the response is formatted and the core's data is
 * freed. */
void exchange_budget_settle(struct exchange *x);

/* Ends the reservation. */
void exchange_budget_return(struct exchange *x);

#endif
