#include "web/site.h"

#include <arpa/inet.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "web/head.h"

enum { MACHINE_NAME_MAX = 256 }; /* bytes with NUL */

struct text {
    const char *at;
    size_t len;
};

struct authority {
    struct text host; /* an IPv6 address has brackets; a name has no final dot */
    struct text port;
};

static struct text text_of(const char *string)
{
    return (struct text){string, strlen(string)};
}

static bool is_same(struct text a, struct text b)
{
    return a.len == b.len && strncasecmp(a.at, b.at, a.len) == 0;
}

static struct text trim(struct text t)
{
    while (t.len > 0 && (t.at[0] == ' ' || t.at[0] == '\t')) {
        t.at++;
        t.len--;
    }
    while (t.len > 0 && (t.at[t.len - 1] == ' ' || t.at[t.len - 1] == '\t')) {
        t.len--;
    }
    return t;
}

/* Removes the next item from *list, which is separated by commas. Returns false if none is left. */
static bool next_item(const char **list, struct text *ret_item)
{
    size_t len;

    if (*list == NULL || **list == '\0') {
        return false;
    }
    len = strcspn(*list, ",");
    *ret_item = trim((struct text){*list, len});
    *list += len;
    if (**list == ',') {
        (*list)++;
    }
    return true;
}

/* Splits "name", "name:80", "127.0.0.1:80" or "[::1]:80", and "::1" from clients that omit the
 * brackets. */
static struct authority split(struct text t, const char *default_port)
{
    struct authority a = {.host = t, .port = text_of(default_port)};
    const char *end = t.at + t.len;
    const char *bracket = memchr(t.at, ']', t.len);
    const char *from = bracket != NULL ? bracket : t.at;
    const char *colon = memchr(from, ':', (size_t)(end - from));

    if (colon != NULL && memchr(colon + 1, ':', (size_t)(end - colon - 1)) == NULL) {
        a.host.len = (size_t)(colon - t.at);
        if (colon + 1 < end) {
            a.port = (struct text){colon + 1, (size_t)(end - colon - 1)};
        }
    }
    if (a.host.len > 1 && a.host.at[a.host.len - 1] == '.') {
        a.host.len--;
    }
    return a;
}

static bool is_named(const char *names, struct text host)
{
    struct text name;

    while (next_item(&names, &name)) {
        if (is_same(split(name, "").host, host)) {
            return true;
        }
    }
    return false;
}

/* --- Rule 1 ------------------------------------------------------------------- */

/* Reads "http://HOST[:PORT]"; false for "null", which browsers send for an opaque origin. */
static bool read_origin(const char *origin, struct authority *ret_page, const char **ret_port)
{
    static const char http[] = "http://", https[] = "https://";
    struct text t = trim(text_of(origin));
    size_t scheme_len;

    if (strncasecmp(t.at, https, sizeof(https) - 1) == 0) {
        scheme_len = sizeof(https) - 1;
        *ret_port = "443";
    } else if (strncasecmp(t.at, http, sizeof(http) - 1) == 0) {
        scheme_len = sizeof(http) - 1;
        *ret_port = "80";
    } else {
        return false;
    }
    *ret_page = split((struct text){t.at + scheme_len, t.len - scheme_len}, *ret_port);
    return ret_page->host.len > 0;
}

/* Whether the page belongs to one of the hosts in `list`, the value of a header. */
static bool is_page_of(struct authority page, const char *default_port, const char *list)
{
    struct text item;

    while (next_item(&list, &item)) {
        struct authority a = split(item, default_port);

        if (is_same(a.host, page.host) && is_same(a.port, page.port)) {
            return true;
        }
    }
    return false;
}

bool site_is_own_page(const char *names, const struct head *h)
{
    struct authority page;
    const char *port;

    if (h->origin == NULL ||
        (h->fetch_site != NULL && is_same(trim(text_of(h->fetch_site)), text_of("same-origin")))) {
        return true;
    }
    if (!read_origin(h->origin, &page, &port)) {
        return false;
    }
    return is_page_of(page, port, h->host) || is_page_of(page, port, h->forwarded_host) ||
           is_named(names, page.host);
}

/* --- Rule 2 ------------------------------------------------------------------- */

/* Whether `host` is an IP address. Accepts all forms that are never resolved as a name, such as
 * "127.1". */
static bool is_ip_address(struct text host)
{
    char text[INET6_ADDRSTRLEN] = "";
    struct in6_addr v6;
    struct in_addr v4;

    if (host.len > 2 && host.at[0] == '[' && host.at[host.len - 1] == ']') {
        host = (struct text){host.at + 1, host.len - 2};
    }
    if (host.len >= sizeof(text)) {
        return false;
    }
    memcpy(text, host.at, host.len);
    /* inet_aton() ignores everything after a space. */
    return inet_pton(AF_INET6, text, &v6) == 1 ||
           (strpbrk(text, " \t") == NULL && inet_aton(text, &v4) != 0);
}

/* Whether `host` is the name of this machine, with or without its domain. */
static bool is_machine(struct text host)
{
    char name[MACHINE_NAME_MAX] = "";

    if (gethostname(name, sizeof(name) - 1) != 0 || name[0] == '\0') {
        return false;
    }
    return is_same(host, text_of(name)) || is_same(host, (struct text){name, strcspn(name, ".")});
}

bool site_is_own_host(const char *names, const char *host)
{
    struct text name;

    if (host == NULL) {
        return true;
    }
    name = split(trim(text_of(host)), "").host;
    return name.len == 0 || is_same(name, text_of("localhost")) || is_ip_address(name) ||
           is_named(names, name) || is_machine(name);
}
