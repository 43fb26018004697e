/*
 * All numbers little-endian:
 *
 *   the text:    INVITATION_PREFIX, then in base64url without padding (RFC 4648, 5): u8 version,
 *                u64 id, secret, pin, each address as u16 length and text, u32 CRC32C of all before
 *   the record:  u8 state, u64 replaces, hash of the secret, hash of the host's number; if the
 *                author is known: u8 author, hash of its token, u64 step of the CA
 */
#include "trust/invitation.h"

#include <string.h>

#include "base/crc32c.h"
#include "trust/base64url.h"

enum { VERSION = 1, CRC_BYTES = 4 };

/* --- The text ---------------------------------------------------------------------- */

void invitation_format(const struct invitation *i, struct buf *out)
{
    struct buf bytes;

    buf_init(&bytes, INVITATION_TEXT_MAX);
    buf_put_u8(&bytes, VERSION);
    buf_put_u64(&bytes, i->id);
    buf_put(&bytes, i->secret, sizeof i->secret);
    buf_put(&bytes, i->pin, sizeof i->pin);
    for (unsigned n = 0; n < i->count; n++) {
        buf_put_text(&bytes, i->addresses[n]);
    }
    buf_put_u32(&bytes, crc32c(0, bytes.data, bytes.len));
    buf_put_string(out, INVITATION_PREFIX);
    base64url_encode(bytes.data, bytes.len, out);
    buf_fini(&bytes);
}

static bool take_address(struct cursor *in, char ret_address[ADDRESS_TEXT_MAX])
{
    const size_t len = cursor_u16(in);
    const uint8_t *bytes = cursor_bytes(in, len);
    struct address ignored;

    if (in->bad || len >= ADDRESS_TEXT_MAX || memchr(bytes, 0, len) != NULL) {
        return false;
    }
    memcpy(ret_address, bytes, len);
    ret_address[len] = '\0';
    return address_parse(ret_address, &ignored);
}

static bool read_bytes(const uint8_t *bytes, size_t n, struct invitation *i)
{
    struct cursor in;

    if (n <= CRC_BYTES) {
        return false;
    }
    cursor_init(&in, bytes + n - CRC_BYTES, CRC_BYTES);
    if (cursor_u32(&in) != crc32c(0, bytes, n - CRC_BYTES)) {
        return false;
    }
    cursor_init(&in, bytes, n - CRC_BYTES);
    if (cursor_u8(&in) != VERSION) {
        return false;
    }
    i->id = cursor_u64(&in);
    codec_array(codec_reader(&in), i->secret, sizeof i->secret);
    codec_array(codec_reader(&in), i->pin, sizeof i->pin);
    for (i->count = 0; cursor_left(&in) > 0; i->count++) {
        if (i->count >= INVITATION_ADDRESSES_MAX) {
            return false;
        }
        if (!take_address(&in, i->addresses[i->count])) {
            return false;
        }
    }
    return !in.bad && i->count > 0 && i->id > 0 && i->id <= INT64_MAX;
}

bool invitation_parse(const char *text, struct invitation *ret_invitation)
{
    struct buf bytes;
    bool is_valid;

    if (strncmp(text, INVITATION_PREFIX, strlen(INVITATION_PREFIX)) != 0 ||
        strlen(text) > INVITATION_TEXT_MAX) {
        return false;
    }
    buf_init(&bytes, INVITATION_TEXT_MAX);
    is_valid = base64url_decode(text + strlen(INVITATION_PREFIX), &bytes);
    if (is_valid) {
        is_valid = read_bytes(bytes.data, bytes.len, ret_invitation);
    }
    buf_fini(&bytes);
    return is_valid;
}

/* --- The record -------------------------------------------------------------------- */

static void code_record(struct codec x, struct invitation_record *record)
{
    record->state = (enum invitation_state)codec_u8(x, record->state);
    record->replaces = codec_u64(x, record->replaces);
    codec_array(x, record->secret, sizeof record->secret);
    codec_array(x, record->host, sizeof record->host);
}

static void code_author(struct codec x, struct invitation_record *record)
{
    record->author = (enum invitation_author)codec_u8(x, record->author);
    codec_array(x, record->token, sizeof record->token);
    record->ca_step = codec_u64(x, record->ca_step);
}

void invitation_encode(const struct invitation_record *record, struct buf *out)
{
    struct invitation_record coded = *record;

    code_record(codec_writer(out), &coded);
    if (record->author != INVITATION_BY_UNKNOWN) {
        code_author(codec_writer(out), &coded);
    }
}

bool invitation_decode(const void *bytes, size_t n, struct invitation_record *ret_record)
{
    struct cursor in;

    *ret_record = (struct invitation_record){.state = INVITATION_OPEN};
    cursor_init(&in, bytes, n);
    code_record(codec_reader(&in), ret_record);
    if (cursor_left(&in) > 0) {
        code_author(codec_reader(&in), ret_record);
        if (ret_record->author != INVITATION_BY_CLUSTER_TOKEN &&
            ret_record->author != INVITATION_BY_FILE_TOKEN) {
            return false;
        }
    }
    return !in.bad && cursor_left(&in) == 0 && ret_record->state <= INVITATION_ADMITTED &&
           ret_record->replaces <= INT64_MAX;
}
