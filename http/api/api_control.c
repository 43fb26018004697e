/*
 * The control routes of lunatic, with the paths and bodies of its own control server:
 *
 *   POST /         a node registers: it gets an id, a certificate and a token
 *   POST /started  the node takes a lease
 *   GET /nodes     lists live nodes; every node polls each 5 s, which renews its lease
 *   POST /stopped  the node exits: its id is never valid again
 *
 * Each request is a call (exchange_call.h) of several steps:
 *
 *   POST /      [set_authority -> on_authority_set -> wait] -> join -> on_joined
 *   /started    start -> on_started
 *   GET /nodes  heartbeat -> on_heartbeat [-> restore_lease -> on_lease_restored]
 *               -> wait -> reply_list
 *   /stopped    stop -> on_stopped
 */
#include <gnutls/crypto.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "http/access.h"
#include "http/api/api.h"
#include "http/attributes.h"
#include "http/auth.h"
#include "http/control/bodies.h"
#include "http/control/node_token.h"
#include "http/control/nodelist.h"
#include "http/control/sign.h"
#include "http/server/exchange.h"
#include "http/server/exchange_budget.h"
#include "http/server/exchange_call.h"
#include "http/write.h"
#include "raft_fsm/commands/command.h"
#include "runtime_list.h"
#include "web/uri.h"

#define JSON_CONTENT_TYPE "application/json"

/* The default duration of a lease. A node sends a request every 5 s, which renews the lease. */
enum { LEASE_MS = 20000 };

/* --- All routes ------------------------------------------------------------------- */

/* Whether the cluster has its level, and this replica knows the calling node. */
static bool is_prepared(const struct exchange *x, const struct runtime_list *r)
{
    return r->enabled && auth_knows_caller(x, r);
}

/* Begins a call. `start` is deferred if the cluster is not ready for lunatic nodes yet, or if the
 * node has just registered at another replica. */
static void begin(struct exchange *x, void (*start)(struct exchange *x))
{
    struct control_thread *t = &x->host->control;

    exchange_call_begin(x);
    control_thread_refresh(t, x->host->port);
    if (is_prepared(x, t->runtime_list)) {
        start(x);
    } else {
        exchange_call_wait(x, is_prepared, start);
    }
}

/* Each `start` function calls this first. Returns false if the wait has timed out or the token is
 * invalid, and the request is refused. */
static bool check_prepared(struct exchange *x)
{
    if (!x->host->control.runtime_list->enabled) {
        exchange_refuse(x, ERR_NOT_CAUGHT_UP, NULL);
        return false;
    }
    if (!x->caller_unsure) {
        return true;
    }
    return auth_admit_caller(x);
}

/* Proposes a command about the node. `then` is called when the outcome is known. */
static void propose(struct exchange *x, enum command_op op, void (*then)(struct exchange *x))
{
    x->request.command.op = op;
    x->call->then = then;
    exchange_prepare(x, SERVICE_WRITE);
}

/* --- POST / ------------------------------------------------------------------------- */

/* Signs the certificate before anything is written, so that a bad request leaves no record. */
static bool sign(struct exchange *x)
{
    struct node_registration *r = x->call->registration;
    const struct sign_authority *authority;
    const struct sign_request request = {.node_name = r->body.name_text,
                                         .pem = r->body.csr_pem,
                                         .now_s = (int64_t)service_time_s(x->host->service)};
    const char *why = NULL;
    enum err err = control_thread_authority(&x->host->control, &authority);

    if (err == ERR_OK) {
        err = sign_node(authority, &request, &r->certificate, &why);
    }
    if (err != ERR_OK) {
        exchange_refuse(x, err, why);
        return false;
    }
    r->ca_certificate = mem_string(sign_ca_certificate(authority));
    return true;
}

static void on_joined(struct exchange *x)
{
    const struct node_registration *r = x->call->registration;
    const struct runtime_list *runtime_list = x->host->control.runtime_list;
    char token[NODE_TOKEN_MAX];

    if (!exchange_has_succeeded(x)) {
        return;
    }
    node_token_format(runtime_list->authority.secret, r->body.name, x->request.verdict.revision,
                      token);
    bodies_put_registered(&x->out, &(struct bodies_registered){
                                       .name_text = r->body.name_text,
                                       .token = token,
                                       .certificate = r->certificate,
                                       .ca_certificate = r->ca_certificate,
                                       .base_url = r->base_url,
                                   });
    exchange_reply(x, MHD_HTTP_OK, JSON_CONTENT_TYPE);
}

static void join(struct exchange *x)
{
    if (x->host->control.runtime_list->authority.kind == AUTHORITY_NONE) {
        exchange_refuse(x, ERR_NOT_CAUGHT_UP, NULL);
    } else if (sign(x)) {
        memcpy(x->request.command.control.uuid, x->call->registration->body.name, NODE_NAME_BYTES);
        propose(x, COMMAND_RUNTIME_JOIN, on_joined);
    }
}

