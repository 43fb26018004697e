/*
 * The table of routes: what each takes, who may use it, and its handlers (api.h).
 */
#include "http/api/api.h"
#include "http/auth.h"
#include "http/query.h"
#include "http/route.h"
#include "http/server/exchange.h"
#include "http/upload.h"
#include "modules.h"

enum {
    READ_PARAMS = QUERY_ENV_ID | QUERY_CONSISTENCY | QUERY_AT_LEAST | QUERY_IDS,
    WRITE_PARAMS = QUERY_ENV_ID | QUERY_INCARNATION | QUERY_IDS,
    NODE_WRITE_PARAMS = QUERY_INCARNATION | QUERY_IDS,
    NODE_READ_PARAMS = QUERY_CONSISTENCY | QUERY_AT_LEAST | QUERY_IDS,
    LIST_PARAMS = QUERY_PREFIX | QUERY_NODE_ID | QUERY_UNLEASED | QUERY_LIMIT | QUERY_CURSOR,
    ENTRY_PARAMS = QUERY_AFTER | QUERY_WAIT | QUERY_NODE,
    WATCH_PARAMS = QUERY_NAME | QUERY_PREFIX | QUERY_NODE_ID | QUERY_AFTER | QUERY_EVENT_IDS,
    DELETE_PARAMS = WRITE_PARAMS | QUERY_NODE_ID | QUERY_PROCESS_ID,
};

#define NAME_PATTERN     "/api/registry/{name}"
#define REGISTRY_PATTERN "/api/registry"
#define CLAIM_PATTERN    "/api/claims/{claim_id}"
#define NODE_PATTERN     "/api/nodes/{node_id}"
#define ENV_PATTERN      "/api/environments/{env_id}"

static const struct route_body object_body = {.bytes_max = EXCHANGE_BODY_MAX};
static const struct route_body batch_body = {.bytes_max = EXCHANGE_BATCH_MAX};
static const struct route_body upload_body = {
    .bytes_max = UPLOAD_BYTES_MAX,
    .begin = api_snapshot_begin_body,
    .receive = api_snapshot_receive,
};

static const struct route_body module_body = {
    .bytes_max = MODULE_SIZE_MAX,
    .begin = api_modules_begin_body,
    .receive = api_modules_receive,
};

