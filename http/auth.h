/*
 * auth.h - decides by token and route whether a request is served.
 *
 * Without a file of tokens, all requests are permitted. With one, the table in routes.def has the
 * role that each route needs; a route without a role is closed. A token that is bound to
 * environments or a node is accepted only by routes that have a rule for it (`permits`).
 *
 * A replica that is not up to date accepts the replicated tokens that it knew last, but only for
 * reads. It responds to an unknown token with 503, because that token may be new.
 *
 * A cluster that was started with the credentials of a lost one (VAULT_RESTORE_DUE) can be
 * administered, but responds with 503 to all requests about names until a backup is restored.
 *
 * Administrative requests are logged when they are answered: event=audit with client,
 * request and result.
 *
 * Threads: the HTTP thread of the exchange.
 */
#ifndef CALLSIGN_HTTP_AUTH_H
#define CALLSIGN_HTTP_AUTH_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

struct exchange;
struct exchange_host;
struct runtime_list;
struct token;
struct vault;

/* Called when the headers and the route are known. Returns false if the request was refused with
 * 401, 403 or 503. Sets x->token, until auth_end(), if the route needs a token and there are
 * tokens. */
bool auth_admit(struct exchange *x);

/* Whether the runtime list is new enough to check the caller's token. A lunatic node may just have
 * registered at another replica. auth_admit() then accepts it with x->caller_unsure, and the
 * handler waits until this function returns true. */
bool auth_knows_caller(const struct exchange *x, const struct runtime_list *r);
/* Sets x->caller_id. Returns false if the request was refused, because the token is not valid or
 * still not known. */
bool auth_admit_caller(struct exchange *x);

/* Called when the handler has filled in x->request, to which it adds the limits of the token.
 * Returns false if the request was refused with 403, because the token is bound to another
 * environment or node. */
bool auth_permit(struct exchange *x);

/* Refuses a request with 403 that the core has found to violate x->request.tenant. */
void auth_refuse_tenant(struct exchange *x);

/* Checks that the token may make a backup with credentials. If it lacks the role admin, refuses the
 * request with 403 and returns false. */
bool auth_permit_credentials(struct exchange *x);

/* Checks the token against a vault that may be newer than that of the thread. If the token was
 * revoked, refuses the request with 401 and returns false. */
bool auth_confirm(struct exchange *x, const struct vault *v);

/* Checks the token again: before a watch begins, and for polls when the host has new tokens.
 * Returns false if the request was refused with 401 or 403, because the token was removed or has
 * fewer rights now. */
bool auth_renew(struct exchange *x);

/* Like auth_renew(), for a stream of this environment. Returns the reloaded entry for the old
 * `token`, or NULL if it no longer permits the stream. */
const struct token *auth_renew_stream(const struct exchange_host *h, const struct token *token,
                                      uint64_t env_id);

/* Whether the last runtime list of the host shows that the token of this lunatic node has ended. */
bool auth_node_is_removed(const struct exchange_host *h, uint64_t node_id);

/* The text of the request's bearer token, or NULL. */
const char *auth_bearer(const struct exchange *x);
/* Refuses an invitation, and counts that like a wrong token. */
void auth_refuse_invitation(struct exchange *x, enum err err, const char *detail);
enum { AUTH_DETAIL_MAX = 256 };
/* Writes when `what` ("token" or "invitation") expired. Adds the current time, because a wrong
 * clock may be the cause. */
void auth_describe_expiry(const struct exchange *x, const char *what, uint64_t expires_s,
                          char ret_detail[AUTH_DETAIL_MAX]);

/* Logs the request if it is administrative. Called when the response is queued. */
void auth_audit(struct exchange *x);

/* Releases the token of the request. */
void auth_end(struct exchange *x);

/* Rules for bound tokens, for routes.def: whether `t` permits the request. */

/* Permits every request. Used by routes whose data belongs to no environment or node. */
bool auth_permits_all(const struct exchange *x, const struct token *t);
/* Permits the list of nodes, unless it selects those of another client. */
bool auth_permits_nodes(const struct exchange *x, const struct token *t);
/* Permits reads in the environments of the token. Reads are not limited by node. */
bool auth_permits_read(const struct exchange *x, const struct token *t);
/* Also all_envs=true, which the core limits to the environments of request.tenant. */
bool auth_permits_singletons(const struct exchange *x, const struct token *t);
/* Permits writes in the environments of the token. A token that is bound to a node may only
 * register processes of that node, and remove names on the condition that the node owns them. */
bool auth_permits_write(const struct exchange *x, const struct token *t);

/* The command of a confirmation or abort carries what the token is bound to (write_take_binding()),
 * and the state machine checks it. */
bool auth_permits_claim(const struct exchange *x, const struct token *t);

/* Permits managing the lease of the token's own node. Revoking a lease removes names in all
 * environments, so a token that is bound to environments also needs the binding `leases`. Without a
 * node binding, `leases` permits the leases of all nodes. The core checks `own-leases`. */
bool auth_permits_node(const struct exchange *x, const struct token *t);

#endif
