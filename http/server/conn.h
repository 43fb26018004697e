/*
 * conn.h - the open connections of one HTTP thread, and the sweeper that cuts slow ones.
 *
 * libmicrohttpd only has an idle timeout: a client that sends a byte now and then could keep its
 * connection for ever. The sweeper limits how long a whole request may take to arrive, and how long
 * a client may take to read a response.
 *
 *     SILENT --request line--> REQUEST --complete--> BUSY --answer--> SENDING --> IDLE
 *                                 ^---------------------------------------------'
 *
 * Time limits
 *   SILENT   request_timeout_ms, including the TLS handshake
 *   REQUEST  request_timeout_ms from the request line to the last byte; more for a large body
 *   BUSY     none: the core answers in time
 *   SENDING  idle_timeout_ms; more for a large response
 *   STREAM   none: an event stream, which has this phase instead of SENDING (watches.h)
 *   POLL     none: a long poll, which has this phase instead of BUSY
 *   IDLE     libmicrohttpd's timeout. A client is disconnected earlier if it sends bytes that do
 *            not become a request line in request_timeout_ms, or if it has closed its sending side
 *   SESSION  as IDLE, which it replaces for some time after the connection has renewed a lease
 *
 * If there are more than `max` connections outside of STREAM and POLL, one is closed for each new
 * one: one that has sent nothing for a second, otherwise the one that has been SILENT, IDLE or in
 * REQUEST for the longest time. So clients that send nothing, or slowly, cannot keep others out. A
 * handshake or a recent request may bring a heartbeat, so it is closed only in a flood of them.
 *
 * If `max` connections are being served or in SESSION when the first request of another one
 * arrives, that one is `surplus`: it gets one response (request_admit.h), and is closed. If it
 * renews a lease, it can take the place of a stream and stay. A client with few connections is
 * served in a reserve instead. No connection that is in use is closed for another.
 *
 * Threads: one. Memory: one struct conn for each connection.
 */
#ifndef CALLSIGN_HTTP_SERVER_CONN_H
#define CALLSIGN_HTTP_SERVER_CONN_H

#include <microhttpd.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/clock.h"
#include "base/list.h"
#include "http/server/account.h"
#include "http/server/conn_memory.h"
#include "http/server/tls_link.h"

/* The sweeper runs twice a second. If it is later than this, the process was suspended. */
enum { CONN_PAUSE_MS = 1500 };

struct exchange;

enum conn_phase {
    CONN_SILENT, /* no request line has arrived yet */
    CONN_IDLE,
    CONN_REQUEST,
    CONN_SESSION,
    CONN_BUSY,
    CONN_SENDING,
    CONN_STREAM, /* an event stream; `max` does not limit these */
    CONN_POLL,   /* a long poll; `max` does not limit these */
    CONN_CUT,
    CONN_PHASE_N
};

struct conn {
    struct list link;       /* in the list of all connections; those that the current sweep has
                             * checked are at its end */
    unsigned sweep;         /* the last sweep that checked this connection */
    struct list phase_link; /* connections in the same phase, oldest first */
    int fd; /* belongs to libmicrohttpd; valid until its CLOSED notification returns */
    struct tls_link *tls; /* owned; NULL for plain HTTP */
    enum conn_phase phase;
    uint64_t since_ms;  /* when the phase began */
    uint64_t large_ms;  /* REQUEST, SENDING: additional time for a large body or response */
    bool surplus;       /* accepted beyond the connection limit */
    bool must_leave;    /* it was open when the replica began to stop (dismissal.h) */
    bool has_keepalive; /* TCP probes the client's machine (disconnect.h) */
    bool trimmed;       /* `memory` was trimmed in this phase */
    struct conn_memory memory;
    uint64_t session_end_ms;   /* until then it is in SESSION between requests */
    bool sampled;              /* an idle connection has a value in bytes_seen */
    uint64_t bytes_seen;       /* IDLE: bytes received when the sweeper first looked */
    uint64_t receiving_ms;     /* IDLE: when bytes began to arrive, or 0 if none have */
    struct exchange *exchange; /* its current request; NULL between requests */
    struct account *account;   /* a reference; NULL before its first request */
};

