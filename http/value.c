#include "http/value.h"

#include <gnutls/gnutls.h>
#include <stdlib.h>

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

static enum err decode_base64(const gnutls_datum_t *text, struct buf *out)
{
    gnutls_datum_t plain;

    if (gnutls_base64_decode2(text, &plain) != 0) {
        return ERR_BAD_JSON;
    }
    buf_put(out, plain.data, plain.size);
    gnutls_free(plain.data);
    /* GnuTLS stops silently at a hyphen, which would cut off a value in base64url. */
    if (value_base64_len(plain.size) != text->size) {
        return ERR_BAD_JSON;
    }
    return out->overflow ? ERR_BODY_TOO_LARGE : ERR_OK;
}

enum err value_decode(const struct json_text *text, struct buf *ret_bytes)
{
    enum err err = ERR_BAD_JSON;
    unsigned char *unescaped;
    size_t len;

    buf_reset(ret_bytes);
    if (text->raw_len == 0) {
        return ERR_OK;
    }
    unescaped = mem_alloc(text->raw_len);
    if (json_text_copy(text, (char *)unescaped, text->raw_len, &len)) {
        err = decode_base64(&(gnutls_datum_t){unescaped, (unsigned)len}, ret_bytes);
    }
    free(unescaped);
    return err;
}
