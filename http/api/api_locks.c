/*
 * POST /api/locks: acquires and releases locks (docs/locks.md). The items become the operations of
 * one COMMAND_LOCKS, the releases first. With wait=, a second request to the core waits for the
 * grant.
 */
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "http/api/api.h"
#include "http/entry.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "http/write.h"
#include "raft_fsm/commands/command.h"

#define COUNT_FAULT "acquire and release take 1 to 128 items in all"

/* An item of `acquire` or `release`. */
struct item_body {
    struct json_text name;
    uint64_t process_id;
    uint64_t env_id;
    uint64_t token;
    bool tries;
};

enum {
    ITEM_NAME = 1 << 0,
    ITEM_PROCESS_ID = 1 << 1,
    ITEM_ENV_ID = 1 << 2,
    ITEM_TOKEN = 1 << 3,
    ITEM_NEEDED = ITEM_NAME | ITEM_PROCESS_ID,
};

static const struct json_member acquire_members[] = {
    {"name", JSON_TEXT, offsetof(struct item_body, name)},
    {"process_id", JSON_ID, offsetof(struct item_body, process_id)},
    {"env_id", JSON_ID, offsetof(struct item_body, env_id)},
    {"replaces", JSON_ID, offsetof(struct item_body, token)},
    {"try", JSON_BOOL, offsetof(struct item_body, tries)},
};

static const struct json_member release_members[] = {
    {"name", JSON_TEXT, offsetof(struct item_body, name)},
    {"process_id", JSON_ID, offsetof(struct item_body, process_id)},
    {"env_id", JSON_ID, offsetof(struct item_body, env_id)},
    {"token", JSON_ID, offsetof(struct item_body, token)},
};

static const struct json_schema acquire_schema = {acquire_members, sizeof(acquire_members) /
                                                                       sizeof(acquire_members[0])};
static const struct json_schema release_schema = {release_members, sizeof(release_members) /
                                                                       sizeof(release_members[0])};

struct locks_body {
    uint64_t node_id;
    uint64_t incarnation;
    uint64_t env_id;
    struct json_list acquire;
    struct json_list release;
};

enum { BODY_NODE_ID = 1 << 0, BODY_HEAD_MEMBERS = 3 };

static const struct json_member body_members[] = {
    {"node_id", JSON_ID, offsetof(struct locks_body, node_id)},
    {"incarnation", JSON_ID, offsetof(struct locks_body, incarnation)},
    {"env_id", JSON_ID, offsetof(struct locks_body, env_id)},
    {"acquire", JSON_LIST, offsetof(struct locks_body, acquire)},
    {"release", JSON_LIST, offsetof(struct locks_body, release)},
};

/* The items need the node and the environment, which may come after them. So the body is read
 * twice. */
static const struct json_schema head_schema = {body_members, BODY_HEAD_MEMBERS};
static const struct json_schema body_schema = {body_members,
                                               sizeof(body_members) / sizeof(body_members[0])};

/* A request that is being read. */
struct locks_reading {
    struct exchange *x; /* x->name_buffer holds the name of the current item */
    struct locks_body body;
    struct item_body item;
    struct buf releases; /* the release operations read so far, encoded */
    struct buf acquires;
    unsigned count;
};

/* --- Reading ------------------------------------------------------------------- */

static bool is_other_env(const struct query *q, uint64_t env_id)
{
    return (q->seen & QUERY_ENV_ID) != 0 && env_id != q->env_id;
}

static enum err read_item(struct locks_reading *r, uint32_t seen, struct command *op,
                          const char **ret_why)
{
    const struct item_body *item = &r->item;
    char *name = r->x->name_buffer;

    if (r->count == COMMAND_OPS_MAX) {
        *ret_why = COUNT_FAULT;
        return ERR_BAD_JSON;
    }
    if ((seen & ITEM_NEEDED) != ITEM_NEEDED) {
        *ret_why = "it takes name and process_id";
        return ERR_BAD_JSON;
    }
    if (item->tries && (seen & ITEM_TOKEN) != 0) {
        *ret_why = "try excludes replaces";
        return ERR_BAD_JSON;
    }
    op->env_id = (seen & ITEM_ENV_ID) != 0 ? item->env_id : r->body.env_id;
    if (is_other_env(&r->x->query, op->env_id)) {
        *ret_why = "env_id is not the one in the query";
        return ERR_BAD_REQUEST;
    }
    if (!json_text_copy(&item->name, name, sizeof(r->x->name_buffer), &op->name_len) ||
        !command_name_valid(name, op->name_len)) {
        *ret_why = err_text(ERR_BAD_NAME);
        return ERR_BAD_NAME;
    }
    op->name = name;
    op->node_id = r->body.node_id;
    op->process_id = item->process_id;
    if (item->tries) {
        op->flags |= COMMAND_IF_ABSENT;
    }
    if ((seen & ITEM_TOKEN) != 0) {
        op->flags |= COMMAND_IF_REVISION;
        op->if_revision = item->token;
    }
    return ERR_OK;
}