static bool has_authority(const struct exchange *x, const struct runtime_list *r)
{
    (void)x;
    return r->authority.kind != AUTHORITY_NONE;
}

/* Another replica may have proposed its own CA concurrently. The CA in the replicated state is
 * used. */
static void on_authority_set(struct exchange *x)
{
    if (exchange_has_succeeded(x)) {
        exchange_call_wait(x, has_authority, join);
    }
}

/* Proposes the CA for lunatic nodes. Called when the first node registers. */
static void set_authority(struct exchange *x)
{
    struct authority_terms *terms = &x->request.command.control.authority;
    const struct sign_authority *file = x->host->control.file;
    struct buf *texts = &x->call->texts;
    const int rv = gnutls_rnd(GNUTLS_RND_KEY, terms->secret, sizeof(terms->secret));

    CHECK(rv == 0);
    if (file != NULL) {
        terms->kind = AUTHORITY_FINGERPRINT;
        buf_put(texts, sign_fingerprint(file), SIGN_FINGERPRINT_BYTES);
    } else {
        uint8_t key[SIGN_KEY_MAX];

        terms->kind = AUTHORITY_KEY;
        buf_put(texts, key, sign_make_key(key));
        gnutls_memset(key, 0, sizeof(key));
    }
    terms->key = texts->data;
    terms->key_len = texts->len;
    propose(x, COMMAND_AUTHORITY_SET, on_authority_set);
}

/* Whether the client speaks HTTPS, to this replica or to the proxy in front of it. */
static bool uses_tls(const struct exchange *x)
{
    const char *proto = x->head.forwarded_proto;

    if (proto != NULL && strcasecmp(proto, "http") == 0) {
        return false;
    }
    return x->host->config->cert_file != NULL || (proto != NULL && strcasecmp(proto, "https") == 0);
}

static bool read_registration(struct exchange *x)
{
    struct node_registration *r = mem_zalloc(1, sizeof(*r));
    const struct bodies_contact contact = {
        .advertised = x->host->config->advertise_url, .host = x->head.host, .tls = uses_tls(x)};
    struct json_result result;
    enum err err;

    x->call->registration = r;
    err = bodies_read_registration((const char *)x->body.data, x->body.len, &r->body, &result);
    if (err != ERR_OK) {
        write_refuse_json(x, err, &result);
        return false;
    }
    if (!bodies_base_url(&contact, r->base_url)) {
        exchange_refuse(x, ERR_BAD_HEADER, "Host is missing, or cannot be part of a URL");
        return false;
    }
    return true;
}

static void start_register(struct exchange *x)
{
    if (!check_prepared(x) || !read_registration(x) || !write_take_no_limits(x)) {
        return;
    }
    if (x->host->control.runtime_list->authority.kind == AUTHORITY_NONE) {
        set_authority(x);
    } else {
        join(x);
    }
}

void api_control_register(struct exchange *x)
{
    begin(x, start_register);
}

/* --- POST /started -------------------------------------------------------------------- */

static void on_started(struct exchange *x)
{
    if (exchange_has_succeeded(x)) {
        bodies_put_started(&x->out, x->caller_id);
        exchange_reply(x, MHD_HTTP_OK, JSON_CONTENT_TYPE);
    }
}

static void start_started(struct exchange *x)
{
    struct command_node *node = &x->request.command.node;
    struct json_result result;
    struct bodies_start start;
    struct buf *texts;
    enum err err;

    if (!check_prepared(x)) {
        return;
    }
    err = bodies_read_start((const char *)x->body.data, x->body.len, &start, &result);
    if (err != ERR_OK) {
        write_refuse_json(x, err, &result);
        return;
    }
    texts = &x->call->texts;
    buf_put_string(texts, start.address);
    if (!attributes_put(start.attributes, texts)) {
        exchange_refuse(x, ERR_BAD_JSON, ATTRIBUTES_RULE);
        return;
    }
    node->ttl_ms = x->query.seen & QUERY_TTL ? (uint32_t)x->query.ttl_ms : LEASE_MS;
    node->address = (const char *)texts->data;
    node->address_len = strlen(start.address);
    node->attributes_len = texts->len - node->address_len;
    node->attributes = NULL;
    if (node->attributes_len > 0) {
        node->attributes = texts->data + node->address_len;
    }
    x->request.command.node_id = x->caller_id;
    propose(x, COMMAND_NODE_UP, on_started);
}

void api_control_started(struct exchange *x)
{
    begin(x, start_started);
}

/* --- POST /stopped ---------------------------------------------------------------------- */

static void on_stopped(struct exchange *x)
{
    if (x->request.err == ERR_NODE_NOT_FOUND || exchange_has_succeeded(x)) {
        buf_put_string(&x->out, "null");
        exchange_reply(x, MHD_HTTP_OK, JSON_CONTENT_TYPE);
    }
}

static void start_stopped(struct exchange *x)
{
    if (check_prepared(x)) {
        x->request.command.node_id = x->caller_id;
        propose(x, COMMAND_RUNTIME_REMOVE, on_stopped);
    }
}

