/* The requests of batches, claims, nodes and waits, and how their answers are read. */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/clock.h"
#include "client/c/call.h"
#include "client/c/keeper/lease.h"
#include "client/callsign.h"
#include "scripted_server.h"

/* A busy machine may delay any answer. SHORT_MS is for writes whose answer is wrong: they are
 * repeated until the deadline. */
enum { TIMEOUT_MS = 10000, SHORT_MS = 2000 };

static struct callsign_answer answer;

struct pair {
    struct scripted_server *server;
    struct callsign *client;
    struct step step;
    char text[4096];
};

static void pair_open(struct pair *p, const char *status, const char *body)
{
    const char *url;
    struct callsign_config config = {
        .size = sizeof(config), .endpoints = &url, .endpoints_count = 1, .timeout_ms = TIMEOUT_MS};

    (void)snprintf(p->text, sizeof(p->text),
                   "HTTP/1.1 %s\r\nContent-Length: %zu\r\nCallsign-Revision: 1042\r\n\r\n%s",
                   status, strlen(body), body);
    p->step = (struct step){STEP_ANSWER, p->text};
    p->server = scripted_server_start(&p->step, 1);
    url = scripted_server_url(p->server);
    assert_int_equal(callsign_new(&config, NULL, &p->client), CALLSIGN_DONE);
}

static void pair_close(struct pair *p)
{
    callsign_free(p->client);
    scripted_server_stop(p->server);
}

static void was_sent(const struct pair *p, const char *text)
{
    if (strstr(scripted_server_last(p->server), text) == NULL) {
        fail_msg("not in the request: %s\n%s", text, scripted_server_last(p->server));
    }
}

#define NAMED(name, env)                                                                           \
    "{\"node_id\":3,\"process_id\":42,\"name\":\"" name "\",\"env_id\":" env ",\"revision\":9}"
#define ENTRY NAMED("a", "1")

/* --- Batches ---------------------------------------------------------------------- */

static const struct callsign_op ops[] = {
    {.kind = CALLSIGN_OP_PUT,
     .env_id = 1,
     .name = "a\"",
     .node_id = 3,
     .process_id = 42,
     .if_absent = true},
    {.kind = CALLSIGN_OP_REMOVE,
     .env_id = 2,
     .name = "b",
     .has_if_owner = true,
     .node_id = 1,
     .process_id = UINT64_MAX,
     .has_if_revision = true,
     .if_revision = 7},
    {.kind = CALLSIGN_OP_GET, .env_id = 1, .name = "c"},
};
static const struct callsign_batch batch = {.ops = ops, .ops_count = 3, .timeout_ms = SHORT_MS};
static struct callsign_op_result results[3];
static size_t refused_index;

static enum callsign_result send_batch(struct pair *p)
{
    refused_index = 99;
    return callsign_batch(p->client, &batch, results, &refused_index, &answer);
}

static void sends_a_batch(void **state)
{
    struct pair p;

    (void)state;
    pair_open(
        &p, "200 OK",
        "{\"revision\":9,\"results\":[{\"status\":201,\"entry\":" NAMED(
            "a\\\"", "1") "},{\"status\":200,\"entry\":" NAMED("b", "2") "},{\"status\":404}]}");
    assert_int_equal(send_batch(&p), CALLSIGN_DONE);
    was_sent(&p, "POST /api/batch HTTP/1.1\r\n");
    was_sent(&p, "\r\nIdempotency-Key: ");
    was_sent(&p, "{\"ops\":[{\"op\":\"put\",\"name\":\"a\\\"\",\"env_id\":1,\"node_id\":3,"
                 "\"process_id\":42,\"if_absent\":true},"
                 "{\"op\":\"remove\",\"name\":\"b\",\"env_id\":2,\"node_id\":1,"
                 "\"process_id\":18446744073709551615,\"if_revision\":7},"
                 "{\"op\":\"get\",\"name\":\"c\",\"env_id\":1}]}");
    assert_true(results[0].created && results[0].has_entry && !results[1].created);
    assert_int_equal(results[1].entry.process_id, 42);
    assert_int_equal(results[2].result, CALLSIGN_NOT_FOUND);
    assert_int_equal(refused_index, 99);
    pair_close(&p);

    pair_open(&p, "409 Conflict",
              "{\"code\":\"batch_refused\",\"message\":\"m\",\"index\":1,\"reason\":\"not_owner\","
              "\"current\":" ENTRY "}");
    assert_int_equal(send_batch(&p), CALLSIGN_REFUSED);
    assert_int_equal(refused_index, 1);
    assert_true(answer.has_entry);
    pair_close(&p);

    pair_open(&p, "200 OK", "{\"revision\":9,\"results\":[{\"status\":404}]}");
    assert_int_equal(send_batch(&p), CALLSIGN_UNKNOWN);
    pair_close(&p);
}

static enum callsign_result send_prefixes(struct callsign *client, uint64_t limit)
{
    const struct callsign_range range = {.from = "a/b", .keep_linked = "#", .limit = limit};
    const struct callsign_op three[] = {
        {.kind = CALLSIGN_OP_UNSET_PREFIX, .name = "a/", .range = &range},
        {.kind = CALLSIGN_OP_UNSET_PREFIX, .name = "b/"},
        {.kind = CALLSIGN_OP_CHECK_PREFIX, .name = ""},
    };
    const struct callsign_batch all = {.ops = three, .ops_count = 3};

