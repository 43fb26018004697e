#include "http/route.h"

#include <string.h>

#include "base/check.h"
#include "web/uri.h"

/* The methods that routes use, in the order of the Allow header. */
static const char *const served_methods[] = {"GET", "POST", "PUT", "DELETE"};

/* The Allow header for each set of methods: bit i is served_methods[i]. */
#define WITH_GET(others)  (others), ("GET, HEAD, " others)
#define WITH_POST(others) WITH_GET(others), WITH_GET("POST, " others)
#define WITH_PUT(others)  WITH_POST(others), WITH_POST("PUT, " others)
static const char *const allows[] = {WITH_PUT("OPTIONS"), WITH_PUT("DELETE, OPTIONS")};
enum { METHODS_N = 4, METHODS_ALL = (1 << METHODS_N) - 1 };

const struct route *route_get(enum route_id id)
{
    CHECK(id < ROUTE_N);
    return &routes_table[id];
}

bool route_changes(const struct route *r)
{
    return r->kind != ROUTE_READ && strcmp(r->method, "GET") != 0;
}

static bool is_number(const char *placeholder)
{
    return strncmp(placeholder, "{id}", strlen("{id}")) == 0 ||
           strncmp(placeholder, "{node_id}", strlen("{node_id}")) == 0 ||
           strncmp(placeholder, "{env_id}", strlen("{env_id}")) == 0;
}

/* Whether the path matches the pattern. If so, and the pattern has a placeholder, sets m->tail. */
static bool matches(const char *pattern, const struct uri *uri, struct route_match *m)
{
    const size_t len = strcspn(pattern, "{");
    const char *suffix = "";
    size_t suffix_len;

    if (pattern[len] != '\0') {
        suffix = strchr(pattern, '}') + 1;
    }
    suffix_len = strlen(suffix);
    if (uri->path_len < len + suffix_len || memcmp(uri->path, pattern, len) != 0 ||
        memcmp(uri->path + uri->path_len - suffix_len, suffix, suffix_len) != 0) {
        return false;
    }
    if (pattern[len] == '\0') {
        return uri->path_len == len;
    }
    m->tail = uri->path + len;
    m->tail_len = uri->path_len - len - suffix_len;
    m->tail_is_id = is_number(pattern + len);
    return true;
}

/* Whether RFC 9110 or RFC 5789 defines the method, even if no route accepts it. */
static bool is_known_method(const char *method)
{
    static const char *const methods[] = {"GET",     "HEAD",  "POST",    "PUT",  "DELETE",
                                          "OPTIONS", "TRACE", "CONNECT", "PATCH"};

    for (size_t i = 0; i < sizeof(methods) / sizeof(methods[0]); i++) {
        if (strcmp(method, methods[i]) == 0) {
            return true;
        }
    }
    return false;
}

static bool accepts_method(const struct route *r, const char *method)
{
    return strcmp(r->method, method) == 0 ||
           (strcmp(method, "HEAD") == 0 && strcmp(r->method, "GET") == 0);
}

/* Chooses the route for `method` among those that have the same pattern as route `first`. */
static void choose(unsigned first, const char *method, struct route_match *m)
{
    const char *pattern = routes_table[first].pattern;
    unsigned methods = 0;

    for (unsigned id = first; strcmp(routes_table[id].pattern, pattern) == 0; id++) {
        for (unsigned i = 0; i < METHODS_N; i++) {
            if (strcmp(routes_table[id].method, served_methods[i]) == 0) {
                methods |= 1U << i;
            }
        }
        if (accepts_method(&routes_table[id], method)) {
            m->id = id;
        }
    }
    m->allow = allows[methods];
}

enum err route_find(const struct uri *uri, const char *method, struct route_match *ret_match)
{
    struct route_match *m = ret_match;

    *m = (struct route_match){.id = ROUTE_OTHER, .options = strcmp(method, "OPTIONS") == 0};
    for (unsigned id = 0; id < ROUTE_OTHER; id++) {
        if (matches(routes_table[id].pattern, uri, m)) {
            choose(id, method, m);
            if (m->id == ROUTE_OTHER && !m->options) {
                return ERR_METHOD_NOT_ALLOWED;
            }
            return ERR_OK;
        }
    }
    /* "OPTIONS *" asks about the server as a whole. */
    if (m->options && uri->path[0] == '*') {
        m->allow = allows[METHODS_ALL];
        return ERR_OK;
    }
    if (!is_known_method(method)) {
        return ERR_NOT_IMPLEMENTED;
    }
    return ERR_ROUTE_NOT_FOUND;
}
