/*
 * The table of routes, made from routes.def.
 */
#include "http/api/api.h"
#include "http/auth.h"
#include "http/query.h"
#include "http/route.h"
#include "http/server/exchange.h"
#include "http/upload.h"
#include "raft_fsm/control/modules.h"

enum {
    READ_PARAMS = QUERY_ENV_ID | QUERY_CONSISTENCY | QUERY_AT_LEAST | QUERY_IDS,
    WRITE_PARAMS = QUERY_ENV_ID | QUERY_INCARNATION | QUERY_IDS,
    NODE_WRITE_PARAMS = QUERY_INCARNATION | QUERY_IDS,
    NODE_READ_PARAMS = QUERY_CONSISTENCY | QUERY_AT_LEAST | QUERY_IDS,
    LIST_PARAMS = QUERY_PREFIX | QUERY_NODE_ID | QUERY_UNLEASED | QUERY_LIMIT | QUERY_CURSOR |
                  QUERY_NODE_ATTRIBUTES,
    ENTRY_PARAMS = QUERY_AFTER | QUERY_WAIT | QUERY_NODE,
    WATCH_PARAMS = QUERY_NAME | QUERY_PREFIX | QUERY_NODE_ID | QUERY_NODE | QUERY_AFTER |
                   QUERY_EVENT_IDS | QUERY_VALUES,
    VALUE_WRITE_PARAMS = QUERY_ENV_ID | QUERY_LOCK | QUERY_TOKEN | QUERY_IDS,
    DELETE_PARAMS = WRITE_PARAMS | QUERY_NODE_ID | QUERY_PROCESS_ID,
};

static const struct route_body object_body = {.bytes_max = EXCHANGE_BODY_MAX};
static const struct route_body batch_body = {.bytes_max = EXCHANGE_BATCH_MAX};
static const struct route_body value_body = {.bytes_max = VALUE_SIZE_MAX};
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

void routes_no_answer(struct exchange *x)
{
    (void)x;
    CHECK(false);
}

const struct route routes_table[ROUTE_N] = {
#define ROUTE(id, method, pattern, kind, role, lunatic, permits, params, body, handle, answer)     \
    [ROUTE_##id] = {pattern, method, kind, params, body, handle, answer, role, lunatic, permits},
#include "base/check.h"
#include "http/routes.def"
#undef ROUTE
    [ROUTE_OTHER] = {.pattern = "other",
                     .method = "other",
                     .kind = ROUTE_ADMIN,
                     .role = ROLE_NOBODY},
};
