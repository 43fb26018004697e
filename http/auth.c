#include "http/auth.h"

#include <gnutls/gnutls.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/log.h"
#include "base/redact.h"
#include "http/access.h"
#include "http/control/caller.h"
#include "http/server/exchange.h"
#include "http/token_vault.h"
#include "raft_fsm/shares.h"

enum { BODY_LOGGED_MAX = 256 }; /* longer bodies are not logged */
enum { ENVS_TEXT_MAX = TOKEN_ENVS_MAX * sizeof(", 18446744073709551615") };

/* --- Admitting -------------------------------------------------------------- */

/* Returns the text of "Bearer TEXT" (RFC 6750, 2.1), or NULL. */
static const char *bearer_text(const char *authorization)
{
    static const char scheme[] = "Bearer ";

    if (strncasecmp(authorization, scheme, sizeof(scheme) - 1) != 0) {
        return NULL;
    }
    authorization += sizeof(scheme) - 1;
    return authorization + strspn(authorization, " ");
}

static bool deny(struct exchange *x, enum err err, const char *challenge, const char *detail)
{
    x->challenge = challenge;
    metrics_add(&x->host->metrics.denied, 1);
    exchange_refuse(x, err, detail);
    return false;
}

static bool forbid(struct exchange *x, const char *detail)
{
    return deny(x, ERR_FORBIDDEN, "Bearer realm=\"callsign\", error=\"insufficient_scope\"",
                detail);
}

static bool refuse_unknown(struct exchange *x)
{
    return deny(x, ERR_UNAUTHORIZED, "Bearer realm=\"callsign\", error=\"invalid_token\"",
                "the token is not known to this replica");
}

const char *auth_bearer(const struct exchange *x)
{
    if (x->head.authorization == NULL) {
        return NULL;
    }
    return bearer_text(x->head.authorization);
}

void auth_refuse_invitation(struct exchange *x, enum err err, const char *detail)
{
    (void)deny(x, err, "Bearer realm=\"callsign\", error=\"invalid_token\"", detail);
}

/* --- Lunatic nodes ------------------------------------------------------------ */

/* The token of every lunatic node has these rights. x->caller_id says which node it is. */
static const struct token node_token = {.role = ROLE_WRITE, .name = "lunatic-node"};

static bool is_for_nodes(enum route_id route)
{
    return route_get(route)->lunatic != ROUTE_LUNATIC_NO;
}

/* The token of a lunatic node in the request, or NULL. */
static const char *node_text(const struct exchange *x)
{
    const char *text = auth_bearer(x);

    if (text == NULL || !caller_is_node(text, head_value_len(text))) {
        return NULL;
    }
    return text;
}

static enum err find_caller(const struct exchange *x, const struct runtime_list *r,
                            uint64_t *ret_id)
{
    const char *text = node_text(x);

    return caller_find(r, text, head_value_len(text), x->head.node_name, ret_id);
}

bool auth_knows_caller(const struct exchange *x, const struct runtime_list *r)
{
    uint64_t ignored;

    return !x->caller_unsure || find_caller(x, r, &ignored) != ERR_NOT_CAUGHT_UP;
}

/* Refuses the request and returns false, unless `err`, the result of find_caller(), is ERR_OK. */
static bool check_caller(struct exchange *x, enum err err)
{
    if (err == ERR_NOT_CAUGHT_UP) {
        exchange_refuse(x, err, "this replica does not know the lunatic node yet");
    } else if (err != ERR_OK) {
        (void)refuse_unknown(x);
    }
    return err == ERR_OK;
}

bool auth_admit_caller(struct exchange *x)
{
    struct control_thread *t = &x->host->control;

    control_thread_refresh(t, x->host->port);
    return check_caller(x, find_caller(x, t->runtime_list, &x->caller_id));
}

bool auth_node_is_removed(const struct exchange_host *h, uint64_t node_id)
{
    return caller_is_removed(h->control.runtime_list, node_id);
}

static bool admit_node(struct exchange *x)
{
    struct control_thread *t = &x->host->control;
    enum err err;

    control_thread_refresh(t, x->host->port);
    err = find_caller(x, t->runtime_list, &x->caller_id);
    x->caller_unsure =
        err == ERR_NOT_CAUGHT_UP && route_get(x->route)->lunatic == ROUTE_LUNATIC_EARLY;
    if (!x->caller_unsure && !check_caller(x, err)) {
        return false;
    }
    x->token = &node_token;
    if (!is_for_nodes(x->route)) {
        return forbid(x, "the token of a lunatic node does not allow this");
    }
    return true;
}

