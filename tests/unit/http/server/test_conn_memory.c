/* Checks the invariants of conn_memory.h with the libmicrohttpd that is linked. */
#include "http/server/conn_memory.h"

#include <malloc.h>
#include <microhttpd.h>
#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

/* A socket pair has no delay, so a number of runs can be the limit for a response. */
enum { RUNS_MAX = 1000, FILLER_BYTES = 9000 };

#define REQUEST_START "GET / HTTP/1.1\r\nHost: here\r\nFiller: "

static struct memory_rig {
    struct MHD_Daemon *daemon;
    int fd;
    struct conn_memory memory;
    const char *block; /* it begins with the method */
    size_t filler_len; /* the intact bytes of that header in the last request */
    bool was_freed;
} rig;

static void on_log(void *data, const char *format, va_list args)
    __attribute__((format(printf, 2, 0)));

static void on_log(void *data, const char *format, va_list args)
{
    char text[512];

    (void)data;
    (void)vsnprintf(text, sizeof(text), format, args);
    rig.was_freed |= conn_memory_was_freed(text);
}

static void on_connection(void *data, struct MHD_Connection *connection, void **context,
                          enum MHD_ConnectionNotificationCode code)
{
    (void)data;
    (void)connection;
    (void)context;
    rig.was_freed |= code == MHD_CONNECTION_NOTIFY_CLOSED;
}

static enum MHD_Result on_access(void *data, struct MHD_Connection *connection, const char *url,
                                 const char *method, const char *version, const char *body,
                                 size_t *body_bytes, void **context)
{
    struct MHD_Response *response;
    enum MHD_Result result;
    const char *filler;

    (void)data;
    (void)url;
    (void)version;
    (void)body;
    *body_bytes = 0;
    if (*context == NULL) {
        *context = &rig;
        return MHD_YES;
    }
    conn_memory_find(&rig.memory, connection);
    conn_memory_trim(&rig.memory); /* as during a long poll */
    filler = MHD_lookup_connection_value(connection, MHD_HEADER_KIND, "Filler");
    rig.filler_len = strspn(filler, "x");
    rig.block = method;
    response = MHD_create_response_from_buffer(0, NULL, MHD_RESPMEM_PERSISTENT);
    result = MHD_queue_response(connection, MHD_HTTP_OK, response);
    MHD_destroy_response(response);
    return result;
}

static void send_with_filler(const char *text, size_t filler_len)
{
    char filler[CONN_MEMORY_BYTES];

    memset(filler, 'x', sizeof(filler));
    assert_int_equal(send(rig.fd, text, strlen(text), MSG_NOSIGNAL), strlen(text));
    assert_int_equal(send(rig.fd, filler, filler_len, MSG_NOSIGNAL), filler_len);
}

/* Runs the server until it sends something or closes. Returns the number of bytes. */
static ssize_t await_bytes(void)
{
    char bytes[1024];
    ssize_t n = -1;

    for (unsigned i = 0; i < RUNS_MAX && n < 0; i++) {
        MHD_run(rig.daemon);
        n = recv(rig.fd, bytes, sizeof(bytes), MSG_DONTWAIT);
    }
    assert_true(n >= 0);
    return n;
}

/* Memory is also trimmed while the request is incomplete. */
static void make_request(size_t filler_len)
{
    send_with_filler(REQUEST_START, filler_len);
    MHD_run(rig.daemon);
    conn_memory_trim(&rig.memory);
    send_with_filler("\r\n\r\n", 0);
    assert_true(await_bytes() > 0);
    MHD_run(rig.daemon);
    assert_false(rig.was_freed);
    assert_int_equal(rig.filler_len, filler_len);
}

static void rig_open(void)
{
    const struct sockaddr_in peer = {.sin_family = AF_INET};
    int ends[2];

    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends), 0);
    rig = (struct memory_rig){.fd = ends[0]};
    rig.daemon =
        MHD_start_daemon(MHD_USE_EPOLL | MHD_USE_NO_LISTEN_SOCKET | MHD_USE_ERROR_LOG, 0, NULL,
                         NULL, on_access, NULL, MHD_OPTION_EXTERNAL_LOGGER, on_log, NULL,
                         MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)CONN_MEMORY_BYTES,
                         MHD_OPTION_NOTIFY_CONNECTION, on_connection, NULL, MHD_OPTION_END);
    assert_non_null(rig.daemon);
    assert_int_equal(
        MHD_add_connection(rig.daemon, ends[1], (const struct sockaddr *)&peer, sizeof(peer)),
        MHD_YES);
    make_request(1);
    make_request(2);
}

static void rig_close(void)
{
    MHD_stop_daemon(rig.daemon);
    (void)close(rig.fd);
}

static void assert_trims_the_block(void)
{
    const uintptr_t page = (uintptr_t)sysconf(_SC_PAGESIZE);
    const uintptr_t block = (uintptr_t)rig.block;
    const uintptr_t from = (uintptr_t)rig.memory.bytes;
    const uintptr_t to = from + rig.memory.len;
    char before[CONN_MEMORY_BYTES];

    assert_true(malloc_usable_size((void *)block) >= CONN_MEMORY_BYTES);
    assert_true(from >= block && to <= block + CONN_MEMORY_BYTES);
    assert_true(rig.memory.len > CONN_MEMORY_BYTES - 1024);
    memcpy(before, rig.block, sizeof(before));
    conn_memory_trim(&rig.memory);
    for (uintptr_t at = (from / page + 1) * page; at + page <= to; at += page) {
        unsigned char resident = 1;

        assert_int_equal(mincore((void *)at, page, &resident), 0);
        assert_int_equal(resident & 1, 0);
    }
    assert_memory_equal(before, rig.block, sizeof(before));
}

static void returns_pages_and_changes_no_byte(void **state)
{
    (void)state;
    rig_open();
    for (size_t len = 1000; len <= FILLER_BYTES; len += 1000) {
        make_request(len);
        if (conn_memory_supports(MHD_get_version())) {
            assert_trims_the_block();
        } else {
            assert_null(rig.memory.bytes);
        }
    }
    rig_close();
}

static void notices_when_the_block_is_freed(void **state)
{
    static const char *const starts[] = {"", "OTHER /", "GET /", "bad\r\n", REQUEST_START};

    (void)state;
    for (size_t i = 0; i < sizeof(starts) / sizeof(starts[0]); i++) {
        rig_open();
        send_with_filler(starts[i], CONN_MEMORY_BYTES);
        while (await_bytes() > 0) {
            /* Skip the error response. */
        }
        assert_true(rig.was_freed || rig.memory.len == 0);
        rig_close();
    }
}

static void supports_only_checked_versions(void **state)
{
    (void)state;
    assert_true(conn_memory_supports("0.9.75"));
    assert_true(conn_memory_supports("1.0.1"));
    assert_false(conn_memory_supports("1.0.100"));
    assert_false(conn_memory_supports("2.0.0"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(returns_pages_and_changes_no_byte),
        cmocka_unit_test(notices_when_the_block_is_freed),
        cmocka_unit_test(supports_only_checked_versions),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
