#include "command/run/job_watchdog.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/decimal.h"
#include "base/thread.h"
#include "command/descendants.h"
#include "command/run/cli_notify.h"

enum {
    MESSAGE_BYTES = 4096, /* systemd's limit */
    WAKES_PER_PERIOD = 10,
    WAKE_MAX_MS = 1000,
};

static struct {
    uint64_t period_ms; /* that of the unit */
    int fd;
    pthread_mutex_t mutex; /* protects the news */
    struct job_watchdog_news news;
} watchdog = {.fd = -1, .mutex = PTHREAD_MUTEX_INITIALIZER};

/* Returns what follows `key` at the beginning of the line, or NULL. */
static const char *value_after(const char *line, const char *key)
{
    if (strncmp(line, key, strlen(key)) != 0) {
        return NULL;
    }
    return line + strlen(key);
}

/* Reads a line that has microseconds after `key`. */
static bool read_duration(const char *line, const char *key, uint64_t *ret_ms)
{
    const char *value = value_after(line, key);
    uint64_t us;

    if (value == NULL || !decimal_parse(value, strlen(value), &us)) {
        return false;
    }
    *ret_ms = us / 1000;
    return true;
}

/* Needs the mutex. */
static void take_assignment(const char *line)
{
    struct job_watchdog_news *news = &watchdog.news;
    const char *status = value_after(line, "STATUS=");
    uint64_t ms;

    if (strcmp(line, "WATCHDOG=1") == 0) {
        news->has_ping = true;
        news->knows_watchdog = true;
        news->extension_ms = 0;
    } else if (strcmp(line, "WATCHDOG=trigger") == 0) {
        news->has_trigger = true;
    } else if (read_duration(line, "WATCHDOG_USEC=", &ms)) {
        news->period_ms = ms;
        news->extension_ms = ms; /* unlike a ping, this does not end the start period */
    } else if (strcmp(line, "READY=1") == 0) {
        news->has_ping = true;
        news->extension_ms = 0;
        cli_notify_pass(line);
    } else if (read_duration(line, "EXTEND_TIMEOUT_USEC=", &ms)) {
        news->extension_ms = ms;
        cli_notify_pass(line);
    } else if (status != NULL) {
        cli_notify_quote(status);
    }
}

static bool is_from_job(struct msghdr *message)
{
    const struct cmsghdr *header = CMSG_FIRSTHDR(message);
    struct ucred sender;

    if (header == NULL || header->cmsg_type != SCM_CREDENTIALS) {
        return false;
    }
    memcpy(&sender, CMSG_DATA(header), sizeof(sender));
    return sender.uid == 0 || sender.uid == getuid() || descendants_include(sender.pid);
}

/* There is space only for the credentials, so the kernel closes any descriptor in the message. That
 * is the response for which the sender of BARRIER=1 waits. */
static void receive_notification(void)
{
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(struct ucred))];
    char text[MESSAGE_BYTES + 1];
    struct iovec content = {.iov_base = text, .iov_len = MESSAGE_BYTES};
    struct msghdr message = {.msg_iov = &content,
                             .msg_iovlen = 1,
                             .msg_control = control,
                             .msg_controllen = sizeof(control)};
    const ssize_t n = recvmsg(watchdog.fd, &message, MSG_DONTWAIT);
    char *rest = text;

    if (n <= 0 || (message.msg_flags & MSG_TRUNC) != 0 || !is_from_job(&message)) {
        return;
    }
    text[n] = '\0';
    (void)pthread_mutex_lock(&watchdog.mutex);
    while (rest != NULL) {
        take_assignment(strsep(&rest, "\n"));
    }
    (void)pthread_mutex_unlock(&watchdog.mutex);
}

/* The main thread cannot do this, because it blocks in requests to the cluster. */
static _Noreturn void *relay_pings(void *data)
{
    const int wake_ms = (int)MIN(watchdog.period_ms / WAKES_PER_PERIOD + 1, (uint64_t)WAKE_MAX_MS);
    struct pollfd in = {.fd = watchdog.fd, .events = POLLIN};

    (void)data;
    for (;;) {
        cli_notify_ping();
        if (poll(&in, 1, wake_ms) > 0) {
            receive_notification();
        }
    }
}

bool job_watchdog_init(uint64_t period_ms)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    socklen_t len = sizeof(address);
    const int on = 1;

    if (period_ms == 0) {
        return true;
    }
    watchdog.period_ms = period_ms;
    watchdog.fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (watchdog.fd < 0) {
        return false;
    }
    if (setsockopt(watchdog.fd, SOL_SOCKET, SO_PASSCRED, &on, sizeof(on)) != 0) {
        return false;
    }
    /* The kernel chooses an abstract name, which needs no directory and no removal. */
    if (bind(watchdog.fd, (struct sockaddr *)&address, sizeof(address.sun_family)) != 0) {
        return false;
    }
    if (getsockname(watchdog.fd, (struct sockaddr *)&address, &len) != 0) {
        return false;
    }
    address.sun_path[0] = '@';
    return setenv("NOTIFY_SOCKET", address.sun_path, 1) == 0;
}

bool job_watchdog_start(void)
{
    pthread_t thread;
    int error;

    if (watchdog.fd < 0) {
        return true;
    }
    error = thread_create(&thread, NULL, relay_pings, NULL);
    if (error != 0) {
        errno = error;
        return false;
    }
    (void)pthread_detach(thread);
    return true;
}

void job_watchdog_reset(void)
{
    (void)pthread_mutex_lock(&watchdog.mutex);
    watchdog.news = (struct job_watchdog_news){.period_ms = watchdog.period_ms};
    (void)pthread_mutex_unlock(&watchdog.mutex);
    cli_notify_quote("");
}

struct job_watchdog_news job_watchdog_take(void)
{
    struct job_watchdog_news news;

    (void)pthread_mutex_lock(&watchdog.mutex);
    news = watchdog.news;
    watchdog.news = (struct job_watchdog_news){.period_ms = news.period_ms,
                                               .knows_watchdog = news.knows_watchdog};
    (void)pthread_mutex_unlock(&watchdog.mutex);
    return news;
}
