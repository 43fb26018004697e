/*
 * kube_seed.h - the Secret NAME-replicas, with which a replica starts on an empty volume.
 *
 * docs/decisions/0120-helm-chart.md describes who writes it.
 *
 * Threads: one. Memory: the size of a file, during a call.
 */
#ifndef CALLSIGN_COMMAND_KUBERNETES_KUBE_SEED_H
#define CALLSIGN_COMMAND_KUBERNETES_KUBE_SEED_H

#include "command/kubernetes/kube_secret.h"

#define KUBE_SEED_SUFFIX "replicas"

/* Its keys. */
#define KUBE_SEED_VAULT      "vault"
#define KUBE_SEED_CA         "ca.crt"
#define KUBE_SEED_ADMIN      "admin.token"
#define KUBE_SEED_CLUSTER    "cluster"
#define KUBE_SEED_NOTES      "requests"         /* see kube_release.h */
#define KUBE_SEED_PERMISSION "bootstrap"        /* stored by the chart of release 0.5.0 */
#define KUBE_SEED_VOLUME     "bootstrap-volume" /* the only one that may use it */
#define KUBE_SEED_REVISION   "revision"         /* a later bootstrap begins a billion above it */

/* The kinds of clients, each of which has a Secret with the keys token, ca.crt and endpoints. */
enum { KUBE_SEED_CLIENTS_N = 3 };

struct kube_seed_client {
    const char *suffix;
    const char *role; /* also the name of the token */
    const char *file; /* where `callsignd pod-secret` writes the first token */
};

extern const struct kube_seed_client kube_seed_clients[KUBE_SEED_CLIENTS_N];

/* Sets `key` to the content of a file. If it cannot be read, returns false with CALLSIGN_FAILED. */
bool kube_seed_copy(struct kube_secret *secret, const char *key, const char *dir, const char *file,
                    struct callsign_answer *answer);

/* Whether the chart of release 0.5.0 has stored that it took an action for the request `id`. */
bool kube_seed_is_used(const struct kube_secret *seed, const char *action, const char *id);

#endif
