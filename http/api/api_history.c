/*
 * /api/history: the changes of one name or value, with their time, cause and author.
 *
 * The end of a node is one change, which does not list its names. So the handler tracks which node
 * holds the name, and reports the end of that node as a removal. If the name was registered before
 * the history begins, its holder is in the registry, or among the departed names (history.h).
 *
 * Host and pid are those that the holder's node had when it got the name: node ids are reused.
 *
 * The record of a singleton supplies older changes, and what its holders said about their ends.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/mem.h"
#include "http/api/api.h"
#include "http/change.h"
#include "http/holder.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/state/history.h"

enum {
    /* Size limits in bytes of JSON, including the quotes. Longer values are left out, which limits
     * the size of the response. */
    HOST_BYTES_MAX = 130,
    PID_BYTES_MAX = 22,
};

/* The attributes callsign.host and callsign.pid of a node. A missing one is "". */
struct history_origin {
    char host[HOST_BYTES_MAX];
    char pid[PID_BYTES_MAX];
};

struct history_line {
    enum history_kind kind;
    size_t value_size;
    uint64_t revision;
    struct owner owner; /* the process that got or lost the name */
    struct history_origin origin;
    struct history_stamp stamp;
    char author[HISTORY_AUTHOR_MAX];
};

struct history_scan {
    const struct command *name;
    bool is_of_value;                       /* `name` is the key of a value */
    const struct service_singleton *record; /* NULL unless the name is a singleton */
    struct history_start start;
    struct owner holder;          /* its revision is 0 if no holder is known */
    struct history_origin origin; /* the host and pid of the holder */
    uint64_t held_until;          /* the holder lost the name by this revision */
    uint64_t count;               /* lines found; the ring has the last `limit` */
    unsigned limit;
    struct history_line ring[];
};

void api_history_get(struct exchange *x)
{
    struct service_request *r = &x->request;

    if (x->name == NULL) {
        exchange_refuse(x, ERR_BAD_QUERY, "name= is missing");
        return;
    }
    r->command = (struct command){
        .env_id = query_env_id(&x->query), .name = x->name, .name_len = x->name_len};
    r->consistency = x->query.consistency;
    r->at_least = x->query.at_least;
    exchange_prepare(x, SERVICE_HISTORY);
}

/* --- Reading the history ------------------------------------------------------------ */

static bool is_of_name(const struct history_scan *s, const struct history_change *c)
{
    const bool has_kind = s->is_of_value ? history_is_of_value(c) : history_is_of_name(c);

    return has_kind && c->entry.env_id == s->name->env_id &&
           c->entry.name_len == s->name->name_len &&
           memcmp(c->entry.name, s->name->name, s->name->name_len) == 0;
}

/* Remembers the latest holder that got the name before the history begins. */
static void consider_holder(struct history_scan *s, const struct owner *holder, uint64_t until)
{
    if (holder->revision <= s->start.revision && holder->revision > s->holder.revision) {
        s->holder = *holder;
        s->held_until = until;
    }
}

/* Opens a cursor at the start of the history. Retries if the core advances the start
 * concurrently. */
static void seek_start(struct history *h, struct history_start *ret_start,
                       struct history_cursor *ret_cursor)
{
    do {
        history_get_start(h, ret_start);
    } while (!history_seek(h, ret_start->revision, ret_cursor));
}

static void find_departed(struct history_scan *s, struct history *departed)
{
    const uint64_t end = history_revision(departed);
    struct history_cursor cursor;
    struct history_start ignored;
    struct history_change c;

    seek_start(departed, &ignored, &cursor);
    while (history_next(&cursor, &c) == HISTORY_CHANGE && c.revision <= end) {
        if (is_of_name(s, &c)) {
            consider_holder(s, &c.previous, c.ended_by);
        }
    }
    history_close(&cursor);
}

/* Copies the value, if the attribute has this key and fits into `size` bytes of JSON. */
static void take_attribute(const struct command_attribute *a, const char *key, char *ret_value,
                           size_t size)
{
    const bool has_key = a->key_len == strlen(key) && memcmp(a->key, key, a->key_len) == 0;

    if (has_key && json_text_len(a->value, a->value_len) <= size) {
        memcpy(ret_value, a->value, a->value_len);
        ret_value[a->value_len] = '\0';
    }
}

