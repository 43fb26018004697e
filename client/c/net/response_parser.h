/*
 * response_parser.h - parses one HTTP/1.x response that arrives in pieces (RFC 9112).
 *
 * Invariants
 *   1. The result does not depend on how the input is split.
 *   2. Ambiguous framing is an error: two lengths, a length with chunks, a transfer coding other
 *      than "chunked", a folded header, or a line that does not end with CRLF.
 *   3. At most RESPONSE_PARSER_FRAMING_MAX bytes in a row are not part of the body.
 *   4. Interim responses (1xx) are skipped. Their headers, and trailers, are not reported.
 *
 * Threads: one at a time. Memory: only the struct.
 */
#ifndef CALLSIGN_CLIENT_NET_RESPONSE_PARSER_H
#define CALLSIGN_CLIENT_NET_RESPONSE_PARSER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    RESPONSE_PARSER_FRAMING_MAX = 64 << 10, /* a replica sends about 300 bytes of headers */
    /* Enough for a list of members. The rest of a longer line is checked, but not kept. */
    RESPONSE_PARSER_LINE_MAX = 4608,
};

/* Receives a header other than Connection, Content-Length and Transfer-Encoding. The name is in
 * lower case. The value has no blanks around it, and may be truncated. Both are borrowed. */
typedef void response_parser_header_cb(void *data, const char *name, const char *value);

/* Receives n > 0 borrowed bytes of the body. Returns NULL, or the reason to stop parsing. */
typedef const char *response_parser_body_cb(void *data, const char *bytes, size_t n);

/* What the parser expects next. */
enum response_parser_state {
    RESPONSE_PARSER_STATUS,
    RESPONSE_PARSER_HEADER,
    RESPONSE_PARSER_BODY,
    RESPONSE_PARSER_BODY_UNTIL_CLOSE,
    RESPONSE_PARSER_CHUNK_SIZE,
    RESPONSE_PARSER_CHUNK,
    RESPONSE_PARSER_CHUNK_END,
    RESPONSE_PARSER_TRAILER,
    RESPONSE_PARSER_DONE,
    RESPONSE_PARSER_FAILED,
};

/* The caller sets the first four members, and all others to zero. */
struct response_parser {
    bool is_head; /* the method of the request was HEAD */
    response_parser_header_cb *on_header;
    response_parser_body_cb *on_body;
    void *data;
    /* Results */
    enum response_parser_state state;
    unsigned status;  /* of the latest status line */
    bool had_interim; /* a complete 1xx response was skipped */
    const char *why;  /* the reason for RESPONSE_PARSER_FAILED */
    /* Private */
    bool is_http_1_0;
    bool has_length;
    bool is_chunked;
    bool closes;
    bool has_keep_alive;
    uint64_t left_bytes; /* of the body or the chunk */
    size_t framing_bytes;
    bool has_cr;
    bool is_truncated;
    size_t line_len;
    char line[RESPONSE_PARSER_LINE_MAX + 1];
};

/* Parses the next n bytes, and calls the callbacks before it returns. Afterwards, the state tells
 * whether the response is complete or invalid. */
void response_parser_feed(struct response_parser *p, const char *bytes, size_t n);

/* Reports the orderly end of the connection. The state becomes DONE or FAILED. */
void response_parser_end(struct response_parser *p);

/* Whether the response is complete, nothing followed it, and the server keeps the connection. */
bool response_parser_keeps_alive(const struct response_parser *p);

#endif