    return callsign_batch(client, &all, results, &refused_index, &answer);
}

static void sends_operations_on_prefixes(void **state)
{
    struct pair p;

    (void)state;
    pair_open(&p, "200 OK",
              "{\"revision\":9,\"results\":[{\"status\":200,\"removed\":3},"
              "{\"status\":200,\"removed\":4},{\"status\":200}]}");
    assert_int_equal(send_prefixes(p.client, CALLSIGN_PREFIX_MAX + 1), CALLSIGN_INVALID);
    assert_int_equal(send_prefixes(p.client, 5), CALLSIGN_DONE);
    assert_int_equal(answer.removed, 7);
    assert_false(results[0].has_entry);
    was_sent(&p, "\"a/\",\"env_id\":0,\"from\":\"a/b\",\"keep_linked\":\"#\",\"limit\":5}");
    was_sent(&p, "\"check_prefix\",\"prefix\":\"\",\"env_id\":0,\"count\":0,\"max_revision\":0}");
    pair_close(&p);
}

static void assert_needs_upgrade(enum callsign_result result)
{
    assert_int_equal(result, CALLSIGN_UNAVAILABLE);
    assert_string_equal(answer.code, "upgrade_in_progress");
    assert_string_equal(answer.message, "all replicas need release 0.12.0 or later");
}

static void a_missing_route_asks_for_an_upgrade_without_retries(void **state)
{
    static struct callsign_value value;
    const struct callsign_value_get get = {.env_id = 1, .key = "k"};
    uint64_t removed;
    struct pair p;

    (void)state;
    pair_open(&p, "404 Not Found", "{\"code\":\"route_not_found\"}");
    assert_needs_upgrade(send_prefixes(p.client, 0));
    assert_needs_upgrade(callsign_value_get(p.client, &get, &value, &answer));
    assert_needs_upgrade(callsign_node_remove(p.client, 3, &removed, &answer));
    assert_int_equal(scripted_server_requests(p.server), 3);
    pair_close(&p);
}

/* A new cluster raises its feature level shortly after its first election. */
static void an_upgrade_in_progress_is_retried_until_the_deadline(void **state)
{
    static struct callsign_value value;
    const struct callsign_value_get get = {.env_id = 1, .key = "k", .timeout_ms = SHORT_MS};
    struct pair p;

    (void)state;
    pair_open(&p, "503 Service Unavailable", "{\"code\":\"upgrade_in_progress\"}");
    assert_int_equal(callsign_value_get(p.client, &get, &value, &answer), CALLSIGN_UNAVAILABLE);
    assert_string_equal(answer.code, "upgrade_in_progress");
    assert_non_null(strstr(answer.message, "upgrade them"));
    assert_true(scripted_server_requests(p.server) > 1);
    pair_close(&p);
}

static void a_lost_attempt_before_an_upgrade_is_unknown(void **state)
{
    static const struct step steps[] = {
        {STEP_CLOSE, NULL},
        {STEP_ANSWER,
         "HTTP/1.1 404 No\r\nContent-Length: 26\r\n\r\n{\"code\":\"route_not_found\"}"},
    };
    struct pair p = {.server = scripted_server_start(steps, 2)};
    const char *url = scripted_server_url(p.server);
    const struct callsign_config config = {
        .size = sizeof(config), .endpoints = &url, .endpoints_count = 1, .timeout_ms = TIMEOUT_MS};

    (void)state;
    assert_int_equal(callsign_new(&config, NULL, &p.client), CALLSIGN_DONE);
    assert_int_equal(send_prefixes(p.client, 0), CALLSIGN_UNKNOWN);
    assert_int_equal(scripted_server_requests(p.server), 2);
    pair_close(&p);
}

static void refuses_batches_itself(void **state)
{
    struct callsign_op op = {.kind = CALLSIGN_OP_GET, .env_id = 1, .name = "a"};
    struct callsign_batch one = {.ops = &op, .ops_count = 1};
    struct callsign_op_result result;
    struct pair p;

    (void)state;
    pair_open(&p, "200 OK", "{\"revision\":9,\"results\":[{\"status\":404}]}");
    one.ops_count = 0;
    assert_int_equal(callsign_batch(p.client, &one, &result, &refused_index, &answer),
                     CALLSIGN_INVALID);
    one.ops_count = CALLSIGN_BATCH_MAX + 1;
    assert_int_equal(callsign_batch(p.client, &one, &result, &refused_index, &answer),
                     CALLSIGN_INVALID);
    one.ops_count = 1;
    op.if_absent = true;
    assert_int_equal(callsign_batch(p.client, &one, &result, &refused_index, &answer),
                     CALLSIGN_INVALID);
    op.if_absent = false;
    op.kind = (enum callsign_op_kind)0;
    assert_int_equal(callsign_batch(p.client, &one, &result, &refused_index, &answer),
                     CALLSIGN_INVALID);
    op.kind = CALLSIGN_OP_GET;
    op.name = "";
    assert_int_equal(callsign_batch(p.client, &one, &result, &refused_index, &answer),
                     CALLSIGN_INVALID);
    assert_int_equal(scripted_server_requests(p.server), 0);
    op.name = "a";
    assert_int_equal(callsign_batch(p.client, &one, &result, &refused_index, &answer),
                     CALLSIGN_DONE);
    pair_close(&p);
}

