#include "command/sandbox/port.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

static struct sockaddr_in loopback_at(uint16_t port)
{
    return (struct sockaddr_in){
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
}

int port_close(int fd)
{
    const int saved = errno;

    if (fd >= 0) {
        (void)close(fd);
    }
    errno = saved;
    return -1;
}

int port_new_socket(void)
{
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0), on = 1;

    /* Accepted sockets inherit TCP_NODELAY. */
    if (fd < 0 || setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)) != 0) {
        return port_close(fd);
    }
    return fd;
}

static int bind_to(uint16_t port)
{
    const struct sockaddr_in address = loopback_at(port);
    const int fd = port_new_socket(), on = 1;

    if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) != 0 ||
        bind(fd, (const struct sockaddr *)&address, sizeof(address)) != 0) {
        return port_close(fd);
    }
    return fd;
}

int port_listen(uint16_t port)
{
    const int fd = bind_to(port);

    if (fd < 0 || listen(fd, SOMAXCONN) != 0) {
        return port_close(fd);
    }
    return fd;
}

bool port_connect(int fd, uint16_t port)
{
    const struct sockaddr_in address = loopback_at(port);

    return connect(fd, (const struct sockaddr *)&address, sizeof(address)) == 0 ||
           errno == EINPROGRESS;
}

uint16_t port_reserve(int *ret_fd)
{
    struct sockaddr_in address = {0};
    socklen_t len = sizeof(address);
    const int fd = bind_to(0);

    if (fd < 0 || getsockname(fd, (struct sockaddr *)&address, &len) != 0) {
        (void)port_close(fd);
        return 0;
    }
    *ret_fd = fd;
    return ntohs(address.sin_port);
}
