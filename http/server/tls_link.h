/*
 * tls_link.h - stands between GnuTLS and the socket of an HTTPS connection, to save work that
 * libmicrohttpd would cause.
 *
 * Handshakes. While it waits for the client's next message, libmicrohttpd tries again without a
 * pause, so a handshake would cost a round trip of CPU time. Here the connection is suspended until
 * its socket is readable. Only a few handshakes advance in each iteration of the loop, so
 * that thousands of new connections do not delay the requests of the others. No key is computed
 * for a client that has closed its connection before its turn.
 *
 *   RUNNING --nothing to read--> WAITING --readable--> QUEUED --its turn--> RUNNING ... --> OPEN
 *      '----------------- no step left in this iteration --^
 *
 * Requests and responses. A small record is read with one system call instead of two, and the head
 * and the body of a small response are sent as one record.
 *
 * Threads: one. Memory: one struct tls_link for each connection.
 */
#ifndef CALLSIGN_HTTP_SERVER_TLS_LINK_H
#define CALLSIGN_HTTP_SERVER_TLS_LINK_H

#include <microhttpd.h>
#include <stdbool.h>
#include <stddef.h>

#include "base/list.h"

/* Handshake steps in one iteration. The number rises while handshakes stay queued, so that long
 * iterations of a busy thread do not starve them. */
enum { TLS_LINK_STEPS = 2, TLS_LINK_STEPS_MAX = 8 };

struct tls_link;

struct tls_links {
    int fd;              /* an epoll set; readable if the socket of a WAITING link is */
    struct list stopped; /* links to suspend after this run of libmicrohttpd */
    struct list waiting;
    struct list queued;
    unsigned extra_steps; /* steps beyond TLS_LINK_STEPS in the next iteration */
    unsigned steps;       /* handshake steps that are left in this iteration */
};

/* Returns false if no descriptor is free. */
bool tls_links_init(struct tls_links *all);
void tls_links_fini(struct tls_links *all);

/* Call it when `fd` is readable. */
void tls_links_on_event(struct tls_links *all);
/* Resumes queued handshakes; call it at the start of each iteration. Returns true if libmicrohttpd
 * has to run. */
bool tls_links_turn(struct tls_links *all);
/* Suspends the handshakes that cannot continue. Call it after each run of libmicrohttpd. */
void tls_links_after_run(struct tls_links *all);
/* Whether handshakes wait for the next iteration. */
bool tls_links_have_work(const struct tls_links *all);
/* Whether handshakes stay queued although the number of steps has risen to its limit. */
bool tls_links_are_congested(const struct tls_links *all);
/* Resumes all connections. libmicrohttpd cannot be stopped while one is suspended. */
void tls_links_resume_all(struct tls_links *all);

/* Creates the link for a newly accepted connection. Returns NULL if it does not use TLS. */
struct tls_link *tls_link_new(struct tls_links *all, struct MHD_Connection *connection, int fd);
/* Call when the connection is closed. This and the following functions accept NULL. */
void tls_link_free(struct tls_link *l);

/* Whether the client has begun its handshake, or the link waits for its turn to find out. */
bool tls_link_has_begun(const struct tls_link *l);

/* Call it before libmicrohttpd sends a response. `body_bytes` is SIZE_MAX if the body is not in
 * memory. If the response is small and the socket definitely has space, GnuTLS holds it until
 * tls_link_flush(). */
void tls_link_hold(struct tls_link *l, size_t body_bytes);
/* Call it when the response is complete. Returns false if the connection has to be cut. */
bool tls_link_flush(struct tls_link *l);

#endif