void api_control_stopped(struct exchange *x)
{
    begin(x, start_stopped);
}

/* --- GET /nodes --------------------------------------------------------------------------- */

/* Reads the attribute filter from the query. */
static bool read_wanted(struct exchange *x, struct command_attribute *wanted, unsigned *ret_count)
{
    struct uri uri = {.query = x->query.attributes, .query_len = x->query.attributes_len};
    struct uri_pair pair;
    unsigned count = 0;

    while (uri_query_next(&uri, &pair)) {
        if (count == COMMAND_ATTRIBUTES_COUNT_MAX ||
            !uri_decode_query(pair.key, pair.key_len, &pair.key_len) ||
            !uri_decode_query(pair.value, pair.value_len, &pair.value_len)) {
            exchange_refuse(x, ERR_BAD_QUERY,
                            "the query must be at most 16 attributes, as in group=workers&zone=a");
            return false;
        }
        wanted[count++] =
            (struct command_attribute){pair.key, pair.key_len, pair.value, pair.value_len};
    }
    *ret_count = count;
    return true;
}

static void reply_list(struct exchange *x)
{
    struct command_attribute wanted[COMMAND_ATTRIBUTES_COUNT_MAX];
    struct control_thread *t = &x->host->control;
    unsigned count;

    x->no_cache = true;
    control_thread_refresh(t, x->host->port);
    if (!read_wanted(x, wanted, &count)) {
        return;
    }
    if (count == 0) {
        x->call->list = control_thread_list(t);
        exchange_reply_document(x, JSON_CONTENT_TYPE, x->call->list->text.data,
                                x->call->list->text.len);
        return;
    }
    x->answer_budget = (size_t)t->runtime_list->count * NODELIST_NODE_BYTES_MAX;
    if (!exchange_budget_for_answer(x)) {
        exchange_refuse(x, ERR_OVERLOADED, NULL);
        return;
    }
    nodelist_put(&x->out, t->runtime_list, wanted, count);
    if (x->out.overflow) {
        exchange_refuse(x, ERR_OVERLOADED, "too many nodes have these attributes");
        return;
    }
    exchange_reply(x, MHD_HTTP_OK, JSON_CONTENT_TYPE);
}

/* Whether the caller is in the list. */
static bool shows_caller(const struct exchange *x, const struct runtime_list *r)
{
    const struct runtime_list_node *node = runtime_list_find(r, x->caller_id);

    return node != NULL && (node->up || node->runtime.state == RUNTIME_REMOVED);
}

static void on_lease_restored(struct exchange *x)
{
    if (x->request.err == ERR_OK) {
        exchange_call_wait(x, shows_caller, reply_list);
    } else {
        reply_list(x);
    }
}

/* The lease has expired although the node is alive. Proposes the same lease again. */
static void restore_lease(struct exchange *x)
{
    struct runtime_list *runtime_list = x->host->control.runtime_list;
    const struct runtime_list_node *node = runtime_list_find(runtime_list, x->caller_id);
    struct command *c = &x->request.command;

    if (node == NULL || node->ttl_ms == 0) {
        reply_list(x); /* the node has not started yet */
        return;
    }
    x->call->runtime_list = runtime_list_hold(runtime_list);
    c->node = (struct command_node){.ttl_ms = node->ttl_ms,
                                    .address = node->address,
                                    .address_len = node->address_len,
                                    .attributes = node->attributes,
                                    .attributes_len = node->attributes_len};
    propose(x, COMMAND_NODE_UP, on_lease_restored);
}

static bool shows_change(const struct exchange *x, const struct runtime_list *r)
{
    return r != x->call->runtime_list;
}

static void on_heartbeat(struct exchange *x)
{
    struct control_thread *t = &x->host->control;
    bool is_rapid = false;

    if (x->query.attributes_len == 0) {
        is_rapid = control_thread_count_poll(t, x->caller_id, x->host->conns.now_ms);
    }
    control_thread_refresh(t, x->host->port);
    if (x->request.err == ERR_NODE_NOT_FOUND) {
        restore_lease(x);
    } else if (is_rapid) {
        /* A node polls without a pause while it has a message for a node that is not in the list.
         * Delay the response until the list changes. */
        x->call->runtime_list = runtime_list_hold(t->runtime_list);
        exchange_call_wait(x, shows_change, reply_list);
    } else if (x->request.err == ERR_OK) {
        exchange_call_wait(x, shows_caller, reply_list);
    } else {
        reply_list(x); /* without a leader, a stale list is better than none */
    }
}

static void start_nodes(struct exchange *x)
{
    if (!check_prepared(x)) {
        return;
    }
    if (x->caller_id == 0) {
        reply_list(x);
        return;
    }
    x->request.command.node_id = x->caller_id;
    x->call->then = on_heartbeat;
    exchange_prepare(x, SERVICE_HEARTBEAT);
}

void api_control_nodes(struct exchange *x)
{
    begin(x, start_nodes);
}
