/*
 *   STATUS <-> HEADER -> DONE
 *                     -> BODY, BODY_UNTIL_CLOSE -> DONE
 *                     -> CHUNK_SIZE -> CHUNK -> CHUNK_END -> CHUNK_SIZE
 *                                   -> TRAILER -> DONE
 *
 *   from STATUS              parse_status()
 *   from HEADER              end_headers()
 *   from BODY, CHUNK         feed_counted()
 *   from BODY_UNTIL_CLOSE    response_parser_end()
 *   from CHUNK_SIZE          parse_chunk_size()
 *   from CHUNK_END           parse_chunk_end()
 *   from TRAILER             parse_trailer()
 *   to FAILED                refuse_response()
 */
#include "client/c/net/response_parser.h"

#include <string.h>
#include <sys/param.h>

#include "base/decimal.h"
#include "base/hex.h"

static const char blanks[] = " \t";
static const char version_prefix[] = "HTTP/1.";
static const char not_http[] = "not an HTTP/1.1 response";

typedef void line_cb(struct response_parser *p);

static void refuse_response(struct response_parser *p, const char *why)
{
    p->state = RESPONSE_PARSER_FAILED;
    p->why = why;
}

/* --- Characters; <ctype.h> would depend on the locale of the program ---------------------- */

static bool is_blank(char c)
{
    return c == ' ' || c == '\t';
}

static bool is_control(char c)
{
    return ((unsigned char)c < ' ' && c != '\t') || c == 0x7f;
}

static bool is_name_character(char c)
{
    const bool is_lower = c >= 'a' && c <= 'z';
    const bool is_upper = c >= 'A' && c <= 'Z';

    if (is_lower || is_upper) {
        return true;
    }
    return c != '\0' && strchr("-0123456789!#$%&'*+.^_`|~", c) != NULL;
}

static void make_lower_case(char *text)
{
    for (; *text != '\0'; text++) {
        if (*text >= 'A' && *text <= 'Z') {
            *text += 'a' - 'A';
        }
    }
}

/* --- Status line and headers -------------------------------------------------------------- */

/* The line is like "HTTP/1.1 200 OK". The reason is optional. */
static void parse_status(struct response_parser *p)
{
    enum { MINOR_AT = 7, CODE_AT = 9, CODE_END = 12 };
    const char minor = p->line[MINOR_AT];
    const bool has_version = minor >= '0' && minor <= '9' && p->line[MINOR_AT + 1] == ' ';
    const bool code_ends = p->line[CODE_END] == ' ' || p->line[CODE_END] == '\0';
    uint64_t status = 0;

    if (p->line_len == 0) {
        return; /* some servers send an empty line after a response */
    }
    if (p->line_len < CODE_END || !has_version || !code_ends) {
        refuse_response(p, not_http);
        return;
    }
    /* After 101, the server uses another protocol. */
    if (!decimal_parse(p->line + CODE_AT, CODE_END - CODE_AT, &status) || status == 101) {
        refuse_response(p, not_http);
        return;
    }
    p->status = (unsigned)status;
    p->is_http_1_0 = minor == '0';
    p->state = RESPONSE_PARSER_HEADER;
}

/* Leaves the name in `line`, and returns the value. Returns NULL if it refuses the response. */
static char *split_header(struct response_parser *p)
{
    char *value = p->line;
    char *end = p->line + p->line_len;

    while (is_name_character(*value)) {
        value++;
    }
    if (value == p->line || *value != ':') {
        refuse_response(p, "the response has an invalid header");
        return NULL;
    }
    *value = '\0';
    value++;
    value += strspn(value, blanks);
    while (end > value && is_blank(end[-1])) {
        end--;
    }
    *end = '\0';
    return value;
}

static void parse_length(struct response_parser *p, const char *value)
{
    if (p->has_length || p->is_chunked) {
        refuse_response(p, "the response has more than one length");
        return;
    }
    /* HTTP allows leading zeros, but decimal_parse() does not. */
    while (value[0] == '0' && value[1] != '\0') {
        value++;
    }
    if (p->is_truncated || !decimal_parse(value, strlen(value), &p->left_bytes)) {
        refuse_response(p, "the response has an invalid Content-Length");
        return;
    }
    p->has_length = true;
}

