/*
 * /api/registry/{name} and /api/registry: looks up, registers or removes one name. A lookup without
 * a name is a list: api_list.c.
 */
#include <string.h>

#include "http/api/api.h"
#include "http/entry.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "http/watch/longpoll.h"
#include "http/write.h"
#include "raft_fsm/commands/command.h"

#define JSON_CONTENT_TYPE "application/json"

/* The body of a registration. */
struct put_body {
    struct json_text name;
    uint64_t env_id;
    uint64_t node_id;
    uint64_t process_id;
    uint64_t if_revision;
    uint64_t incarnation;
    bool if_absent;
};

enum {
    PUT_NAME = 1 << 0,
    PUT_NODE_ID = 1 << 1,
    PUT_PROCESS_ID = 1 << 2,
    PUT_ENV_ID = 1 << 3,
    PUT_IF_REVISION = 1 << 4,
    PUT_IF_ABSENT = 1 << 5,
    PUT_REVISION = 1 << 6,
    PUT_ENTRY = PUT_NAME | PUT_NODE_ID | PUT_PROCESS_ID | PUT_ENV_ID,
};

static const struct json_member put_members[] = {
    {"name", JSON_TEXT, offsetof(struct put_body, name)},
    {"node_id", JSON_ID, offsetof(struct put_body, node_id)},
    {"process_id", JSON_ID, offsetof(struct put_body, process_id)},
    {"env_id", JSON_ID, offsetof(struct put_body, env_id)},
    {"if_revision", JSON_ID, offsetof(struct put_body, if_revision)},
    {"if_absent", JSON_BOOL, offsetof(struct put_body, if_absent)},
    {"revision", JSON_ANY, 0},
    {"incarnation", JSON_ID, offsetof(struct put_body, incarnation)},
};

static const struct json_schema put_schema = {put_members,
                                              sizeof(put_members) / sizeof(put_members[0])};

/* --- What several handlers share ------------------------------------------ */

/* Copies environment and name of the request into its command. */
static void set_key(struct exchange *x, uint64_t env_id)
{
    x->request.command.env_id = env_id;
    x->request.command.name = x->name;
    x->request.command.name_len = x->name_len;
}

static struct entry make_entry(const struct exchange *x, const struct owner *owner)
{
    const struct command *c = &x->request.command;

    return (struct entry){
        .env_id = c->env_id, .name = c->name, .name_len = c->name_len, .owner = *owner};
}

static void reply_entry(struct exchange *x, int status, const struct owner *owner)
{
    struct entry e = make_entry(x, owner);

    entry_put_fields(&x->out, &e);
    api_nodes_add_holder(x, 0);
    buf_put_string(&x->out, "}\n");
    /* A response with the node gets no ETag: the node may change while the entry does not. */
    x->has_etag = x->request.nodes == NULL;
    x->etag = owner->revision;
    exchange_reply(x, status, JSON_CONTENT_TYPE);
}

/* Responds with the refusal of the state machine. */
static void refuse_write(struct exchange *x)
{
    const struct verdict *v = &x->request.verdict;

    if (v->has_owner) {
        struct entry current = make_entry(x, &v->owner);

        exchange_refuse_entry(x, x->request.err, &current);
    } else {
        exchange_refuse(x, x->request.err, NULL);
    }
}

/* Copies Idempotency-Key and If-Match into the command. Returns false if the request was
 * refused. */
static bool set_conditions(struct exchange *x)
{
    if (!write_take_key(x)) {
        return false;
    }
    return write_take_revision(x, &x->request.command);
}

/* --- Looking a name up ---------------------------------------------------- */

