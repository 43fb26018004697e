/*
 * exchange_core.h - submits the requests of exchanges to the core, and counts them.
 */
#ifndef CALLSIGN_HTTP_SERVER_EXCHANGE_CORE_H
#define CALLSIGN_HTTP_SERVER_EXCHANGE_CORE_H

#include <stdbool.h>
#include <stdint.h>

struct exchange;
struct exchange_host;
struct list;

/* Between the two calls the core uses the exchange, which must not be freed. */
void exchange_core_enter(struct exchange *x);
void exchange_core_leave(struct exchange *x);

/* Submits the request of an exchange in WAIT, which then waits in one of the host's lists until the
 * response arrives or it expires. As long as there is no memory for the response
 * (exchange_budget.h), or the client has too many large writes in the core (write_window.h), the
 * exchange waits in h->unreserved and in a queue of its account, and the core is not asked. The
 * client's later writes wait behind it (write_order.h). */
void exchange_core_submit(struct exchange *x);

/* Takes x from the lists in which it waits. */
void exchange_core_dequeue(struct exchange *x);

/* If the core's response grants a claim, submits the request that gives it back, and returns true.
 * No client reads that result, so it needs neither reserved memory nor a place in a list. */
bool exchange_core_return_claim(struct exchange *x);

/* Marks x as abandoned: its client no longer waits. Its memory is kept until the core is done. */
void exchange_core_abandon(struct exchange *x);

/* Returns a deadline: requests that expire at or before it are overdue in the core. Call it in each
 * sweep. After a pause of this process it returns 0 for a grace period, so that the core can refuse
 * outdated requests definitely, which is more useful than "outcome unknown". The grace period
 * counts only running time, and another pause does not restart it. (conn.h detects only longer
 * pauses, but every one.) */
uint64_t exchange_core_due_ms(struct exchange_host *h);

/* Takes the requests that the core has answered, linked by service_request.link. Formatting and
 * sending a page of 1000 names takes 0.3 ms, 30 times as much as a short response. So only some
 * long pages are taken at a time; the others stay in h->pages, and do not delay short responses. */
void exchange_core_take(struct exchange_host *h, struct list *ret_answered);

/* Submits the requests in h->unreserved that need not wait any more. The clients take turns. */
void exchange_core_admit(struct exchange_host *h);

/* Whether the core has in_core_max requests of this thread, in addition to long polls. */
bool exchange_core_is_full(const struct exchange_host *h);

#endif
