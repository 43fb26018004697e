#include "http/control/node_token.h"

#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <string.h>

#include "base/check.h"
#include "base/decimal.h"
#include "base/hex.h"

enum { MAC_BYTES = 32 };

_Static_assert(DECIMAL_MAX + 1 + 2 * MAC_BYTES == NODE_TOKEN_MAX, "the longest token fits");

void node_token_format(const uint8_t key[NODE_TOKEN_KEY_BYTES], const uint8_t name[NODE_NAME_BYTES],
                       uint64_t node_id, char ret_text[NODE_TOKEN_MAX])
{
    uint8_t signed_bytes[NODE_NAME_BYTES + sizeof(node_id)];
    uint8_t mac[MAC_BYTES];
    size_t digits;
    int rv;

    memcpy(signed_bytes, name, NODE_NAME_BYTES);
    for (size_t i = 0; i < sizeof(node_id); i++) {
        signed_bytes[NODE_NAME_BYTES + i] = (uint8_t)(node_id >> (8 * i));
    }
    rv = gnutls_hmac_fast(GNUTLS_MAC_SHA256, key, NODE_TOKEN_KEY_BYTES, signed_bytes,
                          sizeof(signed_bytes), mac);
    CHECK(rv == 0);
    digits = decimal_format(node_id, ret_text);
    ret_text[digits] = '.';
    hex_format(mac, MAC_BYTES, ret_text + digits + 1);
}

bool node_token_check(const uint8_t key[NODE_TOKEN_KEY_BYTES], const uint8_t name[NODE_NAME_BYTES],
                      const char *text, size_t len, uint64_t *ret_node_id)
{
    const char *dot = memchr(text, '.', len);
    char right[NODE_TOKEN_MAX];
    uint64_t node_id;

    if (dot == NULL || !decimal_parse(text, (size_t)(dot - text), &node_id)) {
        return false;
    }
    node_token_format(key, name, node_id, right);
    if (len != strlen(right) || gnutls_memcmp(text, right, len) != 0) {
        return false;
    }
    *ret_node_id = node_id;
    return true;
}
