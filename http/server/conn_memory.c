#include "http/server/conn_memory.h"

#include <microhttpd.h>
#include <stdint.h>
#include <string.h>
#include <unistd.h>

#include "http/watch/direct.h"

/* Version 1.0.1 was checked against memorypool.c and connection.c of libmicrohttpd, and all of
 * these must pass test_conn_memory. Do both before you add a version. */
static const char *const supported_versions[] = {
    "0.9.75",
    "1.0.1",
    "1.0.10",
};

bool conn_memory_supports(const char *version)
{
    for (size_t i = 0; i < sizeof(supported_versions) / sizeof(supported_versions[0]); i++) {
        if (strcmp(version, supported_versions[i]) == 0) {
            return true;
        }
    }
    return false;
}

/* If a request line with an unknown method fills the block, version 1.0 frees the block, but
 * reports the closed connection only at its next event. */
bool conn_memory_was_freed(const char *message)
{
    return strstr(message, "No space left in the read buffer") != NULL;
}

/* Returns the distance from `at` to the next multiple of `unit`. */
static size_t padding(const char *at, size_t unit)
{
    return (unit - (uintptr_t)at % unit) % unit;
}

/* libmicrohttpd does not report the bounds of the block. But the text of the headers is at its
 * beginning, and their index at its end. So everything between a value and the first pointer to
 * that value belongs to the block. */
void conn_memory_find(struct conn_memory *m, struct MHD_Connection *connection)
{
    const char *host;

    if (!m->is_initialized) {
        m->is_initialized = true;
        return;
    }
    if (m->bytes != NULL) {
        return;
    }
    if (!conn_memory_supports(MHD_get_version())) {
        return;
    }
    if (MHD_is_feature_supported(MHD_FEATURE_MESSAGES) != MHD_YES) {
        return; /* invariant 2 needs the log */
    }
    host = MHD_lookup_connection_value(connection, MHD_HEADER_KIND, MHD_HTTP_HEADER_HOST);
    if (host == NULL || host[0] == '\0') {
        return;
    }
    m->bytes = host;
    for (size_t at = padding(host, sizeof host); at < CONN_MEMORY_BYTES; at += sizeof host) {
        uintptr_t word;

        memcpy(&word, host + at, sizeof word);
        if (word == (uintptr_t)host) {
            m->len = at;
            return;
        }
    }
}

static bool is_all_zeros(const char *bytes, size_t len)
{
    return bytes[0] == 0 && memcmp(bytes, bytes + 1, len - 1) == 0;
}

void conn_memory_trim(const struct conn_memory *m)
{
    const size_t page = (size_t)sysconf(_SC_PAGESIZE);
    size_t from = padding(m->bytes, page);
    size_t to;

    while (from + page <= m->len && !is_all_zeros(m->bytes + from, page)) {
        from += page;
    }
    to = from;
    while (to + page <= m->len && is_all_zeros(m->bytes + to, page)) {
        to += page;
    }
    if (from < to) {
        direct_release_pages(m->bytes + from, to - from);
    }
}
