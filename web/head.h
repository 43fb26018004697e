/*
 * head.h - reads the headers of a request, and checks them more strictly than libmicrohttpd does.
 *
 * Invariants
 *   1. If `broken` is set, the end of the message is in doubt (request smuggling): the request is
 *      refused and the connection closes.
 *   2. Without an error, Content-Length is one number or absent, Transfer-Encoding is "chunked" or
 *      absent, and they are never both present.
 *
 * Threads: pure functions. Memory: values are borrowed from the request.
 */
#ifndef CALLSIGN_WEB_HEAD_H
#define CALLSIGN_WEB_HEAD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

#define HEAD_NO_HOST "a request in HTTP/1.1 needs the header Host"

/* A page of values as a line of JSON, followed by their bytes. */
#define HEAD_RAW_PAGE "application/vnd.callsign.values"

#define HEAD_SEQUENCE_MAX ((UINT64_C(1) << 53) - 1) /* JavaScript misreads larger numbers */

enum {
    HEAD_REQUEST_ID_MAX = 128, /* bytes of X-Request-Id; a longer one is ignored */
    HEAD_TRACE_ID_BYTES = 32,  /* hexadecimal digits of a trace id */
    HEAD_MORE_TAGS_MAX = 7,    /* lines of If-None-Match after the first */
};

/* Callsign-Writer. */
struct head_writer {
    uint64_t id; /* 0 if the header is absent */
    uint64_t number;
    uint64_t floor;
};

struct head {
    enum err err;       /* the first error in the headers, or ERR_OK */
    const char *detail; /* details of `err`; static text */
    bool broken;
    bool has_length;
    bool chunked;
    bool expects_continue;
    bool accepts_events;  /* Accept has text/event-stream, as browsers send it for an EventSource */
    bool wants_pings;     /* the client asked for pings with Callsign-Ping */
    bool names_only;      /* the request has Callsign-Names-Only */
    bool keys_only;       /* the request has Callsign-Keys-Only */
    bool has_checkpoints; /* the request has Callsign-Checkpoints */
    bool asks_members;    /* the request has Callsign-Members */
    /* Accept has HEAD_RAW_PAGE. */
    bool accepts_raw_page;
    uint64_t content_length;
    const char *host;   /* NULL if absent */
    const char *origin; /* the origin of the page that sent the request; NULL if absent */
    /* X-Forwarded-Host: the Host that a proxy received; NULL if absent. */
    const char *forwarded_host;
    const char *forwarded_proto; /* X-Forwarded-Proto: http or https; NULL if absent */
    const char *fetch_site;      /* Sec-Fetch-Site; NULL if absent */
    const char *node_name;       /* X-Lunatic-Node-Name; NULL if absent */
    const char *authorization;   /* NULL if absent */
    const char *request_id;      /* NULL if absent, or not 1 to 128 visible ASCII characters */
    const char *traceparent;   /* not parsed; NULL if absent, and "" if it was sent several times */
    const char *if_match;      /* NULL if absent */
    const char *if_none_match; /* the first line; NULL if absent */
    const char *more_tags[HEAD_MORE_TAGS_MAX]; /* the other lines of If-None-Match */
    unsigned more_tags_count;
    const char *idempotency_key; /* NULL if absent */
    const char *last_event_id;   /* NULL if absent */
    const char *cluster;         /* Callsign-Cluster; NULL if absent */
    const char *outcome;         /* Callsign-Outcome, not checked; NULL if absent */
    const char *reason;          /* Callsign-Reason, not checked; NULL if absent */
    const char *duration_ms;     /* Callsign-Duration-Ms, not checked; NULL if absent */
    const char *worked_ms;       /* Callsign-Worked-Ms, not checked; NULL if absent */
    const char *role;            /* Callsign-Role, not checked; NULL if absent */
    const char *start;           /* Callsign-Start, not checked; NULL if absent */
    uint64_t mark;               /* Callsign-Mark (position.h); 0 if absent */
    uint64_t sequence;           /* Callsign-Sequence; 0 if absent */
    struct head_writer writer;
    uint64_t members_version; /* Callsign-Members; 0 if it is no version */
    /* Names of the other headers that look like conditions; NULL if absent. */
    const char *if_modified_since;
    const char *if_unmodified_since;
    const char *if_other;
};

/* Adds one header. `h` must be zeroed before the first. */
void head_add(struct head *h, const char *name, const char *value);

/* Call after the last header: checks the rules that concern several headers. */
void head_end(struct head *h);

/* The length of a value without the blanks at its end. They are not part of it (RFC 9110, 5.5), but
 * libmicrohttpd 0.9 keeps them. */
size_t head_value_len(const char *value);

/* Returns the name of a condition that writes do not support, or NULL. A date is ignored if the
 * entity tag that replaces it is present (RFC 9110, 13.1.3 and 13.1.4). */
const char *head_unused_condition(const struct head *h);

/* Whether the value is `*`. */
bool head_is_any(const char *value);

/* Whether the value is exactly one strong entity tag that is a revision, such as `"1042"`. */
bool head_revision(const char *value, uint64_t *ret_revision);

/* Sets *ret_match to whether If-None-Match matches `revision`. The header must be present. It is
 * "*" or a list of entity tags, strong or weak, in one or several lines. Returns false if it is
 * malformed. */
bool head_none_match(const struct head *h, uint64_t revision, bool *ret_match);

/* Writes the trace id of a traceparent (W3C Trace Context, 3.2.2) in lower-case hexadecimal digits,
 * or "" if it is absent or invalid. */
void head_trace_id(const char *traceparent, char ret_id[HEAD_TRACE_ID_BYTES + 1]);

#endif
