/*
 * service_publisher.h - makes the catalog agree with the services of this gateway.
 *
 * The live entries are held by one internal session, so they vanish with the gateway. After each
 * change, and periodically, a round reads what the cluster has, and writes the difference. It
 * remembers no earlier write, so the same code repairs an outage, a lost session, a restore and a
 * recovery. Only a single change of a status is written without a round.
 *
 * If two gateways want one key, the newer session gets it. That is usually a restarted gateway.
 *
 * Threads: one of its own; any thread may call the functions. Memory: that of a task in each round.
 */
#ifndef CALLSIGN_CONSUL_SERVICE_PUBLISHER_H
#define CALLSIGN_CONSUL_SERVICE_PUBLISHER_H

#include "consul/store/pair.h"

struct service_publisher;
struct store;

/* Returns the keys and bytes to publish, in the memory of the task. One entry is the node's. */
typedef struct pair_list (*service_publisher_cb)(struct task *t, void *data);

/* NULL: no memory. */
struct service_publisher *service_publisher_start(struct store *store, void *data,
                                                  service_publisher_cb get_wanted);

/* Withdraws the entries if the cluster is available, and frees the publisher. NULL-safe. */
void service_publisher_stop(struct service_publisher *p);

/* Reports that the services or their checks have changed, which starts a round. */
void service_publisher_wake(struct service_publisher *p);

/* Reports that only the statuses in this entry have changed, and copies it. Calls of this function
 * and of the one above must be in the order of the changes. */
void service_publisher_report(struct service_publisher *p, const struct pair *entry);

/* Publishes the node, even if the cluster is empty, and waits for that as below. */
void service_publisher_announce(struct service_publisher *p);

/* Waits until the changes so far are published, so that a client can read what it has written.
 * Gives up after two seconds, and does not wait while rounds fail. */
void service_publisher_wait(struct service_publisher *p);

#endif
