/*
 * convoy.h - merges the batches of concurrent writers into one, a "convoy", if many are in
 * progress.
 *
 * A request costs the gateway and the replicas more than its operations do. Each operation sees the
 * effects of those before it, so the result is that of the single batches in some order. If the
 * replicas refuse a convoy, nothing was changed, and each batch is sent alone.
 *
 * Threads: any. Memory: that of the tasks.
 */
#ifndef CALLSIGN_CONSUL_CONVOY_H
#define CALLSIGN_CONSUL_CONVOY_H

#include "consul/store/plan.h"

struct convoy;

struct convoy *convoy_new(void);
void convoy_free(struct convoy *c);

/* As plan_send(). The batch must check the revision of each value that it writes, so that no key
 * gets two contents at one revision. */
enum plan_result convoy_send(struct plan_batch *plan);

#endif