/* --- Other clients -------------------------------------------------------------- */

/* The token that is the password of "Basic CREDENTIALS" (RFC 7617), or NULL. */
static const struct token *find_password(const struct tokens *tokens, const char *authorization)
{
    static const char scheme[] = "Basic ";
    const struct token *found = NULL;
    gnutls_datum_t coded, text;
    const char *colon;

    if (strncasecmp(authorization, scheme, sizeof(scheme) - 1) != 0) {
        return NULL;
    }
    authorization += sizeof(scheme) - 1;
    coded.data = (unsigned char *)(uintptr_t)authorization;
    coded.size = (unsigned)head_value_len(authorization);
    if (gnutls_base64_decode2(&coded, &text) != 0) {
        return NULL;
    }
    colon = memchr(text.data, ':', text.size);
    if (colon != NULL) {
        found = tokens_find(tokens, colon + 1, text.size - (size_t)(colon + 1 - (char *)text.data));
    }
    gnutls_memset(text.data, 0, text.size);
    gnutls_free(text.data);
    return found;
}

/* Whether the cluster may have a token that this thread does not know yet. */
static bool may_lack_tokens(const struct exchange_host *h)
{
    return (h->config->is_managed || h->vault.len > 0) &&
           (exchange_host_is_stale(h) || h->tokens_changes != service_vault_changes(h->service));
}

void auth_describe_expiry(const struct exchange *x, const char *what, uint64_t expires_s,
                          char ret_detail[AUTH_DETAIL_MAX])
{
    const int len = snprintf(ret_detail, AUTH_DETAIL_MAX, "the %s has expired at %s", what,
                             log_utc((int64_t)expires_s));

    (void)snprintf(ret_detail + len, AUTH_DETAIL_MAX - (size_t)len,
                   "; the cluster's clock shows %s",
                   log_utc((int64_t)service_time_s(x->host->service)));
}

static bool refuse_expired(struct exchange *x)
{
    char detail[AUTH_DETAIL_MAX];

    if (!service_time_is_agreed(x->host->service)) {
        exchange_refuse(x, ERR_CLOCKS_DIFFER,
                        "this replica cannot tell whether the token has expired: no majority of "
                        "the voters confirms its clock");
        return false;
    }
    auth_describe_expiry(x, "token", x->token->expires_s, detail);
    return deny(x, ERR_UNAUTHORIZED, "Bearer realm=\"callsign\", error=\"invalid_token\"", detail);
}

/* Checks that x->token is known and valid now. Returns false if the request was refused. */
static bool check_token(struct exchange *x)
{
    const struct token *t = x->token;

    if (t == NULL && may_lack_tokens(x->host)) {
        exchange_refuse(x, ERR_NOT_CAUGHT_UP,
                        "the token is not known to this replica, which is not up to date");
        return false;
    }
    if (t == NULL) {
        return refuse_unknown(x);
    }
    if (t->has_expired) {
        return refuse_expired(x);
    }
    /* A replica that is not up to date refuses writes with a replicated token. The write would wait
     * for a leader, and might then be applied long after the token was revoked. */
    if (t->is_replicated && route_changes(route_get(x->route)) && exchange_host_is_stale(x->host)) {
        exchange_refuse(x, ERR_NO_LEADER, NULL);
        return false;
    }
    return true;
}

static bool find_token(struct exchange *x)
{
    bool joins = route_get(x->route)->role == ROLE_JOIN;
    const char *text;

    if (x->head.authorization == NULL) {
        return deny(x, ERR_UNAUTHORIZED, "Bearer realm=\"callsign\"",
                    joins ? "a lunatic node needs a token with the role join: "
                            "lunatic node http://join:TOKEN@HOST:PORT/"
                          : "this route needs a token: Authorization: Bearer TOKEN");
    }
    text = bearer_text(x->head.authorization);
    if (text != NULL) {
        x->token = tokens_find(x->host->tokens, text, head_value_len(text));
    } else if (joins) {
        x->token = find_password(x->host->tokens, x->head.authorization);
    }
    x->tokens = tokens_hold(x->host->tokens);
    return check_token(x);
}