/* --- Claims ---------------------------------------------------------------------------- */

static void claims(void **state)
{
    struct callsign_claim claim = {
        .env_id = 1, .name = "a", .node_id = 3, .ttl_ms = 5000, .wait_ms = 1001};
    struct callsign_claimed claimed = {.id = ""};
    struct pair p;

    (void)state;
    pair_open(&p, "201 Created", "{\"claim_id\":\"c-7\",\"expires_in_ms\":5000}");
    assert_int_equal(callsign_claim(p.client, &claim, &claimed, &answer), CALLSIGN_DONE);
    was_sent(&p, "POST /api/claims?wait=2 HTTP/1.1\r\n");
    was_sent(&p, "{\"name\":\"a\",\"env_id\":1,\"node_id\":3,\"ttl_ms\":5000}");
    assert_false(answer.has_entry);
    assert_string_equal(claimed.id, "c-7");
    assert_int_equal(claimed.expires_in_ms, 5000);
    pair_close(&p);

    pair_open(&p, "201 Created", "{\"claim_id\":18446744073709551615,\"expires_in_ms\":1}");
    assert_int_equal(callsign_claim(p.client, &claim, &claimed, &answer), CALLSIGN_DONE);
    assert_string_equal(claimed.id, "18446744073709551615");
    pair_close(&p);

    pair_open(&p, "200 OK", ENTRY);
    assert_int_equal(callsign_claim(p.client, &claim, &claimed, &answer), CALLSIGN_DONE);
    assert_true(answer.has_entry);
    assert_int_equal(callsign_claim_confirm(p.client, &claimed, 42, &answer), CALLSIGN_DONE);
    was_sent(&p, "POST /api/claims/18446744073709551615/confirm HTTP/1.1\r\n");
    was_sent(&p, "{\"process_id\":42}");
    assert_int_equal(callsign_claim_abort(p.client, &claimed, &answer), CALLSIGN_DONE);
    was_sent(&p, "POST /api/claims/18446744073709551615/abort HTTP/1.1\r\n");
    claim.ttl_ms = 999;
    assert_int_equal(callsign_claim(p.client, &claim, &claimed, &answer), CALLSIGN_INVALID);
    pair_close(&p);

    claim.ttl_ms = 1000;
    pair_open(&p, "409 Conflict", "{\"code\":\"name_claimed\",\"message\":\"m\"}");
    assert_int_equal(callsign_claim(p.client, &claim, &claimed, &answer), CALLSIGN_REFUSED);
    pair_close(&p);

    pair_open(&p, "404 Not Found", "{\"code\":\"claim_not_found\",\"message\":\"m\"}");
    assert_int_equal(callsign_claim_confirm(p.client, &claimed, 42, &answer), CALLSIGN_NOT_FOUND);
    pair_close(&p);
}

/* The first answer does not come, and the second is of the same claim. */
static void a_claim_is_as_old_as_its_call(void **state)
{
    static const struct step silent = {STEP_SILENCE, NULL};
    static const struct step there = {STEP_ANSWER,
                                      "HTTP/1.1 201 Created\r\nContent-Length: 40\r\n\r\n"
                                      "{\"claim_id\":\"c-7\",\"expires_in_ms\":50000}"};
    const struct callsign_claim claim = {.env_id = 1, .name = "a", .node_id = 3, .ttl_ms = 50000};
    struct scripted_server *servers[] = {scripted_server_start(&silent, 1),
                                         scripted_server_start(&there, 1)};
    const char *urls[] = {scripted_server_url(servers[0]), scripted_server_url(servers[1])};
    struct callsign_config config = {
        .size = sizeof(config), .endpoints = urls, .endpoints_count = 2, .timeout_ms = 4000};
    struct callsign_claimed claimed;
    struct callsign *c = NULL;

    (void)state;
    assert_int_equal(callsign_new(&config, NULL, &c), CALLSIGN_DONE);
    assert_int_equal(callsign_claim(c, &claim, &claimed, &answer), CALLSIGN_DONE);
    assert_in_range(claimed.expires_in_ms, 50000 - 2 * config.timeout_ms,
                    50000 - config.timeout_ms / 2);
    callsign_free(c);
    scripted_server_stop(servers[0]);
    scripted_server_stop(servers[1]);
}

/* --- Nodes ------------------------------------------------------------------------------- */

static void leases(void **state)
{
    struct callsign_node node = {.node_id = 3, .ttl_ms = 10000, .address = "10.0.0.1:1025"};
    uint64_t removed = 0;
    struct pair p;

    (void)state;
    pair_open(&p, "200 OK", "{\"ttl_ms\":10000,\"removed\":12,\"revision\":9}");
    assert_int_equal(callsign_node_register(p.client, &node, &answer), CALLSIGN_DONE);
    was_sent(&p, "PUT /api/nodes/3 HTTP/1.1\r\n");
    was_sent(&p, "{\"ttl_ms\":10000,\"address\":\"10.0.0.1:1025\"}");
    assert_int_equal(callsign_node_heartbeat(p.client, 3, &answer), CALLSIGN_DONE);
    was_sent(&p, "POST /api/nodes/3/heartbeat HTTP/1.1\r\n");
    assert_int_equal(callsign_node_remove(p.client, 3, &removed, &answer), CALLSIGN_DONE);
    was_sent(&p, "DELETE /api/nodes/3 HTTP/1.1\r\n");
    assert_int_equal(removed, 12);
    node.ttl_ms = CALLSIGN_LONG_TTL_MAX_MS + 1;
    assert_int_equal(callsign_node_register(p.client, &node, &answer), CALLSIGN_INVALID);
    pair_close(&p);

    pair_open(&p, "404 Not Found", "{\"code\":\"node_not_found\",\"message\":\"m\"}");
    assert_int_equal(callsign_node_heartbeat(p.client, 3, &answer), CALLSIGN_NOT_FOUND);
    assert_int_equal(callsign_node_remove(p.client, 3, &removed, &answer), CALLSIGN_NOT_FOUND);
    pair_close(&p);
}

