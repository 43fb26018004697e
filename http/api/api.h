/*
 * api.h - the handlers of the routes in routes.c.
 *
 * Handlers run on the HTTP thread. `handle` is called when the request is complete and its query
 * is checked; the functions ending in `_answer` when the core has answered. They leave their
 * answer in the exchange (exchange.h).
 */
#ifndef CALLSIGN_HTTP_API_API_H
#define CALLSIGN_HTTP_API_API_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "service.h"

struct buf;
struct exchange;
struct owner;

/* /api/registry/{name} and /api/registry: api_registry.c */
void api_registry_get(struct exchange *x);
void api_registry_get_answer(struct exchange *x);
void api_registry_put(struct exchange *x);
void api_registry_put_answer(struct exchange *x);
void api_registry_delete(struct exchange *x);
void api_registry_delete_answer(struct exchange *x);

/* /api/registry without a name: api_list.c */
void api_list_get(struct exchange *x);
/* The core has answered SERVICE_ENVS, for after=. */
void api_list_compare(struct exchange *x);
/* The core found the page. */
void api_list_reply(struct exchange *x);

/* /api/batch: api_batch.c */
void api_batch_post(struct exchange *x);
void api_batch_post_answer(struct exchange *x);

/* /api/nodes: api_nodes.c */
void api_nodes_put(struct exchange *x);
void api_nodes_put_answer(struct exchange *x);
void api_nodes_beat(struct exchange *x);
void api_nodes_beat_answer(struct exchange *x);
void api_nodes_delete(struct exchange *x);
void api_nodes_delete_answer(struct exchange *x);
void api_nodes_get(struct exchange *x);
void api_nodes_list(struct exchange *x);
/* Answers both. */
void api_nodes_get_answer(struct exchange *x);
/* Adds the node that holds the name to the entry at the end of x->out, if the core was asked for
 * it. */
void api_nodes_add_holder(struct exchange *x);

/* /api/environments: api_environments.c */
void api_environments_list(struct exchange *x);
void api_environments_get(struct exchange *x);
/* Answers both. */
void api_environments_get_answer(struct exchange *x);
void api_environments_delete(struct exchange *x);
void api_environments_delete_answer(struct exchange *x);

/* /api/claims: api_claims.c */
void api_claims_post(struct exchange *x);
void api_claims_post_answer(struct exchange *x);
void api_claims_confirm(struct exchange *x);
void api_claims_confirm_answer(struct exchange *x);
void api_claims_abort(struct exchange *x);
void api_claims_abort_answer(struct exchange *x);

/* /api/watch: api_watch.c */
void api_watch_get(struct exchange *x);
void api_watch_get_answer(struct exchange *x);

/* /api/cluster: api_cluster.c */
void api_cluster_get(struct exchange *x);
void api_cluster_get_answer(struct exchange *x);
/* Appends members to a JSON object that has some: the trouble in words, and its stable name. */
void api_cluster_put_trouble(struct buf *out, enum service_trouble trouble, const char *why);

/* /openapi.json: api_openapi.c */
void api_openapi_get(struct exchange *x);

/* /, /console/ and /log: api_console.c */
void api_console_page(struct exchange *x);
void api_console_file(struct exchange *x);
void api_console_log(struct exchange *x);

/* /api/cluster/members, /api/cluster/transfer-leader: api_members.c */
void api_members_post(struct exchange *x);
void api_members_delete(struct exchange *x);
void api_members_transfer(struct exchange *x);
void api_members_answer(struct exchange *x);

/* /, /started, /stopped and /nodes, for lunatic nodes: api_control.c */
void api_control_register(struct exchange *x);
void api_control_started(struct exchange *x);
void api_control_stopped(struct exchange *x);
void api_control_nodes(struct exchange *x);

/* /api/snapshot: api_snapshot.c */
void api_snapshot_get(struct exchange *x);
void api_snapshot_get_answer(struct exchange *x);
void api_snapshot_begin_body(struct exchange *x);
void api_snapshot_receive(struct exchange *x, const char *bytes, size_t n);
void api_snapshot_put(struct exchange *x);
void api_snapshot_put_answer(struct exchange *x);

/* /module: api_modules.c */
void api_modules_begin_body(struct exchange *x);
void api_modules_receive(struct exchange *x, const char *bytes, size_t n);
void api_modules_post(struct exchange *x);
void api_modules_post_answer(struct exchange *x);
void api_modules_get(struct exchange *x);
void api_modules_get_answer(struct exchange *x);

/* /livez, /readyz, /version, /metrics: api_health.c */
void api_health_livez(struct exchange *x);
void api_health_readyz(struct exchange *x);
void api_health_readyz_answer(struct exchange *x);
void api_health_version(struct exchange *x);
void api_health_metrics(struct exchange *x);
void api_health_metrics_answer(struct exchange *x);

#endif
