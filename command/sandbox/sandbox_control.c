/*
 * The socket DIR/control of a sandbox, for its owner only. A connection has one packet each way: a
 * command, then '0' or '1' and the output or the reason.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "command/sandbox/port.h"
#include "command/sandbox/sandbox_state.h"

enum { REQUEST_MAX = 256, REQUEST_WAIT_S = 2 };

static bool listen_privately(int fd, const struct sockaddr_un *address)
{
    (void)unlink(address->sun_path);
    if (bind(fd, (const struct sockaddr *)address, sizeof(*address)) != 0) {
        return false;
    }
    if (chmod(address->sun_path, 0600) != 0) {
        return false;
    }
    return listen(fd, SOMAXCONN) == 0;
}

/* Calls bind() or connect(). The path of the directory may be too long for an address, so it is
 * named by a descriptor. */
static int open_control(const char *dir, bool binds)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    const struct sockaddr *generic = (const struct sockaddr *)&address;
    const int directory = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
    bool is_open;
    int fd;

    if (directory < 0) {
        return -1;
    }
    fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return port_close(directory);
    }
    (void)snprintf(address.sun_path, sizeof(address.sun_path), "/proc/self/fd/%d/control",
                   directory);
    if (binds) {
        is_open = listen_privately(fd, &address);
    } else {
        is_open = connect(fd, generic, sizeof(address)) == 0;
    }
    (void)port_close(directory);
    if (!is_open) {
        return port_close(fd);
    }
    return fd;
}

int sandbox_listen(struct sandbox *s)
{
    const int fd = open_control(s->dir, true);

    if (fd < 0) {
        (void)sandbox_fail(s, "%s/control: %s", s->dir, strerror(errno));
    }
    return fd;
}

void sandbox_serve(struct sandbox *s, int listener)
{
    const struct timeval timeout = {.tv_sec = REQUEST_WAIT_S};
    const int fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
    char line[REQUEST_MAX] = "", response[1 + SANDBOX_TEXT_MAX];

    if (fd < 0) {
        return;
    }
    (void)setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof(timeout));
    if (recv(fd, line, sizeof(line) - 1, 0) > 0) {
        const bool is_done = sandbox_do(s, line);

        (void)snprintf(response, sizeof(response), "%d%s", !is_done, s->text);
        (void)send(fd, response, strlen(response), MSG_NOSIGNAL);
    }
    if (!s->ends) {
        (void)close(fd);
    }
}

int sandbox_request(const char *dir, const char *line)
{
    const int fd = open_control(dir, false);
    char response[2 + SANDBOX_TEXT_MAX] = "", nothing;

    if (fd < 0) {
        (void)fprintf(stderr, "callsign: no sandbox runs in %s: %s\n", dir, strerror(errno));
        return SANDBOX_FAILED;
    }
    if (send(fd, line, strlen(line), MSG_NOSIGNAL) > 0 &&
        recv(fd, response, sizeof(response) - 1, 0) > 0) {
        (void)recv(fd, &nothing, 1, 0); /* after "stop", waits until the supervisor exits */
    }
    (void)close(fd);
    if (response[0] == '\0') {
        return sandbox_print(false, "the sandbox has ended");
    }
    return sandbox_print(response[0] == '0', response + 1);
}

int sandbox_print(bool is_done, const char *text)
{
    if (!is_done) {
        (void)fprintf(stderr, "callsign: %s\n", text);
        return SANDBOX_FAILED;
    }
    if (text[0] != '\0' && (puts(text) < 0 || fflush(stdout) != 0)) {
        return SANDBOX_FAILED;
    }
    return SANDBOX_DONE;
}
