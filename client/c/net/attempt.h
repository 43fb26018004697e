/*
 * attempt.h - the types of one attempt at an endpoint, which channels, connections and round trips
 * share, and the rules for the URLs of endpoints.
 *
 * Threads: pure functions.
 */
#ifndef CALLSIGN_CLIENT_NET_ATTEMPT_H
#define CALLSIGN_CLIENT_NET_ATTEMPT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "client/c/json_doc.h"
#include "client/c/text.h"

enum {
    CHANNEL_BODY_MAX = 4 << 20,  /* enough for a batch of 128 names that all need escapes */
    CHANNEL_KEEP_MAX = 64 << 10, /* larger buffers are freed after use */
    CHANNEL_WHY_MAX = 1024,
    CHANNEL_CODE_MAX = 64,
    CHANNEL_KEY_MAX = 40,
    CHANNEL_TYPE_MAX = 64,
    CHANNEL_DATE_MAX = 32,
    CHANNEL_REASON_MAX = 120, /* replicas keep no more */
};

enum { CHANNEL_STATUS_LIMITED = 429 }; /* a gateway limits the requests; nothing was done */

#define CHANNEL_SOURCE_FAILED SIZE_MAX

struct credentials;
struct host;
struct numbering_call;

/* Shared by all channels of a client. Strings may be NULL. */
struct channel_config {
    char *token; /* bearer token */
    /* File with the current token, read for each connection. `token` is the initial token. */
    char *token_file;
    char *ca_file;   /* trusted CAs in PEM, or NULL for those of the system */
    char *cert_file; /* the client's certificate in PEM */
    char *key_file;
    bool insecure_token;             /* the token may be sent over http to other machines */
    struct credentials *credentials; /* tracks changes of the files; needed with `token_file` */
    bool fixed_endpoints;            /* no members are learned */
    /* Called before each TLS connection, by any thread, to update `ca_file`; may be NULL. */
    void (*update_ca)(const char *path);
    /* Called in the thread of an attempt with `reports_foreign`, if its response does not count. */
    void (*on_foreign)(void *data);
    void *foreign_data;
};

/* The result of one attempt. */
enum channel_attempt {
    CHANNEL_ANSWERED,    /* a replica decided */
    CHANNEL_UNREACHABLE, /* nothing was sent, or another cluster has refused it */
    CHANNEL_REFUSED,     /* 503, or 429 and the like of a gateway: nothing was done */
    CHANNEL_LOST,        /* sent, and the outcome is not known */
};

/* A timer: the thread of the attempt calls `ring` if no byte has arrived by at_ms. `ring` may set a
 * new time, and returns false to abort the attempt. */
struct channel_alarm {
    uint64_t at_ms;
    bool (*ring)(void *data);
    void *data;
};

/* How the work under a lock ended. A release sends it in headers. */
struct channel_ending {
    const char *outcome;                 /* a static string; NULL: nothing is sent */
    char reason[CHANNEL_REASON_MAX + 1]; /* without control characters */
    bool has_duration;
    bool has_worked;
    uint64_t duration_ms;
    uint64_t worked_ms; /* the part of the duration until the last evidence of work */
};

struct channel_request {
    const char *method;
    const char *target; /* path and query, encoded */
    const char *body;   /* JSON; NULL: none */
    const void *value;  /* sent instead of JSON; NULL: none */
    size_t value_size;
    const char *condition;               /* a complete header line, or NULL */
    bool keys_only;                      /* asks for a stream without the contents of values */
    bool accepts_raw_page;               /* asks for a page of values without base64 */
    const char *key;                     /* Idempotency-Key, or NULL */
    uint64_t sequence;                   /* Callsign-Sequence, or 0 */
    struct numbering_call *write;        /* for Callsign-Writer; NULL for a read */
    const struct channel_ending *ending; /* may be NULL */
    /* If set, the request is sent once, on a new connection. Otherwise it is sent again if a kept
     * connection turns out to be closed. */
    bool fresh;
    /* Receives the body of a response with status 200, in pieces, and returns false to end the
     * transfer. Each attempt begins with a call with NULL, 0. Without a sink, the body is stored in
     * the response. */
    bool (*sink)(void *data, const char *bytes, size_t n);
    void *data; /* for `sink` or `source` */
    /* Supplies a body of source_bytes that is not JSON; NULL: `body` is sent. Writes up to n
     * bytes to `bytes` and returns how many, or CHANNEL_SOURCE_FAILED. Each attempt begins with a
     * call with NULL, 0. */
    size_t (*source)(void *data, char *bytes, size_t n);
    uint64_t source_bytes;
    /* The timeout of an attempt restarts with each piece for `sink` or from `source`. */
    bool renews;
    uint64_t apply_ms; /* with `renews`: additional time after the last piece from `source` */
    /* Nonzero for a stream, whose timeout applies only to the first byte. The stream then ends
     * after idle_ms without a byte, or after 3 s if the replica has promised pings. */
    uint64_t idle_ms;
    uint64_t connect_ms;         /* limit for connecting; 0: that of the attempt */
    struct channel_alarm *alarm; /* NULL: none */
    struct host *host;           /* that of the endpoint; NULL: the channel resolves it alone */
    const char *members_version; /* Callsign-Members, or NULL */
    const char *cluster; /* a response counts only if it confirms this identity; may be NULL */
    /* The replica may be too old to confirm it. `cluster` is then sent in a header, and
     * a response counts unless it shows another cluster. */
    bool may_be_older;
    bool reports_foreign;
    unsigned switches; /* those of the client; a connection from before the last one is not used */
};