static void parse_coding(struct response_parser *p, char *value)
{
    if (p->has_length || p->is_chunked) {
        refuse_response(p, "the response has more than one length");
        return;
    }
    make_lower_case(value);
    if (p->is_truncated || p->is_http_1_0 || strcmp(value, "chunked") != 0) {
        refuse_response(p, "the response has an unsupported Transfer-Encoding");
        return;
    }
    p->is_chunked = true;
}

static void parse_connection(struct response_parser *p, char *value)
{
    if (p->is_truncated) {
        p->closes = true; /* the missing part may say so */
    }
    make_lower_case(value);
    while (value != NULL) {
        const char *option = strsep(&value, ", \t");

        if (strcmp(option, "close") == 0) {
            p->closes = true;
        } else if (strcmp(option, "keep-alive") == 0) {
            p->has_keep_alive = true;
        }
    }
}

/* Decides where the body ends (RFC 9112, 6.3). */
static void end_headers(struct response_parser *p)
{
    const bool never_has_body = p->is_head || p->status == 204 || p->status == 304;
    const bool is_empty = p->has_length && p->left_bytes == 0;

    if (p->status < 200) {
        p->had_interim = true;
        p->state = RESPONSE_PARSER_STATUS;
    } else if (never_has_body || is_empty) {
        p->state = RESPONSE_PARSER_DONE;
    } else if (p->is_chunked) {
        p->state = RESPONSE_PARSER_CHUNK_SIZE;
    } else if (p->has_length) {
        p->state = RESPONSE_PARSER_BODY;
    } else {
        p->state = RESPONSE_PARSER_BODY_UNTIL_CLOSE;
    }
}

static void parse_header(struct response_parser *p)
{
    char *name = p->line;
    char *value;

    if (p->line_len == 0) {
        end_headers(p);
        return;
    }
    value = split_header(p);
    if (value == NULL || p->status < 200) {
        return;
    }
    make_lower_case(name);
    if (strcmp(name, "content-length") == 0) {
        parse_length(p, value);
    } else if (strcmp(name, "transfer-encoding") == 0) {
        parse_coding(p, value);
    } else if (strcmp(name, "connection") == 0) {
        parse_connection(p, value);
    } else {
        p->on_header(p->data, name, value);
    }
}

/* --- Chunks ------------------------------------------------------------------------------- */

/* Extensions, which follow a semicolon, are ignored. */
static void parse_chunk_size(struct response_parser *p)
{
    const char *at = p->line;
    const bool has_digit = hex_digit(*at) >= 0;
    uint64_t size = 0;
    bool is_complete;

    while (hex_digit(*at) >= 0 && size <= UINT64_MAX / 16) {
        size = size * 16 + (uint64_t)hex_digit(*at);
        at++;
    }
    at += strspn(at, blanks);
    is_complete = *at == ';' || (*at == '\0' && !p->is_truncated);
    if (!has_digit || !is_complete) {
        refuse_response(p, "the response has an invalid chunk size");
    } else if (size == 0) {
        p->state = RESPONSE_PARSER_TRAILER;
    } else {
        p->left_bytes = size;
        p->state = RESPONSE_PARSER_CHUNK;
    }
}

static void parse_chunk_end(struct response_parser *p)
{
    if (p->line_len > 0) {
        refuse_response(p, "a chunk of the response is longer than its size");
        return;
    }
    p->state = RESPONSE_PARSER_CHUNK_SIZE;
}

static void parse_trailer(struct response_parser *p)
{
    if (p->line_len == 0) {
        p->state = RESPONSE_PARSER_DONE;
        return;
    }
    (void)split_header(p);
}

/* --- Input; each feed function returns the number of bytes that it has used ---------------- */

/* Recognizes another protocol immediately, because its server may never end the line. */
static bool contradicts_version(const struct response_parser *p, char c)
{
    if (p->state != RESPONSE_PARSER_STATUS || p->line_len >= sizeof(version_prefix) - 1) {
        return false;
    }
    return c != version_prefix[p->line_len];
}

