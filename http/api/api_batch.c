/*
 * /api/batch: several operations, of which all are applied or none.
 *
 * The operations are encoded one by one as the body is read. In this form they are written to the
 * log, and the response takes their names from it.
 */
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "http/api/api.h"
#include "http/entry.h"
#include "http/json.h"
#include "http/problem.h"
#include "http/server/exchange.h"
#include "http/value.h"
#include "http/write.h"
#include "raft_fsm/commands/command.h"

/* One operation in the body. */
struct op_body {
    struct json_text op;
    struct json_text name;
    uint64_t env_id;
    uint64_t node_id;
    uint64_t process_id;
    uint64_t if_revision;
    bool if_absent;
    /* Operations on names ignore these, whatever their type. */
    struct json_value key;
    struct json_value value;
    struct json_value token;
    /* Only operations on prefixes read these. */
    struct json_value prefix;
    struct json_value from;
    struct json_value count;
    struct json_value max_revision;
    struct json_value keep_linked;
    struct json_value limit;
};

enum {
    OP_OP = 1 << 0,
    OP_NAME = 1 << 1,
    OP_ENV_ID = 1 << 2,
    OP_NODE_ID = 1 << 3,
    OP_PROCESS_ID = 1 << 4,
    OP_IF_REVISION = 1 << 5,
    OP_IF_ABSENT = 1 << 6,
    OP_REVISION = 1 << 7,
    OP_KEY = 1 << 8,
    OP_VALUE = 1 << 9,
    OP_TOKEN = 1 << 10,
    OP_PREFIX = 1 << 11,
    OP_FROM = 1 << 12,
    OP_COUNT = 1 << 13,
    OP_MAX_REVISION = 1 << 14,
    OP_KEEP_LINKED = 1 << 15,
    OP_LIMIT = 1 << 16,
    OP_RANGE = OP_PREFIX | OP_FROM | OP_COUNT | OP_MAX_REVISION | OP_KEEP_LINKED | OP_LIMIT,
    OP_OWNER = OP_NODE_ID | OP_PROCESS_ID,
    OP_ENTRY = OP_OWNER | OP_NAME | OP_ENV_ID,
};

static const struct json_member op_members[] = {
    {"op", JSON_TEXT, offsetof(struct op_body, op)},
    {"name", JSON_TEXT, offsetof(struct op_body, name)},
    {"env_id", JSON_ID, offsetof(struct op_body, env_id)},
    {"node_id", JSON_ID, offsetof(struct op_body, node_id)},
    {"process_id", JSON_ID, offsetof(struct op_body, process_id)},
    {"if_revision", JSON_ID, offsetof(struct op_body, if_revision)},
    {"if_absent", JSON_BOOL, offsetof(struct op_body, if_absent)},
    {"revision", JSON_ANY, 0},
    {"key", JSON_VALUE, offsetof(struct op_body, key)},
    {"value", JSON_VALUE, offsetof(struct op_body, value)},
    {"token", JSON_VALUE, offsetof(struct op_body, token)},
    {"prefix", JSON_VALUE, offsetof(struct op_body, prefix)},
    {"from", JSON_VALUE, offsetof(struct op_body, from)},
    {"count", JSON_VALUE, offsetof(struct op_body, count)},
    {"max_revision", JSON_VALUE, offsetof(struct op_body, max_revision)},
    {"keep_linked", JSON_VALUE, offsetof(struct op_body, keep_linked)},
    {"limit", JSON_VALUE, offsetof(struct op_body, limit)},
    /* Misplaced guards. They are listed so that operations on values can refuse them. */
    {"lock", JSON_ANY, 0},
    {"guard", JSON_ANY, 0},
};

static const struct json_schema op_schema = {op_members,
                                             sizeof(op_members) / sizeof(op_members[0])};

struct batch_body {
    struct json_list ops;
    uint64_t incarnation;
};

enum { BATCH_OPS = 1 << 0, BATCH_INCARNATION = 1 << 1 };

static const struct json_member batch_members[] = {
    {"ops", JSON_LIST, offsetof(struct batch_body, ops)},
    {"incarnation", JSON_ID, offsetof(struct batch_body, incarnation)},
    /* Misplaced guards, as above. */
    {"lock", JSON_ANY, 0},
    {"token", JSON_ANY, 0},
    {"guard", JSON_ANY, 0},
};

