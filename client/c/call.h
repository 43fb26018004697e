/*
 * call.h - one call of the library, from checking the request to the response.
 *
 *     call_begin    checks the timeout, and takes a channel
 *     call_send     sends the request, and reads the response
 *     call_end      returns the channel
 *
 * Each call has a call_take_cb that checks whether the response is complete. If it is not, the next
 * endpoint is asked.
 *
 * Threads: a call belongs to the thread that makes it; the handle is shared.
 * Memory: `struct call` is on the stack of the caller.
 */
#ifndef CALLSIGN_CLIENT_CALL_H
#define CALLSIGN_CLIENT_CALL_H

#include <stdbool.h>
#include <stdint.h>

#include "client/c/net/transport.h"
#include "client/callsign.h"

#define CALL_UNSUPPORTED_MESSAGE "all replicas need release 0.12.0 or later"

struct cancel;
struct leftovers;
struct local;
struct trouble_queue;

struct callsign {
    struct transport *transport;    /* NULL in local mode */
    struct local *local;            /* NULL except in local mode */
    struct trouble_queue *troubles; /* NULL: failures are not reported */
    uint32_t timeout_ms;
    bool is_inner;         /* for internal requests, whose results the program never sees */
    bool is_branch;        /* does not own `transport`, `local`, `troubles` and `leftovers` */
    struct cancel *cancel; /* NULL if the calls of this handle cannot be cancelled */
    uint64_t until_ms;     /* the latest deadline of any request, or 0 for no limit */
    struct transport_session session;    /* set in a copy of the handle, for one request */
    const struct channel_ending *ending; /* set in a copy of the handle, for a release */
    struct leftovers *leftovers;         /* the nodes that callsign_lead() could not remove */
    unsigned forks;                      /* call_count_forks() when the handle was created */
    const char *env_setting;             /* static: how its user chooses an environment */
};

/* Returns the number of forks between the process that first called this and the current one. */
unsigned call_count_forks(void);
/* Whether the handle was made by a parent process. Its connections, locks and threads are those of
 * the parent then, and must not be touched. */
bool call_is_inherited(const struct callsign *c);

/* Returns a copy of the handle for background work. Only `cancel`, which may be NULL, cancels
 * it. */
struct callsign call_detach(const struct callsign *c, struct cancel *cancel);

/* The highest revision that the handle has returned. Mirrors use nothing older. */
atomic_uint_fast64_t *call_seen(const struct callsign *c);

struct call;

/* Reads the results of the call from a response with status DONE. Returns false if the results are
 * missing or do not fit the request. May be called again for another response. */
typedef bool (*call_take_cb)(struct call *call, const void *data);

/* Calls whose results must come from one cluster, such as the pages of a list. Begins as zero. */
struct call_series {
    bool has_begun;
    unsigned switches;
};

struct call {
    struct callsign *c;
    struct channel *channel;
    struct text_buf *target; /* the caller writes the path and query here */
    struct text_buf *body;   /* the caller writes JSON here, if the request has a body */
    const struct channel_answer *from;
    struct callsign_answer *answer;
    struct transport_request request;
    struct call_series *series; /* may be NULL */
    call_take_cb take;          /* NULL: every JSON object is accepted */
    const void *data;           /* for `take` */
    bool is_raw;                /* a successful response need not be JSON */
    bool may_wait;              /* 304 is a valid response */
    char condition[64];         /* buffer for a header line */
};

/* Clears the response. Returns false, with the response filled in, if the handle is inherited or
 * cancelled, or one of the n words of `reserved` is not zero. */
bool call_check(const struct callsign *c, struct callsign_answer *a, const uint64_t *reserved,
                unsigned n);
bool call_check_timeout(struct callsign_answer *a, uint32_t timeout_ms);

/* Returns false, with the response filled in as INVALID, if `name` is not a valid name. */
bool call_check_name(struct callsign_answer *a, const char *name);

/* Returns false, with the response filled in, if the timeout is out of range, there is no memory,
 * or the handle is in local mode. Otherwise the caller must call call_end(). */
bool call_begin(struct call *call, struct callsign *c, uint32_t timeout_ms,
                struct callsign_answer *a);

