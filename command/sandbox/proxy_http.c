#include "command/sandbox/proxy_http.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "command/sandbox/proxy.h"

enum { LINE_BYTES = 128 }; /* the prefix of a line that is examined */

static void copy_first_line(const char *bytes, size_t n, char ret_line[LINE_BYTES])
{
    memset(ret_line, 0, LINE_BYTES);
    memcpy(ret_line, bytes, MIN(n, (size_t)LINE_BYTES - 1));
    ret_line[strcspn(ret_line, "\r\n")] = '\0';
}

static bool begins_with(const char *line, const char *text)
{
    return strncmp(line, text, strlen(text)) == 0;
}

/* Whether the line begins with this request for the node, and not for one with a longer id. */
static bool is_about_node(const char *line, const char *method, uint64_t node)
{
    char start[LINE_BYTES];
    const int len = snprintf(start, sizeof(start), "%s /api/nodes/%" PRIu64, method, node);

    return begins_with(line, start) && strchr("/? ", line[len]) != NULL;
}

static bool is_write(const char *line)
{
    if (strstr(line, "/heartbeat") != NULL) {
        return false;
    }
    return begins_with(line, "POST /") || begins_with(line, "PUT /") ||
           begins_with(line, "DELETE /");
}

void proxy_http_connection_init(struct proxy_http_connection *c, unsigned route)
{
    *c = (struct proxy_http_connection){0};
    if (route < 64) {
        c->route_bit = UINT64_C(1) << route;
    }
}

void proxy_http_lose_response(struct proxy_http *h, uint64_t routes)
{
    h->losing = routes;
    h->is_armed = true;
}

bool proxy_http_pass_request(struct proxy_http *h, struct proxy_http_connection *c,
                             const struct proxy_route *route, const char *bytes, size_t n)
{
    char line[LINE_BYTES];

    copy_first_line(bytes, n, line);
    if (route->has_muted_node && (is_about_node(line, "POST", route->muted_node) ||
                                  is_about_node(line, "PUT", route->muted_node))) {
        return false;
    }
    if (h->is_armed && (h->losing & c->route_bit) != 0 && is_write(line)) {
        c->loses_response = true;
        h->is_armed = false;
    }
    return true;
}

bool proxy_http_pass_response(struct proxy_http *h, struct proxy_http_connection *c,
                              const char *bytes, size_t n)
{
    char line[LINE_BYTES];

    copy_first_line(bytes, n, line);
    if (c->loses_response && begins_with(line, "HTTP/1.1 503")) {
        c->loses_response = false;
        h->is_armed = true;
    }
    return !c->loses_response || begins_with(line, "HTTP/1.1 100");
}