/* The number goes with every request that names the node. */
static void sends_the_incarnation(void **state)
{
    static const char *const attributes[] = {"zone", "a \"b\"", "empty", "", NULL};
    struct callsign_node node = {.node_id = 3,
                                 .ttl_ms = 10000,
                                 .incarnation = CALLSIGN_INCARNATION_NEW,
                                 .attributes = attributes};
    const struct callsign_put put = {
        .env_id = 1, .name = "a", .node_id = 3, .process_id = 42, .incarnation = 9};
    struct callsign_remove remove = {.env_id = 1, .name = "a", .incarnation = 9};
    const struct callsign_claim claim = {
        .env_id = 1, .name = "a", .node_id = 3, .ttl_ms = 1000, .wait_ms = 1000, .incarnation = 9};
    struct callsign_op op = {.kind = CALLSIGN_OP_GET, .env_id = 1, .name = "a"};
    const struct callsign_batch one = {.ops = &op, .ops_count = 1, .incarnation = 9};
    struct callsign_claimed claimed;
    uint64_t removed;
    struct pair p;

    (void)state;
    pair_open(&p, "200 OK",
              "{\"ttl_ms\":10000,\"incarnation\":9,\"removed\":1,\"node_id\":3,\"process_id\":42,"
              "\"name\":\"a\",\"env_id\":1,\"revision\":9,\"results\":[{\"status\":404}]}");
    assert_int_equal(lease_take(p.client, &node, "key-1", &answer), CALLSIGN_DONE);
    assert_int_equal(answer.incarnation, 9);
    was_sent(&p, "PUT /api/nodes/3?incarnation=new HTTP/1.1\r\n");
    was_sent(&p, "\r\nIdempotency-Key: key-1\r\n");
    was_sent(&p, "{\"ttl_ms\":10000,\"attributes\":{\"zone\":\"a \\\"b\\\"\",\"empty\":\"\"}}");
    node.incarnation = 9;
    assert_int_equal(callsign_node_register(p.client, &node, &answer), CALLSIGN_DONE);
    was_sent(&p, "PUT /api/nodes/3?incarnation=9 HTTP/1.1\r\n");
    assert_int_equal(lease_renew(p.client, 3, 9, &answer), CALLSIGN_DONE);
    was_sent(&p, "POST /api/nodes/3/heartbeat?incarnation=9 HTTP/1.1\r\n");
    assert_int_equal(lease_drop(p.client, 3, 9, &removed, &answer), CALLSIGN_DONE);
    was_sent(&p, "DELETE /api/nodes/3?incarnation=9 HTTP/1.1\r\n");
    assert_int_equal(callsign_put(p.client, &put, &answer), CALLSIGN_DONE);
    was_sent(&p, "POST /api/registry?incarnation=9 HTTP/1.1\r\n");
    assert_int_equal(callsign_remove(p.client, &remove, &answer), CALLSIGN_INVALID);
    remove.has_if_owner = true;
    remove.if_node_id = 3;
    assert_int_equal(callsign_remove(p.client, &remove, &answer), CALLSIGN_DONE);
    was_sent(&p, "?name=a&env_id=1&node_id=3&process_id=0&incarnation=9 HTTP/1.1\r\n");
    assert_int_equal(callsign_claim(p.client, &claim, &claimed, &answer), CALLSIGN_DONE);
    was_sent(&p, "POST /api/claims?incarnation=9&wait=1 HTTP/1.1\r\n");
    assert_int_equal(callsign_batch(p.client, &one, NULL, &refused_index, &answer),
                     CALLSIGN_INVALID);
    op.has_if_owner = true;
    assert_int_equal(callsign_batch(p.client, &one, NULL, &refused_index, &answer), CALLSIGN_DONE);
    was_sent(&p, "POST /api/batch?incarnation=9 HTTP/1.1\r\n");
    pair_close(&p);
}

#define NODE_WITH(id, attributes)                                                                  \
    "{\"node_id\":" id ",\"state\":\"up\",\"ttl_ms\":10000,\"lease_left_ms\":null,\"names\":2,"    \
    "\"revision\":8,\"incarnation\":7,\"address\":\"10.0.0.3:4000\",\"attributes\":" attributes    \
    "}"
#define ZONE "{\"zone\":\"\\u00e9\",\"rack\":\"\"}"

