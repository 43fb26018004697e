#include "http/cursor.h"

#include <string.h>

#include "base/buf.h"
#include "base/decimal.h"
#include "base/hex.h"
#include "raft_fsm/commands/command.h"

enum { VERSION = 1 };

static void put_byte(struct buf *out, uint8_t byte)
{
    char digits[3];

    hex_format(&byte, 1, digits);
    buf_put(out, digits, 2);
}

void cursor_text_put(struct buf *out, const char *name, size_t len)
{
    put_byte(out, VERSION);
    for (size_t i = 0; i < len; i++) {
        put_byte(out, (uint8_t)name[i]);
    }
}

void cursor_put_next(struct buf *out, const char *name, size_t len)
{
    buf_put_string(out, ",\"next\":\"");
    cursor_text_put(out, name, len);
    buf_put_char(out, '"');
}

bool cursor_text_read(char *text, size_t len, size_t *ret_len)
{
    uint8_t version;

    if (len < 4 || len % 2 != 0 || !hex_parse(text, 1, &version) || version != VERSION ||
        !hex_parse(text + 2, len / 2 - 1, (uint8_t *)text)) {
        return false;
    }
    *ret_len = len / 2 - 1;
    return command_name_valid(text, *ret_len);
}

void cursor_put_next_in_env(struct buf *out, const char *name, size_t len, uint64_t env_id)
{
    buf_put_string(out, ",\"next\":\"");
    cursor_text_put(out, name, len);
    buf_put_char(out, '.');
    buf_put_decimal(out, env_id);
    buf_put_char(out, '"');
}

bool cursor_text_read_in_env(char *text, size_t len, size_t *ret_len, uint64_t *ret_env_id)
{
    const char *dot = memchr(text, '.', len);
    size_t hex_len;

    if (dot == NULL) {
        return false;
    }
    hex_len = (size_t)(dot - text);
    if (!decimal_parse(dot + 1, len - hex_len - 1, ret_env_id)) {
        return false;
    }
    return cursor_text_read(text, hex_len, ret_len);
}
