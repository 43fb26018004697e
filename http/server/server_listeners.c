#include "http/server/server_listeners.h"

#include <errno.h>
#include <microhttpd.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"

enum { ACCEPTS_MAX = 16 }; /* connections that a socket accepts in one loop iteration */

static void on_connection(uv_poll_t *poll, int status, int events)
{
    struct server_listeners *d = poll->data;
    int listener = d->fds[poll - d->polls];

    (void)status;
    (void)events;
    for (unsigned i = 0; i < ACCEPTS_MAX; i++) {
        struct sockaddr_storage from;
        socklen_t len = sizeof from;
        int fd = accept4(listener, (struct sockaddr *)&from, &len, SOCK_NONBLOCK | SOCK_CLOEXEC);

        if (fd < 0) {
            if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
                (void)uv_poll_stop(poll); /* otherwise the loop would not sleep */
            }
            return;
        }
        /* If this fails, the socket is closed. */
        (void)MHD_add_connection(d->daemon, fd, (const struct sockaddr *)&from, len);
        *d->accepted = true;
    }
}

void server_listeners_resume(struct server_listeners *d)
{
    int rv;

    for (unsigned i = 0; i < d->count; i++) {
        rv = uv_poll_start(&d->polls[i], UV_READABLE, on_connection);
        CHECK(rv == 0);
    }
}

void server_listeners_open(struct server_listeners *d, uv_loop_t *loop, const struct listen *l)
{
    int rv;

    for (unsigned i = 1; i < l->count; i++) {
        uv_poll_t *poll = &d->polls[d->count];

        d->fds[d->count++] = l->fds[i];
        rv = uv_poll_init(loop, poll, l->fds[i]);
        CHECK(rv == 0);
        poll->data = d;
    }
    server_listeners_resume(d);
}

void server_listeners_close(struct server_listeners *d)
{
    while (d->count > 0) {
        d->count--;
        uv_close((uv_handle_t *)&d->polls[d->count], NULL);
        close(d->fds[d->count]);
    }
}
