#include "http/query.h"

#include <stdbool.h>
#include <string.h>
#include <strings.h>

#include "base/decimal.h"
#include "http/cursor.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/snapshots/restore_floor.h"
#include "web/position.h"
#include "web/uri.h"

enum { ENV_ID_DEFAULT = 1, LIMIT_DEFAULT = 100 };

struct param {
    const char *key;
    uint64_t bit;
    enum err err;  /* the error for a malformed value */
    size_t offset; /* where a number or a boolean is stored in struct query */
    const char *why;
};

#define FIELD(field) offsetof(struct query, field)

static const struct param params[] = {
    {"name", QUERY_NAME, ERR_BAD_NAME, 0,
     "name= is not 1 to 1024 bytes of percent-encoded UTF-8 without NUL"},
    {"env_id", QUERY_ENV_ID, ERR_BAD_ID, FIELD(env_id),
     "env_id= is not an integer from 0 to 18446744073709551615"},
    {"node_id", QUERY_NODE_ID, ERR_BAD_ID, FIELD(node_id),
     "node_id= is not an integer from 0 to 18446744073709551615"},
    {"process_id", QUERY_PROCESS_ID, ERR_BAD_ID, FIELD(process_id),
     "process_id= is not an integer from 0 to 18446744073709551615"},
    {"incarnation", QUERY_INCARNATION, ERR_BAD_QUERY, 0,
     "incarnation= takes the number of one, or to begin one with PUT /api/nodes/{node_id}, new"},
    {"node", QUERY_NODE, ERR_BAD_QUERY, FIELD(with_node), "node= is neither true nor false"},
    {"consistency", QUERY_CONSISTENCY, ERR_BAD_QUERY, 0,
     "consistency= is neither linearizable nor stale"},
    {"at_least", QUERY_AT_LEAST, ERR_BAD_QUERY, FIELD(at_least),
     "at_least= is neither a revision, an integer from 0 to 18446744073709551615, nor a position"},
    {"prefix", QUERY_PREFIX, ERR_BAD_QUERY, 0,
     "prefix= is not 0 to 1024 bytes of percent-encoded UTF-8 without NUL"},
    {"limit", QUERY_LIMIT, ERR_BAD_QUERY, 0, "limit= is not an integer from 1 to 1000"},
    {"after", QUERY_AFTER, ERR_BAD_QUERY, FIELD(after_revision),
     "after= is neither a revision, an integer from 0 to 18446744073709551615, nor a position"},
    {"wait", QUERY_WAIT, ERR_BAD_QUERY, 0, "wait= is not an integer from 0 to 30"},
    {"ttl_ms", QUERY_TTL, ERR_BAD_QUERY, 0, "ttl_ms= is not an integer from 1000 to 600000"},
    {"unleased", QUERY_UNLEASED, ERR_BAD_QUERY, FIELD(unleased),
     "unleased= is neither true nor false"},
    {"state", QUERY_STATE, ERR_BAD_QUERY, 0, "state= is neither up nor down"},
    {"replace", QUERY_REPLACE, ERR_BAD_QUERY, FIELD(replace), "replace= is neither true nor false"},
    {"if_unlocked", QUERY_IF_UNLOCKED, ERR_BAD_QUERY, FIELD(if_unlocked),
     "if_unlocked= is neither true nor false"},
    {"if_unused", QUERY_IF_UNUSED, ERR_BAD_QUERY, FIELD(if_unused),
     "if_unused= is neither true nor false"},
    {"above", QUERY_ABOVE, ERR_BAD_QUERY, 0, "above= is not an integer from 0 to 8000000000000000"},
    {"authority", QUERY_AUTHORITY, ERR_BAD_QUERY, 0, "authority= is neither true nor false"},
    {"credentials", QUERY_CREDENTIALS, ERR_BAD_QUERY, FIELD(with_credentials),
     "credentials= is neither true nor false"},
    {"ids", QUERY_IDS, ERR_BAD_QUERY, 0,
     "ids= is not string or, for events, revisions or positions"},
    {"key", QUERY_KEY, ERR_BAD_NAME, 0,
     "key= is not 1 to 1024 bytes of percent-encoded UTF-8 without NUL"},
    {"lock", QUERY_LOCK, ERR_BAD_NAME, 0,
     "lock= is not 1 to 1024 bytes of percent-encoded UTF-8 without NUL"},
    {"token", QUERY_TOKEN, ERR_BAD_QUERY, FIELD(token),
     "token= is not the fencing token of a lock"},
    {"values", QUERY_VALUES, ERR_BAD_QUERY, FIELD(with_values),
     "values= is neither true nor false"},
    {"keys_only", QUERY_KEYS_ONLY, ERR_BAD_QUERY, FIELD(keys_only),
     "keys_only= is neither true nor false"},
    {"separator", QUERY_SEPARATOR, ERR_BAD_QUERY, 0,
     "separator= is not 1 to 64 bytes of percent-encoded UTF-8 without NUL"},
    {"linked", QUERY_LINKED, ERR_BAD_QUERY, 0,
     "linked= is not 1 to 64 bytes of percent-encoded UTF-8 without NUL"},
    {"client", QUERY_CLIENT, ERR_BAD_QUERY, 0, "client= is not the name of a token or an address"},
    {"attributes", QUERY_NODE_ATTRIBUTES, ERR_BAD_QUERY, FIELD(with_attributes),
     "attributes= is neither true nor false"},
    {"all", QUERY_ALL, ERR_BAD_QUERY, FIELD(all), "all= is neither true nor false"},
    {"all_envs", QUERY_ALL_ENVS, ERR_BAD_QUERY, FIELD(all_envs),
     "all_envs= is neither true nor false"},
    {"attention", QUERY_ATTENTION, ERR_BAD_QUERY, FIELD(attention),
     "attention= is neither true nor false"},
    {"changing", QUERY_CHANGING, ERR_BAD_QUERY, FIELD(changing),
     "changing= is neither true nor false"},
    {"paused", QUERY_PAUSED, ERR_BAD_QUERY, FIELD(paused), "paused= is neither true nor false"},
    {"host", QUERY_HOST, ERR_BAD_QUERY, 0,
     "host= is not 1 to 1024 bytes of percent-encoded UTF-8 without NUL"},
    {"reason", QUERY_REASON, ERR_BAD_QUERY, 0,
     "reason= is not up to 120 bytes of percent-encoded UTF-8 without NUL"},
    {"cursor", QUERY_CURSOR, ERR_BAD_QUERY, 0,
     "cursor= is not the `next` of a response of this version"},
};