void api_registry_get(struct exchange *x)
{
    bool match;

    if (x->head.if_match != NULL) {
        exchange_refuse(x, ERR_BAD_HEADER, "If-Match is only for writes");
        return;
    }
    if (x->name == NULL) {
        api_list_get(x);
        return;
    }
    x->request.list = (struct service_list){.by_node = x->query.with_node, .limit = 1};
    if (x->query.seen & QUERY_AFTER) {
        /* A poll begins like a read that is at least as new as after=, otherwise "no change" could
         * be wrong. */
        x->query.at_least = x->query.after_revision;
    }
    if (x->query.seen &
        (QUERY_PREFIX | QUERY_NODE_ID | QUERY_UNLEASED | QUERY_LIMIT | QUERY_CURSOR)) {
        exchange_refuse(x, ERR_BAD_QUERY,
                        "name= asks for one name; prefix=, node_id=, unleased=, limit=, cursor= "
                        "for a list");
        return;
    }
    if (x->head.if_none_match != NULL && !head_none_match(&x->head, 0, &match)) {
        exchange_refuse(x, ERR_BAD_HEADER, "If-None-Match is not a list of entity tags");
        return;
    }
    set_key(x, query_env_id(&x->query));
    x->request.consistency = x->query.consistency;
    x->request.at_least = x->query.at_least;
    exchange_prepare(x, SERVICE_READ);
}

void api_registry_get_answer(struct exchange *x)
{
    const struct service_request *r = &x->request;
    bool match = false;

    x->no_cache = true;
    x->has_staleness = r->consistency == SERVICE_STALE;
    x->staleness_ms = r->staleness_ms;
    if (x->name != NULL && (x->query.seen & (QUERY_AFTER | QUERY_WAIT)) != 0 &&
        longpoll_begin(x, reply_entry)) {
        return;
    }
    if (r->err != ERR_OK) {
        exchange_refuse(x, r->err, NULL);
        return;
    }
    if (r->op == SERVICE_ENVS) {
        api_list_compare(x);
        return;
    }
    if (r->op == SERVICE_LIST) {
        api_list_reply(x);
        return;
    }
    /* A revision from another history may denote a different entry, so it never matches. */
    if (x->head.if_none_match != NULL && !r->is_foreign && r->nodes == NULL) {
        head_none_match(&x->head, r->found.revision, &match);
    }
    /* libmicrohttpd sends a 304 without the body but with its length, as RFC 9110 requires. */
    reply_entry(x, match ? MHD_HTTP_NOT_MODIFIED : MHD_HTTP_OK, &r->found);
}

/* --- Registering a name --------------------------------------------------- */

/* Copies the name in the body to x->name. Returns false if the request was refused. */
static bool set_name(struct exchange *x, const struct put_body *body)
{
    size_t len;

    if (!json_text_copy(&body->name, x->name_buffer, sizeof(x->name_buffer), &len) ||
        !command_name_valid(x->name_buffer, len)) {
        exchange_refuse(x, ERR_BAD_NAME, NULL);
        return false;
    }
    if (x->name != NULL && (x->name_len != len || memcmp(x->name, x->name_buffer, len) != 0)) {
        exchange_refuse(x, ERR_BAD_REQUEST, "the name in the body is not the one in the path");
        return false;
    }
    x->name = x->name_buffer;
    x->name_len = len;
    return true;
}

/* Adds the conditions in the body to those of the headers. Returns false if the request was
 * refused. */
static bool add_conditions(struct exchange *x, const struct put_body *body, uint32_t seen)
{
    struct command *c = &x->request.command;

    if ((seen & PUT_REVISION) != 0 && (seen & PUT_ENTRY) != PUT_ENTRY) {
        exchange_refuse(x, ERR_BAD_JSON, WRITE_LONE_REVISION);
        return false;
    }
    if ((seen & PUT_IF_REVISION) != 0) {
        if ((c->flags & COMMAND_IF_REVISION) != 0 && c->if_revision != body->if_revision) {
            exchange_refuse(x, ERR_BAD_REQUEST,
                            "if_revision in the body is not the revision in If-Match");
            return false;
        }
        c->if_revision = body->if_revision;
        c->flags |= COMMAND_IF_REVISION;
    }
    if (x->head.if_none_match != NULL && !head_is_any(x->head.if_none_match)) {
        exchange_refuse(x, ERR_BAD_HEADER, "on a write, If-None-Match takes only *");
        return false;
    }
    if (body->if_absent || x->head.if_none_match != NULL) {
        c->flags |= COMMAND_IF_ABSENT;
    }
    if ((c->flags & COMMAND_IF_ABSENT) != 0 && (c->flags & COMMAND_IF_REVISION) != 0) {
        exchange_refuse(x, x->head.if_none_match != NULL ? ERR_BAD_HEADER : ERR_BAD_JSON,
                        "if_absent, or If-None-Match, excludes if_revision and If-Match");
        return false;
    }
    return true;
}

