/*
 * query.h - the query parameters of the API, decoded and checked.
 *
 * Invariants
 *   1. A parameter that is unknown, not accepted by the route, repeated or malformed refuses the
 *      request: a misspelt condition must never be ignored. Only routes without conditions ignore
 *      their query (QUERY_IGNORED), because probes and scrapers add parameters.
 *   2. Parameters in `seen` are valid: names by command_name_valid(), numbers in canonical decimal
 *      form over all of u64.
 *
 * Threads: pure functions. Memory: the strings point into the target.
 */
#ifndef CALLSIGN_HTTP_QUERY_H
#define CALLSIGN_HTTP_QUERY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "service.h"

struct uri;

enum {
    QUERY_NAME = 1 << 0,
    QUERY_ENV_ID = 1 << 1,
    QUERY_NODE_ID = 1 << 2,
    QUERY_PROCESS_ID = 1 << 3,
    QUERY_CONSISTENCY = 1 << 4,
    QUERY_AT_LEAST = 1 << 5,
    QUERY_PREFIX = 1 << 6,
    QUERY_LIMIT = 1 << 7,
    QUERY_CURSOR = 1 << 8,
    QUERY_WAIT = 1 << 9,
    QUERY_AFTER = 1 << 10,
    QUERY_REPLACE = 1 << 11,
    QUERY_IGNORED = 1 << 12, /* used without other flags: the route ignores its query */
    QUERY_IDS = 1 << 13,
    QUERY_EVENT_IDS = 1 << 16,  /* with QUERY_IDS: the ids of events can be chosen, too */
    QUERY_ATTRIBUTES = 1 << 14, /* used without other flags: the route reads its query itself */
    QUERY_AUTHORITY = 1 << 15,
    QUERY_UNLEASED = 1 << 17,
    QUERY_INCARNATION = 1 << 18,
    QUERY_NEW_INCARNATION = 1 << 19, /* with QUERY_INCARNATION: allows incarnation=new */
    QUERY_NODE = 1 << 20,
    QUERY_TTL = 1 << 21,
    QUERY_ABOVE = 1 << 22,
    QUERY_CREDENTIALS = 1 << 23,
    QUERY_STATE = 1 << 24,
    QUERY_IF_UNLOCKED = 1 << 25,
    QUERY_LOCK = 1 << 26,
    QUERY_TOKEN = 1 << 27,
    QUERY_VALUES = 1 << 28,
    QUERY_KEYS_ONLY = 1 << 29,
    QUERY_NODE_ATTRIBUTES = 1 << 30,
    QUERY_KEY = 1U << 31, /* stored in `name` */
};

/* These do not fit into an enum. */
#define QUERY_SEPARATOR (UINT64_C(1) << 32)
#define QUERY_LINKED    (UINT64_C(1) << 33)
#define QUERY_NAMES     (UINT64_C(1) << 34) /* with QUERY_NAME: it may be repeated */
#define QUERY_CLIENT    (UINT64_C(1) << 35)
#define QUERY_IF_UNUSED (UINT64_C(1) << 36)
#define QUERY_ALL_ENVS  (UINT64_C(1) << 37)
#define QUERY_HOST      (UINT64_C(1) << 38)
#define QUERY_ATTENTION (UINT64_C(1) << 39)
#define QUERY_PAUSED    (UINT64_C(1) << 40)
#define QUERY_CHANGING  (UINT64_C(1) << 41)
#define QUERY_REASON    (UINT64_C(1) << 42)
#define QUERY_ALL       (UINT64_C(1) << 43)

enum { QUERY_WAIT_MAX = 30 };

struct query {
    uint64_t seen; /* the QUERY_* flags of the parameters that are present */
    const char *name;
    size_t name_len;
    char *names; /* QUERY_NAMES: instead of `name`, all of them, with NUL between two */
    size_t names_len;
    unsigned names_count;
    uint64_t env_id;
    uint64_t node_id;
    uint64_t process_id;
    uint64_t incarnation; /* not 0, except with incarnation=new */
    uint64_t at_least;
    const char *prefix; /* may be empty */
    size_t prefix_len;
    const char *after; /* the name in cursor= */
    size_t after_len;
    uint64_t after_env_id; /* its environment, if the route takes QUERY_ALL_ENVS */
    const char *separator;
    size_t separator_len;
    const char *linked;
    size_t linked_len;
    const char *client;
    size_t client_len;
    const char *host;
    size_t host_len;
    const char *reason; /* may be empty */
    size_t reason_len;
    const char *lock; /* the name of the lock that guards a write */
    size_t lock_len;
    uint64_t token;          /* its fencing token */
    uint64_t wait;           /* seconds, 0 to QUERY_WAIT_MAX */
    uint64_t after_revision; /* after= */
    uint64_t mark;           /* from after=, at_least= or Last-Event-ID, or 0 */
    uint64_t limit;          /* 1 to SERVICE_PAGE_MAX */
    uint64_t ttl_ms;         /* COMMAND_TTL_MIN_MS to COMMAND_TTL_MAX_MS */
    uint64_t above;          /* at most RESTORE_FLOOR_ABOVE_MAX */
    bool ids_are_strings;    /* ids=string: ids in JSON are written as strings */
    bool ids_are_positions;  /* ids=positions: the ids of events are positions */
    bool replace;
    bool if_unlocked;
    bool if_unused;
    bool all;
    bool all_envs;
    bool attention;
    bool changing;
    bool paused;
    bool with_node; /* node=true: each entry of the response has its node */
    bool with_attributes;
    bool with_values;
    bool keys_only;
    bool unleased;
    bool is_up;             /* true for state=up, false for state=down */
    bool without_authority; /* authority=false */
    bool with_credentials;
    char *attributes; /* QUERY_ATTRIBUTES: the whole query, not decoded */
    size_t attributes_len;
    enum service_consistency consistency; /* also set by at_least */
};

/* Reads all parameters of `uri`, whose query is consumed and decoded in place. `taken` has the
 * QUERY_* flags of the parameters that the route accepts. On failure, returns ERR_BAD_QUERY,
 * ERR_BAD_NAME or ERR_BAD_ID, and sets *ret_why to a static message. */
enum err query_read(struct uri *uri, uint64_t taken, struct query *ret_query, const char **ret_why);

/* Returns the environment of the query; 1 if it has none. */
uint64_t query_env_id(const struct query *q);

/* Returns the page size from limit=, or 100 if the query has none. */
unsigned query_limit(const struct query *q);

#endif