struct conn_table {
    struct list conns;
    struct list phases[CONN_PHASE_N];
    struct tls_links *tls;          /* NULL for plain HTTP */
    struct account_table *accounts; /* borrowed */
    unsigned count;
    unsigned sweep; /* the number of the current sweep */
    unsigned counts[CONN_PHASE_N];
    unsigned max;
    unsigned streams_max; /* limit of STREAM and POLL together, which the hub enforces */
    unsigned reserve, streams_reserve; /* places beyond these two limits */
    bool may_accept_again; /* a surplus connection has closed: libmicrohttpd may accept again */
    uint32_t request_timeout_ms;
    uint32_t idle_timeout_ms;
    uint64_t now_ms; /* the clock of the thread, set once in each loop iteration */
    struct clock_pause pause;
    uint64_t suspended_ms;  /* for how long the machine has been suspended in total */
    uint64_t suspension_ms; /* the part of the last pause in which the machine was suspended */
    uint64_t cut_total;     /* connections that the sweeper has cut */
    uint64_t pushed_total;  /* connections closed to admit new ones */
    /* Called if a connection closes whose request was not completed. */
    void (*lost)(struct exchange *x);
};

/* The caller sets `lost`, `tls`, `accounts`, the limits and their reserves. */
void conn_table_init(struct conn_table *t, uint32_t request_timeout_ms, uint32_t idle_timeout_ms);

/* For MHD_OPTION_NOTIFY_CONNECTION, with the table as cls. Stores the struct conn as the socket
 * context of the connection. */
void conn_on_notify(void *cls, struct MHD_Connection *connection, void **socket_context,
                    enum MHD_ConnectionNotificationCode code);

/* Sets the clock, and notices when the process or the machine was suspended. suspended_ms: for how
 * long the machine has been suspended in total. */
void conn_set_clock(struct conn_table *t, uint64_t now_ms, uint64_t suspended_ms);

/* Whether the last bytes of the client were unread for more than `most_ms`, because this process or
 * the machine was suspended. Costs a system call for some time after a pause, otherwise nothing. */
bool conn_was_unread(const struct conn_table *t, const struct conn *c, uint32_t most_ms);

struct conn *conn_of(struct MHD_Connection *connection);

/* Call it when a request has failed: libmicrohttpd frees the memory of its connection early. */
void conn_forget_memory(struct MHD_Connection *connection);

/* Call it when libmicrohttpd has freed the memory of an unknown connection. The memory of the
 * others is found again at their next request. */
void conn_forget_all_memory(struct conn_table *t);

void conn_enter(struct conn_table *t, struct conn *c, enum conn_phase phase);

/* Call it when a request line has arrived. Decides whether a new connection is `surplus`. */
void conn_begin_request(struct conn_table *t, struct conn *c);

/* Charges the connection to this client. */
void conn_set_client(struct conn_table *t, struct conn *c, const char *client);

/* The sum of both limits and their reserves. */
unsigned conn_table_capacity(const struct conn_table *t);

/* Admits a `surplus` connection, if its client has no more than the reserve has free places. */
void conn_try_reserve(struct conn_table *t, struct conn *c);

/* Protects a connection that has renewed a lease from being closed for others. */
void conn_note_renewal(struct conn_table *t, struct conn *c);

/* Enters IDLE or SESSION. Call it when libmicrohttpd has sent the response or given up. */
void conn_end_request(struct conn_table *t, struct conn *c);

/* Limits the bytes in flight to a nearby client, for the rest of the connection. A long response
 * would otherwise fill the queue of this host's link, in which messages to peers wait too. */
void conn_limit_queue(const struct conn *c);

/* Begins to look for connections that have timed out. */
void conn_sweep_begin(struct conn_table *t);

/* Checks some connections, which takes about 0.1 ms, and cuts those that have timed out. Returns
 * true if others are left for the next iteration. */
bool conn_sweep(struct conn_table *t);

/* Returns what poll(2) reports about the end of the connection. */
short conn_poll_hangup(const struct conn *c);

#endif
