#include "consul/task/fields.h"

#include <string.h>
#include <strings.h>

#include "base/decimal.h"
#include "client/c/base64.h"
#include "client/c/json_doc.h"
#include "consul/task/duration.h"
#include "consul/task/task.h"

enum { NAME_SIZE = 64, SECONDS_BELOW = 1000 };

static const struct json_doc_node *node_of(struct fields f)
{
    return &f.doc->nodes[f.node];
}

static struct fields field_at(struct fields parent, unsigned node, const char *name)
{
    const bool present = parent.doc->nodes[node].type != JSON_TYPE_NULL;

    return (struct fields){parent.task, parent.doc, name, node, present};
}

static bool refuse_field(struct fields f, const char *expected)
{
    return task_fail(f.task, 400, "Request decode failed: %s must be %s", f.name, expected);
}

/* Whether the field is present with this type. Another type fails the task. */
static bool expect_type(struct fields f, enum json_type type, const char *expected)
{
    if (f.present && node_of(f)->type != type) {
        return refuse_field(f, expected);
    }
    return f.present;
}

struct fields fields_parse(struct task *t, const char *text, size_t size)
{
    struct json_doc *doc = task_alloc(t, sizeof(*doc));
    struct fields root = {.task = t, .doc = doc, .name = "the body"};
    struct json_doc parsed = {.count = 0};

    if (size == 0) {
        return root;
    }
    if (!json_doc_read(&parsed, text, size)) {
        (void)refuse_field(root, "valid JSON, with up to 8 levels and 64 members in an object");
    } else if (task_has_memory(t, parsed.count * sizeof(*parsed.nodes))) {
        doc->count = parsed.count;
        doc->nodes = (void *)task_copy(t, parsed.nodes, parsed.count * sizeof(*parsed.nodes));
        root = field_at(root, 0, root.name);
    }
    json_doc_fini(&parsed);
    return root;
}

static bool is_name(const struct json_text *text, const char *name)
{
    char decoded[NAME_SIZE];
    size_t len;

    if (!json_text_copy(text, decoded, sizeof(decoded), &len)) {
        return false;
    }
    return len == strlen(name) && strncasecmp(decoded, name, len) == 0;
}

struct fields fields_get(struct fields object, const char *name)
{
    struct fields found = {.task = object.task, .doc = object.doc, .name = name};
    const struct json_doc_node *nodes;

    if (!expect_type(object, JSON_TYPE_OBJECT, "an object")) {
        return found;
    }
    /* As in Go, the last of several spellings counts. */
    nodes = object.doc->nodes;
    for (unsigned i = object.node + 1; i < node_of(object)->next; i = nodes[i + 1].next) {
        if (nodes[i + 1].type != JSON_TYPE_NULL && is_name(&nodes[i].text, name)) {
            found = field_at(object, i + 1, name);
        }
    }
    return found;
}

size_t fields_elements(struct fields array, struct fields **ret_elements)
{
    struct fields *elements = NULL;
    size_t count = 0;

    if (expect_type(array, JSON_TYPE_ARRAY, "an array")) {
        for (unsigned i = array.node + 1; i < node_of(array)->next; i = array.doc->nodes[i].next) {
            elements = task_grow(array.task, elements, count, sizeof(*elements));
            elements[count++] = field_at(array, i, array.name);
        }
    }
    *ret_elements = elements;
    return count;
}

size_t fields_members(struct fields object, struct fields **ret_members)
{
    struct fields *members = NULL;
    size_t count = 0;

    if (expect_type(object, JSON_TYPE_OBJECT, "an object")) {
        const struct json_doc_node *nodes = object.doc->nodes;

        for (unsigned i = object.node + 1; i < node_of(object)->next; i = nodes[i + 1].next) {
            const char *name = fields_string(field_at(object, i, "a name"));

            members = task_grow(object.task, members, count, sizeof(*members));
            members[count++] = field_at(object, i + 1, name);
        }
    }
    *ret_members = members;
    return count;
}

const char *fields_string(struct fields f)
{
    char *string;
    size_t len;

    if (!expect_type(f, JSON_TYPE_STRING, "a string")) {
        return "";
    }
    len = node_of(f)->text.raw_len;
    string = task_alloc(f.task, len + 1);
    (void)json_text_copy(&node_of(f)->text, string, len, &len);
    if (strlen(string) != len) {
        (void)refuse_field(f, "a string without NUL");
        return "";
    }
    return string;
}

