#include "client/c/json_doc.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/decimal.h"
#include "client/c/text.h"

enum { NODES_MIN = 64 };

/* Adds a node. Returns false if there are too many, or no memory. */
static bool add(struct json_doc *doc, enum json_type type, const struct json_text *text)
{
    if (doc->count == doc->cap) {
        unsigned cap = MAX(2 * doc->cap, NODES_MIN);
        struct json_doc_node *nodes;

        if (cap > JSON_DOC_NODES_MAX) {
            return false;
        }
        nodes = realloc(doc->nodes, cap * sizeof(*nodes));
        if (nodes == NULL) {
            return false;
        }
        doc->nodes = nodes;
        doc->cap = cap;
    }
    doc->nodes[doc->count] = (struct json_doc_node){type, doc->count + 1, *text};
    doc->count++;
    return true;
}

/* Adds a value with its contents, after its name if it is a member. */
static bool add_value(struct json_scan *s, const struct json_text *name, void *data)
{
    struct json_doc *doc = data;
    struct json_value value = {.type = JSON_TYPE_NULL};
    unsigned index;

    if (name != NULL && !add(doc, JSON_TYPE_STRING, name)) {
        return false;
    }
    index = doc->count;
    if (!add(doc, value.type, &value.text) || !json_scan_value(s, add_value, doc, &value)) {
        return false;
    }
    doc->nodes[index] = (struct json_doc_node){value.type, doc->count, value.text};
    return true;
}

bool json_doc_read(struct json_doc *doc, const char *text, size_t len)
{
    struct json_scan s;

    doc->count = 0;
    if (json_scan_start(&s, text, len) && add_value(&s, NULL, doc) && json_scan_end(&s)) {
        return true;
    }
    doc->count = 0;
    return false;
}

void json_doc_fini(struct json_doc *doc)
{
    free(doc->nodes);
    *doc = (struct json_doc){.count = 0};
}

static bool is_type(const struct json_doc *doc, unsigned node, enum json_type type)
{
    return node < doc->count && doc->nodes[node].type == type;
}

bool json_doc_is_object(const struct json_doc *doc)
{
    return is_type(doc, 0, JSON_TYPE_OBJECT);
}

unsigned json_doc_member(const struct json_doc *doc, unsigned object, const char *name)
{
    const struct json_text wanted = {.raw = name, .raw_len = strlen(name)};

    if (!is_type(doc, object, JSON_TYPE_OBJECT)) {
        return JSON_DOC_NONE;
    }
    for (unsigned i = object + 1; i < doc->nodes[object].next; i = doc->nodes[i + 1].next) {
        if (json_text_equal(&doc->nodes[i].text, &wanted)) {
            return i + 1;
        }
    }
    return JSON_DOC_NONE;
}

unsigned json_doc_first(const struct json_doc *doc, unsigned array)
{
    if (!is_type(doc, array, JSON_TYPE_ARRAY) || doc->nodes[array].next <= array + 1) {
        return JSON_DOC_NONE;
    }
    return array + 1;
}

unsigned json_doc_after(const struct json_doc *doc, unsigned array, unsigned element)
{
    unsigned next = doc->nodes[element].next;

    return next < doc->nodes[array].next ? next : JSON_DOC_NONE;
}

/* The text of a member of that type, or NULL. */
static const struct json_text *find_text(const struct json_doc *doc, unsigned object,
                                         const char *name, enum json_type type)
{
    unsigned node = json_doc_member(doc, object, name);

    if (node == JSON_DOC_NONE || !is_type(doc, node, type)) {
        return NULL;
    }
    return &doc->nodes[node].text;
}

bool json_doc_u64(const struct json_doc *doc, unsigned object, const char *name,
                  uint64_t *ret_value)
{
    const struct json_text *text = find_text(doc, object, name, JSON_TYPE_NUMBER);

    return text != NULL && decimal_parse(text->raw, text->raw_len, ret_value);
}

bool json_doc_bool(const struct json_doc *doc, unsigned object, const char *name, bool *ret_value)
{
    bool is_true = find_text(doc, object, name, JSON_TYPE_TRUE) != NULL;

    if (!is_true && find_text(doc, object, name, JSON_TYPE_FALSE) == NULL) {
        return false;
    }
    *ret_value = is_true;
    return true;
}

bool json_doc_string(const struct json_doc *doc, unsigned object, const char *name,
                     char *ret_string, size_t size)
{
    const struct json_text *text = find_text(doc, object, name, JSON_TYPE_STRING);
    struct json_text_bytes bytes;
    size_t n = 0;

    if (text == NULL) {
        return false;
    }
    if (!text->escaped) {
        return memchr(text->raw, '\0', text->raw_len) == NULL &&
               text_copy(ret_string, size, text->raw, text->raw_len);
    }
    /* Check the string before copying it, because a failure must leave the result unchanged. */
    bytes = json_text_bytes(text);
    for (int byte = json_text_next(&bytes); byte >= 0; byte = json_text_next(&bytes)) {
        if (byte == 0 || n + 1 >= size) {
            return false;
        }
        n++;
    }
    (void)json_text_copy(text, ret_string, n, &n);
    ret_string[n] = '\0';
    return true;
}

bool json_doc_has(const struct json_doc *doc, unsigned object, const char *name)
{
    return json_doc_member(doc, object, name) != JSON_DOC_NONE;
}

bool json_doc_flag(const struct json_doc *doc, unsigned object, const char *name)
{
    bool is_set = false;

    (void)json_doc_bool(doc, object, name, &is_set);
    return is_set;
}

bool json_doc_equals(const struct json_doc *doc, unsigned object, const char *name,
                     const char *wanted)
{
    const struct json_text *text = find_text(doc, object, name, JSON_TYPE_STRING);
    struct json_text_bytes bytes;

    if (text == NULL) {
        return wanted[0] == '\0';
    }
    /* json_text_equal() would take a backslash in `wanted` for an escape. */
    bytes = json_text_bytes(text);
    for (const char *at = wanted; *at != '\0'; at++) {
        if (json_text_next(&bytes) != (unsigned char)*at) {
            return false;
        }
    }
    return json_text_next(&bytes) < 0;
}

uint64_t json_doc_number(const struct json_doc *doc, unsigned object, const char *name)
{
    uint64_t number = 0;

    (void)json_doc_u64(doc, object, name, &number);
    return number;
}
