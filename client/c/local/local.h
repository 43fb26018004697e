/*
 * local.h - the registry of a handle without endpoints, in this process. It answers as a
 * cluster does.
 *
 * Invariants
 *   1. Calls are linearizable: one lock protects the registry.
 *   2. Each command that changes something increases the revision by one. A refused
 *      command changes nothing.
 *   3. Callbacks are called without the lock.
 *
 * Threads: any number. Memory: that of the names. Without memory a call ends with
 * FAILED, and nothing was changed.
 *
 * Callers have checked the request, and cleared the response with call_check().
 */
#ifndef CALLSIGN_CLIENT_LOCAL_LOCAL_H
#define CALLSIGN_CLIENT_LOCAL_LOCAL_H

#include "client/callsign.h"

struct cancel;
struct local;
struct watch;

/* Returns NULL if out of memory. */
struct local *local_new(void);
void local_free(struct local *l);

enum callsign_result local_put(struct local *l, const struct callsign_put *put,
                               struct callsign_answer *a);
/* If `ret_node` is not NULL, it is set as by callsign_locate(). */
enum callsign_result local_get(struct local *l, struct cancel *cancel,
                               const struct callsign_get *get, struct callsign_node_info *ret_node,
                               struct callsign_answer *a);
enum callsign_result local_remove(struct local *l, const struct callsign_remove *remove,
                                  struct callsign_answer *a);
enum callsign_result local_list(struct local *l, const struct callsign_list *list,
                                callsign_entry_cb visit, void *data, struct callsign_answer *a);
enum callsign_result local_batch(struct local *l, const struct callsign_batch *batch,
                                 struct callsign_op_result *ret_results, size_t *ret_refused_index,
                                 struct callsign_answer *a);

enum callsign_result local_claim(struct local *l, struct cancel *cancel,
                                 const struct callsign_claim *claim,
                                 struct callsign_claimed *ret_claimed, struct callsign_answer *a);
enum callsign_result local_claim_confirm(struct local *l, const struct callsign_claimed *claimed,
                                         uint64_t process_id, struct callsign_answer *a);
enum callsign_result local_claim_abort(struct local *l, const struct callsign_claimed *claimed,
                                       struct callsign_answer *a);

enum callsign_result local_node_register(struct local *l, const struct callsign_node *node,
                                         struct callsign_answer *a);
/* `incarnation` has the same meaning as in lease_renew() and lease_drop(). */
enum callsign_result local_node_heartbeat(struct local *l, uint64_t node_id, uint64_t incarnation,
                                          struct callsign_answer *a);
enum callsign_result local_node_remove(struct local *l, uint64_t node_id, uint64_t incarnation,
                                       uint64_t *ret_removed, struct callsign_answer *a);
enum callsign_result local_node_get(struct local *l, uint64_t node_id,
                                    struct callsign_node_info *ret_info, struct callsign_answer *a);
enum callsign_result local_node_list(struct local *l, callsign_node_info_cb visit, void *data,
                                     struct callsign_answer *a);

/* Runs a watch until its callback or watch_stop() ends it. */
enum callsign_result local_watch(struct local *l, struct watch *w);
/* Wakes all waiting calls, so that they check their conditions again. `data` is the registry. */
void local_wake(void *data);

enum callsign_result local_status(struct local *l, struct callsign_cluster *ret_cluster,
                                  struct callsign_answer *a);

#endif