/* Returns the host and pid that the node has published. `node` may be NULL. */
static struct history_origin origin_of(const struct node_info *node)
{
    struct history_origin origin = {.host = ""};
    struct command_attribute a;
    size_t at = 0;

    if (node == NULL) {
        return origin;
    }
    while (command_node_next_attribute(node->attributes, node->attributes_len, &at, &a)) {
        take_attribute(&a, "callsign.host", origin.host, sizeof(origin.host));
        take_attribute(&a, "callsign.pid", origin.pid, sizeof(origin.pid));
    }
    return origin;
}

static void add_line(struct history_scan *s, const struct history_change *c,
                     const struct owner *owner)
{
    struct history_line *line = &s->ring[s->count++ % s->limit];

    if (c->kind == HISTORY_PUT) {
        s->origin = origin_of(c->node);
    }
    *line = (struct history_line){.kind = c->kind,
                                  .value_size = c->value_size,
                                  .revision = c->revision,
                                  .owner = *owner,
                                  .origin = s->origin,
                                  .stamp = c->stamp};
    line->stamp.author = memcpy(line->author, c->stamp.author, c->stamp.author_len);
    s->holder = c->entry.owner;
    s->held_until = UINT64_MAX;
}

/* Whether the change is the end of the node that holds the name. */
static bool ends_holder(const struct history_scan *s, const struct history_change *c)
{
    return c->kind == HISTORY_NODE_DOWN && s->holder.revision != 0 &&
           c->node_id == s->holder.node_id && c->revision <= s->held_until;
}

/* Released commands know only the causes of the history. */
static enum history_cause convert_cause(enum singleton_cause cause)
{
    switch (cause) {
    case SINGLETON_LEASE_EXPIRED:
        return HISTORY_BY_EXPIRY;
    case SINGLETON_NEW_INCARNATION:
        return HISTORY_BY_INCARNATION;
    case SINGLETON_ENVIRONMENT_REMOVED:
        return HISTORY_BY_ENVIRONMENT;
    case SINGLETON_RESTORE:
        return HISTORY_BY_RESTORE;
    default:
        return HISTORY_BY_REQUEST;
    }
}

/* Adds the grant and the loss of a recorded holder, as far as they precede the history. */
static void add_recorded_lines(struct history_scan *s, const struct singleton_holder *h)
{
    struct history_line line = {
        .kind = HISTORY_PUT, .revision = h->token, .owner = {h->node_id, h->process_id, h->token}};

    if (h->token > s->start.revision) {
        return;
    }
    if (!h->held_before && h->work.passes == 0) {
        line.stamp.time_ms = h->start_ms;
    }
    s->ring[s->count++ % s->limit] = line;
    if (h->loss.revision == 0 || h->loss.revision > s->start.revision) {
        return;
    }
    line.kind = HISTORY_REMOVE;
    line.revision = h->loss.revision;
    line.stamp = (struct history_stamp){.time_ms = h->end_ms,
                                        .cause = convert_cause(h->loss.cause),
                                        .author = h->by.at,
                                        .author_len = h->by.len};
    s->ring[s->count++ % s->limit] = line;
}

static void scan(struct history_scan *s, struct history *h, const struct service_request *r)
{
    struct history_cursor cursor;
    struct history_change c;

    seek_start(h, &s->start, &cursor);
    for (unsigned i = 0; s->record != NULL && i < s->record->holders_count; i++) {
        add_recorded_lines(s, &s->record->holders[i]);
    }
    if (!s->is_of_value && r->err == ERR_OK) {
        consider_holder(s, &r->found, UINT64_MAX);
    }
    if (!s->is_of_value && history_departed(h) != NULL) {
        find_departed(s, history_departed(h));
    }
    while (history_next(&cursor, &c) == HISTORY_CHANGE && c.revision <= r->revision) {
        if (is_of_name(s, &c)) {
            add_line(s, &c, c.kind == HISTORY_PUT ? &c.entry.owner : &c.previous);
        } else if (ends_holder(s, &c)) {
            add_line(s, &c, &s->holder);
        }
    }
    history_close(&cursor);
}

/* --- The response -------------------------------------------------------------------- */

