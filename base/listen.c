#include "base/listen.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/address.h"

/* The number of attempts to find a free port if port 0 is requested. The second attempt nearly
 * always succeeds. */
enum { PORT_TRIES = 8 };

/* --- Addresses ------------------------------------------------------------------------ */

/* Adds an address unless it is a duplicate, which a hosts file may contain. */
static void add(struct listen *l, const struct sockaddr *address, socklen_t len)
{
    struct sockaddr_storage at;

    memset(&at, 0, sizeof at);
    memcpy(&at, address, len);
    for (unsigned i = 0; i < l->count; i++) {
        if (memcmp(&l->at[i], &at, sizeof at) == 0) {
            return;
        }
    }
    if (l->count < LISTEN_MAX) {
        l->at[l->count++] = at;
    }
}

static enum err look_up(struct listen *l, const struct address *a)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE};
    struct addrinfo *found = NULL;
    char port[8];
    int rv;

    (void)snprintf(port, sizeof port, "%u", a->port);
    rv = getaddrinfo(a->host, port, &hints, &found);
    if (rv != 0) {
        const char *why;

        if (rv == EAI_SYSTEM) {
            why = strerror(errno);
        } else {
            why = gai_strerror(rv);
        }
        (void)snprintf(l->why, sizeof l->why, "cannot listen on %s:%s: %s", a->host, port, why);
        return ERR_SYSTEM; /* a name may become known when this machine gets its address */
    }
    for (const struct addrinfo *f = found; f != NULL; f = f->ai_next) {
        add(l, f->ai_addr, f->ai_addrlen);
    }
    freeaddrinfo(found);
    return ERR_OK;
}

static enum err find(struct listen *l, const char *address)
{
    struct address a;

    if (!address_parse(address, &a)) {
        (void)snprintf(l->why, sizeof l->why,
                       "cannot listen on %s: it is not HOST:PORT or [IPV6]:PORT", address);
        return ERR_CONFIG;
    }
    if (address_to_sockaddr(&a, &l->at[0])) {
        l->count = 1;
        return ERR_OK;
    }
    return look_up(l, &a);
}

static in_port_t *port_of(struct sockaddr_storage *at)
{
    if (at->ss_family == AF_INET6) {
        return &((struct sockaddr_in6 *)(void *)at)->sin6_port;
    }
    return &((struct sockaddr_in *)(void *)at)->sin_port;
}

uint16_t listen_port(const struct listen *l)
{
    struct sockaddr_storage at = l->at[0];

    return ntohs(*port_of(&at));
}

/* --- Sockets --------------------------------------------------------------------------- */

/* Binds to an address that this machine does not have yet. */
static int bind_absent(int fd, const struct sockaddr_storage *at)
{
    int on = 1;
    int rv;

    if (at->ss_family == AF_INET6) {
        rv = setsockopt(fd, IPPROTO_IPV6, IPV6_FREEBIND, &on, sizeof on);
    } else {
        rv = setsockopt(fd, IPPROTO_IP, IP_FREEBIND, &on, sizeof on);
    }
    if (rv != 0) {
        return -1;
    }
    return bind(fd, (const struct sockaddr *)at, sizeof *at);
}

/* Returns a listening socket, or -1 with errno. */
static int open_socket(const struct sockaddr_storage *at, int backlog, bool *ret_absent)
{
    int fd = socket(at->ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    int on = 1, off = 0;
    int rv, saved;

    if (fd < 0) {
        return -1;
    }
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (at->ss_family == AF_INET6) {
        (void)setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off);
    }
    rv = bind(fd, (const struct sockaddr *)at, sizeof *at);
    *ret_absent = rv != 0 && errno == EADDRNOTAVAIL;
    if (*ret_absent) {
        rv = bind_absent(fd, at);
    }
    if (rv == 0 && listen(fd, backlog) == 0) {
        return fd;
    }
    saved = errno;
    (void)close(fd);
    errno = saved;
    return -1;
}

int listen_again(const struct listen *l, unsigned i, int backlog)
{
    bool absent;

    return open_socket(&l->at[i], backlog, &absent);
}

/* Replaces [::] by 0.0.0.0, for a kernel that was started without IPv6. */
static bool use_ipv4_instead(struct sockaddr_storage *at)
{
    const struct sockaddr_in6 *v6 = (const struct sockaddr_in6 *)(const void *)at;
    struct sockaddr_in v4 = {.sin_family = AF_INET, .sin_port = *port_of(at)};

    if (at->ss_family != AF_INET6 || !IN6_IS_ADDR_UNSPECIFIED(&v6->sin6_addr)) {
        return false;
    }
    memset(at, 0, sizeof *at);
    memcpy(at, &v4, sizeof v4);
    return true;
}

static int open_first(struct listen *l, unsigned i, int backlog, bool *ret_absent)
{
    struct sockaddr_storage *at = &l->at[i];
    socklen_t len = sizeof *at;
    int fd;

    if (i > 0) {
        *port_of(at) = *port_of(&l->at[0]);
    }
    fd = open_socket(at, backlog, ret_absent);
    if (fd < 0 && errno == EAFNOSUPPORT && use_ipv4_instead(at)) {
        fd = open_socket(at, backlog, ret_absent);
    }
    if (fd >= 0) {
        (void)getsockname(fd, (struct sockaddr *)at, &len);
    }
    return fd;
}

static void close_all(const struct listen *l)
{
    for (unsigned i = 0; i < l->count; i++) {
        (void)close(l->fds[i]);
    }
}

/* Opens a socket for each address and removes those that the kernel does not support. Returns 0 or
 * the errno of the first failure. */
static int open_all(struct listen *l, int backlog)
{
    unsigned found = l->count;

    l->count = 0;
    l->absent = true;
    for (unsigned i = 0; i < found; i++) {
        bool absent = false;
        int fd;

        l->at[l->count] = l->at[i];
        fd = open_first(l, l->count, backlog, &absent);
        if (fd >= 0) {
            l->fds[l->count++] = fd;
            l->absent = l->absent && absent;
        } else if (errno != EAFNOSUPPORT || (l->count == 0 && i + 1 == found)) {
            return errno;
        }
    }
    return 0;
}

/* For port 0 the kernel chooses a port that is free at the first address. If another program uses
 * it at the next address, this begins again with another port. */
static int open_on_one_port(struct listen *l, int backlog)
{
    const struct listen found = *l;
    unsigned tries = listen_port(l) == 0 ? PORT_TRIES : 1;
    int error;

    do {
        *l = found;
        error = open_all(l, backlog);
        if (error != 0) {
            close_all(l);
        }
    } while (error == EADDRINUSE && --tries > 0);
    return error;
}

enum err listen_start(struct listen *l, const char *address, int backlog)
{
    enum err e;
    int error;

    memset(l, 0, sizeof *l);
    e = find(l, address);
    if (e != ERR_OK) {
        return e;
    }
    error = open_on_one_port(l, backlog);
    if (error == 0) {
        return ERR_OK;
    }
    l->count = 0;
    (void)snprintf(l->why, sizeof l->why, "cannot listen on %s: %s", address, strerror(error));
    if (error == EACCES || error == EAFNOSUPPORT) {
        return ERR_CONFIG;
    }
    return ERR_SYSTEM;
}
