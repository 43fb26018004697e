/*
 * request_answer.h - builds the response of an exchange and passes it to libmicrohttpd.
 */
#ifndef CALLSIGN_HTTP_SERVER_REQUEST_ANSWER_H
#define CALLSIGN_HTTP_SERVER_REQUEST_ANSWER_H

#include <microhttpd.h>

struct exchange;
struct exchange_host;

/* Builds the response from the result of the core. */
void request_answer_core(struct exchange *x);
/* Sets the response if the core did not answer in time. The core still owns the request. */
void request_answer_late(struct exchange *x);
/* Refuses a request for whose response no memory became free in time. The core was not asked. */
void request_answer_no_memory(struct exchange *x);

/* Sets the response for headers that libmicrohttpd refuses with `status`. The cause is an invalid
 * length or too many cookies; in version 1.0 also a transfer coding or a missing Host. x->head must
 * have been read. */
void request_answer_refused(struct exchange *x, unsigned status);

/* The exchange whose headers libmicrohttpd has received and checks now, before the first call of
 * request_on_access(); or NULL. */
struct exchange *request_answer_unparsed(const struct exchange_host *h);

/* Queues the response; x->out must stay until the request is completed. Returns MHD_NO if it could
 * not be queued, and the connection closes. Before the first call of request_on_access(), and if a
 * part of the response was sent ahead (disconnect.h), writes it to the socket instead. */
enum MHD_Result request_answer_queue(struct exchange *x);

#endif
