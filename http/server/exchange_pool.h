/*
 * exchange_pool.h - allocates exchanges, and keeps finished ones for reuse.
 */
#ifndef CALLSIGN_HTTP_SERVER_EXCHANGE_POOL_H
#define CALLSIGN_HTTP_SERVER_EXCHANGE_POOL_H

struct exchange;
struct exchange_host;

/* Larger buffers are freed instead of kept with their exchange. */
enum { EXCHANGE_POOL_BODY_KEPT = 4 * 1024, EXCHANGE_POOL_ANSWER_KEPT = 16 * 1024 };

/* Returns an exchange in NEW. */
struct exchange *exchange_pool_take(struct exchange_host *h);

/* Frees what the core allocated for its response. */
void exchange_pool_drop_answer(struct exchange *x);

/* Ends the exchange if both libmicrohttpd and the core are done with it (request.h, invariant 3).
 */
void exchange_pool_release(struct exchange *x);

/* Frees the exchanges that are kept. */
void exchange_pool_empty(struct exchange_host *h);

#endif