/* Reads the body into the command. Returns false if the request was refused. */
static bool read_body(struct exchange *x)
{
    struct put_body body = {.env_id = query_env_id(&x->query)};
    struct json_result result;
    enum err err = json_read((const char *)x->body.data, x->body.len, &put_schema, &body, &result);

    if (err != ERR_OK) {
        write_refuse_json(x, err, &result);
        return false;
    }
    if ((result.seen & PUT_NODE_ID) == 0 || (result.seen & PUT_PROCESS_ID) == 0) {
        exchange_refuse(x, ERR_BAD_JSON, "the body takes node_id and process_id");
        return false;
    }
    if ((result.seen & PUT_NAME) == 0 && x->name == NULL) {
        exchange_refuse(x, ERR_BAD_JSON, "the body takes a name");
        return false;
    }
    if ((result.seen & PUT_NAME) != 0 && !set_name(x, &body)) {
        return false;
    }
    if ((result.seen & PUT_ENV_ID) != 0 && (x->query.seen & QUERY_ENV_ID) != 0 &&
        body.env_id != x->query.env_id) {
        exchange_refuse(x, ERR_BAD_REQUEST, "env_id in the body is not the one in the query");
        return false;
    }
    set_key(x, body.env_id);
    x->request.command.node_id = body.node_id;
    x->request.command.process_id = body.process_id;
    if (!add_conditions(x, &body, result.seen)) {
        return false;
    }
    return write_add_incarnation(x, body.incarnation);
}

void api_registry_put(struct exchange *x)
{
    x->request.command.op = COMMAND_PUT;
    if (!set_conditions(x)) {
        return;
    }
    if (read_body(x)) {
        exchange_prepare(x, SERVICE_WRITE);
    }
}

void api_registry_put_answer(struct exchange *x)
{
    const struct verdict *v = &x->request.verdict;

    x->revision = v->revision;
    if (x->request.err != ERR_OK) {
        refuse_write(x);
        return;
    }
    if (v->created && x->route == ROUTE_REGISTRY_POST) {
        struct entry e = make_entry(x, &v->owner);

        x->location = entry_target(&e); /* PUT needs no Location (RFC 9110, 15.3.2) */
    }
    reply_entry(x, v->created ? MHD_HTTP_CREATED : MHD_HTTP_OK, &v->owner);
}

/* --- Removing a name ------------------------------------------------------ */

void api_registry_delete(struct exchange *x)
{
    struct command *c = &x->request.command;
    uint64_t guard = x->query.seen & (QUERY_NODE_ID | QUERY_PROCESS_ID);

    c->op = COMMAND_REMOVE;
    if (x->name == NULL) {
        exchange_refuse(x, ERR_BAD_QUERY, "the name to remove belongs in the path or in ?name=");
        return;
    }
    if (x->head.if_none_match != NULL) {
        exchange_refuse(x, ERR_BAD_HEADER, "DELETE does not support If-None-Match");
        return;
    }
    if (guard != 0) {
        if (guard != (QUERY_NODE_ID | QUERY_PROCESS_ID)) {
            exchange_refuse(x, ERR_BAD_QUERY, "node_id= and process_id= go together");
            return;
        }
        c->flags |= COMMAND_IF_OWNER;
        c->node_id = x->query.node_id;
        c->process_id = x->query.process_id;
    }
    if (!set_conditions(x)) {
        return;
    }
    set_key(x, query_env_id(&x->query));
    exchange_prepare(x, SERVICE_WRITE);
}

void api_registry_delete_answer(struct exchange *x)
{
    const struct verdict *v = &x->request.verdict;

    x->revision = v->revision;
    if (x->request.err != ERR_OK) {
        refuse_write(x);
        return;
    }
    reply_entry(x, MHD_HTTP_OK, &v->owner);
    /* Send no ETag: a removed entry has no current revision that a condition could use. */
    x->has_etag = false;
}
