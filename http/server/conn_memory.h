/*
 * conn_memory.h - returns the unused memory of a quiet connection to the kernel.
 *
 * libmicrohttpd has one block for each connection, and fills it with zeros after each request, so
 * all of its pages stay resident. A page that was returned reads as zeros again. So libmicrohttpd
 * sees no change if only pages of zeros are returned.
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

/* Finds the block, unless it is known. Call it once for each complete request. */
void conn_memory_find(struct conn_memory *m, struct MHD_Connection *connection);

/* Returns pages of zeros to the kernel. libmicrohttpd must not have closed the connection. */
void conn_memory_trim(const struct conn_memory *m);

#endif
