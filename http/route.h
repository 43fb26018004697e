/*
 * route.h - finds the route of a request from its path and method.
 *
 * Paths are compared before they are decoded, except for letters and the like (uri_normalize()). So
 * no escape of a slash can lead to another route.
 * A pattern has at most one placeholder. {id}, {node_id} and {env_id} stand for a number, and the
 * others for a string, slashes included.
 *
 * Threads: pure functions over constant tables.
 */
#ifndef CALLSIGN_HTTP_ROUTE_H
#define CALLSIGN_HTTP_ROUTE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "http/token.h"

struct exchange;
struct uri;

enum route_id {
#define ROUTE(id, ...) ROUTE_##id,
#include "http/routes.def"
#undef ROUTE
    ROUTE_OTHER, /* OPTIONS, and requests refused before their route was known */
    ROUTE_N
};

/* What a request does, for the latency histogram. */
enum route_kind { ROUTE_READ, ROUTE_WRITE, ROUTE_ADMIN, ROUTE_KIND_N };

/* Whether the token of a lunatic node may be used. */
enum route_lunatic {
    ROUTE_LUNATIC_NO,
    ROUTE_LUNATIC_YES,
    /* Like YES, and even before this replica knows the node. The handler then waits until the node
     * is known. */
    ROUTE_LUNATIC_EARLY,
};

/* How the body of a request is received. */
struct route_body {
    size_t bytes_max;
    /* Called once the headers are accepted. NULL: the body is collected in x->body. */
    void (*begin)(struct exchange *x);
    /* Takes each piece of the body, also after a refusal. Set if and only if `begin` is. */
    void (*receive)(struct exchange *x, const char *bytes, size_t n);
};

struct route {
    const char *pattern; /* the label in metrics and logs */
    const char *method;
    enum route_kind kind;
    uint64_t params;               /* the QUERY_* it accepts */
    const struct route_body *body; /* NULL: a body is refused or, for GET, ignored */
    /* Answers, or fills in x->request and calls exchange_prepare(). */
    void (*handle)(struct exchange *x);
    /* Called when the core answered OK or with an error of class CALLER. It is routes_no_answer if
     * `handle` never asks the core, or begins a call (exchange_call.h). */
    void (*answer)(struct exchange *x);
    /* The role that a token needs, if the replica has tokens. */
    enum role role;
    enum route_lunatic lunatic;
    /* Whether a bound token permits the request that `handle` filled in (auth.h has the usual
     * rules); NULL: bound tokens are refused. */
    bool (*permits)(const struct exchange *x, const struct token *t);
};

/* The routes by id; in routes.c. */
extern const struct route routes_table[ROUTE_N];

const struct route *route_get(enum route_id id);

/* Whether requests of this route may change something. Their headers and parameters are never
 * ignored. */
bool route_changes(const struct route *r);

struct route_match {
    enum route_id id;
    const char *allow; /* the Allow header of the path, or NULL if the path is unknown */
    bool options;      /* the method is OPTIONS, which gets a 204 response with `allow` */
    char *tail;        /* the name or id at the end of the path, not decoded; NULL: none */
    size_t tail_len;
    bool tail_is_id;
};

/*
 * Finds the route of a request. ERR_ROUTE_NOT_FOUND; ERR_METHOD_NOT_ALLOWED: the path has other
 * methods, listed in `allow`; ERR_NOT_IMPLEMENTED: path and method are unknown. ret_match is always
 * filled in, with the id ROUTE_OTHER on failure.
 */
enum err route_find(const struct uri *uri, const char *method, struct route_match *ret_match);

#endif
