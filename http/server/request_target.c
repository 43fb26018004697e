#include "http/server/request_target.h"

#include <string.h>

#include "base/decimal.h"
#include "http/member_list.h"
#include "http/server/exchange.h"
#include "http/server/request_admit.h"
#include "http/write.h"
#include "raft_fsm/commands/command.h"
#include "web/site.h"
#include "web/uri.h"

enum err request_target_check_sizes(const struct exchange *x, const char *method,
                                    const char *version)
{
    size_t line_bytes = strlen(method) + 1 + x->uri_len + 1 + strlen(version);
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(x->connection, MHD_CONNECTION_INFO_REQUEST_HEADER_SIZE);

    if (line_bytes > EXCHANGE_LINE_MAX) {
        return ERR_URI_TOO_LONG;
    }
    if (info != NULL && info->header_size > line_bytes + EXCHANGE_HEADERS_MAX) {
        return ERR_HEADERS_TOO_LARGE;
    }
    return ERR_OK;
}

/* Sets the name, from the path or the query, or the id in the path. */
static void find_name(struct exchange *x, const struct route_match *m)
{
    if (m->tail_is_id) {
        if (!decimal_parse(m->tail, m->tail_len, &x->path_id)) {
            exchange_refuse(x, ERR_BAD_ID, NULL);
        }
    } else if (m->tail != NULL) {
        if (!uri_decode_path(m->tail, m->tail_len, &x->name_len) ||
            !command_name_valid(m->tail, x->name_len)) {
            exchange_refuse(x, ERR_BAD_NAME,
                            "the end of the path is not 1 to 1024 bytes of percent-encoded UTF-8 "
                            "without NUL");
            return;
        }
        x->name = m->tail;
    } else if (x->query.seen & (QUERY_NAME | QUERY_KEY)) {
        x->name = x->query.name;
        x->name_len = x->query.name_len;
    }
}

static bool is_probe(enum route_id route)
{
    return route == ROUTE_LIVEZ || route == ROUTE_READYZ;
}

/* Refuses the request and returns false if a page of another site may have sent it. Probes are
 * exempt: they reveal and change nothing, and monitors send any Host. */
static bool check_site(struct exchange *x, bool changes)
{
    const struct http_config *config = x->host->config;
    enum err err = ERR_OK;

    if (config->own_hosts_only && !is_probe(x->route) &&
        !site_is_own_host(config->names, x->head.host)) {
        err = ERR_WRONG_HOST;
    } else if (changes && !site_is_own_page(config->names, &x->head)) {
        err = ERR_WRONG_ORIGIN;
    }
    if (err != ERR_OK) {
        metrics_add(&x->host->metrics.denied, 1);
        exchange_refuse(x, err, NULL);
    }
    return err == ERR_OK;
}

/* Takes the parameter `cluster` out of the query. Returns false if it names another cluster. */
static bool take_cluster(struct exchange *x, struct uri *uri)
{
    struct uri rest = *uri;
    struct uri_pair pair;

    while (uri_query_next(&rest, &pair)) {
        const char *identity;

        if (!uri_equals(pair.key, pair.key_len, "cluster")) {
            continue;
        }
        identity = member_list_refresh(x->host)->identity;
        if (identity[0] == '\0' || !uri_equals(pair.value, pair.value_len, identity)) {
            return false;
        }
        x->names_cluster = true;
        memmove(pair.key, rest.query, rest.query_len);
        uri->query_len -= (size_t)(rest.query - pair.key);
        break;
    }
    return true;
}

static bool is_header_value(const char *value, const char *wanted)
{
    const size_t len = head_value_len(value);

    return len == strlen(wanted) && memcmp(value, wanted, len) == 0;
}

/* Refuses the request and returns false unless Callsign-Cluster admits this cluster. Probes
 * describe the process, so they are never refused. */
static bool check_cluster_header(struct exchange *x)
{
    const char *wanted = x->head.cluster;
    const char *identity;

    if (wanted == NULL) {
        return true;
    }
    identity = member_list_refresh(x->host)->identity;
    if (is_header_value(wanted, "*") ||
        (identity[0] != '\0' && is_header_value(wanted, identity))) {
        x->names_cluster = true;
        return true;
    }
    if (is_probe(x->route)) {
        return true;
    }
    if (identity[0] == '\0') {
        exchange_refuse(x, ERR_NOT_CAUGHT_UP, "this replica does not know its cluster yet");
    } else {
        exchange_refuse(x, ERR_WRONG_CLUSTER, NULL);
    }
    return false;
}

/* On these routes, a client may use `cluster` as a parameter of its own. */
static bool takes_any_parameter(enum route_id id)
{
    const uint64_t params = route_get(id)->params;

    return params == QUERY_IGNORED || params == QUERY_ATTRIBUTES;
}

/* Open routes admit a client without looking at its token. */
static bool is_authenticated(const struct exchange *x)
{
    return x->host->tokens == NULL || (x->token != NULL && !x->caller_unsure);
}

void request_target_read(struct exchange *x, const char *method)
{
    struct uri uri;
    struct route_match m;
    const char *why = NULL;
    bool is_write;
    bool is_own_cluster;
    enum err err;

    x->uri_len = uri_normalize(x->uri, x->uri_len);
    if (!uri_split(x->uri, x->uri_len, &uri)) {
        exchange_refuse(x, ERR_BAD_REQUEST, "the request target is malformed");
        return;
    }
    is_own_cluster = take_cluster(x, &uri);
    err = route_find(&uri, method, &m);
    x->route = m.id;
    if (err == ERR_METHOD_NOT_ALLOWED || m.options) {
        x->allow = m.allow;
    }
    is_write = err == ERR_OK && !m.options && route_changes(route_get(x->route));
    if (!check_site(x, is_write)) {
        return;
    }
    if (err != ERR_OK) {
        exchange_refuse(x, err, NULL);
        return;
    }
    if (m.options) {
        exchange_reply(x, MHD_HTTP_NO_CONTENT, NULL);
        return;
    }
    if (!is_own_cluster && !takes_any_parameter(x->route)) {
        exchange_refuse(x, ERR_WRONG_CLUSTER, NULL);
        return;
    }
    if (!check_cluster_header(x)) {
        return;
    }
    if (!request_admit_client(x)) {
        return;
    }
    x->learns_members = x->head.asks_members && is_authenticated(x);
    if (!request_admit_head(x)) {
        return;
    }
    if (is_write && !write_check_headers(x)) {
        return;
    }
    err = query_read(&uri, route_get(x->route)->params, &x->query, &why);
    if (err != ERR_OK) {
        exchange_refuse(x, err, why);
        return;
    }
    if (write_take_incarnation(x)) {
        find_name(x, &m);
    }
}
