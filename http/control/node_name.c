#include "http/control/node_name.h"

#include "base/hex.h"

/* Whether a hyphen stands before this byte in the text. */
static bool is_after_hyphen(size_t byte)
{
    return byte == 4 || byte == 6 || byte == 8 || byte == 10;
}

bool node_name_parse(const char *text, size_t len, uint8_t ret_name[NODE_NAME_BYTES])
{
    if (len != NODE_NAME_DIGITS) {
        return false;
    }
    for (size_t i = 0; i < NODE_NAME_BYTES; i++, text += 2) {
        if (is_after_hyphen(i)) {
            if (*text != '-') {
                return false;
            }
            text++;
        }
        if (!hex_parse(text, 1, &ret_name[i])) {
            return false;
        }
    }
    return true;
}

void node_name_format(const uint8_t name[NODE_NAME_BYTES], char ret_text[NODE_NAME_DIGITS + 1])
{
    for (size_t i = 0; i < NODE_NAME_BYTES; i++, ret_text += 2) {
        if (is_after_hyphen(i)) {
            *ret_text++ = '-';
        }
        hex_format(&name[i], 1, ret_text);
    }
}
