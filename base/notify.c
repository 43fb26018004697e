#include "base/notify.h"

#include <errno.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

/* Watchdog messages per WATCHDOG_USEC, the silence after which the service manager acts.
 * sd_watchdog_enabled(3) recommends two; three leave time for a delayed loop. */
enum { WATCHDOG_MARGIN = 3 };

/* Connects to a path or, if it begins with @, to a name in the abstract namespace. Returns the
 * socket, or -1 if `path` is NULL or invalid, or no process listens there. */
static int connect_to(const char *path)
{
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    size_t len;
    socklen_t to_len;
    int fd;

    if (path == NULL) {
        return -1;
    }
    len = strlen(path);
    if (len < 2 || len >= sizeof to.sun_path || (path[0] != '/' && path[0] != '@')) {
        return -1;
    }
    memcpy(to.sun_path, path, len);
    to_len = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + len);
    if (path[0] == '@') {
        to.sun_path[0] = '\0';
    } else {
        to_len++; /* the length of a path includes its NUL */
    }
    fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd >= 0 && connect(fd, (const struct sockaddr *)&to, to_len) != 0) {
        (void)close(fd);
        fd = -1;
    }
    return fd;
}

/* Parses a positive decimal number. Returns 0 for any other string. */
static uint64_t to_number(const char *text)
{
    char *end;
    unsigned long long value;

    if (text == NULL || text[0] < '0' || text[0] > '9') {
        return 0;
    }
    errno = 0;
    value = strtoull(text, &end, 10);
    if (errno != 0 || *end != '\0') {
        return 0;
    }
    return value;
}

void notify_init(struct notify *n, char *(*environment)(const char *name), int pid)
{
    const char *watched_pid = environment("WATCHDOG_PID");

    *n = (struct notify){.fd = connect_to(environment("NOTIFY_SOCKET"))};
    if (n->fd >= 0 && (watched_pid == NULL || to_number(watched_pid) == (uint64_t)pid)) {
        n->period_ms = to_number(environment("WATCHDOG_USEC")) / 1000;
        n->watchdog_ms = n->period_ms / WATCHDOG_MARGIN;
    }
}

void notify_fini(struct notify *n)
{
    if (n->fd >= 0) {
        (void)close(n->fd);
        n->fd = -1;
    }
}

/* Sends all pending lines in one datagram, so the manager receives all of them or none. */
static bool deliver(struct notify *n, bool alive)
{
    char lines[NOTIFY_STATE_MAX + NOTIFY_STATUS_MAX + sizeof "WATCHDOG=1\n"];
    int len =
        snprintf(lines, sizeof lines, "%s%s%s", n->state, n->status, alive ? "WATCHDOG=1\n" : "");

    if (n->fd < 0 || len == 0) {
        return true;
    }
    if (send(n->fd, lines, (size_t)len - 1, MSG_NOSIGNAL) < 0) { /* without the last newline */
        return false;
    }
    n->state[0] = '\0';
    n->status[0] = '\0';
    return true;
}

void notify_state(struct notify *n, const char *state)
{
    (void)snprintf(n->state, sizeof n->state, "%s\n", state);
    (void)deliver(n, false);
}

void notify_status(struct notify *n, const char *text)
{
    (void)snprintf(n->status, sizeof n->status, "STATUS=%s\n", text);
    (void)deliver(n, false);
}

void notify_beat(struct notify *n, uint64_t now_ms)
{
    bool alive = n->watchdog_ms > 0 && now_ms - n->last_ms >= n->watchdog_ms;

    if (deliver(n, alive) && alive) {
        n->last_ms = now_ms;
    }
}