static void reads_a_node(void **state)
{
    static const struct {
        const char *body;
        enum callsign_result result;
    } table[] = {
        {NODE_WITH("3", ZONE), CALLSIGN_DONE},
        {NODE_WITH("4", ZONE), CALLSIGN_FAILED}, /* another node */
        {NODE_WITH("3", "{\"a\":1}"), CALLSIGN_FAILED},
        {NODE_WITH("3", "{\"a\":\"\\u0000\"}"), CALLSIGN_FAILED},
        {NODE_WITH("3", "[]"), CALLSIGN_FAILED},
        {"{\"node_id\":3}", CALLSIGN_FAILED},
    };
    struct callsign_node_info info = {.node_id = 0};

    (void)state;
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        struct pair p;

        print_message("row %zu\n", i);
        pair_open(&p, "200 OK", table[i].body);
        assert_int_equal(callsign_node_get(p.client, 3, &info, &answer), table[i].result);
        was_sent(&p, "GET /api/nodes/3 HTTP/1.1\r\n");
        pair_close(&p);
    }
    assert_int_equal(info.node_id, 3);
    assert_int_equal(info.state, CALLSIGN_STATE_UP);
    assert_int_equal(info.ttl_ms, 10000);
    assert_false(info.has_lease_left);
    assert_true(info.names == 2 && info.revision == 8 && info.incarnation == 7);
    assert_string_equal(info.address, "10.0.0.3:4000");
    assert_string_equal(callsign_node_attribute(&info, "zone"), "\xc3\xa9");
    assert_string_equal(callsign_node_attribute(&info, "rack"), "");
    assert_null(callsign_node_attribute(&info, "a"));
}

static bool count_nodes(void *data, const struct callsign_node_info *info)
{
    unsigned *count = data;

    assert_string_equal(info->address, "10.0.0.3:4000");
    return ++*count < 3;
}

/* A server that sends the same page forever does not cause an endless list. */
static void lists_nodes(void **state)
{
    unsigned count = 0;
    struct pair p;

    (void)state;
    pair_open(&p, "200 OK",
              "{\"nodes\":[" NODE_WITH("3", "{}") "," NODE_WITH("4", "{}") "],\"revision\":9}");
    assert_int_equal(callsign_node_list(p.client, count_nodes, &count, &answer), CALLSIGN_DONE);
    was_sent(&p, "GET /api/nodes?limit=100 HTTP/1.1\r\n");
    assert_int_equal(count, 2);
    pair_close(&p);

    count = 0;
    pair_open(&p, "200 OK", "{\"nodes\":[" NODE_WITH("3", "{}") "],\"next\":\"a+b\"}");
    assert_int_equal(callsign_node_list(p.client, count_nodes, &count, &answer), CALLSIGN_FAILED);
    was_sent(&p, "GET /api/nodes?limit=100&cursor=a%2Bb HTTP/1.1\r\n");
    assert_int_equal(count, 1);
    pair_close(&p);
}

static void locates_a_name(void **state)
{
    const struct callsign_get get = {.env_id = 1, .name = "a"};
    struct callsign_node_info info;
    struct pair p;

    (void)state;
    pair_open(&p, "200 OK",
              "{\"node_id\":3,\"process_id\":42,\"name\":\"a\",\"env_id\":1,\"revision\":9,"
              "\"node\":" NODE_WITH("3", ZONE) "}");
    assert_int_equal(callsign_locate(p.client, &get, &info, &answer), CALLSIGN_DONE);
    was_sent(&p, "GET /api/registry?name=a&env_id=1&node=true HTTP/1.1\r\n");
    assert_int_equal(answer.entry.process_id, 42);
    assert_string_equal(info.address, "10.0.0.3:4000");
    pair_close(&p);

    pair_open(&p, "200 OK", ENTRY);
    assert_int_equal(callsign_locate(p.client, &get, &info, &answer), CALLSIGN_FAILED);
    pair_close(&p);
}

/* --- The keeper ----------------------------------------------------------------------------- */

struct heard {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    char text[64];
    struct callsign_keeper **keeper; /* NULL: `code` is not wanted */
    char code[CALLSIGN_CODE_MAX];    /* of the last answer */
};

static void on_node(void *data, enum callsign_node_event event)
{
    struct heard *h = data;
    struct callsign_answer a = {.code = ""};
    size_t len;

    if (h->keeper != NULL) {
        callsign_keeper_answer(*h->keeper, &a);
    }
    (void)pthread_mutex_lock(&h->lock);
    (void)snprintf(h->code, sizeof(h->code), "%s", a.code);
    len = strlen(h->text);
    (void)snprintf(h->text + len, sizeof(h->text) - len, "%c", "?LRSHEX"[event]);
    (void)pthread_cond_broadcast(&h->changed);
    (void)pthread_mutex_unlock(&h->lock);
}

static void wait_heard(struct heard *h, size_t count)
{
    (void)pthread_mutex_lock(&h->lock);
    while (strlen(h->text) < count) {
        (void)pthread_cond_wait(&h->changed, &h->lock);
    }
    (void)pthread_mutex_unlock(&h->lock);
}

#define DONE "HTTP/1.1 200 OK\r\nContent-Length: 15\r\n\r\n{\"ttl_ms\":6000}"
#define GONE "HTTP/1.1 404 No\r\nContent-Length: 25\r\n\r\n{\"code\":\"node_not_found\"}"
#define BUSY "HTTP/1.1 503 No\r\nContent-Length: 21\r\n\r\n{\"code\":\"overloaded\"}"

