#include "command/cli_lease.h"

#include <inttypes.h>
#include <string.h>

#include "base/clock.h"
#include "client/c/call.h"
#include "command/cli_state.h"
#include "consul/sessions/session.h"

enum { FIND_MS = 3000 }; /* total timeout of the requests about one node */

/* Gateways choose ids from 2^62 to 2^63-1. */
static bool is_gateway_id(uint64_t node_id)
{
    return node_id >> 62 == 1;
}

bool cli_lease_parse(const struct json_doc *doc, unsigned node, struct cli_lease *ret_lease)
{
    const unsigned attributes = json_doc_member(doc, node, "attributes");
    const bool is_spare = json_doc_member(doc, attributes, "callsign.spare") != JSON_DOC_NONE;
    const bool is_internal = json_doc_member(doc, attributes, "consul.internal") != JSON_DOC_NONE;
    struct cli_lease lease = {.host = "unknown"};
    char state[sizeof("down")] = "";
    uint64_t node_id = 0;

    (void)json_doc_u64(doc, node, "node_id", &node_id);
    if (!is_gateway_id(node_id) || !(is_spare || is_internal)) {
        return false;
    }
    (void)json_doc_string(doc, attributes, "callsign.host", lease.host, sizeof(lease.host));
    if (json_doc_string(doc, attributes, "consul.node", lease.host, sizeof(lease.host))) {
        lease.is_session = !is_internal;
    }
    (void)json_doc_string(doc, attributes, "consul.name", lease.name, sizeof(lease.name));
    (void)json_doc_string(doc, node, "state", state, sizeof(state));
    lease.has_ended = strcmp(state, "down") == 0;
    *ret_lease = lease;
    return true;
}

/* A stale read is enough, because the replica has just answered the command's own request. */
static bool fetch_lease(struct cli_state *r, uint64_t node_id, struct cli_lease *ret_lease)
{
    struct cli_body body;
    bool is_found = false;
    char path[64];

    (void)snprintf(path, sizeof(path), "/api/nodes/%" PRIu64 "?consistency=stale", node_id);
    if (cli_fetch(r, path, &body)) {
        is_found = cli_lease_parse(&body.doc, 0, ret_lease);
    }
    cli_free_body(&body);
    return is_found;
}

/* The second lease of a session has a name that ends with the ID of the session. */
static bool keep_first_lease(void *data, const struct callsign_entry *entry)
{
    uint64_t *node_id = data;

    *node_id = session_nodes(entry->name + strlen(SESSION_HOLDER_PREFIX)).own;
    return false;
}

bool cli_lease_find(const struct cli_state *r, uint64_t node_id, struct cli_lease *ret_lease)
{
    static bool is_unavailable; /* then a list must not wait again for each row */
    const struct callsign_list names = {.env_id = r->o->env_id,
                                        .prefix = SESSION_HOLDER_PREFIX,
                                        .has_node = true,
                                        .node_id = node_id,
                                        .consistency = CALLSIGN_STALE};
    struct callsign hurried = call_detach(r->c, NULL);
    struct cli_state aside = {.c = &hurried};
    uint64_t first = 0;
    bool is_found;

    if (r->form != PRINT_TABLE || !is_gateway_id(node_id) || is_unavailable) {
        return false;
    }
    hurried.until_ms = clock_now_ms() + FIND_MS;
    is_found = fetch_lease(&aside, node_id, ret_lease);
    if (is_found && !ret_lease->is_session) {
        (void)callsign_list(&hurried, &names, keep_first_lease, &first, &aside.answer);
    }
    if (first != 0) {
        (void)fetch_lease(&aside, first, ret_lease);
    }
    is_unavailable = aside.answer.result == CALLSIGN_UNAVAILABLE;
    return is_found;
}
