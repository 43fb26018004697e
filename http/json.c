#include "http/json.h"

#include <string.h>

#include "base/decimal.h"
#include "web/condition.h"

/* Where to store the members of an object. */
struct sink {
    const struct json_schema *schema;
    char *values;
    uint32_t seen;
    struct json_result *result;
};

/* The callback for the objects of a list. */
struct list_sink {
    struct json_list list;
    struct json_result *result;
};

static bool read_member(struct json_scan *s, const struct json_text *name, void *data);

static bool read_object(struct json_scan *s, struct sink *sink)
{
    struct json_value value;

    if (!json_scan_is_next(s, '{')) {
        return json_scan_fail(s, "not a JSON object");
    }
    return json_scan_value(s, read_member, sink, &value);
}

static bool read_item(struct json_scan *s, struct sink *sink)
{
    struct json_value value;

    if (sink->schema != NULL) {
        return read_object(s, sink);
    }
    if (!json_scan_is_next(s, '"')) {
        return json_scan_fail(s, "not a string");
    }
    if (!json_scan_value(s, NULL, NULL, &value)) {
        return false;
    }
    memcpy(sink->values, &value.text, sizeof(value.text));
    return true;
}

/* Reads one item of a list and gives it to the list's take(). */
static bool read_list_item(struct json_scan *s, const struct json_text *name, void *data)
{
    struct list_sink *to = data;
    struct sink sink = {to->list.schema, to->list.values, 0, to->result};
    const char *why = NULL;
    enum err err;

    (void)name;
    if (!read_item(s, &sink)) {
        return false;
    }
    err = to->list.take(to->list.data, sink.seen, &why);
    if (err != ERR_OK) {
        to->result->err = err;
        return json_scan_fail(s, why);
    }
    to->result->taken++;
    return true;
}

static bool refuse_value(struct json_scan *s, struct json_result *result,
                         const struct json_member *m, const char *why)
{
    result->key = m->key;
    return json_scan_fail(s, why);
}

static bool read_list(struct json_scan *s, struct json_result *result, const struct json_member *m,
                      const char *from)
{
    struct list_sink to = {.result = result};
    struct json_value value;

    memcpy(&to.list, from, sizeof(to.list));
    if (!json_scan_is_next(s, '[')) {
        return refuse_value(s, result, m, "not an array");
    }
    result->list = m->key;
    result->taken = 0;
    if (!json_scan_value(s, read_list_item, &to, &value)) {
        return false;
    }
    result->list = NULL;
    return true;
}

bool json_parse_id(const struct json_value *value, uint64_t *ret_id)
{
    char digits[DECIMAL_MAX];
    size_t len;

    if (value->type == JSON_TYPE_NUMBER) {
        return decimal_parse(value->text.raw, value->text.raw_len, ret_id);
    }
    if (value->type != JSON_TYPE_STRING ||
        !json_text_copy(&value->text, digits, sizeof(digits), &len)) {
        return false;
    }
    return decimal_parse(digits, len, ret_id);
}

/* Stores a value that is not a list at `to`. Returns what is wrong with it, or NULL. */
static const char *store_value(enum json_kind kind, const struct json_value *value, char *to)
{
    const struct json_map map = {value->text.raw, value->text.raw_len};
    const bool truth = value->type == JSON_TYPE_TRUE;
    uint64_t id;

    switch (kind) {
    case JSON_ID:
        if (!json_parse_id(value, &id)) {
            return "not an integer from 0 to 18446744073709551615";
        }
        memcpy(to, &id, sizeof(id));
        return NULL;
    case JSON_BOOL:
        memcpy(to, &truth, sizeof(truth));
        if (!truth && value->type != JSON_TYPE_FALSE) {
            return "neither true nor false";
        }
        return NULL;
    case JSON_MAP:
        memcpy(to, &map, sizeof(map));
        if (value->type != JSON_TYPE_OBJECT) {
            return "not an object";
        }
        return NULL;
    case JSON_TEXT:
        memcpy(to, &value->text, sizeof(value->text));
        if (value->type != JSON_TYPE_STRING) {
            return "not a string";
        }
        return NULL;
    case JSON_VALUE:
        memcpy(to, value, sizeof(*value));
        return NULL;
    case JSON_LIST:
    case JSON_ANY:
        break;
    }
    return NULL;
}

