/*
 * kube_cluster.h - what the commands of the Helm chart need to know about the cluster.
 *
 * A function that returns false has set r->answer.
 *
 * Threads: one. Memory: a response, during a call.
 */
#ifndef CALLSIGN_COMMAND_KUBERNETES_KUBE_CLUSTER_H
#define CALLSIGN_COMMAND_KUBERNETES_KUBE_CLUSTER_H

#include "command/cli_state.h"

enum { KUBE_CLUSTER_ID_MAX = 33, KUBE_CLUSTER_PODS_MAX = 15 };

/* The view of one replica. */
struct kube_cluster {
    char id[KUBE_CLUSTER_ID_MAX];
    uint64_t revision;
    uint32_t members, connected; /* bit N stands for replica N */
    bool is_ready;
    bool leads;  /* it is ready, and the leader */
    bool is_due; /* the cluster waits for a backup */
    bool serves; /* set by kube_cluster_confirm() */
};

/* Gives all zero after a failure. */
bool kube_cluster_read(struct cli_state *r, struct kube_cluster *ret);
/* Succeeds if the cluster serves clients. Then `revision` includes each completed write. */
bool kube_cluster_confirm(struct cli_state *r, struct kube_cluster *cluster);
/* Succeeds if replica `id` is no member afterwards. */
bool kube_cluster_remove(struct cli_state *r, uint64_t id);

#endif