static const struct param *find(const struct uri_pair *pair)
{
    for (size_t i = 0; i < sizeof(params) / sizeof(params[0]); i++) {
        if (strlen(params[i].key) == pair->key_len &&
            memcmp(params[i].key, pair->key, pair->key_len) == 0) {
            return &params[i];
        }
    }
    return NULL;
}

/* An unknown parameter is always refused; this only selects the message. */
static bool looks_like_condition(const struct uri_pair *pair)
{
    return pair->key_len > 2 && strncasecmp(pair->key, "if", 2) == 0;
}

/* Parses after= or at_least=. They exclude each other, so they can share q->mark. */
static bool read_position(const struct param *p, const char *value, size_t len, struct query *q)
{
    struct position position;

    if (!position_parse(value, len, &position)) {
        return false;
    }
    memcpy((char *)q + p->offset, &position.revision, sizeof(position.revision));
    q->mark = position.mark;
    return true;
}

/* Parses ids=, a comma-separated list of "string" and either "revisions" or "positions". */
static bool read_ids(const char *value, size_t len, struct query *q)
{
    const char *end = value + len;

    for (;;) {
        const char *comma = memchr(value, ',', (size_t)(end - value));
        const char *word_end = comma != NULL ? comma : end;
        const size_t n = (size_t)(word_end - value);

        if (uri_equals(value, n, "string")) {
            q->ids_are_strings = true;
        } else if ((q->seen & QUERY_EVENT_IDS) == 0 &&
                   (uri_equals(value, n, "positions") || uri_equals(value, n, "revisions"))) {
            q->seen |= QUERY_EVENT_IDS;
            q->ids_are_positions = uri_equals(value, n, "positions");
        } else {
            return false;
        }
        if (comma == NULL) {
            return true;
        }
        value = comma + 1;
    }
}

static bool read_incarnation(const char *value, size_t len, struct query *q)
{
    if (uri_equals(value, len, "new")) {
        q->seen |= QUERY_NEW_INCARNATION;
        return true;
    }
    return decimal_parse(value, len, &q->incarnation) && q->incarnation > 0;
}

