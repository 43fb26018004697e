/*
 * exchange.h - one HTTP request and its response, and what all requests of an HTTP thread share.
 *
 * Handlers (api.h) read the request from a struct exchange and leave the response in it. request.h
 * describes the life cycle of an exchange.
 *
 * Threads: the HTTP thread that owns the host. Memory: about 3 KiB for an exchange, and a copy of a
 * long target. A body adds up to EXCHANGE_BODY_MAX; a batch adds up to
 * EXCHANGE_BATCH_MAX and its encoded operations. exchange_budget.h limits the sum.
 */
#ifndef CALLSIGN_HTTP_SERVER_EXCHANGE_H
#define CALLSIGN_HTTP_SERVER_EXCHANGE_H

#include <microhttpd.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/decimal.h"
#include "base/err.h"
#include "base/list.h"
#include "http/config.h"
#include "http/control/control_thread.h"
#include "http/metrics.h"
#include "http/query.h"
#include "http/route.h"
#include "http/server/conn.h"
#include "http/server/write_order.h"
#include "service.h"
#include "web/head.h"

struct backup;
struct hub;
struct longpoll;
struct modstore_job;
struct step_call;
struct disconnect_table;
struct problem;
struct stream;
struct token;
struct tokens;
struct upload;
struct wakeup;

enum {
    EXCHANGE_LINE_MAX = 8 * 1024,     /* bytes of a request line */
    EXCHANGE_SHORT_URI_BYTES = 256,   /* a longer target is allocated */
    EXCHANGE_HEADERS_MAX = 8 * 1024,  /* bytes of the headers */
    EXCHANGE_BODY_MAX = 64 * 1024,    /* bytes of a body */
    EXCHANGE_BATCH_MAX = 1024 * 1024, /* bytes of the body of a batch */
    /* Bytes of a response. The longest is a page of values with folders, at 2.5 MiB. */
    EXCHANGE_ANSWER_MAX = 3 * 1024 * 1024,
};

/* How often something has happened in one second (exchange_rate_allows). */
struct exchange_rate {
    uint64_t second;
    unsigned count;
};

/* The pace at which a stopping replica sends its clients away (dismissal.h); all zero before. */
struct exchange_dismissal {
    unsigned per_tick;
    unsigned per_tick_max;
    unsigned sessions_per_tick_min;
    unsigned allowance;  /* connections that may still be dismissed in this tick */
    unsigned ticks_left; /* only those at the full pace count */
    uint64_t begin_ms;
};

/* The state that all exchanges of one HTTP thread share. */
struct exchange_host {
    struct service *service;
    struct service_port *port;
    const struct http_config *config;
    char served_by[DECIMAL_MAX]; /* replica id */
    uint64_t started_ms;
    struct metrics_http metrics;
    const struct metrics_http *const *all_metrics; /* the metrics of all HTTP threads */
    unsigned threads;
    struct conn_table conns;
    struct account_table accounts;
    struct control_thread control;       /* the thread's state for serving lunatic nodes */
    struct hub *hub;                     /* the thread's watches */
    struct disconnect_table *disconnect; /* the thread's clients that wait for a claim */
    const struct wakeup *wake;           /* borrowed: wakes this thread */
    struct write_order *write_order;     /* borrowed: shared by all threads */
    struct list jobs;                    /* exchanges whose job runs, by job_link */
    struct exchange *backup;             /* the exchange that makes or restores a backup, or NULL */
    struct tokens *tokens;         /* a counted reference, or NULL if requests need no token */
    struct vault vault;            /* see exchange_refresh_vault() */
    uint64_t vault_changes;        /* service_vault_changes() when `vault` was copied */
    uint64_t tokens_changes;       /* `vault_changes` when `tokens` was built */
    struct exchange_rate refusals; /* log lines about refused admin requests */
    struct exchange_rate failures; /* log lines about 503 and 504 responses */
    struct exchange_rate nodes_refused;
    struct exchange_rate cut_off; /* connections that were closed for lack of a cluster */
    struct exchange_dismissal dismissal;
    struct service_addresses addresses; /* see member_list_refresh() */
    uint64_t addresses_changes;         /* service_addresses_changes() of that copy */

