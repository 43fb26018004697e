/*
 * fuzz_response.c - any bytes as the HTTP response to a client. The result must be the same
 * whether they arrive together or one by one.
 */
#include <stdint.h>
#include <string.h>

#include "base/check.h"
#include "client/c/net/response_parser.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void add_to_hash(uint64_t *hash, const char *bytes, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        *hash = *hash * 257 + (unsigned char)bytes[i] + 1;
    }
}

static void on_header(void *data, const char *name, const char *value)
{
    CHECK(name[0] != '\0');
    CHECK(strpbrk(value, "\r\n") == NULL);
    add_to_hash(data, name, strlen(name) + 1);
    add_to_hash(data, value, strlen(value) + 1);
}

static const char *on_body(void *data, const char *bytes, size_t n)
{
    CHECK(n > 0);
    add_to_hash(data, bytes, n);
    return NULL;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const char *bytes = (const char *)data;
    uint64_t whole_hash = 0;
    uint64_t split_hash = 0;
    struct response_parser whole = {.on_header = on_header, .on_body = on_body};
    struct response_parser split = whole;

    whole.data = &whole_hash;
    split.data = &split_hash;
    response_parser_feed(&whole, bytes, size);
    for (size_t i = 0; i < size; i++) {
        response_parser_feed(&split, bytes + i, 1);
    }
    CHECK(whole_hash == split_hash);
    CHECK(whole.state == split.state);
    CHECK(whole.status == split.status);
    CHECK(response_parser_keeps_alive(&whole) == response_parser_keeps_alive(&split));
    response_parser_end(&whole);
    CHECK((whole.state == RESPONSE_PARSER_DONE) == (whole.why == NULL));
    return 0;
}
