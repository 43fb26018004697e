#include "http/value.h"

#include <stdlib.h>

#include "base/base64_decode.h"
#include "base/base64_encode.h"
#include "base/buf.h"
#include "base/mem.h"
#include "http/json.h"
#include "raft_fsm/registry/registry.h"

void value_put_fields(struct buf *out, const struct value *v)
{
    buf_put_string(out, "{\"key\":");
    json_put_text(out, v->key, v->key_len);
    json_put_number(out, ",\"env_id\":", v->env_id);
    json_put_number(out, ",\"revision\":", v->revision);
}

void value_put_bytes(struct buf *out, const void *bytes, size_t size)
{
    char *text;

    buf_put_string(out, ",\"value\":\"");
    text = buf_extend(out, value_base64_len(size));
    if (text != NULL) {
        (void)base64_encode_into(bytes, size, text);
    }
    buf_put_char(out, '"');
}

void value_put(struct buf *out, const struct value *v)
{
    value_put_in_folder(out, v, 0);
}

void value_put_in_folder(struct buf *out, const struct value *v, size_t folder_len)
{
    value_put_fields(out, v);
    if (folder_len > 0) {
        buf_put_string(out, ",\"folder\":");
        json_put_text(out, v->key, folder_len);
    }
    json_put_number(out, ",\"size\":", v->size);
    if (v->bytes != NULL) {
        value_put_bytes(out, v->bytes, v->size);
    }
    buf_put_char(out, '}');
}

static enum err decode_base64(const char *text, size_t len, struct buf *out)
{
    uint8_t *bytes;
    size_t digits;

    if (!base64_decode_count(text, len, &digits) || base64_decode_has_stray_bits(text, digits)) {
        return ERR_BAD_JSON;
    }
    bytes = buf_extend(out, base64_decode_size(digits));
    if (bytes == NULL) {
        return ERR_BODY_TOO_LARGE;
    }
    if (!base64_decode_into(text, digits, bytes)) {
        return ERR_BAD_JSON;
    }
    return ERR_OK;
}

enum err value_decode(const struct json_text *text, struct buf *ret_bytes)
{
    enum err err = ERR_BAD_JSON;
    char *unescaped;
    size_t len;

    buf_reset(ret_bytes);
    if (text->raw_len == 0) {
        return ERR_OK;
    }
    if (!text->escaped) {
        return decode_base64(text->raw, text->raw_len, ret_bytes);
    }
    unescaped = mem_alloc(text->raw_len);
    if (json_text_copy(text, unescaped, text->raw_len, &len)) {
        err = decode_base64(unescaped, len, ret_bytes);
    }
    free(unescaped);
    return err;
}
