#include "client/c/value_doc.h"

#include "client/c/base64.h"
#include "client/c/call.h"

/* Reads all but the bytes. The item points to `key`. */
static bool read_item(const struct json_doc *doc, unsigned node, char key[CALLSIGN_NAME_MAX + 1],
                      struct callsign_value_item *item)
{
    uint64_t size;

    if (!json_doc_u64(doc, node, "size", &size) || size > CALLSIGN_VALUE_MAX) {
        return false;
    }
    item->key = key;
    item->size = (size_t)size;
    return json_doc_u64(doc, node, "revision", &item->revision) &&
           json_doc_string(doc, node, "key", key, CALLSIGN_NAME_MAX + 1);
}

bool value_doc_read_key(const struct json_doc *doc, unsigned node, uint64_t env_id,
                        char ret_key[CALLSIGN_NAME_MAX + 1])
{
    struct callsign_value_item item;
    uint64_t found_env_id;

    if (!json_doc_u64(doc, node, "env_id", &found_env_id) || found_env_id != env_id) {
        return false;
    }
    return read_item(doc, node, ret_key, &item);
}

bool value_doc_check_raw_values(const struct call *call)
{
    const struct json_doc *doc = &call->from->doc;
    const unsigned values = json_doc_member(doc, 0, "values");
    size_t left = call->from->raw_values_size;

    if (call->from->raw_values == NULL) {
        return true;
    }
    for (unsigned i = json_doc_first(doc, values); i != JSON_DOC_NONE;
         i = json_doc_after(doc, values, i)) {
        uint64_t size;

        if (!json_doc_u64(doc, i, "size", &size) || size > left) {
            return false;
        }
        left -= (size_t)size;
    }
    return left == 0;
}

/* The bytes of the values in a response, one after the other. */
struct contents {
    struct text_buf bytes; /* of the current value */
    size_t raw_at;         /* in a raw page: the offset of the next one */
};

static bool read_contents(const struct channel_answer *from, unsigned node, size_t size,
                          struct contents *c)
{
    if (from->raw_values == NULL) {
        return base64_read(&from->doc, json_doc_member(&from->doc, node, "value"), &c->bytes);
    }
    if (size > from->raw_values_size - c->raw_at) {
        return false;
    }
    text_clear(&c->bytes);
    text_put(&c->bytes, from->raw_values + c->raw_at, size);
    c->raw_at += size;
    return !c->bytes.failed;
}

static bool decode_bytes(struct call *call, unsigned node, struct contents *c,
                         struct callsign_value_item *item)
{
    const struct text_buf *bytes = &c->bytes;

    if (read_contents(call->from, node, item->size, c) && bytes->len == item->size) {
        item->bytes = text_string(bytes);
        return true;
    }
    if (bytes->failed) {
        (void)call_finish(call->answer, CALLSIGN_FAILED, "no_memory", "out of memory");
    } else {
        (void)call_finish(call->answer, CALLSIGN_FAILED, "bad_answer",
                          "the response has a damaged value");
    }
    return false;
}

bool value_doc_visit(struct call *call, bool keys_only, callsign_value_cb visit, void *data)
{
    const struct json_doc *doc = &call->from->doc;
    const unsigned values = json_doc_member(doc, 0, "values");
    struct callsign_value_item item = {.as_of = call->from->revision};
    char key[CALLSIGN_NAME_MAX + 1];
    struct contents contents = {.raw_at = 0};
    bool more = true;

    text_init(&contents.bytes, call->from->body.len);
    for (unsigned i = json_doc_first(doc, values); more && i != JSON_DOC_NONE;
         i = json_doc_after(doc, values, i)) {
        if (!read_item(doc, i, key, &item)) {
            continue;
        }
        if (!keys_only) {
            more = decode_bytes(call, i, &contents, &item);
        }
        if (more) {
            more = visit(data, &item);
        }
    }
    text_fini(&contents.bytes);
    return more;
}