static bool has_role(const struct token *t, const struct route *route)
{
    if (route->role == ROLE_JOIN || route->role == ROLE_BACKUP) {
        return t->role == route->role || t->role == ROLE_ADMIN;
    }
    return route->role != ROLE_NOBODY && t->role >= route->role;
}

/* Checks the role of the token, and whether bound tokens may use the route. */
static bool admit_token(struct exchange *x)
{
    const struct route *route = route_get(x->route);

    if (!has_role(x->token, route)) {
        return forbid(x, "the role of this token does not allow this");
    }
    if (token_bound(x->token) && route->permits == NULL) {
        return forbid(x, "a token that is bound to environments or a node does not allow this");
    }
    return true;
}

static bool admit_client(struct exchange *x)
{
    const struct route *route = route_get(x->route);

    if (route->role != ROLE_OPEN && node_text(x) != NULL &&
        (x->host->tokens != NULL || is_for_nodes(x->route))) {
        return admit_node(x);
    }
    if (route->role == ROLE_NODE) {
        return deny(x, ERR_UNAUTHORIZED, "Bearer realm=\"callsign\"",
                    "this route needs the token that a lunatic node gets when it registers");
    }
    if (x->host->tokens == NULL || route->role == ROLE_OPEN) {
        return true;
    }
    if (!find_token(x)) {
        return false;
    }
    return admit_token(x);
}

/* Whether the route reads or changes data that a restore brings back. This includes backups: a
 * scheduled job could replace a good backup with an empty one. */
static bool needs_names(enum route_id id)
{
    const struct route *route = route_get(id);

    if (route->kind != ROUTE_ADMIN) {
        return id != ROUTE_JOIN;
    }
    return id == ROUTE_SNAPSHOT || route->lunatic != ROUTE_LUNATIC_NO;
}

/* Refuses requests for names while a restore is due, and then returns false. Clients of all
 * releases know the error code, and retry. */
static bool check_restore_due(struct exchange *x)
{
    struct exchange_host *h = x->host;

    if (h->vault.is_restore_due) {
        exchange_refresh_vault(h);
    }
    if (!h->vault.is_restore_due) {
        return true;
    }
    if (needs_names(x->route)) {
        exchange_refuse(x, ERR_NOT_CAUGHT_UP,
                        "this cluster replaces a lost one, and waits for its names: "
                        "run callsign snapshot restore");
        return false;
    }
    /* VAULT_RESTORE_DUE is not in the log yet, so the restore would not remove it. */
    if (x->route == ROUTE_SNAPSHOT_PUT && h->vault.version == 0) {
        exchange_refuse(x, ERR_NOT_CAUGHT_UP, NULL);
        return false;
    }
    return true;
}

bool auth_admit(struct exchange *x)
{
    if (!admit_client(x)) {
        return false;
    }
    return check_restore_due(x);
}

bool auth_permit_credentials(struct exchange *x)
{
    if (x->token != NULL && x->token->role != ROLE_ADMIN) {
        return forbid(x, "only the role admin may save credentials");
    }
    return true;
}

bool auth_confirm(struct exchange *x, const struct vault *v)
{
    if (x->token == NULL || !x->token->is_replicated) {
        return true;
    }
    if (!token_vault_has(v, x->token->digest)) {
        return refuse_unknown(x);
    }
    return true;
}

static bool uses_values(const struct exchange *x)
{
    return x->query.with_values ||
           (x->route == ROUTE_BATCH && x->request.command.op == COMMAND_VALUES);
}

/* Whether the token would permit the request if it were bound to no environment. A lease is in no
 * environment, so choosing another one would not help there. */
static bool has_wrong_environment(const struct exchange *x)
{
    const struct route *route = route_get(x->route);
    struct token everywhere = *x->token;

    if (route->permits == auth_permits_node) {
        return false;
    }
    everywhere.envs_count = 0;
    return route->permits(x, &everywhere);
}

static bool forbid_environment(struct exchange *x)
{
    const struct token *t = x->token;
    char envs[ENVS_TEXT_MAX] = "", detail[ENVS_TEXT_MAX + AUTH_DETAIL_MAX];
    const char *separator = "";

    for (unsigned i = 0; i < t->envs_count; i++) {
        const size_t len = strlen(envs);

        (void)snprintf(envs + len, sizeof(envs) - len, "%s%" PRIu64, separator, t->envs[i]);
        separator = ", ";
    }
    (void)snprintf(detail, sizeof(detail),
                   "this is outside of the environments that the token is bound to (%s): choose "
                   "one with --env, or with env_id in a request",
                   envs);
    return forbid(x, detail);
}

