#include "http/attributes.h"

#include "base/buf.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry.h"

bool attributes_unescape(struct json_text *text)
{
    char *to = (char *)(uintptr_t)text->raw;
    size_t len;

    if (!json_text_copy(text, to, text->raw_len, &len)) {
        return false;
    }
    text->raw_len = len;
    text->escaped = false;
    return true;
}

bool attributes_put(struct json_map members, struct buf *out)
{
    struct command_attribute attributes[COMMAND_ATTRIBUTES_COUNT_MAX];
    struct json_text key, value;
    unsigned count = 0;

    while (json_members_next(&members, &key, &value)) {
        if (count == COMMAND_ATTRIBUTES_COUNT_MAX || value.raw == NULL ||
            !attributes_unescape(&key) || !attributes_unescape(&value)) {
            return false;
        }
        attributes[count++] =
            (struct command_attribute){key.raw, key.raw_len, value.raw, value.raw_len};
    }
    return command_node_put_attributes(attributes, count, out);
}

void attributes_put_object(struct buf *out, const struct node_info *node)
{
    struct command_attribute a;
    const char *separator = "";
    size_t at = 0;

    buf_put_char(out, '{');
    while (command_node_next_attribute(node->attributes, node->attributes_len, &at, &a)) {
        buf_put_string(out, separator);
        json_put_text(out, a.key, a.key_len);
        buf_put_char(out, ':');
        json_put_text(out, a.value, a.value_len);
        separator = ",";
    }
    buf_put_char(out, '}');
}

void attributes_put_with_address(struct buf *out, const struct node_info *node)
{
    buf_put_string(out, "\"address\":");
    json_put_text(out, node->address, node->address_len);
    buf_put_string(out, ",\"attributes\":");
    attributes_put_object(out, node);
}