const struct route routes_table[ROUTE_N] = {
    [ROUTE_NAME_GET] = {NAME_PATTERN, "GET", ROUTE_READ, READ_PARAMS | ENTRY_PARAMS, NULL,
                        api_registry_get, api_registry_get_answer, ROLE_READ, auth_permits_read},
    [ROUTE_NAME_PUT] = {NAME_PATTERN, "PUT", ROUTE_WRITE, WRITE_PARAMS, &object_body,
                        api_registry_put, api_registry_put_answer, ROLE_WRITE, auth_permits_write},
    [ROUTE_NAME_DELETE] = {NAME_PATTERN, "DELETE", ROUTE_WRITE, DELETE_PARAMS, NULL,
                           api_registry_delete, api_registry_delete_answer, ROLE_WRITE,
                           auth_permits_write},
    [ROUTE_REGISTRY_GET] = {REGISTRY_PATTERN, "GET", ROUTE_READ,
                            READ_PARAMS | QUERY_NAME | LIST_PARAMS | ENTRY_PARAMS, NULL,
                            api_registry_get, api_registry_get_answer, ROLE_READ,
                            auth_permits_read},
    [ROUTE_REGISTRY_POST] = {REGISTRY_PATTERN, "POST", ROUTE_WRITE, WRITE_PARAMS, &object_body,
                             api_registry_put, api_registry_put_answer, ROLE_WRITE,
                             auth_permits_write},
    [ROUTE_REGISTRY_DELETE] = {REGISTRY_PATTERN, "DELETE", ROUTE_WRITE, DELETE_PARAMS | QUERY_NAME,
                               NULL, api_registry_delete, api_registry_delete_answer, ROLE_WRITE,
                               auth_permits_write},
    [ROUTE_BATCH] = {"/api/batch", "POST", ROUTE_WRITE, WRITE_PARAMS, &batch_body, api_batch_post,
                     api_batch_post_answer, ROLE_WRITE, auth_permits_write},
    [ROUTE_CLAIM_CONFIRM] = {CLAIM_PATTERN "/confirm", "POST", ROUTE_WRITE, QUERY_IDS, &object_body,
                             api_claims_confirm, api_claims_confirm_answer, ROLE_WRITE,
                             auth_permits_claim},
    [ROUTE_CLAIM_ABORT] = {CLAIM_PATTERN "/abort", "POST", ROUTE_WRITE, QUERY_IDS, NULL,
                           api_claims_abort, api_claims_abort_answer, ROLE_WRITE,
                           auth_permits_claim},
    [ROUTE_CLAIMS] = {"/api/claims", "POST", ROUTE_WRITE, WRITE_PARAMS | QUERY_WAIT, &object_body,
                      api_claims_post, api_claims_post_answer, ROLE_WRITE, auth_permits_write},
    [ROUTE_NODE_BEAT] = {NODE_PATTERN "/heartbeat", "POST", ROUTE_WRITE, NODE_WRITE_PARAMS, NULL,
                         api_nodes_beat, api_nodes_beat_answer, ROLE_WRITE, auth_permits_node},
    [ROUTE_NODE_GET] = {NODE_PATTERN, "GET", ROUTE_READ, NODE_READ_PARAMS, NULL, api_nodes_get,
                        api_nodes_get_answer, ROLE_READ, auth_permits_all},
    [ROUTE_NODE_PUT] = {NODE_PATTERN, "PUT", ROUTE_WRITE, NODE_WRITE_PARAMS | QUERY_NEW_INCARNATION,
                        &object_body, api_nodes_put, api_nodes_put_answer, ROLE_WRITE,
                        auth_permits_node},
    [ROUTE_NODE_DELETE] = {NODE_PATTERN, "DELETE", ROUTE_WRITE, NODE_WRITE_PARAMS, NULL,
                           api_nodes_delete, api_nodes_delete_answer, ROLE_WRITE,
                           auth_permits_node},
    [ROUTE_NODES] = {"/api/nodes", "GET", ROUTE_READ, NODE_READ_PARAMS | QUERY_LIMIT | QUERY_CURSOR,
                     NULL, api_nodes_list, api_nodes_get_answer, ROLE_READ, auth_permits_all},
    [ROUTE_ENVIRONMENT_GET] = {ENV_PATTERN, "GET", ROUTE_READ, NODE_READ_PARAMS, NULL,
                               api_environments_get, api_environments_get_answer, ROLE_READ,
                               auth_permits_read},
    [ROUTE_ENVIRONMENT_DELETE] = {ENV_PATTERN, "DELETE", ROUTE_WRITE, QUERY_IDS, NULL,
                                  api_environments_delete, api_environments_delete_answer,
                                  ROLE_WRITE, auth_permits_write},
    [ROUTE_ENVIRONMENTS] = {"/api/environments", "GET", ROUTE_READ,
                            NODE_READ_PARAMS | QUERY_LIMIT | QUERY_CURSOR, NULL,
                            api_environments_list, api_environments_get_answer, ROLE_READ, NULL},
    [ROUTE_WATCH] = {"/api/watch", "GET", ROUTE_READ, READ_PARAMS | WATCH_PARAMS, NULL,
                     api_watch_get, api_watch_get_answer, ROLE_READ, auth_permits_read},
    [ROUTE_CLUSTER] = {"/api/cluster", "GET", ROUTE_ADMIN, QUERY_IDS, NULL, api_cluster_get,
                       api_cluster_get_answer, ROLE_READ, auth_permits_all},
    [ROUTE_MEMBERS_POST] = {"/api/cluster/members", "POST", ROUTE_ADMIN, QUERY_IDS, &object_body,
                            api_members_post, api_members_answer, ROLE_ADMIN, NULL},
    [ROUTE_MEMBERS_DELETE] = {"/api/cluster/members/{id}", "DELETE", ROUTE_ADMIN, QUERY_IDS, NULL,
                              api_members_delete, api_members_answer, ROLE_ADMIN, NULL},
    [ROUTE_TRANSFER] = {"/api/cluster/transfer-leader", "POST", ROUTE_ADMIN, QUERY_IDS,
                        &object_body, api_members_transfer, api_members_answer, ROLE_ADMIN, NULL},
    [ROUTE_SNAPSHOT] = {"/api/snapshot", "GET", ROUTE_ADMIN,
                        QUERY_CONSISTENCY | QUERY_AUTHORITY | QUERY_IDS, NULL, api_snapshot_get,
                        api_snapshot_get_answer, ROLE_ADMIN, NULL},
    [ROUTE_SNAPSHOT_PUT] = {"/api/snapshot", "PUT", ROUTE_ADMIN, QUERY_REPLACE | QUERY_IDS,
                            &upload_body, api_snapshot_put, api_snapshot_put_answer, ROLE_ADMIN,
                            NULL},
    [ROUTE_MODULE_POST] = {"/module", "POST", ROUTE_ADMIN, QUERY_IGNORED, &module_body,
                           api_modules_post, api_modules_post_answer, ROLE_WRITE, NULL},
    [ROUTE_MODULE_GET] = {"/module/{id}", "GET", ROUTE_ADMIN, QUERY_IGNORED, NULL, api_modules_get,
                          api_modules_get_answer, ROLE_READ, NULL},
    [ROUTE_LIVEZ] = {"/livez", "GET", ROUTE_ADMIN, QUERY_IGNORED, NULL, api_health_livez, NULL,
                     ROLE_OPEN, NULL},
    [ROUTE_READYZ] = {"/readyz", "GET", ROUTE_ADMIN, QUERY_IGNORED, NULL, api_health_readyz,
                      api_health_readyz_answer, ROLE_OPEN, NULL},
    [ROUTE_VERSION] = {"/version", "GET", ROUTE_ADMIN, QUERY_IGNORED, NULL, api_health_version,
                       NULL, ROLE_OPEN, NULL},
    [ROUTE_METRICS] = {"/metrics", "GET", ROUTE_ADMIN, QUERY_IGNORED, NULL, api_health_metrics,
                       api_health_metrics_answer, ROLE_METRICS, auth_permits_all},
    [ROUTE_LOG] = {"/log", "GET", ROUTE_ADMIN, QUERY_IGNORED, NULL, api_console_log, NULL,
                   ROLE_READ, NULL},
    [ROUTE_OPENAPI] = {"/openapi.json", "GET", ROUTE_ADMIN, 0, NULL, api_openapi_get, NULL,
                       ROLE_OPEN, NULL},
    [ROUTE_CONSOLE_PAGE] = {"/", "GET", ROUTE_ADMIN, 0, NULL, api_console_page, NULL, ROLE_OPEN,
                            NULL},
    [ROUTE_CONSOLE_FILE] = {"/console/{file}", "GET", ROUTE_ADMIN, 0, NULL, api_console_file, NULL,
                            ROLE_OPEN, NULL},
    [ROUTE_NODE_REGISTER] = {"/", "POST", ROUTE_WRITE, 0, &object_body, api_control_register, NULL,
                             ROLE_JOIN, NULL},
    [ROUTE_NODE_STARTED] = {"/started", "POST", ROUTE_WRITE, QUERY_TTL, &object_body,
                            api_control_started, NULL, ROLE_NODE, NULL},
    [ROUTE_NODE_STOPPED] = {"/stopped", "POST", ROUTE_WRITE, 0, &object_body, api_control_stopped,
                            NULL, ROLE_NODE, NULL},
    [ROUTE_NODE_LIST] = {"/nodes", "GET", ROUTE_READ, QUERY_ATTRIBUTES, NULL, api_control_nodes,
                         NULL, ROLE_READ, auth_permits_all},
    [ROUTE_OTHER] = {"other", "other", ROUTE_ADMIN, 0, NULL, NULL, NULL, ROLE_NOBODY, NULL},
};