    size_t held_bytes;                /* reserved for bodies and responses (exchange_budget.h) */
    const struct exchange *overtaker; /* the stale read that has passed the queue for memory */
    bool draining;                    /* requests that need the core are refused */
    bool unflushed;                   /* requests were submitted: call service_flush() */
    bool again;           /* libmicrohttpd has work that no socket announces: call MHD_run() */
    unsigned unsuspended; /* exchanges in WAIT whose connections are not suspended */
    unsigned live;        /* exchanges that libmicrohttpd refers to */
    unsigned in_core;     /* requests that belong to the core */
    unsigned in_core_max;
    uint64_t core_checked_ms; /* the last call of exchange_core_due_ms() */
    uint64_t core_ran_ms;     /* total time between those calls, without pauses */
    /* core_ran_ms at the end of the last pause that exchange_core_due_ms() noticed. */
    uint64_t core_resumed_ms;
    struct list waiting; /* exchanges in WAIT, oldest first */
    struct list holding; /* exchanges in WAIT whose requests may wait long (wait_ms) */
    /* Exchanges that are in WAIT in a queue of their account, oldest first. A small write may
     * wait longer, and delays the refusal of those behind it by that much. */
    struct list unreserved;
    struct list pages; /* lists that the core answered, to be formatted (exchange_core.h) */
    struct list free;  /* finished exchanges that are kept for reuse */
    unsigned free_count;
};

/* The states are explained in request.h. */
enum exchange_state {
    EXCHANGE_NEW,
    EXCHANGE_BODY,
    EXCHANGE_WAIT,
    EXCHANGE_READY,
    EXCHANGE_SENT,
};

/* Work that another thread does for an exchange: to write or restore a backup, or to store or find
 * a module. While it runs, the exchange has `in_core` set. */
struct exchange_job {
    bool (*is_done)(const struct exchange *x);
    /* Called once the job is done: sets the response, unless x is abandoned. */
    void (*finish)(struct exchange *x);
    /* The response is not needed any more: ends the work early. */
    void (*cancel)(struct exchange *x);
};

/* State for checking that a client that waits for a claim is still connected (disconnect.h). All
 * members are zero if the client is not watched. */
struct exchange_disconnect {
    struct list link; /* in disconnect_table.asked */
    bool watched;
    bool withholds;    /* the response is ready and waits for the client's acknowledgement */
    unsigned ahead;    /* bytes of the response that were sent ahead */
    uint64_t asked_ms; /* when the last of those bytes was sent */
};

struct exchange {
    struct list link; /* in one of the host's lists */
    struct buf body;
    struct buf out; /* the response's body */

    /* The fields from here up to `name_buffer` are cleared for each request. */
    struct exchange_host *host;
    struct MHD_Connection *connection; /* NULL after libmicrohttpd completed the request */
    struct conn *conn;
    struct account *account; /* a reference; NULL until the token was checked */
    struct list queue_link;  /* in a queue of the account */
    size_t write_cost;       /* write_window_cost() */
    size_t checkpoints_cost; /* replaces write_cost in a batch that has passed the queue */
    uint64_t submitted_ns;   /* with a write_cost: when it went to the core */
    struct write_place write_place;
    enum exchange_state state;
    bool in_core;
    bool unsuspended;               /* it is in WAIT, and its connection is not suspended */
    bool resumed;                   /* its connection was suspended and is not any more */
    bool is_head;                   /* HEAD: the response has no body */
    bool prepared;                  /* the handler called exchange_prepare() */
    struct longpoll *poll;          /* WAIT: the long poll that responds instead of the core */
    struct step_call *call;         /* owned: a request to the control routes; or NULL */
    const struct exchange_job *job; /* work for another thread, or NULL if there is none */
    struct list job_link;           /* in host->jobs while the job runs */
    struct backup *backup;          /* owned: the backup to send, once it is written */
    struct upload *upload;          /* owned: the body, a backup to restore */
    struct modstore_job *module;    /* owned: the job that stores or finds a module */
    struct MHD_Response *response;  /* owned: sent instead of `out` */
    bool abandoned;                 /* the client stopped waiting before the core was done */
    struct exchange_disconnect disconnect;
    uint64_t body_bytes;  /* bytes of the body received, including discarded ones */
    size_t held;          /* its part of the host's held_bytes */
    size_t answer_budget; /* WAIT: bytes to reserve for the response (exchange_budget.h) */
    uint64_t complete_ns; /* when the last byte of the request arrived */
    uint64_t waits_ms;    /* WAIT: when the wait began */
    uint64_t expires_ms;  /* WAIT: when it is abandoned */
    uint64_t poll_end_ms; /* WAIT: when a long poll ends without a change; 0: no poll began */

