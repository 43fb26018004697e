#include "command/sandbox/proxy_http.h"

#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/decimal.h"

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

/* Returns the path in a request line, or "" if the line is part of a body. */
static const char *find_path(const char *line)
{
    static const char *const starts[] = {"GET /", "HEAD /", "POST /", "PUT /", "DELETE /"};

    for (size_t i = 0; i < sizeof(starts) / sizeof(starts[0]); i++) {
        if (begins_with(line, starts[i])) {
            return strchr(line, '/');
        }
    }
    return "";
}

/* Whether the request takes or renews the lease of a node. */
static bool is_renewal(const char *line, uint64_t *ret_node_id)
{
    const char *id;

    if (!begins_with(line, "POST /api/nodes/") && !begins_with(line, "PUT /api/nodes/")) {
        return false;
    }
    id = strchr(line, '/') + strlen("/api/nodes/");
    return decimal_parse(id, strcspn(id, "/? "), ret_node_id);
}

static bool is_write(const char *line)
{
    if (begins_with(line, "POST /api/nodes/") || begins_with(line, "POST /api/lookup")) {
        return false;
    }
    return begins_with(line, "POST /") || begins_with(line, "PUT /") ||
           begins_with(line, "DELETE /");
}

static bool is_for_data(const char *line)
{
    static const char *const paths[] = {"/api/batch", "/api/claims", "/api/lookup", "/api/registry",
                                        "/api/values"};
    const char *path = find_path(line);

    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++) {
        if (begins_with(path, paths[i])) {
            return true;
        }
    }
    return false;
}

static void close_write(struct proxy_http_connection *c, bool is_lost)
{
    if (!c->has_open_write) {
        return;
    }
    c->has_open_write = false;
    c->group->open_writes--;
    if (is_lost) {
        c->group->lost_writes++;
    }
}

/* Applies the fault of the group to a renewal. Returns false if it must not arrive. */
static bool pass_renewal(struct proxy_http_connection *c, uint64_t node_id)
{
    struct proxy_group *group = c->group;

    if (group->fault != PROXY_LAG || node_id != group->lag_node_id) {
        return true;
    }
    c->lag_ms = group->lag_ms;
    group->hits++;
    return group->hits == 1;
}

/* Applies the fault of the group to a request for data. Returns false if it must not arrive. */
static bool pass_data_request(struct proxy_http_connection *c, bool writes)
{
    struct proxy_group *group = c->group;

    if (group->fault == PROXY_BLIND) {
        group->hits++;
        return false;
    }
    if (!writes || c->has_open_write) {
        return true;
    }
    c->has_open_write = true;
    group->open_writes++;
    if (group->fault == PROXY_DEAF) {
        c->is_deaf = true;
        group->hits++;
    }
    if (group->fault == PROXY_TRAP) {
        group->fault = PROXY_CUT;
    }
    c->has_late_write = group->fault == PROXY_CUT && !c->began_in_cut;
    return true;
}

void proxy_http_connection_init(struct proxy_http_connection *c, unsigned route,
                                struct proxy_group *group)
{
    *c = (struct proxy_http_connection){.group = group, .began_in_cut = group->fault == PROXY_CUT};
    if (route < 64) {
        c->route_bit = UINT64_C(1) << route;
    }
    group->connections++;
}

void proxy_http_connection_fini(struct proxy_http_connection *c)
{
    close_write(c, true);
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
    uint64_t node_id;

    copy_first_line(bytes, n, line);
    if (find_path(line)[0] != '\0') {
        c->lag_ms = 0;
    }
    if (is_renewal(line, &node_id)) {
        if (route->has_muted_node && node_id == route->muted_node) {
            return false;
        }
        if (!pass_renewal(c, node_id)) {
            return false;
        }
        h->renewals[node_id % PROXY_HTTP_RENEWALS] = (struct proxy_renewal){
            .node_id = node_id, .at_ms = clock_now_ms(), .group = route->group};
    }
    if (is_for_data(line) && !pass_data_request(c, is_write(line))) {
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
    if (begins_with(line, "HTTP/1.1 100")) {
        return true;
    }
    c->began_in_cut = false;
    close_write(c, c->is_deaf || c->group->fault == PROXY_CUT || begins_with(line, "HTTP/1.1 5"));
    if (c->loses_response && begins_with(line, "HTTP/1.1 503")) {
        c->loses_response = false;
        h->is_armed = true;
    }
    if (c->loses_response) {
        h->lost++;
    }
    return !c->loses_response && !c->is_deaf;
}