static const struct json_schema batch_schema = {batch_members,
                                                sizeof(batch_members) / sizeof(batch_members[0])};

#define COUNT_FAULT "a batch takes 1 to 128 operations"
#define SIZE_FAULT  "a value has up to 32 KiB; a batch has up to 64 KiB of them, and 128 KiB in all"

enum { VALUES_SIZE_MAX = 2 * VALUE_SIZE_MAX };

/* A batch that is being read. */
struct reading {
    struct exchange *x; /* x->name_buffer holds the name of the current operation */
    struct op_body body;
    struct buf ops; /* the operations read so far, encoded */
    unsigned count;
    struct buf value;   /* the bytes of the current operation */
    size_t values_size; /* those of all operations */
    bool needs_values;  /* the command is a COMMAND_VALUES */
    bool begins_with_guard;
    bool lacks_owner; /* an operation has no node_id and process_id */
    /* The strings of the current operation's range. */
    char from[COMMAND_NAME_MAX];
    char link[COMMAND_LINK_MAX];
};

/* --- Reading the operations ----------------------------------------------- */

static bool text_is(const struct json_text *text, const char *wanted)
{
    char word[16];
    size_t len;

    return json_text_copy(text, word, sizeof(word), &len) && len == strlen(wanted) &&
           memcmp(word, wanted, len) == 0;
}

/* Reads the kind of the operation. Returns false if the kind is unknown. */
static bool read_kind(const struct op_body *body, enum command_op *ret_op)
{
    static const struct {
        const char *word;
        enum command_op op;
    } kinds[] = {{"put", COMMAND_PUT},
                 {"remove", COMMAND_REMOVE},
                 {"get", COMMAND_GET},
                 {"set", COMMAND_SET},
                 {"unset", COMMAND_UNSET},
                 {"check", COMMAND_CHECK},
                 {"guard", COMMAND_GUARD},
                 {"check_prefix", COMMAND_CHECK_PREFIX},
                 {"unset_prefix", COMMAND_UNSET_PREFIX}};

    for (unsigned i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
        if (text_is(&body->op, kinds[i].word)) {
            *ret_op = kinds[i].op;
            return true;
        }
    }
    return false;
}

/* Returns what is wrong with the members of the operation, or NULL. */
static const char *check_members(const struct command *op, const struct op_body *body,
                                 uint32_t seen)
{
    uint32_t owner = seen & OP_OWNER;

    if ((seen & OP_NAME) == 0) {
        return "it takes a name";
    }
    if ((seen & OP_REVISION) != 0 && (seen & OP_ENTRY) != OP_ENTRY) {
        return WRITE_LONE_REVISION;
    }
    if (op->op == COMMAND_PUT && owner != OP_OWNER) {
        return "a put takes node_id and process_id";
    }
    if (owner != 0 && owner != OP_OWNER) {
        return "node_id and process_id go together";
    }
    if (body->if_absent && op->op == COMMAND_REMOVE) {
        return "if_absent does not go with a remove";
    }
    if (body->if_absent && (op->flags & (COMMAND_IF_REVISION | COMMAND_IF_OWNER)) != 0) {
        return "if_absent excludes if_revision and the owner's guard";
    }
    return NULL;
}

/* Sets the conditions and the owner of the operation. */
static void set_guards(struct command *op, const struct op_body *body, uint32_t seen)
{
    if ((seen & OP_OWNER) == OP_OWNER) {
        op->node_id = body->node_id;
        op->process_id = body->process_id;
        if (op->op != COMMAND_PUT) {
            op->flags |= COMMAND_IF_OWNER;
        }
    }
    if ((seen & OP_IF_REVISION) != 0) {
        op->if_revision = body->if_revision;
        op->flags |= COMMAND_IF_REVISION;
    }
}

/* Like check_members(), for a set, an unset or a check. */
static const char *check_value_members(const struct command *op, const struct op_body *body,
                                       uint32_t seen)
{
    const uint32_t known = OP_OP | OP_KEY | OP_VALUE | OP_ENV_ID | OP_IF_ABSENT | OP_IF_REVISION;

    if (body->key.type != JSON_TYPE_STRING) {
        return "it takes a key";
    }
    if ((seen & ~known) != 0) {
        return "its conditions are if_absent and if_revision; a guard is an operation of its own";
    }
    if (op->op == COMMAND_SET && body->value.type != JSON_TYPE_STRING) {
        return "a set takes a value in base64";
    }
    if (op->op != COMMAND_SET && (seen & OP_VALUE) != 0) {
        return "only a set takes a value: contents cannot be compared";
    }
    if (body->if_absent && (op->op == COMMAND_UNSET || (seen & OP_IF_REVISION) != 0)) {
        return "if_absent excludes if_revision, and does not go with an unset";
    }
    return NULL;
}

