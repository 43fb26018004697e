/*
 * request.h - takes each request from libmicrohttpd to its handler, to the core and back.
 *
 *     NEW --first call--> BODY --last call--> SENT --completed--> free list
 *      |                   |                   ^ ^
 *      |                   +--> WAIT --> READY-+ |
 *      +-----------------------------------------+
 *
 *   NEW   request_on_uri: the request line arrived
 *   BODY  begin: the headers are checked and the route is known; the body is expected. If the
 *         framing of the message is in doubt, or its body is not wanted, the exchange goes from
 *         NEW to SENT
 *   WAIT  enter_wait: the core works on the request, or the request waits until memory for its
 *         answer is free (exchange_core_submit), for a long poll (longpoll.h), or for news of
 *         lunatic nodes (exchange_call.h), after which it may ask the core again. At first its
 *         connection is not suspended, and libmicrohttpd asks for the response in each of its runs.
 *         After REQUEST_SUSPEND_AFTER_MS the connection is suspended (wait_unsuspended)
 *   READY exchange_make_ready: the response is known
 *   SENT  send_answer: queued to libmicrohttpd, which borrows `out`. If the response is an event
 *         stream, the exchange is released immediately
 *
 * Invariants
 *   1. libmicrohttpd gets no response in its first call, except if the connection has to close
 *      anyway: libmicrohttpd closes it after such a response.
 *   2. At most REQUEST_UNSUSPENDED_MAX exchanges wait with an unsuspended connection from one run
 *      of libmicrohttpd to the next, so that a run stays short; the others are suspended in their
 *      second run. Suspending takes a connection out of libmicrohttpd's epoll set, which costs two
 *      epoll_ctl and an idle recv. No connection is suspended in its first run: a client that has
 *      closed its sending side would get no response (wait_unsuspended).
 *   3. An exchange goes back to the free list when libmicrohttpd and the core are both done with
 *      it. If the core does not answer in time, the exchange is abandoned: its client gets an
 *      answer, and its memory is kept until the core is done.
 *   4. At most in_core_max exchanges are in the core, in addition to long polls and the reserve
 *      for leases (request_admit.h).
 *   5. Bodies and responses take a limited number of bytes in a thread, without the
 *      small buffers that each exchange keeps. Memory for a response is reserved before the core is
 *      asked. If none becomes free within half of the timeout, the response is 503 and nothing was
 *      started (exchange_budget.h).
 *
 * Threads: the HTTP thread that owns the host.
 */
#ifndef CALLSIGN_HTTP_SERVER_REQUEST_H
#define CALLSIGN_HTTP_SERVER_REQUEST_H

#include <microhttpd.h>
#include <stdbool.h>
#include <stddef.h>

struct exchange;
struct exchange_host;

enum {
    REQUEST_SUSPEND_AFTER_MS = 5,
    REQUEST_UNSUSPENDED_MAX = 1024,
};

/* Callbacks of libmicrohttpd; cls is the host. */
void *request_on_uri(void *cls, const char *uri, struct MHD_Connection *connection);
enum MHD_Result request_on_access(void *cls, struct MHD_Connection *connection, const char *url,
                                  const char *method, const char *version, const char *upload,
                                  size_t *upload_bytes, void **context);
void request_on_completed(void *cls, struct MHD_Connection *connection, void **context,
                          enum MHD_RequestTerminationCode code);

/* libmicrohttpd is about to refuse the current request with `status`. If that is because of its
 * complete headers, answers it and ends the sending side: version 0.9 would send a response with
 * two header sections, and 1.0 an HTML page. */
void request_on_refusal(struct exchange_host *h, unsigned status);

/* Ends a request that libmicrohttpd is done with. Call it for connections that close without
 * request_on_completed(). */
void request_complete(struct exchange *x);

/* Takes what the core answered and resumes the connections. Must be called again in the next
 * iteration while h->pages is not empty. */
void request_collect(struct exchange_host *h);

/* Answers the requests that have timed out at conns.now_ms; with `all`, all that wait. */
void request_expire(struct exchange_host *h, bool all);

/* Sets the response of x. Call it when the core has answered and the client is connected. */
void request_deliver(struct exchange *x);

/* The client of x, which waits for a claim or a lock, has gone: closes the connection, and gives
 * back any granted claim. */
void request_lose(struct exchange *x);

/* Call after the tokens have changed. Refuses waiting lock requests and queued requests whose
 * token is no longer valid. */
void request_renew_tokens(struct exchange_host *h);

#endif
