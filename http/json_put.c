#include <string.h>
#include <sys/param.h>
#include <time.h>

#include "base/buf.h"
#include "http/json.h"

enum { SHORT_ESCAPE = 2 }; /* bytes of \" and \\ */

size_t json_text_len(const char *text, size_t len)
{
    size_t bytes = len + 2;

    for (size_t i = 0; i < len; i++) {
        unsigned char c = (unsigned char)text[i];

        if (c < 0x20) {
            bytes += JSON_ESCAPE_MAX - 1;
        } else if (c == '"' || c == '\\') {
            bytes += SHORT_ESCAPE - 1;
        }
    }
    return bytes;
}

void json_put_text(struct buf *out, const char *text, size_t len)
{
    static const char hex[] = "0123456789abcdef";
    size_t done = 0;

    buf_put_char(out, '"');
    for (size_t i = 0; i < len; i++) {
        unsigned char c = (unsigned char)text[i];

        if (c >= 0x20 && c != '"' && c != '\\') {
            continue;
        }
        buf_put(out, text + done, i - done);
        done = i + 1;
        if (c >= 0x20) {
            char escape[SHORT_ESCAPE] = {'\\', (char)c};

            buf_put(out, escape, sizeof(escape));
        } else {
            char escape[JSON_ESCAPE_MAX] = {'\\', 'u', '0', '0', hex[c >> 4], hex[c & 15]};

            buf_put(out, escape, sizeof(escape));
        }
    }
    buf_put(out, text + done, len - done);
    buf_put_char(out, '"');
}

void json_put_string(struct buf *out, const char *text)
{
    json_put_text(out, text, strlen(text));
}

void json_put_bool(struct buf *out, bool value)
{
    buf_put_string(out, value ? "true" : "false");
}

void json_put_number(struct buf *out, const char *before, uint64_t value)
{
    buf_put_string(out, before);
    buf_put_decimal(out, value);
}

void json_put_time(struct buf *out, uint64_t time_ms)
{
    const uint64_t last_ms = UINT64_C(253402300799999); /* the end of the year 9999 */
    const time_t seconds = (time_t)(MIN(time_ms, last_ms) / 1000);
    struct tm t = {.tm_year = 0};

    (void)gmtime_r(&seconds, &t);
    buf_printf(out, "\"%04d-%02d-%02dT%02d:%02d:%02d.%03uZ\"", t.tm_year + 1900, t.tm_mon + 1,
               t.tm_mday, t.tm_hour, t.tm_min, t.tm_sec, (unsigned)(time_ms % 1000));
}

void json_put_known_time(struct buf *out, const char *before, uint64_t time_ms)
{
    if (time_ms != 0) {
        buf_put_string(out, before);
        json_put_time(out, time_ms);
    }
}