/* Copies a part of a key, which may be empty. Returns false if it is not valid or does not fit. */
static bool copy_key_part(const struct json_value *value, char *to, size_t size, size_t *ret_len)
{
    if (value->type != JSON_TYPE_STRING || !json_text_copy(&value->text, to, size, ret_len)) {
        return false;
    }
    return *ret_len == 0 || command_name_valid(to, *ret_len);
}

static const char *read_prefix_check(const struct op_body *body, uint32_t seen,
                                     struct command_range *range)
{
    if (seen != (OP_COUNT | OP_MAX_REVISION)) {
        return "a check_prefix takes prefix, count and max_revision, and may have from and env_id";
    }
    if (!json_parse_id(&body->count, &range->count) ||
        !json_parse_id(&body->max_revision, &range->max_revision)) {
        return "count and max_revision must be integers from 0 to 18446744073709551615";
    }
    return NULL;
}

static const char *read_prefix_unset(struct reading *r, uint32_t seen, struct command_range *range)
{
    if ((seen & ~(OP_KEEP_LINKED | OP_LIMIT)) != 0) {
        return "an unset_prefix takes only prefix, from, keep_linked, limit and env_id";
    }
    if ((seen & OP_KEEP_LINKED) != 0) {
        const bool is_valid =
            copy_key_part(&r->body.keep_linked, r->link, sizeof(r->link), &range->link_len);

        if (!is_valid || range->link_len == 0) {
            return "keep_linked must be 1 to 64 bytes of UTF-8 without NUL";
        }
    }
    if ((seen & OP_LIMIT) != 0) {
        const bool is_number = json_parse_id(&r->body.limit, &range->limit);

        if (!is_number || range->limit < 1 || range->limit > COMMAND_RANGE_MAX) {
            return "limit must be 1 to 10000";
        }
    }
    return NULL;
}

/* Like read_members(), for an operation on a prefix. */
static const char *read_range(struct reading *r, uint32_t seen, struct command *op)
{
    const uint32_t specific = seen & ~(OP_OP | OP_ENV_ID | OP_PREFIX | OP_FROM);
    struct command_range *range = &op->range;

    *range = (struct command_range){.from = r->from, .link = r->link};
    if ((seen & OP_PREFIX) == 0 || r->body.prefix.type != JSON_TYPE_STRING) {
        return "it takes a prefix, which may be empty";
    }
    if ((seen & OP_FROM) != 0 &&
        !copy_key_part(&r->body.from, r->from, sizeof(r->from), &range->from_len)) {
        return "from must be up to 1024 bytes of UTF-8 without NUL";
    }
    if (op->op == COMMAND_CHECK_PREFIX) {
        return read_prefix_check(&r->body, specific, range);
    }
    return read_prefix_unset(r, specific, range);
}

/* Sets the conditions of any operation. Returns what is wrong with its members, or NULL. */
static const char *read_members(struct reading *r, uint32_t seen, struct command *op)
{
    uint64_t token;

    if (command_is_of_prefix(op->op)) {
        return read_range(r, seen, op);
    }
    seen &= ~(uint32_t)OP_RANGE;
    if (op->op == COMMAND_GUARD) {
        if ((seen & ~OP_ENV_ID) != (OP_OP | OP_NAME | OP_TOKEN) ||
            !json_parse_id(&r->body.token, &token)) {
            return "a guard takes only the name of a lock, its token and env_id";
        }
        write_make_guard(r->x, token, op);
        return NULL;
    }
    set_guards(op, &r->body, seen);
    if (command_is_of_value(op->op)) {
        return check_value_members(op, &r->body, seen);
    }
    return check_members(op, &r->body, seen);
}

static enum err read_contents(struct reading *r, struct command *op, const char **ret_why)
{
    const enum err err = value_decode(&r->body.value.text, &r->value);