/* So that a busy machine does not delay a heartbeat for too long. */
enum { KEPT_MS = 6000 };

/* Events: registered, heard, lost, refused once, restored, silent. */
static void keeps_a_lease(void **state)
{
    static const struct step steps[] = {
        {STEP_ANSWER, DONE}, {STEP_ANSWER, DONE}, {STEP_ANSWER, DONE},  {STEP_ANSWER, GONE},
        {STEP_ANSWER, BUSY}, {STEP_ANSWER, DONE}, {STEP_SILENCE, NULL},
    };
    struct heard heard = {.lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};
    struct callsign_node node = {.node_id = 3, .ttl_ms = KEPT_MS, .address = "a"};
    struct scripted_server *s = scripted_server_start(steps, 7);
    const char *url = scripted_server_url(s);
    struct callsign_config config = {
        .size = sizeof(config), .endpoints = &url, .endpoints_count = 1, .timeout_ms = 2000};
    struct callsign_keeper *k = NULL;
    struct callsign *c = NULL;

    (void)state;
    assert_int_equal(callsign_new(&config, NULL, &c), CALLSIGN_DONE);
    assert_int_equal(callsign_keeper_start(c, &node, on_node, &heard, &k), CALLSIGN_DONE);
    wait_heard(&heard, 3);
    assert_string_equal(heard.text, "LRS");
    callsign_keeper_stop(k);
    callsign_free(c);
    scripted_server_stop(s);
    callsign_keeper_stop(NULL);
}

/* The end of the lease is reported in time although no replica answers, and a refusal with its
 * reason; programs that were built before these events do not get them. */
static void tells_when_to_stop(void **state)
{
    static const struct step steps[] = {
        {STEP_ANSWER, DONE},
        {STEP_ANSWER, DONE},
        {STEP_ANSWER, "HTTP/1.1 401 No\r\nContent-Length: 37\r\n\r\n"
                      "{\"code\":\"unauthorized\",\"message\":\"m\"}"},
        {STEP_SILENCE, NULL},
    };
    struct callsign_keeper *k = NULL;
    struct heard heard = {
        .lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER, .keeper = &k};
    struct callsign_node node = {
        .node_id = 3, .ttl_ms = KEPT_MS, .last_event = CALLSIGN_NODE_REFUSED};
    struct scripted_server *s = scripted_server_start(steps, 4);
    const char *url = scripted_server_url(s);
    struct callsign_config config = {
        .size = sizeof(config), .endpoints = &url, .endpoints_count = 1, .timeout_ms = 2 * KEPT_MS};
    struct callsign *c = NULL;
    uint64_t begun_ms;

    (void)state;
    assert_int_equal(callsign_new(&config, NULL, &c), CALLSIGN_DONE);
    begun_ms = clock_now_ms();
    assert_int_equal(callsign_keeper_start(c, &node, on_node, &heard, &k), CALLSIGN_DONE);
    wait_heard(&heard, 1);
    assert_string_equal(heard.text, "X");
    assert_string_equal(heard.code, "unauthorized");
    wait_heard(&heard, 3);
    assert_string_equal(heard.text, "XSE");
    assert_true(clock_now_ms() - begun_ms >= node.ttl_ms);
    callsign_keeper_stop(k);
    callsign_free(c);
    scripted_server_stop(s);
}

/* The replica that the keeper uses accepts requests but does not answer. The keeper asks the other
 * one before the lease ends, even if the timeout of the handle is longer. */
static void keeps_a_lease_beside_a_silent_replica(void **state)
{
    static const struct step silent[] = {
        {STEP_ANSWER, DONE}, {STEP_ANSWER, DONE}, {STEP_SILENCE, NULL}};
    static const struct step there = {STEP_ANSWER, GONE};
    struct heard heard = {.lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};
    struct callsign_node node = {.node_id = 3, .ttl_ms = KEPT_MS};
    struct scripted_server *servers[] = {scripted_server_start(silent, 3),
                                         scripted_server_start(&there, 1)};
    const char *urls[] = {scripted_server_url(servers[0]), scripted_server_url(servers[1])};
    struct callsign_config config = {
        .size = sizeof(config), .endpoints = urls, .endpoints_count = 2, .timeout_ms = 2 * KEPT_MS};
    struct callsign_keeper *k = NULL;
    struct callsign *c = NULL;
    uint64_t begun_ms;

    (void)state;
    assert_int_equal(callsign_new(&config, NULL, &c), CALLSIGN_DONE);
    begun_ms = clock_now_ms();
    assert_int_equal(callsign_keeper_start(c, &node, on_node, &heard, &k), CALLSIGN_DONE);
    wait_heard(&heard, 1);
    if (strcmp(heard.text, "S") == 0) { /* both happen after half of the lease */
        wait_heard(&heard, 2);
    }
    assert_in_range(clock_now_ms() - begun_ms, 0, node.ttl_ms);
    assert_int_equal(heard.text[strlen(heard.text) - 1], 'L');
    callsign_keeper_stop(k);
    callsign_free(c);
    scripted_server_stop(servers[0]);
    scripted_server_stop(servers[1]);
}

/* --- Waits ------------------------------------------------------------------------------------ */

