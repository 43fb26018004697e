/*
 * rawhttp.h - a client that sends any bytes unchanged and reads complete answers, for tests with
 * malformed requests.
 */
#ifndef CALLSIGN_TESTS_RAWHTTP_H
#define CALLSIGN_TESTS_RAWHTTP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    RAWHTTP_BYTES_MAX = 256 * 1024,     /* of an answer */
    RAWHTTP_CALL_MAX = 2 * 1024 * 1024, /* of a request made by rawhttp_call() */
};

struct rawhttp {
    int fd;
    size_t len;       /* bytes read and not yet consumed */
    unsigned interim; /* 1xx answers seen */
    char bytes[RAWHTTP_BYTES_MAX];
};

struct rawhttp_answer {
    int status;            /* 0: the connection ended, or no answer came in time */
    bool closed;           /* the connection ended before the answer was complete */
    char head[8192];       /* status line and headers, NUL-terminated */
    char body[256 * 1024]; /* NUL-terminated */
    size_t body_len;
};

/* Connects to 127.0.0.1. NULL: no server listens at the port. */
struct rawhttp *rawhttp_try_open(uint16_t port);

/* Connects to 127.0.0.1. The test fails if no server listens at the port. */
struct rawhttp *rawhttp_open(uint16_t port);
void rawhttp_close(struct rawhttp *c);

/* Sends all bytes. False: the server has closed the connection. */
bool rawhttp_send(struct rawhttp *c, const void *bytes, size_t n);
bool rawhttp_send_text(struct rawhttp *c, const char *text);

/* Ends the sending direction: the server reads the end of the stream. */
void rawhttp_finish(struct rawhttp *c);

/* Reads the next answer, and waits up to timeout_ms for each part of it. `without_body`: the
 * request was a HEAD. Answers with status 1xx are counted and skipped. */
void rawhttp_read(struct rawhttp *c, bool without_body, int timeout_ms,
                  struct rawhttp_answer *ret_answer);

/* Reads until `text` arrives. Copies everything up to its end to `to`, with a NUL, and truncates it
 * if it is too long. False: the stream ended, or no data came in time. */
bool rawhttp_await(struct rawhttp *c, const char *text, int timeout_ms, char *to, size_t to_bytes);

/* Whether the server closes the connection within timeout_ms. Data that it sends before is ignored.
 */
bool rawhttp_ends(struct rawhttp *c, int timeout_ms);

/* Copies the value of a header to `to`. False: the answer does not have this header. */
bool rawhttp_header(const struct rawhttp_answer *a, const char *name, char *to, size_t to_bytes);

/* Sends `text` unchanged on a new connection and reads the answer. */
void rawhttp_once(uint16_t port, const char *text, struct rawhttp_answer *ret_answer);

/* A request on a new connection. `headers` are additional lines, each with \r\n at its end, or "";
 * `body` may be NULL. */
struct rawhttp_call {
    const char *method;
    const char *target;
    const char *headers;
    const char *body;
};
void rawhttp_call(uint16_t port, const struct rawhttp_call *call,
                  struct rawhttp_answer *ret_answer);

#endif
