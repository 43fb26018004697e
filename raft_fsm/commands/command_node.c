/*
 * The terms of a lease, all numbers little-endian:
 *
 *   u32 ttl_ms
 *   u8 address_len, address
 *   u16 attributes_len, attributes, each
 *     u8 key_len, u16 value_len, key, value
 */
#include "raft_fsm/commands/command_node.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/codec.h"
#include "base/utf8.h"

static bool text_valid(const char *text, size_t len, size_t len_max)
{
    return len <= len_max &&
           (len == 0 || (memchr(text, '\0', len) == NULL && utf8_valid(text, len)));
}

static bool attribute_valid(const struct command_attribute *a)
{
    return a->key_len > 0 && text_valid(a->key, a->key_len, COMMAND_ATTRIBUTE_KEY_MAX) &&
           text_valid(a->value, a->value_len, COMMAND_ATTRIBUTE_VALUE_MAX);
}

static int compare_keys(const void *x, const void *y)
{
    const struct command_attribute *a = x;
    const struct command_attribute *b = y;
    int order = memcmp(a->key, b->key, MIN(a->key_len, b->key_len));

    if (order != 0 || a->key_len == b->key_len) {
        return order;
    }
    return a->key_len < b->key_len ? -1 : 1;
}

static void code_attribute(struct codec x, struct command_attribute *a)
{
    a->key_len = codec_u8(x, a->key_len);
    a->value_len = codec_u16(x, a->value_len);
    a->key = codec_bytes(x, a->key, a->key_len);
    a->value = codec_bytes(x, a->value, a->value_len);
}

static bool attributes_valid(const void *attributes, size_t len)
{
    struct command_attribute a = {0}, last = {0};
    struct cursor in;

    cursor_init(&in, attributes, len);
    for (unsigned i = 0; cursor_left(&in) > 0; i++) {
        code_attribute(codec_reader(&in), &a);
        if (i == COMMAND_ATTRIBUTES_COUNT_MAX || in.bad || !attribute_valid(&a) ||
            (i > 0 && compare_keys(&last, &a) >= 0)) {
            return false;
        }
        last = a;
    }
    return true;
}

bool command_node_valid(const struct command_node *n)
{
    return n->ttl_ms >= COMMAND_TTL_MIN_MS && n->ttl_ms <= COMMAND_LONG_TTL_MAX_MS &&
           text_valid(n->address, n->address_len, COMMAND_ADDRESS_MAX) &&
           n->attributes_len <= COMMAND_ATTRIBUTES_MAX &&
           attributes_valid(n->attributes, n->attributes_len);
}

void command_node_code(struct codec x, struct command_node *n)
{
    CHECK(x.out == NULL ||
          (n->address_len <= COMMAND_ADDRESS_MAX && n->attributes_len <= COMMAND_ATTRIBUTES_MAX));
    n->ttl_ms = codec_u32(x, n->ttl_ms);
    n->address_len = codec_u8(x, n->address_len);
    n->address = codec_bytes(x, n->address, n->address_len);
    n->attributes_len = codec_u16(x, n->attributes_len);
    n->attributes = codec_bytes(x, n->attributes, n->attributes_len);
}

bool command_node_put_attributes(struct command_attribute *attributes, unsigned count,
                                 struct buf *out)
{
    size_t before = out->len;

    if (count > COMMAND_ATTRIBUTES_COUNT_MAX) {
        return false;
    }
    qsort(attributes, count, sizeof attributes[0], compare_keys);
    for (unsigned i = 0; i < count; i++) {
        struct command_attribute *a = &attributes[i];

        if (!attribute_valid(a) || (i > 0 && compare_keys(&attributes[i - 1], a) == 0)) {
            return false;
        }
        code_attribute(codec_writer(out), a);
    }
    return out->len - before <= COMMAND_ATTRIBUTES_MAX;
}

bool command_node_next_attribute(const void *attributes, size_t len, size_t *at,
                                 struct command_attribute *ret_attribute)
{
    struct command_attribute a = {0};
    struct cursor in;

    if (*at >= len) {
        return false;
    }
    cursor_init(&in, (const char *)attributes + *at, len - *at);
    code_attribute(codec_reader(&in), &a);
    CHECK(!in.bad);
    *ret_attribute = a;
    *at = len - cursor_left(&in);
    return true;
}

bool command_node_has_attribute(const void *attributes, size_t len, const char *key)
{
    struct command_attribute a;
    size_t at = 0;

    while (command_node_next_attribute(attributes, len, &at, &a)) {
        if (a.key_len == strlen(key) && memcmp(a.key, key, a.key_len) == 0) {
            return true;
        }
    }
    return false;
}