static void waits_for_a_change(void **state)
{
    struct callsign_get get = {
        .env_id = 1, .name = "a", .has_after = true, .after = 12, .wait_ms = 1500};
    struct pair p;

    (void)state;
    pair_open(&p, "304 Not Modified", "");
    assert_int_equal(callsign_get(p.client, &get, &answer), CALLSIGN_UNCHANGED);
    was_sent(&p, "GET /api/registry?name=a&env_id=1&after=12&wait=2 HTTP/1.1\r\n");
    assert_false(answer.has_entry);
    get.consistency = CALLSIGN_STALE;
    assert_int_equal(callsign_get(p.client, &get, &answer), CALLSIGN_INVALID);
    get.consistency = CALLSIGN_LINEARIZABLE;
    get.wait_ms = 30001;
    assert_int_equal(callsign_get(p.client, &get, &answer), CALLSIGN_INVALID);
    pair_close(&p);
}

static void waits_for_a_name(void **state)
{
    struct callsign_get get = {.env_id = 1,
                               .name = "a",
                               .consistency = CALLSIGN_AT_LEAST,
                               .at_least = 12,
                               .wait_ms = 1500,
                               .until_registered = true};
    struct pair p;

    (void)state;
    pair_open(&p, "404 Not Found", "{\"code\":\"process_not_found\",\"message\":\"m\"}");
    assert_int_equal(callsign_get(p.client, &get, &answer), CALLSIGN_NOT_FOUND);
    was_sent(&p, "GET /api/registry?name=a&env_id=1&at_least=12&wait=2 HTTP/1.1\r\n");
    /* Programs may set wait_ms before they know a revision. */
    get.until_registered = false;
    assert_int_equal(callsign_get(p.client, &get, &answer), CALLSIGN_NOT_FOUND);
    was_sent(&p, "GET /api/registry?name=a&env_id=1&at_least=12 HTTP/1.1\r\n");
    pair_close(&p);
}

/* The connection is lost after a part of the wait. The next attempt waits only for the rest: a
 * later answer would be lost. */
static void waits_for_the_rest(void **state)
{
    static const char waits[] = "GET /api/registry?name=a&env_id=1&after=12&wait=";
    static const struct step steps[] = {
        /* 60 bytes take more than a second. */
        {STEP_DRIP, "HTTP/1.1 304 ..............................................."},
        {STEP_ANSWER, "HTTP/1.1 304 Not Modified\r\n\r\n"},
    };
    const struct callsign_get get = {
        .env_id = 1, .name = "a", .has_after = true, .after = 12, .wait_ms = 30000};
    struct scripted_server *server = scripted_server_start(steps, 2);
    const char *url = scripted_server_url(server);
    const struct callsign_config config = {
        .size = sizeof(config), .endpoints = &url, .endpoints_count = 1};
    struct callsign *c;

    (void)state;
    assert_int_equal(callsign_new(&config, NULL, &c), CALLSIGN_DONE);
    assert_int_equal(callsign_get(c, &get, &answer), CALLSIGN_UNCHANGED);
    assert_int_equal(scripted_server_requests(server), 2);
    assert_memory_equal(scripted_server_last(server), waits, strlen(waits));
    assert_in_range(strtoul(scripted_server_last(server) + strlen(waits), NULL, 10), 0, 29);
    callsign_free(c);
    scripted_server_stop(server);
}

/* A replica looks twice a second whether a wait is over, and counts whole seconds. An answer that
 * comes so late must not be lost, even with a short timeout and several endpoints. */
static void leaves_time_for_a_late_answer(void **state)
{
    struct call call = {.request.deadline_ms = 100};

    (void)state;
    call_hold(&call, 1001);
    assert_int_equal(call.request.hold_ms, 2500);
    assert_int_equal(call.request.deadline_ms, 2600);
}

/* The answers of a handle use the same memory. */
static void keeps_nothing_of_the_last_answer(void **state)
{
    const struct step steps[] = {
        {STEP_ANSWER, "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nCallsign-Revision: 9\r\n"
                      "Callsign-Mark: 000000000000000b\r\nCallsign-Served-By: 3\r\n\r\n"},
        {STEP_ANSWER, "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n"},
    };
    const struct callsign_get get = {.env_id = 1, .name = "a"};
    struct scripted_server *server = scripted_server_start(steps, 2);
    const char *url = scripted_server_url(server);
    const struct callsign_config config = {
        .size = sizeof(config), .endpoints = &url, .endpoints_count = 1, .timeout_ms = TIMEOUT_MS};
    struct callsign *c;

    (void)state;
    assert_int_equal(callsign_new(&config, NULL, &c), CALLSIGN_DONE);
    (void)callsign_get(c, &get, &answer);
    assert_int_equal(answer.mark, 11);
    assert_int_equal(answer.served_by, 3);
    (void)callsign_get(c, &get, &answer);
    assert_int_equal(answer.mark, 0);
    assert_int_equal(answer.served_by, 0);
    assert_false(answer.has_revision);
    callsign_free(c);
    scripted_server_stop(server);
}

/* --- Routes without a call of their own ------------------------------------------------------- */

static bool ignore(void *data, const char *bytes, size_t n)
{
    (void)data;
    (void)bytes;
    (void)n;
    return true;
}

