/*
 * conn_memory.h - returns the unused memory of a quiet connection to the kernel.
 *
 * libmicrohttpd has one block for each connection, and fills it with zeros after each request, so
 * all of its pages stay resident. A page that was returned reads as zeros again. So libmicrohttpd
 * sees no change if only pages of zeros are returned.
 *
 * This relies on details that libmicrohttpd does not promise, so it is done only with the versions
 * that are listed in conn_memory.c. With others, an idle connection takes up to 16 KiB more.
 *
 * Invariants of these versions
 *   1. The block does not move. The text of a header is in it, and later a pointer to its value.
 *   2. The run that frees the block reports the closed connection or a failed request, or logs a
 *      message for which conn_memory_was_freed() is true. The idle timeout is the only exception.
 *
 * Threads: the HTTP thread of the connection. Memory: none.
 */
#ifndef CALLSIGN_HTTP_SERVER_CONN_MEMORY_H
#define CALLSIGN_HTTP_SERVER_CONN_MEMORY_H

#include <stdbool.h>
#include <stddef.h>

struct MHD_Connection;

/* The size of the block: request line and headers, their index, and the headers of the response. */
enum { CONN_MEMORY_BYTES = 20 * 1024 };

/* A part of the block, borrowed. `len` is 0 if none is known. */
struct conn_memory {
    const char *bytes;
    size_t len;
    bool is_initialized; /* libmicrohttpd first fills the block after the first request */
};

/* Whether the invariants were checked for this result of MHD_get_version(). */
bool conn_memory_supports(const char *version);

/* Whether this log message of libmicrohttpd means that it has freed the block of a connection. The
 * message does not say of which one. */
bool conn_memory_was_freed(const char *message);

/* Finds the block, unless it is known or the library is not supported. Call it once for each
 * complete request. */
void conn_memory_find(struct conn_memory *m, struct MHD_Connection *connection);

/* Returns pages of zeros to the kernel. libmicrohttpd must not have closed the connection. */
void conn_memory_trim(const struct conn_memory *m);

#endif