    if (err != ERR_OK) {
        *ret_why = err == ERR_BAD_JSON ? "value is not base64 with padding" : SIZE_FAULT;
        return err;
    }
    op->value = (struct command_value){r->value.data, r->value.len};
    r->values_size += r->value.len;
    return ERR_OK;
}

/* Copies the name, key or prefix. Returns false if it is not valid. */
static bool read_op_name(struct reading *r, struct command *op)
{
    const struct json_text *text = &r->body.name;
    const size_t size = sizeof(r->x->name_buffer);
    char *name = r->x->name_buffer;

    if (command_is_of_prefix(op->op)) {
        return copy_key_part(&r->body.prefix, name, size, &op->name_len);
    }
    if (command_is_of_value(op->op)) {
        text = &r->body.key.text;
    }
    if (!json_text_copy(text, name, size, &op->name_len)) {
        return false;
    }
    return command_name_valid(name, op->name_len);
}

static enum err read_op(struct reading *r, uint32_t seen, struct command *ret_op,
                        const char **ret_why)
{
    const struct op_body *body = &r->body;
    const struct query *query = &r->x->query;
    struct command op = {.env_id = body->env_id, .name = r->x->name_buffer};

    if ((seen & OP_OP) == 0 || !read_kind(body, &op.op)) {
        *ret_why =
            "op is not put, remove, get, set, unset, check, guard, check_prefix or unset_prefix";
        return ERR_BAD_JSON;
    }
    *ret_why = read_members(r, seen, &op);
    if (*ret_why != NULL) {
        return ERR_BAD_JSON;
    }
    if ((query->seen & QUERY_INCARNATION) != 0 && (seen & OP_OWNER) == 0) {
        *ret_why = "with incarnation= it takes node_id and process_id";
        return ERR_BAD_JSON;
    }
    if ((seen & OP_OWNER) == 0) {
        r->lacks_owner = true;
    }
    if (body->if_absent) {
        op.flags |= COMMAND_IF_ABSENT;
    }
    if ((seen & OP_ENV_ID) != 0 && (query->seen & QUERY_ENV_ID) != 0 &&
        body->env_id != query->env_id) {
        *ret_why = "env_id is not the one in the query";
        return ERR_BAD_REQUEST;
    }
    if (!read_op_name(r, &op)) {
        *ret_why = err_text(ERR_BAD_NAME);
        return ERR_BAD_NAME;
    }
    *ret_op = op;
    return ERR_OK;
}

static struct op_body empty_body(const struct exchange *x)
{
    return (struct op_body){.env_id = query_env_id(&x->query)};
}

/* Appends the operation in r->body to r->ops. */
static enum err take_op(void *data, uint32_t seen, const char **ret_why)
{
    struct reading *r = data;
    struct command op;
    enum err err;

    if (r->count == (r->begins_with_guard ? COMMAND_GUARDED_OPS_MAX : COMMAND_OPS_MAX)) {
        *ret_why = COUNT_FAULT;
        return ERR_BAD_JSON;
    }
    err = read_op(r, seen, &op, ret_why);
    if (err == ERR_OK && op.op == COMMAND_SET) {
        err = read_contents(r, &op, ret_why);
    }
    if (err != ERR_OK) {
        return err;
    }
    command_ops_add(&r->ops, &op);
    if (r->ops.overflow || r->values_size > VALUES_SIZE_MAX) {
        *ret_why = SIZE_FAULT;
        return ERR_BODY_TOO_LARGE;
    }
    r->begins_with_guard |= r->count == 0 && op.op == COMMAND_GUARD;
    r->needs_values |= command_needs_values(op.op);
    r->count++;
    r->body = empty_body(r->x);
    return ERR_OK;
}

/* Reads the operations from the body. Returns false if the request was refused. */
static bool read_body(struct reading *r)
{
    struct exchange *x = r->x;
    struct batch_body body = {.ops = {&op_schema, &r->body, take_op, r}};
    struct json_result result;
    enum err err =
        json_read((const char *)x->body.data, x->body.len, &batch_schema, &body, &result);

    if (err != ERR_OK) {
        if (result.condition.raw != NULL && result.list == NULL) {
            result.why = "the conditions of a batch belong in its operations";
        } else if (result.condition.raw != NULL) {
            result.why = "the conditions are if_absent, if_revision and, of a remove or get, "
                         "node_id with process_id; incarnation is for the whole batch";
        }
        write_refuse_json(x, err, &result);
        return false;
    }
    if (r->count == 0) {
        exchange_refuse(x, ERR_BAD_JSON, COUNT_FAULT);
        return false;
    }
    if (r->needs_values && (result.seen & ~(BATCH_OPS | BATCH_INCARNATION)) != 0) {
        exchange_refuse(x, ERR_BAD_JSON, "the guard of a batch is one of its operations");
        return false;
    }
    if (body.incarnation != 0 && r->lacks_owner) {
        exchange_refuse(x, ERR_BAD_JSON,
                        "with incarnation each operation takes node_id and process_id");
        return false;
    }
    return write_add_incarnation(x, body.incarnation);
}