uint64_t fields_number(struct fields f)
{
    uint64_t value = 0;

    if (!expect_type(f, JSON_TYPE_NUMBER, "a number")) {
        return 0;
    }
    if (!decimal_parse(node_of(f)->text.raw, node_of(f)->text.raw_len, &value)) {
        (void)refuse_field(f, "an integer from 0 to 2^64-1");
    }
    return value;
}

bool fields_bool(struct fields f)
{
    if (f.present && node_of(f)->type == JSON_TYPE_FALSE) {
        return false;
    }
    return expect_type(f, JSON_TYPE_TRUE, "true or false");
}

const char *fields_bytes(struct fields f, size_t *ret_size)
{
    /* Encoders for Java and .NET escape "=" and "+", which base64_read() would refuse. */
    const char *text = fields_string(f);
    struct text_buf decoded;
    const char *bytes;

    text_init(&decoded, strlen(text));
    if (!base64_decode(text, strlen(text), &decoded)) {
        (void)refuse_field(f, "base64");
        text_clear(&decoded);
    }
    bytes = task_copy(f.task, decoded.data, decoded.len);
    *ret_size = decoded.len;
    text_fini(&decoded);
    return bytes;
}

uint64_t fields_duration_ns(struct fields f, uint64_t default_ns)
{
    uint64_t ns = default_ns;
    const char *text;

    if (f.present && node_of(f)->type == JSON_TYPE_NUMBER) {
        const uint64_t number = fields_number(f);

        return number < SECONDS_BELOW ? number * DURATION_S : number;
    }
    text = fields_string(f);
    if (text[0] != '\0' && !duration_parse(text, &ns)) {
        (void)refuse_field(f, "a duration such as \"10s\"");
    }
    return ns;
}

/* NOLINTNEXTLINE(misc-no-recursion): a document has at most JSON_DEPTH_MAX levels */
static bool is_empty_node(const struct json_doc_node *nodes, unsigned node)
{
    const struct json_doc_node *n = &nodes[node];
    const unsigned name_nodes = n->type == JSON_TYPE_OBJECT;

    switch (n->type) {
    case JSON_TYPE_NULL:
    case JSON_TYPE_FALSE:
        return true;
    case JSON_TYPE_TRUE:
        return false;
    case JSON_TYPE_NUMBER:
        return is_name(&n->text, "0");
    case JSON_TYPE_STRING:
        return n->text.raw_len == 0 || is_name(&n->text, "0s");
    case JSON_TYPE_ARRAY:
    case JSON_TYPE_OBJECT:
        break;
    }
    for (unsigned i = node + 1; i < n->next; i = nodes[i + name_nodes].next) {
        if (!is_empty_node(nodes, i + name_nodes)) {
            return false;
        }
    }
    return true;
}

bool fields_is_empty(struct fields f)
{
    return !f.present || is_empty_node(f.doc->nodes, f.node);
}

static bool is_allowed_member(struct fields member, const char *known)
{
    const struct json_doc_node *n = node_of(member);

    if (fields_is_listed(known, member.name) || fields_is_empty(member)) {
        return true;
    }
    if (n->type != JSON_TYPE_STRING && n->type != JSON_TYPE_NUMBER) {
        return false;
    }
    return fields_is_listed(
        known, task_format(member.task, "%s=%.*s", member.name, (int)n->text.raw_len, n->text.raw));
}

bool fields_allow(struct fields object, const char *known)
{
    struct fields *members;
    const size_t count = fields_members(object, &members);

    for (size_t i = 0; i < count; i++) {
        if (!is_allowed_member(members[i], known)) {
            return task_fail(object.task, 400, "callsign does not support the field \"%s\"",
                             members[i].name);
        }
    }
    return !object.task->failed;
}

bool fields_is_listed(const char *names, const char *name)
{
    while (names != NULL && *names != '\0') {
        const size_t len = strcspn(names, " ");

        if (len == strlen(name) && strncasecmp(names, name, len) == 0) {
            return true;
        }
        names += len;
        names += strspn(names, " ");
    }
    return false;
}
