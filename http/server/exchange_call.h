/*
 * exchange_call.h - exchanges with a call (control/step_call.h), which wait for a newer runtime
 * list.
 *
 * Threads: the HTTP thread of the exchange.
 */
#ifndef CALLSIGN_HTTP_SERVER_EXCHANGE_CALL_H
#define CALLSIGN_HTTP_SERVER_EXCHANGE_CALL_H

#include <stdint.h>

#include "http/control/step_call.h"

struct exchange;
struct exchange_host;

/* Sets x->call. */
void exchange_call_begin(struct exchange *x);

/* Waits until `shown` returns true or the call times out, and then calls `then`. */
void exchange_call_wait(struct exchange *x, step_call_shown_cb shown,
                        void (*then)(struct exchange *x));

/* Takes the newest runtime list, and calls `step` for each exchange whose wait is over. */
void exchange_call_continue(struct exchange_host *h, uint64_t now_ms,
                            void (*step)(struct exchange *x));

#endif