static bool read_boolean(const char *value, size_t len, bool *ret_is_true)
{
    *ret_is_true = uri_equals(value, len, "true");
    return *ret_is_true || uri_equals(value, len, "false");
}

static bool read_string(const struct param *p, const char *value, size_t len, struct query *q)
{
    const bool is_name = command_name_valid(value, len);

    switch (p->bit) {
    case QUERY_LOCK:
        q->lock = value;
        q->lock_len = len;
        return is_name;
    case QUERY_HOST:
        q->host = value;
        q->host_len = len;
        return is_name;
    case QUERY_REASON:
        q->reason = value;
        q->reason_len = len;
        return is_name || len == 0;
    case QUERY_PREFIX:
        q->prefix = value;
        q->prefix_len = len;
        return is_name || len == 0;
    case QUERY_SEPARATOR:
        q->separator = value;
        q->separator_len = len;
        return is_name && len <= COMMAND_LINK_MAX;
    case QUERY_LINKED:
        q->linked = value;
        q->linked_len = len;
        return is_name && len <= COMMAND_LINK_MAX;
    case QUERY_CLIENT:
        q->client = value;
        q->client_len = len;
        return is_name && command_author_valid(value, len);
    default:
        q->name = value;
        q->name_len = len;
        return is_name;
    }
}

static bool read_cursor(char *value, size_t len, uint64_t taken, struct query *q)
{
    q->after = value;
    if ((taken & QUERY_ALL_ENVS) != 0) {
        return cursor_text_read_in_env(value, len, &q->after_len, &q->after_env_id);
    }
    return cursor_text_read(value, len, &q->after_len);
}

static bool read_consistency(const char *value, size_t len, struct query *q)
{
    if (uri_equals(value, len, "stale")) {
        q->consistency = SERVICE_STALE;
    }
    return uri_equals(value, len, "stale") || uri_equals(value, len, "linearizable");
}

static bool read_value(const struct param *p, char *value, size_t len, uint64_t taken,
                       struct query *q)
{
    uint64_t number;

    if (!uri_decode_query(value, len, &len)) {
        return false;
    }
    switch (p->bit) {
    case QUERY_NAME:
    case QUERY_KEY:
    case QUERY_LOCK:
    case QUERY_PREFIX:
    case QUERY_SEPARATOR:
    case QUERY_LINKED:
    case QUERY_CLIENT:
    case QUERY_HOST:
    case QUERY_REASON:
        return read_string(p, value, len, q);
    case QUERY_CURSOR:
        return read_cursor(value, len, taken, q);
    case QUERY_LIMIT:
        return decimal_parse(value, len, &q->limit) && q->limit >= 1 &&
               q->limit <= SERVICE_PAGE_MAX;
    case QUERY_WAIT:
        return decimal_parse(value, len, &q->wait) && q->wait <= QUERY_WAIT_MAX;
    case QUERY_TTL:
        return decimal_parse(value, len, &q->ttl_ms) && q->ttl_ms >= COMMAND_TTL_MIN_MS &&
               q->ttl_ms <= COMMAND_TTL_MAX_MS;
    case QUERY_ABOVE:
        return decimal_parse(value, len, &q->above) && q->above <= RESTORE_FLOOR_ABOVE_MAX;
    case QUERY_CONSISTENCY:
        return read_consistency(value, len, q);
    case QUERY_AFTER:
    case QUERY_AT_LEAST:
        return read_position(p, value, len, q);
    case QUERY_IDS:
        return read_ids(value, len, q);
    case QUERY_INCARNATION:
        return read_incarnation(value, len, q);
    case QUERY_NODE:
    case QUERY_NODE_ATTRIBUTES:
    case QUERY_UNLEASED:
    case QUERY_REPLACE:
    case QUERY_IF_UNLOCKED:
    case QUERY_IF_UNUSED:
    case QUERY_CREDENTIALS:
    case QUERY_VALUES:
    case QUERY_KEYS_ONLY:
    case QUERY_ALL:
    case QUERY_ALL_ENVS:
    case QUERY_ATTENTION:
    case QUERY_CHANGING:
    case QUERY_PAUSED:
        return read_boolean(value, len, (bool *)((char *)q + p->offset));
    case QUERY_STATE:
        q->is_up = uri_equals(value, len, "up");
        return q->is_up || uri_equals(value, len, "down");
    case QUERY_AUTHORITY:
        q->without_authority = uri_equals(value, len, "false");
        return q->without_authority || uri_equals(value, len, "true");
    default:
        if (!decimal_parse(value, len, &number)) {
            return false;
        }
        memcpy((char *)q + p->offset, &number, sizeof(number));
        return true;
    }
}