/* Refuses a condition that this request does not support, and says which ones it does. */
static bool refuse_condition(struct json_scan *s, const struct sink *sink,
                             const struct json_text *name)
{
    sink->result->condition = *name;
    for (unsigned i = 0; i < sink->schema->count; i++) {
        if (strncmp(sink->schema->members[i].key, "if_", 3) == 0) {
            return json_scan_fail(s, "the conditions are if_absent, if_revision and incarnation");
        }
    }
    return json_scan_fail(s, "this request does not take it in its body");
}

/* The member of the schema with that name, or NULL. */
static const struct json_member *find_member(const struct json_schema *schema,
                                             const struct json_text *name)
{
    for (unsigned i = 0; i < schema->count; i++) {
        struct json_text wanted = {schema->members[i].key, strlen(schema->members[i].key), false};

        if (json_text_equal(name, &wanted)) {
            return &schema->members[i];
        }
    }
    return NULL;
}

static bool read_member(struct json_scan *s, const struct json_text *name, void *data)
{
    struct sink *sink = data;
    const struct json_member *m = find_member(sink->schema, name);
    struct json_value value;
    const char *why;

    if (m != NULL) {
        sink->seen |= (uint32_t)1 << (m - sink->schema->members);
        if (m->kind == JSON_LIST) {
            return read_list(s, sink->result, m, sink->values + m->offset);
        }
    }
    if (!json_scan_value(s, NULL, NULL, &value)) {
        return false;
    }
    if (m == NULL) {
        if (condition_is_member(name)) {
            return refuse_condition(s, sink, name);
        }
        return true;
    }
    why = store_value(m->kind, &value, sink->values + m->offset);
    if (why == NULL) {
        return true;
    }
    if (m->kind == JSON_ID) {
        sink->result->err = ERR_BAD_ID;
    }
    return refuse_value(s, sink->result, m, why);
}

/* Reads an object into `sink`, or any value if `sink` is NULL. */
static bool read_document(struct json_scan *s, struct sink *sink)
{
    struct json_value value;
    bool is_valid;

    if (sink != NULL) {
        is_valid = read_object(s, sink);
    } else {
        is_valid = json_scan_value(s, NULL, NULL, &value);
    }
    if (!is_valid) {
        return false;
    }
    return json_scan_end(s);
}

static enum err read_text(const char *text, size_t len, struct sink *sink,
                          struct json_result *ret_result)
{
    struct json_scan s;

    *ret_result = (struct json_result){.err = ERR_BAD_JSON};
    if (json_scan_start(&s, text, len) && read_document(&s, sink)) {
        ret_result->err = ERR_OK;
    }
    ret_result->why = s.why;
    ret_result->at = (size_t)(s.at - text);
    return ret_result->err;
}

enum err json_check(const char *text, size_t len, struct json_result *ret_result)
{
    return read_text(text, len, NULL, ret_result);
}

enum err json_read(const char *text, size_t len, const struct json_schema *schema, void *values,
                   struct json_result *ret_result)
{
    struct sink sink = {schema, values, 0, ret_result};
    enum err err = read_text(text, len, &sink, ret_result);

    ret_result->seen = sink.seen;
    return err;
}

bool json_members_next(struct json_map *members, struct json_text *ret_key,
                       struct json_text *ret_value)
{
    struct json_scan s = {.at = members->raw, .end = members->raw + members->raw_len};
    struct json_value value;

    if (json_scan_is_next(&s, ',')) {
        s.at++;
    }
    /* The object was checked before, so this fails only at its end. */
    if (!json_scan_name(&s, ret_key) || !json_scan_value(&s, NULL, NULL, &value)) {
        return false;
    }
    *ret_value = value.type == JSON_TYPE_STRING ? value.text : (struct json_text){0};
    *members = (struct json_map){s.at, (size_t)(s.end - s.at)};
    return true;
}