    /* The request. */
    enum route_id route;
    const struct token *token; /* the client's token, or NULL if none is needed */
    struct tokens *tokens;     /* a counted reference that keeps `token` valid */
    uint64_t caller_id;        /* the lunatic node that the token belongs to, or 0 */
    bool caller_unsure;        /* the node's token has to be checked later (auth.h) */
    bool learns_members;       /* the client asks for the list of members, and may have it */
    bool names_cluster;        /* its parameter `cluster` is the identity of this cluster */
    struct head head;
    struct query query;
    const char *name; /* from the path or the query, or NULL */
    size_t name_len;
    uint64_t
        path_id; /* the number in the path: a node, environment, member, module or invitation */
    const char *uri_end; /* the end of libmicrohttpd's copy of the target */
    char *uri;           /* the raw target, decoded in place: short_uri or long_uri */
    char *long_uri;      /* owned, or NULL */
    size_t uri_len;
    struct service_request request;
    char key[COMMAND_KEY_MAX]; /* the value of Idempotency-Key */
    uint64_t removed;          /* names that this request has removed so far */
    uint64_t values_removed;
    bool removes_values; /* the removal of an environment has finished with the names */
    uint8_t *ops;        /* owned: what request.command points to, or NULL */

    /* The response. `status` is 0 until there is one. */
    int status;
    const char *content_type;
    const void *document; /* sent instead of `out` */
    size_t document_len;
    const char *allow;     /* the value of the Allow header */
    char *location;        /* owned: the value of the Location header, or NULL */
    char *node_refusal;    /* owned: why a lunatic node cannot register or start; or NULL */
    const char *challenge; /* WWW-Authenticate: a token or a role is missing */
    bool has_revision;     /* send Callsign-Revision */
    bool has_etag;         /* send ETag */
    bool has_staleness;    /* send Callsign-Staleness-Ms */
    bool replayed;         /* Idempotent-Replayed: the outcome of an earlier request */
    bool no_cache;         /* send Cache-Control: no-cache */
    bool page;             /* a console file: add security headers */
    bool is_raw;           /* `out` has the bytes of values */
    bool varies_by_accept; /* send Vary: Accept */
    bool closes;           /* send Connection: close */
    bool as_event;         /* `out` is an event, sent with status 200 instead of a 5xx */
    uint64_t revision;
    uint64_t etag;
    uint64_t staleness_ms;
    struct stream *stream; /* sent instead of `out`; owned until it is queued */

    char name_buffer[COMMAND_NAME_MAX]; /* a name from a JSON body */
    char author[COMMAND_AUTHOR_MAX];    /* the author's name in request.command */
    char reason[SINGLETON_REASON_MAX];  /* the reason in the author's report */
    char short_uri[EXCHANGE_SHORT_URI_BYTES];
};

void exchange_host_init(struct exchange_host *h, struct service *service,
                        const struct http_config *config);
/* Requires that neither libmicrohttpd nor the core still uses an exchange. */
void exchange_host_fini(struct exchange_host *h);

/* Updates h->vault. Records that were read from the previous copy become invalid. */
void exchange_refresh_vault(struct exchange_host *h);
/* Whether this replica cannot know that it is up to date, for example because it is cut off. */
bool exchange_host_is_stale(const struct exchange_host *h);
/* Counts an event. Returns false if there were more than `max` of them in the current second. */
bool exchange_rate_allows(const struct exchange_host *h, struct exchange_rate *rate, unsigned max);

/* --- For the handlers (api.h) ------------------------------------------ */

/* Responds with the body in x->out. */
void exchange_reply(struct exchange *x, int status, const char *content_type);

/* Answers 200 with a document that is not copied: `bytes` is static, or lives as long as x->call.
 */
void exchange_reply_document(struct exchange *x, const char *content_type, const void *bytes,
                             size_t len);

/* Responds with a problem. `detail` is copied; if it is NULL, the text in err.def is used. If the
 * request for an event stream comes from an EventSource, a temporary problem is sent as an event:
 * after a response other than 200 an EventSource never connects again (HTML standard, 9.2.3). */
void exchange_refuse(struct exchange *x, enum err err, const char *detail);

/* Like exchange_refuse(), and includes the entry that caused the refusal. */
void exchange_refuse_entry(struct exchange *x, enum err err, const struct entry *current);

/* Responds with a problem that has further members. */
void exchange_refuse_with(struct exchange *x, const struct problem *p);

/* Completes x->request with the operation, the history mark and the author of a write. After the
 * handler has returned, request.c passes it to exchange_core_submit(), or refuses it. */
void exchange_prepare(struct exchange *x, enum service_op op);

/* Whether the core succeeded; otherwise refuses the request. */
bool exchange_has_succeeded(struct exchange *x);

/* Names the client's token as the author of a command. The command points into x. */
struct command_context exchange_context(struct exchange *x);

/* --- Ending a wait ------------------------------------------------------ */

/* WAIT -> READY: libmicrohttpd asks for the response in its next run. */
void exchange_make_ready(struct exchange *x);

/* Stops counting x as an unsuspended waiter. Call it when the wait ends or the connection is
 * suspended. */
void exchange_end_unsuspended(struct exchange *x);

#endif
