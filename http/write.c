#include "http/write.h"

#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "base/buf.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "http/token.h"
#include "raft_fsm/commands/command.h"
#include "web/condition.h"

_Static_assert((int)TOKEN_ENVS_MAX == (int)COMMAND_BINDING_ENVS_MAX,
               "what a token is bound to fits a command");

enum {
    NAME_SHOWN_MAX = 64, /* bytes of a member's name shown in a message */
    WHY_MAX = 240,
    PLACE_MAX = 48,
};

bool write_take_key(struct exchange *x)
{
    struct command *c = &x->request.command;
    const char *key = x->head.idempotency_key;

    if (key == NULL) {
        return true;
    }
    c->key_len = head_value_len(key);
    if (!command_key_valid(key, c->key_len)) {
        exchange_refuse(x, ERR_BAD_HEADER, "Idempotency-Key takes 1 to 64 printable ASCII bytes");
        return false;
    }
    /* Copy the key: the headers are freed with the connection, which may close before the core is
     * done. */
    c->key = memcpy(x->key, key, c->key_len);
    c->flags |= COMMAND_KEYED;
    return true;
}

bool write_take_revision(struct exchange *x, struct command *c)
{
    if (x->head.if_match == NULL) {
        return true;
    }
    if (!head_revision(x->head.if_match, &c->if_revision)) {
        exchange_refuse(x, ERR_BAD_HEADER,
                        "If-Match takes exactly one revision in quotes, such as \"1042\"");
        return false;
    }
    c->flags |= COMMAND_IF_REVISION;
    return true;
}

void write_make_guard(struct exchange *x, uint64_t token, struct command *op)
{
    if (x->head.sequence != 0) {
        x->request.command.flags |= COMMAND_ORDERED;
        x->request.command.sequence = x->head.sequence;
    }
    op->op = COMMAND_GUARD;
    op->flags = COMMAND_IF_REVISION;
    op->if_revision = token;
    if (x->token != NULL && x->token->node_bound) {
        op->flags |= COMMAND_IF_OWNER;
        op->node_id = x->token->node_id;
    }
}

void write_take_binding(struct exchange *x)
{
    const struct token *t = x->token;
    struct command *c = &x->request.command;
    struct command_binding binding;
    struct buf bytes;

    if (t == NULL || !token_bound(t)) {
        return;
    }
    binding = (struct command_binding){
        .to_node = t->node_bound, .node_id = t->node_id, .envs_count = t->envs_count};
    memcpy(binding.envs, t->envs, t->envs_count * sizeof(t->envs[0]));
    buf_init(&bytes, COMMAND_BINDING_BYTES_MAX);
    command_binding_encode(&binding, &bytes);
    /* Copy the binding, because the token may be freed before the core is done. */
    x->ops = buf_take(&bytes, &c->claim.binding_len);
    c->claim.binding = x->ops;
    c->flags |= COMMAND_BOUND;
}

bool write_take_no_conditions(struct exchange *x)
{
    if (x->head.if_match != NULL || x->head.if_none_match != NULL) {
        exchange_refuse(x, ERR_BAD_HEADER,
                        "this request does not support If-Match and If-None-Match");
        return false;
    }
    return true;
}

bool write_take_incarnation(struct exchange *x)
{
    const struct query *q = &x->query;
    struct command *c = &x->request.command;

    if ((q->seen & QUERY_INCARNATION) == 0) {
        return true;
    }
    if ((q->seen & QUERY_NEW_INCARNATION) != 0 && x->head.idempotency_key == NULL) {
        exchange_refuse(x, ERR_BAD_HEADER,
                        "incarnation=new takes an Idempotency-Key: without one, a retry would end "
                        "the incarnation that the first one began");
        return false;
    }
    if ((route_get(x->route)->params & QUERY_PROCESS_ID) != 0 && (q->seen & QUERY_NODE_ID) == 0) {
        exchange_refuse(x, ERR_BAD_QUERY, "incarnation= goes with node_id= and process_id=");
        return false;
    }
    c->flags |= COMMAND_INCARNATION;
    c->incarnation = q->incarnation;
    return true;
}

bool write_add_incarnation(struct exchange *x, uint64_t incarnation)
{
    struct command *c = &x->request.command;

    if (incarnation == 0) {
        return true;
    }
    if ((c->flags & COMMAND_INCARNATION) != 0 && c->incarnation != incarnation) {
        exchange_refuse(x, ERR_BAD_REQUEST, "incarnation in the body is not the one in the query");
        return false;
    }
    c->flags |= COMMAND_INCARNATION;
    c->incarnation = incarnation;
    return true;
}