/* Changes nothing in x->request, which may belong to the core. */
static bool check_bindings(struct exchange *x)
{
    if (x->token == &node_token && (x->route == ROUTE_NODE_BEAT || x->route == ROUTE_NODE_LOCKS) &&
        x->path_id != x->caller_id) {
        return forbid(x, "a lunatic node can only renew its own lease, and follow its own locks");
    }
    if (x->token == &node_token && uses_values(x)) {
        return forbid(x, "the token of a lunatic node has no access to values");
    }
    if (x->token == NULL || !token_bound(x->token) || route_get(x->route)->permits(x, x->token)) {
        return true;
    }
    if (has_wrong_environment(x)) {
        return forbid_environment(x);
    }
    return forbid(x, "this is outside of the environments or the node that the token is bound to; "
                     "one that is bound to a node removes with node_id and process_id as a guard, "
                     "and writes values with lock and token");
}

/* Finds the node for which a COMMAND_LOCKS acquires. Returns false if it only releases. */
static bool find_acquirer(const struct command *c, uint64_t *ret_node_id)
{
    struct command op;
    size_t at = 0;

    while (at < c->ops.len) {
        command_ops_next(&c->ops, &at, &op);
        if (op.op == COMMAND_PUT) {
            *ret_node_id = op.node_id;
            return true;
        }
    }
    return false;
}

static bool may_take_leases(const struct token *t)
{
    return t->leases || t->own_leases;
}

/* Tells the core which environments and leases the token is bound to. */
static void set_tenant(struct exchange *x)
{
    const struct token *t = x->token;
    struct tenant *tenant = &x->request.tenant;

    if (t->own_leases) {
        tenant->client = shares_user_of(t->name, strlen(t->name));
    }
    if (t->envs_count == 0) {
        return;
    }
    tenant->envs_count = t->envs_count;
    memcpy(tenant->envs, t->envs, sizeof(tenant->envs));
    if (x->request.command.op == COMMAND_LOCKS && !t->node_bound && !may_take_leases(t)) {
        tenant->is_guest = find_acquirer(&x->request.command, &tenant->node_id);
    }
}

bool auth_permit(struct exchange *x)
{
    struct service_request *r = &x->request;

    r->names_max = 0;
    if (x->token == NULL) {
        return true;
    }
    r->names_max = x->token->names_max;
    set_tenant(x);
    if (x->token->own_names && r->op == SERVICE_WRITE && command_replaces(r->command.op)) {
        r->command.flags |= COMMAND_BOUND;
    }
    return check_bindings(x);
}

void auth_refuse_tenant(struct exchange *x)
{
    if (x->request.tenant.client != 0) {
        (void)forbid(x, "the token has own-leases, and this node has a lease, locks or names that "
                        "were not begun under its name, or it has names or claims but no lease: "
                        "use another node id");
        return;
    }
    (void)forbid(x,
                 "this node has tickets outside of the token's environments: use another node id");
}

/* --- When the tokens were read again ---------------------------------------- */

bool auth_renew(struct exchange *x)
{
    struct tokens *now = x->host->tokens;
    const struct token *token;

    if (x->token == NULL || x->token == &node_token || x->tokens == now) {
        return true;
    }
    token = tokens_find_again(now, x->token);
    if (token == NULL) {
        return refuse_unknown(x);
    }
    tokens_hold(now);
    tokens_release(x->tokens);
    x->tokens = now;
    x->token = token;
    if (!admit_token(x)) {
        return false;
    }
    return check_bindings(x);
}

const struct token *auth_renew_stream(const struct exchange_host *h, const struct token *token,
                                      uint64_t env_id)
{
    const struct token *now = token;

    if (token != &node_token) {
        now = tokens_find_again(h->tokens, token);
    }
    if (now == NULL || !has_role(now, route_get(ROUTE_WATCH)) || !token_has_env(now, env_id)) {
        return NULL;
    }
    return now;
}

/* --- Cleanup ------------------------------------------------------------------ */

void auth_end(struct exchange *x)
{
    tokens_release(x->tokens);
    x->tokens = NULL;
    x->token = NULL;
}

/* --- What bound tokens may do ----------------------------------------------- */

