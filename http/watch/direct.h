/*
 * direct.h - writes chunks of a response to the socket without libmicrohttpd.
 *
 * To resume one connection, libmicrohttpd examines all suspended ones, so the cost of a change
 * would grow with the number of unrelated streams. A connection that was suspended by its content
 * reader is between two chunks: a complete chunk can be written to it without telling
 * libmicrohttpd.
 *
 * A chunk is written only if it definitely fits, because a partial chunk could not be completed.
 * The kernel's bookkeeping for unacknowledged data takes about ten times the bytes of a small
 * event, so at most a sixteenth of the socket's buffer is used.
 *
 * Threads: the HTTP thread of the connection.
 */
#ifndef CALLSIGN_HTTP_DIRECT_H
#define CALLSIGN_HTTP_DIRECT_H

#include <microhttpd.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    DIRECT_BYTES_MAX = 8 * 1024, /* limit for the content of one chunk */
    DIRECT_HEAD_BYTES = sizeof("2000\r\n") - 1,
    DIRECT_END_BYTES = sizeof("\r\n") - 1,
};

/* The content begins after the space for its length. */
struct direct_chunk {
    char bytes[DIRECT_HEAD_BYTES + DIRECT_BYTES_MAX + DIRECT_END_BYTES];
};

/* Returns how many bytes the client of this socket may leave unacknowledged. The result may be
 * 0. */
uint32_t direct_window(int fd);

/* Whether `len` bytes of content can be written now. */
bool direct_fits(int fd, uint32_t window, size_t len);

/* Writes a chunk with `len` bytes of content, after direct_fits() returned true. Returns false if
 * it was not written completely, and the connection has to be cut. */
bool direct_send(struct MHD_Connection *connection, int fd, struct direct_chunk *chunk, size_t len);

/* Writes the bytes to a connection that is suspended or closes afterwards. Returns false if they
 * were not written completely. */
bool direct_write(struct MHD_Connection *connection, int fd, const char *bytes, size_t len);

/* Returns the whole pages of libmicrohttpd's send buffer to the kernel, and discards their content.
 * libmicrohttpd 0.9.75 zeroes half of a connection's memory, which an idle stream does not use. */
void direct_release_pages(const char *buffer, size_t len);

#endif
