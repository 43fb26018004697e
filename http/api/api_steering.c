/*
 * POST /api/singletons/move, /pause and /resume. They do not wait for the holder to stop.
 *
 * Unknown members are refused: if a misspelt one were ignored, the wrong service could stop.
 */
#include "base/buf.h"
#include "base/mem.h"
#include "http/api/api.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "http/write.h"

struct steering_body {
    struct json_text name;
    uint64_t env_id;
    struct json_text text;
    uint64_t token;
    bool elsewhere;
    bool is_exclusive;
    uint32_t seen;
};

/* The places of the members in both tables. */
enum {
    STEERING_NAME = 1 << 0,
    STEERING_ENV_ID = 1 << 1,
    STEERING_TEXT = 1 << 2,
    STEERING_TOKEN = 1 << 3, /* only of a move */
};

static const struct json_member move_members[] = {
    {"name", JSON_TEXT, offsetof(struct steering_body, name)},
    {"env_id", JSON_ID, offsetof(struct steering_body, env_id)},
    {"to", JSON_TEXT, offsetof(struct steering_body, text)},
    {"token", JSON_ID, offsetof(struct steering_body, token)},
    {"elsewhere", JSON_BOOL, offsetof(struct steering_body, elsewhere)},
};

static const struct json_member pause_members[] = {
    {"name", JSON_TEXT, offsetof(struct steering_body, name)},
    {"env_id", JSON_ID, offsetof(struct steering_body, env_id)},
    {"reason", JSON_TEXT, offsetof(struct steering_body, text)},
    {"exclusive", JSON_BOOL, offsetof(struct steering_body, is_exclusive)},
};

static const struct {
    struct json_schema schema;
    const char *text_rule;
} steering_forms[] = {
    [SINGLETON_MOVE] = {{move_members, 5}, "to must be a host of 1 to 128 bytes, without NUL"},
    [SINGLETON_PAUSE] = {{pause_members, 4},
                         "reason must be at most 120 bytes long, without control characters"},
    [SINGLETON_RESUME] = {{pause_members, 2}, NULL},
};

/* Returns false if the request was refused. */
static bool read_steering(struct exchange *x, const struct json_schema *schema,
                          struct steering_body *body)
{
    struct json_result result;
    const enum err err = json_read((const char *)x->body.data, x->body.len, schema, body, &result);

    if (err != ERR_OK) {
        write_refuse_json(x, err, &result);
        return false;
    }
    body->seen = result.seen;
    if ((body->seen & STEERING_NAME) == 0) {
        exchange_refuse(x, ERR_BAD_JSON, "the body must have a name");
        return false;
    }
    if ((x->query.seen & QUERY_ENV_ID) != 0 && body->env_id != x->query.env_id) {
        exchange_refuse(x, ERR_BAD_REQUEST, "env_id in the body is not the one in the query");
        return false;
    }
    return write_take_only(x, schema);
}

/* Copies the host or the reason into the command. Returns false if it is invalid. */
static bool take_steering_text(struct exchange *x, const struct json_text *text)
{
    struct command_steering *s = &x->request.command.steering;
    char *copy = mem_alloc(SINGLETON_HOST_MAX);

    x->ops = (uint8_t *)copy;
    s->text.at = copy;
    if (!json_text_copy(text, copy, SINGLETON_HOST_MAX, &s->text.len)) {
        return false;
    }
    if (s->action == SINGLETON_MOVE && !command_name_valid(copy, s->text.len)) {
        return false;
    }
    return command_steering_valid(s);
}

static void prepare_steering(struct exchange *x, enum singleton_action action)
{
    struct command *c = &x->request.command;
    struct steering_body body = {.env_id = query_env_id(&x->query)};

    if (!read_steering(x, &steering_forms[action].schema, &body)) {
        return;
    }
    if (action == SINGLETON_MOVE && (body.seen & STEERING_TOKEN) != 0 && body.token == 0) {
        exchange_refuse(x, ERR_BAD_JSON, "token must not be 0");
        return;
    }
    *c = (struct command){.op = COMMAND_LOCKS_STEER,
                          .env_id = body.env_id,
                          .name = x->name_buffer,
                          .if_revision = body.token,
                          .steering = {.action = action,
                                       .elsewhere = body.elsewhere,
                                       .is_exclusive = body.is_exclusive}};
    if (body.token != 0) {
        c->flags |= COMMAND_IF_REVISION;
    }
    if (!json_text_copy(&body.name, x->name_buffer, sizeof(x->name_buffer), &c->name_len) ||
        !command_name_valid(c->name, c->name_len)) {
        exchange_refuse(x, ERR_BAD_NAME, NULL);
        return;
    }
    if ((body.seen & STEERING_TEXT) != 0 && !take_steering_text(x, &body.text)) {
        exchange_refuse(x, ERR_BAD_JSON, steering_forms[action].text_rule);
        return;
    }
    if (write_take_no_conditions(x) && write_take_key(x)) {
        exchange_prepare(x, SERVICE_WRITE);
    }
}

void api_steering_move(struct exchange *x)
{
    prepare_steering(x, SINGLETON_MOVE);
}

void api_steering_pause(struct exchange *x)
{
    prepare_steering(x, SINGLETON_PAUSE);
}

void api_steering_resume(struct exchange *x)
{
    prepare_steering(x, SINGLETON_RESUME);
}

void api_steering_move_answer(struct exchange *x)
{
    const struct verdict *v = &x->request.verdict;
    struct buf *out = &x->out;

    if (!exchange_has_succeeded(x)) {
        return;
    }
    buf_put_string(out, "{\"moved\":");
    json_put_bool(out, v->changed);
    if (v->has_owner) {
        json_put_number(out, ",\"token\":", v->owner.revision);
    }
    if (v->results != NULL) {
        json_put_number(out, ",\"to\":{\"node_id\":", v->results->at[0].owner.node_id);
        json_put_number(out, ",\"process_id\":", v->results->at[0].owner.process_id);
        buf_put_char(out, '}');
    }
    buf_put_string(out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}

void api_steering_pause_answer(struct exchange *x)
{
    if (!exchange_has_succeeded(x)) {
        return;
    }
    buf_put_string(&x->out, "{\"changed\":");
    json_put_bool(&x->out, x->request.verdict.changed);
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}