bool write_check_headers(struct exchange *x)
{
    const char *name = head_unused_condition(&x->head);
    char detail[WHY_MAX];

    if (name == NULL) {
        return true;
    }
    snprintf(detail, sizeof(detail),
             "%.64s is not supported by writes: the conditions are If-Match, with a revision, "
             "If-None-Match: *, and incarnation= in the query",
             name);
    exchange_refuse(x, ERR_BAD_HEADER, detail);
    return false;
}

/* Returns how many bytes of a member's name to show, without splitting a UTF-8 character. */
static int shown_len(const struct json_text *key)
{
    size_t len = MIN(key->raw_len, (size_t)NAME_SHOWN_MAX);

    while (len < key->raw_len && ((unsigned char)key->raw[len] & 0xc0) == 0x80) {
        len--;
    }
    return (int)len;
}

/* Describes the error, without its position in the body. */
static void explain_json(const struct json_result *result, char ret_why[WHY_MAX])
{
    const struct json_text *condition = &result->condition;

    if (condition->raw != NULL) {
        snprintf(ret_why, WHY_MAX, "\"%.*s\" is not a condition here: %s", shown_len(condition),
                 condition->raw, result->why);
    } else if (result->key != NULL) {
        snprintf(ret_why, WHY_MAX, "%s: %s", result->key, result->why);
    } else {
        snprintf(ret_why, WHY_MAX, "%s", result->why);
    }
}

void write_refuse_json(struct exchange *x, enum err err, const struct json_result *result)
{
    char item[PLACE_MAX] = "", why[WHY_MAX], detail[WHY_MAX + 2 * PLACE_MAX];

    if (x->body.len == 0) {
        exchange_refuse(x, err, "the body is empty: this request takes a JSON object");
        /* The body may have a length that libmicrohttpd did not recognize. Then its bytes would be
         * read as the next request. */
        x->closes = !x->head.has_length && !x->head.chunked;
        return;
    }
    if (result->list != NULL) {
        snprintf(item, sizeof(item), "%s[%u]: ", result->list, result->taken);
    }
    explain_json(result, why);
    snprintf(detail, sizeof(detail), "%s%s, at byte %zu of the body", item, why, result->at);
    exchange_refuse(x, err, detail);
}

/* The members of the body, which is empty or a valid object. */
static struct json_map members_of_body(const struct exchange *x)
{
    const char *body = (const char *)x->body.data;
    const char *brace = NULL;

    if (x->body.len > 0) {
        brace = memchr(body, '{', x->body.len);
    }
    if (brace == NULL) {
        return (struct json_map){"", 0};
    }
    return (struct json_map){brace + 1, x->body.len - (size_t)(brace + 1 - body)};
}

static bool is_in_schema(const struct json_schema *schema, const struct json_text *key)
{
    for (unsigned i = 0; i < schema->count; i++) {
        const char *name = schema->members[i].key;

        if (json_text_equal(key, &(struct json_text){name, strlen(name), false})) {
            return true;
        }
    }
    return false;
}

bool write_take_only(struct exchange *x, const struct json_schema *schema)
{
    struct json_map members = members_of_body(x);
    struct json_text key, value;
    struct buf detail;

    while (json_members_next(&members, &key, &value)) {
        if (is_in_schema(schema, &key) || condition_is_remark(&key)) {
            continue;
        }
        buf_init(&detail, WHY_MAX + NAME_SHOWN_MAX);
        buf_printf(&detail, "\"%.*s\" would be ignored, so nothing was done; the members are",
                   shown_len(&key), key.raw);
        for (unsigned i = 0; i < schema->count; i++) {
            if (i > 0) {
                buf_put_char(&detail, ',');
            }
            buf_printf(&detail, " %s", schema->members[i].key);
        }
        buf_put_char(&detail, '\0');
        exchange_refuse(x, ERR_BAD_JSON, (const char *)detail.data);
        buf_fini(&detail);
        return false;
    }
    return true;
}

bool write_take_no_limits(struct exchange *x)
{
    struct json_map members = members_of_body(x);
    struct json_text key, value;
    char detail[WHY_MAX];

    while (json_members_next(&members, &key, &value)) {
        if (condition_is_limit(&key)) {
            snprintf(detail, sizeof(detail),
                     "\"%.*s\" looks like a limit, and this request grants access without limits",
                     shown_len(&key), key.raw);
            exchange_refuse(x, ERR_BAD_JSON, detail);
            return false;
        }
    }
    return true;
}
