#include "command/sandbox/proxy_http.h"

#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/decimal.h"
#include "client/c/json_doc.h"

enum {
    LINE_BYTES = 128,  /* the prefix of a line that is examined */
    HEAD_BYTES = 8192, /* the same for the line and the headers of a removal */
};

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

/* Whether the chunk is a whole request that removes a name, whichever process has it. */
static bool is_unconditional_removal(const char *line, const char *bytes, size_t n)
{
    char head[HEAD_BYTES];
    const size_t len = MIN(n, sizeof(head) - 1);

    if (!begins_with(line, "DELETE /api/registry")) {
        return false;
    }
    memcpy(head, bytes, len);
    head[len] = '\0';
    if (strstr(head, "\r\n\r\n") == NULL) {
        return false;
    }
    return strstr(head, "node_id=") == NULL && strcasestr(head, "\nIf-Match:") == NULL;
}

static bool read_entry(const struct json_doc *doc, struct callsign_entry *entry)
{
    if (!json_doc_u64(doc, 0, "node_id", &entry->node_id)) {
        return false;
    }
    if (!json_doc_u64(doc, 0, "env_id", &entry->env_id)) {
        return false;
    }
    if (!json_doc_u64(doc, 0, "revision", &entry->revision)) {
        return false;
    }
    return json_doc_string(doc, 0, "name", entry->name, sizeof(entry->name));
}

/* Records the removed entry, if this chunk of the response has the whole body. */
static void record_removal(struct proxy_http_removals *removals, const char *bytes, size_t n)
{
    const char *body = memchr(bytes, '{', n);
    struct callsign_entry entry = {.node_id = 0};
    struct json_doc doc = {.count = 0};

    if (body == NULL || removals->count == PROXY_REMOVALS_MAX) {
        return;
    }
    if (json_doc_read(&doc, body, (size_t)(bytes + n - body)) && read_entry(&doc, &entry)) {
        removals->entries[removals->count++] = entry;
    }
    json_doc_fini(&doc);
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
    c->had_late_write = c->has_late_write;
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

bool proxy_http_take_removal(struct proxy_http *h, unsigned group, struct callsign_entry *ret_entry)
{
    struct proxy_http_removals *removals = &h->removals[group];

    if (removals->count == 0) {
        return false;
    }
    *ret_entry = removals->entries[0];
    removals->count--;
    memmove(removals->entries, removals->entries + 1, removals->count * sizeof(*ret_entry));
    return true;
}

bool proxy_http_pass_request(struct proxy_http *h, struct proxy_http_connection *c,
                             const struct proxy_route *route, const char *bytes, size_t n)
{
    char line[LINE_BYTES];
    uint64_t node_id;

    copy_first_line(bytes, n, line);
    if (find_path(line)[0] != '\0') {
        c->lag_ms = 0;
        c->is_removing = is_unconditional_removal(line, bytes, n);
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
    if (begins_with(line, "HTTP/1.1 ") && !begins_with(line, "HTTP/1.1 200")) {
        c->is_removing = false;
    }
    if (c->is_removing) {
        record_removal(&h->removals[c->group - h->groups], bytes, n);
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