static void fetches_paths_as_they_are(void **state)
{
    static const char *const bad[] = {"", "version", "/a b", "/a\r\nX: y", "/\x7f", "/\xc3\xa9"};
    struct pair p;

    (void)state;
    pair_open(&p, "200 OK", "{}");
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_int_equal(callsign_fetch(p.client, bad[i], ignore, NULL, &answer), CALLSIGN_INVALID);
    }
    assert_int_equal(scripted_server_requests(p.server), 0);
    assert_int_equal(callsign_fetch(p.client, "/a/../%2e//b?c=%20", ignore, NULL, &answer),
                     CALLSIGN_DONE);
    was_sent(&p, "GET /a/../%2e//b?c=%20 HTTP/1.1\r\nHost: 127.0.0.1:");
    pair_close(&p);
}

/* --- Several names and values -------------------------------------------------------- */

#define VALUE(key, text)                                                                           \
    "{\"key\":\"" key "\",\"env_id\":1,\"revision\":9,\"size\":2,\"value\":\"" text "\"}"

static const char *const two_names[] = {"b", "a"};
static const struct callsign_lookup lookup = {
    .env_id = 1, .names = two_names, .names_count = 2, .timeout_ms = SHORT_MS};

static bool count_looked_up(void *data, const struct callsign_entry *entry)
{
    assert_string_equal(entry->name, "a");
    ++*(unsigned *)data;
    return true;
}

static bool count_value(void *data, const struct callsign_value_item *item)
{
    assert_string_equal(item->key, "a");
    assert_string_equal(item->bytes, "on");
    assert_int_equal(item->revision, 9);
    assert_int_equal(item->as_of, 1042);
    ++*(unsigned *)data;
    return true;
}

static void a_lookup_needs_a_result_for_each_name(void **state)
{
    static const char *const bodies[] = {"{\"entries\":[null," ENTRY "]}", "{\"entries\":[null]}",
                                         "{\"entries\":[" ENTRY ",null]}"};
    unsigned count = 0;
    struct pair p;

    (void)state;
    for (size_t i = 0; i < sizeof(bodies) / sizeof(bodies[0]); i++) {
        pair_open(&p, "200 OK", bodies[i]);
        assert_int_equal(callsign_lookup(p.client, &lookup, count_looked_up, &count, &answer),
                         i == 0 ? CALLSIGN_DONE : CALLSIGN_FAILED);
        was_sent(&p, "{\"names\":[\"b\",\"a\"]}");
        assert_int_equal(count, 1);
        pair_close(&p);
    }
}

static void a_lookup_of_values_asks_again_for_the_rest(void **state)
{
    unsigned count = 0;
    struct pair p;

    (void)state;
    pair_open(&p, "200 OK", "{\"values\":[null]}");
    assert_int_equal(callsign_value_lookup(p.client, &lookup, count_value, &count, &answer),
                     CALLSIGN_DONE);
    was_sent(&p, "{\"keys\":[\"a\"]}");
    assert_int_equal(count, 0);
    pair_close(&p);
}

static void faulty_pages_of_values_fail(void **state)
{
    static const char *const bodies[] = {
        "{\"values\":[],\"next\":\"x\"}",
        "{\"values\":[" VALUE("a", "b24=") "],\"next\":\"x\"}",
        "{\"values\":[" VALUE("b", "b2") "]}",
    };
    const struct callsign_value_list list = {.env_id = 1, .timeout_ms = SHORT_MS};
    unsigned count = 0;
    struct pair p;

    (void)state;
    for (size_t i = 0; i < sizeof(bodies) / sizeof(bodies[0]); i++) {
        pair_open(&p, "200 OK", bodies[i]);
        assert_int_equal(callsign_value_list(p.client, &list, count_value, &count, &answer),
                         CALLSIGN_FAILED);
        assert_int_equal(callsign_value_lookup(p.client, &lookup, count_value, &count, &answer),
                         CALLSIGN_FAILED);
        pair_close(&p);
    }
    assert_int_equal(count, 1); /* the page that repeats is valid once */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(sends_a_batch),
        cmocka_unit_test(sends_operations_on_prefixes),
        cmocka_unit_test(a_missing_route_asks_for_an_upgrade_without_retries),
        cmocka_unit_test(an_upgrade_in_progress_is_retried_until_the_deadline),
        cmocka_unit_test(a_lost_attempt_before_an_upgrade_is_unknown),
        cmocka_unit_test(refuses_batches_itself),
        cmocka_unit_test(claims),
        cmocka_unit_test(leases),
        cmocka_unit_test(sends_the_incarnation),
        cmocka_unit_test(reads_a_node),
        cmocka_unit_test(lists_nodes),
        cmocka_unit_test(locates_a_name),
        cmocka_unit_test(a_claim_is_as_old_as_its_call),
        cmocka_unit_test(keeps_a_lease),
        cmocka_unit_test(keeps_a_lease_beside_a_silent_replica),
        cmocka_unit_test(tells_when_to_stop),
        cmocka_unit_test(waits_for_a_change),
        cmocka_unit_test(waits_for_a_name),
        cmocka_unit_test(waits_for_the_rest),
        cmocka_unit_test(leaves_time_for_a_late_answer),
        cmocka_unit_test(keeps_nothing_of_the_last_answer),
        cmocka_unit_test(fetches_paths_as_they_are),
        cmocka_unit_test(a_lookup_needs_a_result_for_each_name),
        cmocka_unit_test(a_lookup_of_values_asks_again_for_the_rest),
        cmocka_unit_test(faulty_pages_of_values_fail),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