void api_batch_post(struct exchange *x)
{
    struct command *c = &x->request.command;
    struct reading r = {.x = x, .body = empty_body(x)};

    if (!write_take_key(x) || !write_take_no_conditions(x)) {
        return;
    }
    buf_init(&r.ops, COMMAND_OPS_BYTES_MAX);
    buf_init(&r.value, VALUE_SIZE_MAX);
    if (read_body(&r)) {
        c->op = r.needs_values ? COMMAND_VALUES : COMMAND_BATCH;
        c->env_id = query_env_id(&x->query);
        c->ops.count = r.count;
        x->ops = buf_take(&r.ops, &c->ops.len);
        c->ops.bytes = x->ops;
        exchange_prepare(x, SERVICE_WRITE);
    }
    buf_fini(&r.value);
    buf_fini(&r.ops);
}

/* --- The response ------------------------------------------------------------- */

static struct entry make_entry(const struct command *op, const struct owner *owner)
{
    return (struct entry){
        .env_id = op->env_id, .name = op->name, .name_len = op->name_len, .owner = *owner};
}

static int status_of(const struct verdict_result *r)
{
    if (r->created) {
        return MHD_HTTP_CREATED;
    }
    return err_http_status(r->err);
}

static void put_result(struct buf *out, const struct command *op, const struct verdict_result *r)
{
    buf_put_string(out, "{\"status\":");
    buf_put_decimal(out, (uint64_t)status_of(r));
    if (op->op == COMMAND_UNSET_PREFIX) {
        json_put_number(out, ",\"removed\":", r->removed);
    } else if (r->has_owner && command_is_of_value(op->op)) {
        json_put_number(out, ",\"revision\":", r->owner.revision);
    } else if (r->has_owner) {
        struct entry e = make_entry(op, &r->owner);

        buf_put_string(out, ",\"entry\":");
        entry_put(out, &e);
    }
    buf_put_char(out, '}');
}

/* Refuses the batch, and reports the failed operation and the entry that it conflicts with. */
static void refuse_batch(struct exchange *x)
{
    const struct command *c = &x->request.command;
    const struct verdict *v = &x->request.verdict;
    struct command op = {.name = NULL};
    struct problem p = {.err = ERR_BATCH_REFUSED, .index = v->refused_at, .reason = v->refused_by};
    struct entry current;
    size_t at = 0;

    for (unsigned i = 0; i <= v->refused_at && at < c->ops.len; i++) {
        command_ops_next(&c->ops, &at, &op);
    }
    current = make_entry(&op, &v->owner);
    if (v->has_owner && command_is_of_value(op.op)) {
        p.current_revision = v->owner.revision;
    } else if (v->has_owner) {
        p.current = &current;
    }
    exchange_refuse_with(x, &p);
}

void api_batch_post_answer(struct exchange *x)
{
    const struct command *c = &x->request.command;
    const struct verdict *v = &x->request.verdict;
    struct command op;
    size_t at = 0;

    x->revision = v->revision;
    if (x->request.err == ERR_BATCH_REFUSED) {
        refuse_batch(x);
        return;
    }
    if (!exchange_has_succeeded(x)) {
        return;
    }
    CHECK(v->results != NULL && v->results->count == c->ops.count);
    buf_put_string(&x->out, "{\"revision\":");
    buf_put_decimal(&x->out, v->revision);
    buf_put_string(&x->out, ",\"results\":[");
    for (unsigned i = 0; i < c->ops.count; i++) {
        if (i > 0) {
            buf_put_char(&x->out, ',');
        }
        command_ops_next(&c->ops, &at, &op);
        put_result(&x->out, &op, &v->results->at[i]);
    }
    buf_put_string(&x->out, "]}\n");
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}