static void add_to_line(struct response_parser *p, char c)
{
    if (c == '\r' && !p->has_cr) {
        p->has_cr = true;
    } else if (contradicts_version(p, c)) {
        refuse_response(p, not_http);
    } else if (p->has_cr || is_control(c)) {
        refuse_response(p, "a line of the response has a control character");
    } else if (p->line_len == RESPONSE_PARSER_LINE_MAX) {
        p->is_truncated = true;
    } else {
        p->line[p->line_len] = c;
        p->line_len++;
    }
}

static size_t feed_line(struct response_parser *p, const char *bytes, size_t n, line_cb *parse)
{
    for (size_t i = 0; i < n && p->state != RESPONSE_PARSER_FAILED; i++) {
        p->framing_bytes++;
        if (p->framing_bytes > RESPONSE_PARSER_FRAMING_MAX) {
            refuse_response(p, "unterminated headers");
        } else if (p->has_cr && bytes[i] == '\n') {
            p->line[p->line_len] = '\0';
            parse(p);
            p->line_len = 0;
            p->has_cr = false;
            p->is_truncated = false;
            return i + 1;
        } else {
            add_to_line(p, bytes[i]);
        }
    }
    return n;
}

static size_t feed_body(struct response_parser *p, const char *bytes, size_t n)
{
    const char *why = p->on_body(p->data, bytes, n);

    p->framing_bytes = 0;
    if (why != NULL) {
        refuse_response(p, why);
    }
    return n;
}

static size_t feed_counted(struct response_parser *p, const char *bytes, size_t n,
                           enum response_parser_state next)
{
    const size_t used = (size_t)MIN(n, p->left_bytes);

    p->left_bytes -= used;
    if (p->left_bytes == 0) {
        p->state = next;
    }
    return feed_body(p, bytes, used);
}

static size_t feed_state(struct response_parser *p, const char *bytes, size_t n)
{
    switch (p->state) {
    case RESPONSE_PARSER_STATUS:
        return feed_line(p, bytes, n, parse_status);
    case RESPONSE_PARSER_HEADER:
        return feed_line(p, bytes, n, parse_header);
    case RESPONSE_PARSER_BODY:
        return feed_counted(p, bytes, n, RESPONSE_PARSER_DONE);
    case RESPONSE_PARSER_BODY_UNTIL_CLOSE:
        return feed_body(p, bytes, n);
    case RESPONSE_PARSER_CHUNK_SIZE:
        return feed_line(p, bytes, n, parse_chunk_size);
    case RESPONSE_PARSER_CHUNK:
        return feed_counted(p, bytes, n, RESPONSE_PARSER_CHUNK_END);
    case RESPONSE_PARSER_CHUNK_END:
        return feed_line(p, bytes, n, parse_chunk_end);
    case RESPONSE_PARSER_TRAILER:
        return feed_line(p, bytes, n, parse_trailer);
    case RESPONSE_PARSER_DONE:
    case RESPONSE_PARSER_FAILED:
        p->closes = true; /* these bytes belong to no request */
        break;
    }
    return n;
}

void response_parser_feed(struct response_parser *p, const char *bytes, size_t n)
{
    size_t used = 0;

    while (used < n) {
        used += feed_state(p, bytes + used, n - used);
    }
}

void response_parser_end(struct response_parser *p)
{
    p->closes = true;
    if (p->state == RESPONSE_PARSER_DONE || p->state == RESPONSE_PARSER_FAILED) {
        return;
    }
    if (p->state == RESPONSE_PARSER_BODY_UNTIL_CLOSE) {
        p->state = RESPONSE_PARSER_DONE;
    } else if (p->state == RESPONSE_PARSER_STATUS && p->line_len == 0) {
        refuse_response(p, "the connection closed without a response");
    } else {
        refuse_response(p, "the connection closed before the end of the response");
    }
}

bool response_parser_keeps_alive(const struct response_parser *p)
{
    if (p->state != RESPONSE_PARSER_DONE || p->closes) {
        return false;
    }
    return !p->is_http_1_0 || p->has_keep_alive;
}
