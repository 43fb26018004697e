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

static bool decode_bytes(struct call *call, unsigned node, struct text_buf *bytes,
                         struct callsign_value_item *item)
{
    const struct json_doc *doc = &call->from->doc;

    if (base64_read(doc, json_doc_member(doc, node, "value"), bytes) && bytes->len == item->size) {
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
    struct text_buf bytes;
    bool more = true;

    text_init(&bytes, call->from->body.len);
    for (unsigned i = json_doc_first(doc, values); more && i != JSON_DOC_NONE;
         i = json_doc_after(doc, values, i)) {
        if (!read_item(doc, i, key, &item)) {
            continue;
        }
        if (!keys_only) {
            more = decode_bytes(call, i, &bytes, &item);
        }
        if (more) {
            more = visit(data, &item);
        }
    }
    text_fini(&bytes);
    return more;
}
