/*
 * request_answer.h - makes libmicrohttpd's response from the answer in an exchange.
 */
#ifndef CALLSIGN_HTTP_SERVER_REQUEST_ANSWER_H
#define CALLSIGN_HTTP_SERVER_REQUEST_ANSWER_H

#include <microhttpd.h>

struct exchange;
struct exchange_host;

/* Sets the answer from what the core answered. */
void request_answer_core(struct exchange *x);
/* The core did not answer in time. The request still belongs to it. */
void request_answer_late(struct exchange *x);
/* There was no memory for the answer in time. The core was not asked. */
void request_answer_no_room(struct exchange *x);

/* libmicrohttpd refuses the headers with that status: a length, cookies that need too much memory,
 * and in version 1.0 also a transfer coding or a missing Host. x->head must have been read. */
void request_answer_refused(struct exchange *x, unsigned status);

/* The exchange whose headers libmicrohttpd has received and checks now, before the first call of
 * request_on_access(); or NULL. */
struct exchange *request_answer_unparsed(const struct exchange_host *h);

/* Queues the answer; x->out must stay until the request is completed. MHD_NO: it could not be
 * queued, and the connection closes. Before the first call of request_on_access(), and if a part of
 * the answer was sent ahead (disconnect.h), writes it to the socket instead. */
enum MHD_Result request_answer_queue(struct exchange *x);

#endif