/* Extends the deadline, because the replica may wait for up to wait_ms before it answers. */
void call_hold(struct call *call, uint32_t wait_ms);
/* Asks the replica to wait for up to wait_ms, rounded up to seconds, and calls call_hold(). */
void call_wait(struct call *call, uint32_t wait_ms);

/* Sends the request, fills in the response and returns its result. `take` may be NULL. */
enum callsign_result call_send(struct call *call, const char *method, enum transport_kind kind,
                               call_take_cb take, const void *data);

/* Copies the entry to the response. Returns false if it has another environment or name. */
bool call_take_entry(struct call *call, uint64_t env_id, const char *name);

/* Returns the result of the call. */
enum callsign_result call_end(struct call *call);

/* Maps an HTTP status and error code to a result. FAILED: the server is not callsign. */
enum callsign_result call_result_of(long status, const char *code);

/* Reads the message of a refusal into `ret_message` (CALLSIGN_MESSAGE_MAX bytes). If the token is
 * bound to other environments, it names c->env_setting. Returns false if there is no message. */
bool call_read_message(const struct callsign *c, const struct channel_answer *from,
                       char *ret_message);

/* Fills in a response without an entry. */
enum callsign_result call_finish(struct callsign_answer *a, enum callsign_result result,
                                 const char *code, const char *message);
enum callsign_result call_finish_cancelled(struct callsign_answer *a);
/* The one result for a replica that is too old: UNAVAILABLE "upgrade_in_progress". */
enum callsign_result call_finish_unsupported(struct callsign_answer *a);
/* Whether a replica is too old, or the cluster has not reached the necessary feature level. */
bool call_is_unsupported(const struct callsign_answer *a);
/* Whether the replica does not know the route. call_send() then gives the result above. */
bool call_lacks_route(const struct channel_answer *from);

bool call_parse_entry(const struct json_doc *doc, unsigned node, struct callsign_entry *ret_entry);
/* Reads an entry like call_parse_entry(), but also returns false if the object has another
 * environment or name. */
bool call_parse_named(const struct json_doc *doc, unsigned node, uint64_t env_id, const char *name,
                      struct callsign_entry *ret_entry);
/* Reads /api/cluster. *c is changed even on failure. */
bool call_parse_cluster(const struct json_doc *doc, struct callsign_cluster *c);

/* An item of `catchups` in /api/cluster. */
struct call_catchup {
    uint64_t id;
    char phase[16];
    uint64_t done_bytes, total_bytes, elapsed_ms;
    bool is_too_slow;
    char cause[24]; /* "" if the replica names none */
};

/* Members of /api/cluster that are not in the public struct callsign_cluster. */
struct call_levels {
    char identity[33]; /* the identity of the cluster, or "" if it is not known yet */
    uint64_t values;   /* the number of values; 0 also if the replica does not report it */
    uint64_t cluster;  /* the feature level of the cluster */
    uint64_t members[CALLSIGN_MEMBERS_MAX]; /* highest level that each member supports,
                                               in the order of callsign_cluster; 0: not known */
    unsigned catchups_count;
    struct call_catchup catchups[CALLSIGN_MEMBERS_MAX];
};

/* Reads the levels from /api/cluster, also for the upgrade of an older cluster. A replica that
 * sends none supports level 1. */
void call_parse_levels(const struct json_doc *doc, struct call_levels *ret_levels);

/* As callsign_status(); *ret_levels is zero in local mode. */
enum callsign_result call_status(struct callsign *c, struct callsign_cluster *ret_cluster,
                                 struct call_levels *ret_levels,
                                 struct callsign_answer *ret_answer);

/* Append a key and its value to the target or body of a request. */
void call_put_number(struct text_buf *target, const char *key, uint64_t value);
void call_put_text(struct text_buf *target, const char *key, const char *value);
void call_put_consistency(struct text_buf *target, enum callsign_consistency consistency,
                          uint64_t at_least);
void call_if_match(struct call *call, uint64_t revision);
/* Appends incarnation= to the query of the target, unless `incarnation` is 0. */
void call_put_incarnation(struct text_buf *target, uint64_t incarnation);
/* Sends the history mark in a header, unless it is 0. The request must not have a condition. */
void call_put_mark(struct call *call, uint64_t mark);

#endif
