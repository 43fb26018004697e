#include "client/c/node_doc.h"

#include <string.h>

#include "client/c/json_doc.h"

static bool read_state(const struct json_doc *doc, unsigned node, enum callsign_node_state *ret)
{
    static const char *const names[] = {[CALLSIGN_STATE_UP] = "up",
                                        [CALLSIGN_STATE_DOWN] = "down",
                                        [CALLSIGN_STATE_UNLEASED] = "unleased"};
    char text[16];

    if (!json_doc_string(doc, node, "state", text, sizeof(text))) {
        return false;
    }
    for (unsigned i = CALLSIGN_STATE_UP; i <= CALLSIGN_STATE_UNLEASED; i++) {
        if (strcmp(text, names[i]) == 0) {
            *ret = (enum callsign_node_state)i;
            return true;
        }
    }
    return false;
}

/* Appends a text and its NUL at *used. One byte is left for the empty name at the end. */
static bool add(const struct json_text *text, struct callsign_node_info *info, size_t *used)
{
    const size_t room = sizeof(info->attributes) - 2 - *used;
    size_t len;

    if (!json_text_copy(text, info->attributes + *used, room, &len) ||
        memchr(info->attributes + *used, '\0', len) != NULL) {
        return false;
    }
    info->attributes[*used + len] = '\0';
    *used += len + 1;
    return true;
}

static bool read_attributes(const struct json_doc *doc, unsigned node,
                            struct callsign_node_info *info)
{
    const unsigned object = json_doc_member(doc, node, "attributes");
    size_t used = 0;

    if (object == JSON_DOC_NONE || doc->nodes[object].type != JSON_TYPE_OBJECT) {
        return false;
    }
    for (unsigned i = object + 1; i < doc->nodes[object].next; i = doc->nodes[i + 1].next) {
        if (doc->nodes[i].text.raw_len == 0 || doc->nodes[i + 1].type != JSON_TYPE_STRING ||
            used + 2 >= sizeof(info->attributes) || !add(&doc->nodes[i].text, info, &used) ||
            used + 2 >= sizeof(info->attributes) || !add(&doc->nodes[i + 1].text, info, &used)) {
            return false;
        }
    }
    info->attributes[used] = '\0';
    return true;
}

bool node_doc_read_brief(const struct json_doc *doc, unsigned node,
                         struct callsign_node_info *ret_info)
{
    struct callsign_node_info *info = ret_info;

    *info = (struct callsign_node_info){.node_id = 0};
    return json_doc_u64(doc, node, "node_id", &info->node_id) &&
           json_doc_string(doc, node, "address", info->address, sizeof(info->address)) &&
           read_attributes(doc, node, info);
}

bool node_doc_read(const struct json_doc *doc, unsigned node, struct callsign_node_info *ret_info)
{
    struct callsign_node_info *info = ret_info;
    uint64_t ttl_ms = 0;

    if (!node_doc_read_brief(doc, node, info)) {
        return false;
    }
    info->has_lease_left = json_doc_u64(doc, node, "lease_left_ms", &info->lease_left_ms);
    (void)json_doc_u64(doc, node, "incarnation", &info->incarnation);
    if (!json_doc_u64(doc, node, "ttl_ms", &ttl_ms)) {
        return false;
    }
    (void)json_doc_u64(doc, node, "long_ttl_ms", &ttl_ms);
    if (ttl_ms > UINT32_MAX) {
        return false;
    }
    info->ttl_ms = (uint32_t)ttl_ms;
    return json_doc_u64(doc, node, "names", &info->names) &&
           json_doc_u64(doc, node, "revision", &info->revision) &&
           read_state(doc, node, &info->state);
}