static enum err take_item(struct locks_reading *r, uint32_t seen, struct command op,
                          const char **ret_why)
{
    const enum err err = read_item(r, seen, &op, ret_why);

    if (err != ERR_OK) {
        return err;
    }
    command_ops_add(op.op == COMMAND_PUT ? &r->acquires : &r->releases, &op);
    r->count++;
    r->item = (struct item_body){.tries = false};
    return ERR_OK;
}

static enum err take_acquire(void *data, uint32_t seen, const char **ret_why)
{
    return take_item(data, seen, (struct command){.op = COMMAND_PUT}, ret_why);
}

static enum err take_release(void *data, uint32_t seen, const char **ret_why)
{
    const struct command op = {.op = COMMAND_REMOVE, .flags = COMMAND_IF_OWNER};

    return take_item(data, seen, op, ret_why);
}

/* Reads the body and its items. Returns false if the request was refused. */
static bool read_body(struct locks_reading *r)
{
    struct exchange *x = r->x;
    const char *text = (const char *)x->body.data;
    struct json_result result;
    enum err err = json_read(text, x->body.len, &head_schema, &r->body, &result);

    if (err == ERR_OK) {
        err = json_read(text, x->body.len, &body_schema, &r->body, &result);
    }
    if (err != ERR_OK) {
        if (result.condition.raw != NULL) {
            result.why = "an acquire takes try and replaces, a release takes token, and "
                         "incarnation is for the whole request";
        }
        write_refuse_json(x, err, &result);
        return false;
    }
    if ((result.seen & BODY_NODE_ID) == 0) {
        exchange_refuse(x, ERR_BAD_JSON, "the body takes node_id");
        return false;
    }
    if (r->count == 0) {
        exchange_refuse(x, ERR_BAD_JSON, COUNT_FAULT);
        return false;
    }
    if (x->query.wait > 0 && (r->count > 1 || r->releases.len > 0)) {
        exchange_refuse(x, ERR_BAD_QUERY,
                        "wait= takes one acquire and no release: to wait for several locks, use "
                        "GET /api/nodes/{node_id}/locks");
        return false;
    }
    return write_add_incarnation(x, r->body.incarnation);
}

/* The request needs no idempotency key: a retry has the same effect. */
void api_locks_post(struct exchange *x)
{
    struct command *c = &x->request.command;
    struct locks_reading r = {.x = x, .body.env_id = query_env_id(&x->query)};

    if (!write_take_no_conditions(x)) {
        return;
    }
    r.body.acquire = (struct json_list){&acquire_schema, &r.item, take_acquire, &r};
    r.body.release = (struct json_list){&release_schema, &r.item, take_release, &r};
    buf_init(&r.releases, COMMAND_ENCODED_MAX);
    buf_init(&r.acquires, COMMAND_ENCODED_MAX);
    if (read_body(&r)) {
        buf_put(&r.releases, r.acquires.data, r.acquires.len);
        CHECK(!r.releases.overflow && !r.acquires.overflow);
        c->op = COMMAND_LOCKS;
        c->ops.count = r.count;
        x->ops = buf_take(&r.releases, &c->ops.len);
        c->ops.bytes = x->ops;
        exchange_prepare(x, SERVICE_WRITE);
    }
    buf_fini(&r.releases);
    buf_fini(&r.acquires);
}

/* --- The response ------------------------------------------------------------------ */