static void put_origin(struct buf *out, const struct history_origin *origin)
{
    holder_put_place(out, (struct singleton_text){origin->host, strlen(origin->host)},
                     (struct singleton_text){origin->pid, strlen(origin->pid)});
}

static const struct singleton_holder *find_recorded(const struct history_scan *s, uint64_t token)
{
    for (unsigned i = 0; s->record != NULL && i < s->record->holders_count; i++) {
        if (s->record->holders[i].token == token) {
            return &s->record->holders[i];
        }
    }
    return NULL;
}

static void put_name_change(struct buf *out, const struct history_scan *s,
                            const struct history_line *line)
{
    const struct singleton_holder *h = find_recorded(s, line->owner.revision);

    buf_printf(out,
               "{\"event\":\"%s\",\"revision\":%" PRIu64 ",\"node_id\":%" PRIu64
               ",\"process_id\":%" PRIu64,
               line->kind == HISTORY_PUT ? "put" : "remove", line->revision, line->owner.node_id,
               line->owner.process_id);
    if (h == NULL) {
        put_origin(out, &line->origin);
        return;
    }
    holder_put_place(out, h->host, h->pid);
    if (line->kind != HISTORY_PUT) {
        holder_put_report(out, &h->report);
        json_put_known_time(out, ",\"last_alive\":", h->loss.last_alive_ms);
    }
}

static void put_value_change(struct buf *out, const struct history_line *line)
{
    if (line->kind == HISTORY_SET) {
        json_put_number(out, "{\"event\":\"set\",\"revision\":", line->revision);
        json_put_number(out, ",\"size\":", line->value_size);
    } else {
        json_put_number(out, "{\"event\":\"unset\",\"revision\":", line->revision);
    }
}

static void put_lines(struct buf *out, const struct history_scan *s)
{
    const uint64_t first = s->count - MIN(s->count, s->limit);

    buf_put_string(out, ",\"changes\":[");
    for (uint64_t i = first; i < s->count; i++) {
        const struct history_line *line = &s->ring[i % s->limit];

        if (i > first) {
            buf_put_char(out, ',');
        }
        if (s->is_of_value) {
            put_value_change(out, line);
        } else {
            put_name_change(out, s, line);
        }
        change_put_stamp(out, &line->stamp);
        buf_put_char(out, '}');
    }
    buf_printf(out, "],\"omitted\":%" PRIu64, first);
}

static void put_recorded_holders(struct buf *out, const struct service_singleton *record)
{
    buf_put_string(out, ",\"holders\":[");
    for (unsigned i = 0; i < record->holders_count; i++) {
        if (i > 0) {
            buf_put_char(out, ',');
        }
        holder_put(out, record, i);
    }
    json_put_number(out, "],\"holders_omitted\":", record->head.omitted);
    json_put_known_time(out, ",\"holders_since\":", record->head.since_ms);
}

void api_history_get_answer(struct exchange *x)
{
    const struct service_request *r = &x->request;
    const unsigned limit = query_limit(&x->query);
    struct history_scan *s = mem_zalloc(1, sizeof(*s) + limit * sizeof(s->ring[0]));
    struct buf *out = &x->out;

    s->name = &r->command;
    s->limit = limit;
    s->is_of_value = x->query.with_values;
    if (!s->is_of_value && r->singletons != NULL) {
        s->record = &r->singletons->at[0];
    }
    scan(s, service_history(x->host->service), r);
    buf_put_string(out, "{\"name\":");
    json_put_text(out, x->name, x->name_len);
    buf_printf(out, ",\"env_id\":%" PRIu64 ",\"revision\":%" PRIu64, r->command.env_id,
               r->revision);
    put_lines(out, s);
    if (s->record != NULL) {
        put_recorded_holders(out, s->record);
        buf_put_string(out, ",\"operations\":");
        holder_put_operations(out, s->record->operations);
    }
    json_put_known_time(out, ",\"now\":", service_time_ms(x->host->service));
    buf_printf(out, ",\"since\":{\"revision\":%" PRIu64, s->start.revision);
    change_put_start(out, &s->start);
    buf_put_string(out, "}}\n");
    free(s);
    x->no_cache = true;
    x->has_staleness = r->consistency == SERVICE_STALE;
    x->staleness_ms = r->staleness_ms;
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}