bool auth_permits_all(const struct exchange *x, const struct token *t)
{
    (void)x;
    (void)t;
    return true;
}

bool auth_permits_nodes(const struct exchange *x, const struct token *t)
{
    const struct service_list *list = &x->request.list;

    return !list->by_client || list->client == shares_user_of(t->name, strlen(t->name));
}

bool auth_permits_read(const struct exchange *x, const struct token *t)
{
    return token_has_env(t, x->request.command.env_id);
}

bool auth_permits_singletons(const struct exchange *x, const struct token *t)
{
    return x->query.all_envs || auth_permits_read(x, t);
}

static bool permits_one(const struct command *c, const struct token *t)
{
    bool of_node =
        c->op == COMMAND_PUT || c->op == COMMAND_CLAIM || (c->flags & COMMAND_IF_OWNER) != 0;

    if (!token_has_env(t, c->env_id)) {
        return false;
    }
    return c->op == COMMAND_GET || command_is_of_value(c->op) || !t->node_bound ||
           (of_node && c->node_id == t->node_id);
}

bool auth_permits_write(const struct exchange *x, const struct token *t)
{
    const struct command *c = &x->request.command;
    bool has_guard = false, writes_values = false;
    struct command op;
    size_t at = 0;

    if (x->request.op == SERVICE_LOCKS_WAIT) {
        /* The command names the ticket. The core may be changing its operation and flags. */
        op = (struct command){.op = COMMAND_PUT, .env_id = c->env_id, .node_id = c->node_id};
        return permits_one(&op, t);
    }
    if (!command_has_ops(c->op)) {
        return permits_one(c, t);
    }
    while (at < c->ops.len) {
        command_ops_next(&c->ops, &at, &op);
        if (!permits_one(&op, t)) {
            return false;
        }
        has_guard |= op.op == COMMAND_GUARD;
        writes_values |=
            op.op == COMMAND_SET || op.op == COMMAND_UNSET || op.op == COMMAND_UNSET_PREFIX;
    }
    return !t->node_bound || !writes_values || has_guard;
}

bool auth_permits_claim(const struct exchange *x, const struct token *t)
{
    (void)t;
    return (x->request.command.flags & COMMAND_BOUND) != 0;
}

bool auth_permits_node(const struct exchange *x, const struct token *t)
{
    if (!t->node_bound) {
        return may_take_leases(t);
    }
    if (t->envs_count != 0 && !may_take_leases(t)) {
        return false;
    }
    return x->path_id == t->node_id;
}

/* --- The audit -------------------------------------------------------------- */

static bool is_administrative(const struct exchange *x)
{
    const enum role role = route_get(x->route)->role;

    return role == ROLE_ADMIN || role == ROLE_BACKUP || x->route == ROUTE_JOIN ||
           x->route == ROUTE_ENVIRONMENT_DELETE || x->route == ROUTE_SINGLETON_FORGET ||
           x->route == ROUTE_SINGLETON_MOVE || x->route == ROUTE_SINGLETON_PAUSE ||
           x->route == ROUTE_SINGLETON_RESUME || x->route == ROUTE_DRAIN_POST ||
           x->route == ROUTE_DRAIN_DELETE;
}

void auth_audit(struct exchange *x)
{
    const struct route *route = route_get(x->route);
    const bool is_unknown_client =
        x->token == NULL && x->host->tokens != NULL && x->status >= MHD_HTTP_BAD_REQUEST;
    const bool is_denied = x->challenge != NULL || is_unknown_client;
    char client[INET6_ADDRSTRLEN], body[BODY_LOGGED_MAX + 1] = "", target[REDACT_URL_MAX];

    if (!is_administrative(x)) {
        return;
    }
    if (is_denied && !access_may_log(x->host, &x->host->refusals)) {
        return;
    }
    if (x->body.len > 0 && x->body.len <= BODY_LOGGED_MAX) {
        memcpy(body, x->body.data, x->body.len);
    }
    log_event(x->challenge != NULL ? LOG_WARN : LOG_INFO, "audit",
              "who=%s from=%s %s method=%s target=%s body=%s body_bytes=%" PRIu64 " status=%d",
              access_who(x), access_client(x, client), access_ids(x), route->method,
              LOG_Q(redact_url(x->uri, target, sizeof(target))), LOG_Q(body), x->body_bytes,
              x->status);
}