static void put_refusal(struct buf *out, enum err err, const struct entry *current)
{
    buf_put_string(out, "\"state\":\"refused\",\"code\":\"");
    buf_put_string(out, err_code(err));
    buf_put_char(out, '"');
    if (current != NULL) {
        buf_put_string(out, ",\"current\":");
        entry_put(out, current);
    }
}

static void put_acquire(struct buf *out, const struct command *op, const struct verdict_result *r)
{
    const struct entry current = {op->env_id, op->name, op->name_len, r->owner};

    if (r->err == ERR_NOT_OWNER) {
        api_locks_put_state(out, LOCK_STATE_LOST, r->owner.revision);
    } else if (r->err != ERR_OK) {
        put_refusal(out, r->err, r->has_owner ? &current : NULL);
    } else if (r->has_owner) {
        api_locks_put_state(out, LOCK_STATE_HELD, r->owner.revision);
    } else {
        api_locks_put_state(out, LOCK_STATE_WAITING, 0);
    }
    if (r->is_drained) {
        buf_put_string(out, ",\"drained\":true");
    }
}

/* Appends the results of the operations of that kind. */
static void put_results(struct exchange *x, enum command_op kind)
{
    const struct command_ops *ops = &x->request.command.ops;
    const char *opening = "{";
    struct command op;
    size_t at = 0;

    for (unsigned i = 0; i < ops->count; i++) {
        const struct verdict_result *r = &x->request.verdict.results->at[i];

        command_ops_next(ops, &at, &op);
        if (op.op != kind) {
            continue;
        }
        buf_put_string(&x->out, opening);
        if (kind == COMMAND_PUT) {
            put_acquire(&x->out, &op, r);
        } else {
            buf_put_string(&x->out, "\"released\":");
            json_put_bool(&x->out, r->err == ERR_OK);
        }
        buf_put_char(&x->out, '}');
        opening = ",{";
    }
}

static void begin_reply(struct exchange *x)
{
    buf_put_string(&x->out, "{\"revision\":");
    buf_put_decimal(&x->out, x->request.revision);
    buf_put_string(&x->out, ",\"release\":[");
}

static void end_reply(struct exchange *x)
{
    buf_put_string(&x->out, "]}\n");
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}

/* Begins to wait for the lock. The name is copied, because the operations are freed with the first
 * response. */
static void begin_wait(struct exchange *x)
{
    struct command *c = &x->request.command;
    struct command op;
    size_t at = 0;

    command_ops_next(&c->ops, &at, &op);
    *c = (struct command){.env_id = op.env_id,
                          .name = memcpy(x->name_buffer, op.name, op.name_len),
                          .name_len = op.name_len,
                          .node_id = op.node_id,
                          .process_id = op.process_id,
                          .incarnation = c->incarnation};
    x->request.wait_ms = (uint32_t)x->query.wait * 1000;
    exchange_prepare(x, SERVICE_LOCKS_WAIT);
}

static void end_wait(struct exchange *x)
{
    const struct service_request *r = &x->request;

    begin_reply(x);
    buf_put_string(&x->out, "],\"acquire\":[{");
    if (r->err != ERR_OK) {
        put_refusal(&x->out, r->err, NULL);
    } else if (r->locks->count == 0) {
        put_refusal(&x->out, ERR_NAME_CLAIMED, NULL); /* another request released the ticket */
    } else {
        api_locks_put_state(&x->out, r->locks->at[0].state, r->locks->at[0].entry.owner.revision);
        if (r->locks->at[0].is_denied) {
            buf_put_string(&x->out, ",\"drained\":true");
        }
    }
    buf_put_char(&x->out, '}');
    end_reply(x);
}

void api_locks_post_answer(struct exchange *x)
{
    const struct verdict_results *results = x->request.verdict.results;

    if (x->request.op == SERVICE_LOCKS_WAIT) {
        end_wait(x);
        return;
    }
    if (!exchange_has_succeeded(x)) {
        return;
    }
    CHECK(results != NULL && results->count == x->request.command.ops.count);
    if (x->query.wait > 0 && results->at[0].err == ERR_OK && !results->at[0].has_owner) {
        begin_wait(x);
        return;
    }
    begin_reply(x);
    put_results(x, COMMAND_REMOVE);
    buf_put_string(&x->out, "],\"acquire\":[");
    put_results(x, COMMAND_PUT);
    end_reply(x);
}