/* Owned by the channel; valid until its next attempt. */
struct channel_answer {
    long status; /* the HTTP status, or 0 without a response */
    struct text_buf body;
    struct text_buf members; /* Callsign-Members; empty if the header is missing */
    struct json_doc doc;     /* the body; no nodes if it is not JSON */
    const char *raw_values;  /* in a raw page: the rest of the body after `doc`; else NULL */
    size_t raw_values_size;
    char code[CHANNEL_CODE_MAX]; /* the error code, or "" */
    bool has_revision;
    char type[CHANNEL_TYPE_MAX];    /* Content-Type, "" if there is none */
    uint64_t revision;              /* Callsign-Revision */
    uint64_t etag;                  /* the number in ETag, or 0 */
    bool is_encoded;                /* a proxy has compressed the body */
    uint64_t mark;                  /* Callsign-Mark; 0: the header is missing */
    uint64_t served_by;             /* Callsign-Served-By; 0: the header is missing */
    uint64_t staleness_ms;          /* Callsign-Staleness-Ms; 0: the header is missing */
    uint64_t leader;                /* the leader that an error response names, or 0 */
    uint64_t retry_after_ms;        /* with 429: Retry-After; 0: none */
    char date[CHANNEL_DATE_MAX];    /* Date, "" if there is none */
    char cluster[CHANNEL_TYPE_MAX]; /* Callsign-Cluster, "" if there is none */
    bool is_foreign;                /* there was a response, but not of the request's cluster */
    bool denied;                    /* this replica does not accept the token; others may */
    bool unauthorized;              /* `denied`, because the token is not valid at all */
    bool leaderless;                /* the replica knows no leader, and may be cut off */
    bool superseded;                /* the number of the write is too low (numbering.h) */
    bool resent;                    /* a copy on a connection that broke may have had an effect */
    bool pings;                     /* Callsign-Ping: the replica promises pings */
    bool unwanted;                  /* the sink ended the transfer */
    bool stalled;    /* CHANNEL_UNREACHABLE: connected, but no TLS handshake in time */
    bool unresolved; /* CHANNEL_UNREACHABLE: the host name has no address */
    bool starved;    /* CHANNEL_UNREACHABLE: this process lacks descriptors, memory or TLS files */
    bool untrusted;  /* CHANNEL_UNREACHABLE: TLS failed, or a certificate was refused */
    bool guarded; /* CHANNEL_UNREACHABLE: the token would have gone over http to another machine */
};

/* The reason if the token may not be sent. */
#define CHANNEL_GUARDED                                                                            \
    "a token is not sent unencrypted to another machine: use https://, or --insecure-token (in a " \
    "program: insecure_token) in a private network"

/* The reason if a response does not count. */
#define CHANNEL_FOREIGN "not a replica of this cluster, but probably of another cluster"

/* The end of the reason if a certificate is not valid at the time of this machine. */
#define CHANNEL_CLOCKS "check the clocks"

/* Returns an endpoint in the form "http://host:port", on the heap; NULL if it is malformed. The
 * default scheme is https if `config` has a file for it, otherwise http. */
char *attempt_normalize_url(const char *endpoint, const struct channel_config *config);

/* Whether `config` has a token that may be sent to this URL only if its address is loopback. */
bool attempt_guards_token(const struct channel_config *config, const char *url);

#endif