/* Moves the decoded name= to the earlier ones. That overwrites the parameters between them, so the
 * route must take no other string. */
static void collect_name(char *name, struct query *q)
{
    if (q->names_count == 0) {
        q->names = name;
    } else {
        q->names[q->names_len++] = '\0';
    }
    memmove(q->names + q->names_len, name, q->name_len);
    q->names_len += q->name_len;
    q->names_count++;
    q->name = NULL;
    q->name_len = 0;
}

static enum err read_pair(struct uri_pair *pair, uint64_t taken, struct query *q,
                          const char **ret_why)
{
    const struct param *p;

    if (!uri_decode_query(pair->key, pair->key_len, &pair->key_len)) {
        *ret_why = "a query parameter's name has a bad percent escape";
        return ERR_BAD_QUERY;
    }
    p = find(pair);
    if (p == NULL || (taken & p->bit) == 0) {
        if (looks_like_condition(pair)) {
            *ret_why = "conditions do not go into the query, but into If-Match and "
                       "If-None-Match, or into a body as if_revision and if_absent";
        } else {
            *ret_why = "a query parameter is not one that this route takes";
        }
        return ERR_BAD_QUERY;
    }
    if (q->seen & p->bit) {
        *ret_why = "a query parameter appears twice";
        return ERR_BAD_QUERY;
    }
    if (!read_value(p, pair->value, pair->value_len, taken, q) || (q->seen & ~taken) != 0) {
        *ret_why = p->why;
        return p->err;
    }
    if (p->bit == QUERY_NAME && (taken & QUERY_NAMES) != 0) {
        collect_name(pair->value, q);
    } else {
        q->seen |= p->bit;
    }
    return ERR_OK;
}

/* consistency=, at_least= and after= exclude each other, except that a stream of stale data can
 * resume. */
static enum err check_consistency(struct query *q, uint64_t taken, const char **ret_why)
{
    const bool is_stale_stream = (taken & QUERY_EVENT_IDS) != 0 && q->consistency == SERVICE_STALE;

    if (q->seen & QUERY_AT_LEAST) {
        if (q->seen & QUERY_CONSISTENCY) {
            *ret_why = "consistency= and at_least= exclude each other";
            return ERR_BAD_QUERY;
        }
        q->consistency = SERVICE_AT_LEAST;
    }
    if ((q->seen & QUERY_AFTER) != 0 && (q->seen & (QUERY_CONSISTENCY | QUERY_AT_LEAST)) != 0 &&
        !is_stale_stream) {
        *ret_why = "after= excludes consistency= and at_least=: it already says what the response "
                   "must reflect";
        return ERR_BAD_QUERY;
    }
    return ERR_OK;
}

enum err query_read(struct uri *uri, uint64_t taken, struct query *ret_query, const char **ret_why)
{
    struct query q = {.consistency = SERVICE_LINEARIZABLE};
    struct uri_pair pair;
    enum err err = ERR_OK;

    if (taken == QUERY_ATTRIBUTES) {
        q.attributes = uri->query;
        q.attributes_len = uri->query_len;
    } else if (taken != QUERY_IGNORED) {
        while (err == ERR_OK && uri_query_next(uri, &pair)) {
            err = read_pair(&pair, taken, &q, ret_why);
        }
    }
    if (err == ERR_OK) {
        err = check_consistency(&q, taken, ret_why);
    }
    if (err == ERR_OK) {
        *ret_query = q;
    }
    return err;
}

uint64_t query_env_id(const struct query *q)
{
    return q->seen & QUERY_ENV_ID ? q->env_id : ENV_ID_DEFAULT;
}

unsigned query_limit(const struct query *q)
{
    return q->seen & QUERY_LIMIT ? (unsigned)q->limit : LIMIT_DEFAULT;
}
