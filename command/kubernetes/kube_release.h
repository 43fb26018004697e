/*
 * kube_release.h - the orders in the ConfigMap of the Helm chart, and what has become of them.
 *
 * A request has a kind, "new" or "restore", and an id. Its history is a set of notes, which are
 * lines of the form KIND ID FACT VALUE:
 *
 *     replaces CLUSTER        it is tied to that cluster, or to "none"
 *     at SECONDS              when it was tied
 *     volume ID               only that volume may bootstrap for it
 *     sent-to-CLUSTER NUMBER  the revision of that cluster before the first attempt to restore
 *     restored yes            the backup was restored
 *     ended REASON            it has no further effect
 *
 * Invariants
 *   1. A note is never changed or removed, so the copies in the Secret and on the volumes can be
 *      merged in any order.
 *   2. The ConfigMap is read after the Secret, and a save fails if the Secret has changed. So no
 *      note is based on older orders than an earlier one.
 *
 * Threads: one. Memory: a few times KUBE_API_BYTES_MAX.
 */
#ifndef CALLSIGN_COMMAND_KUBERNETES_KUBE_RELEASE_H
#define CALLSIGN_COMMAND_KUBERNETES_KUBE_RELEASE_H

#include "command/kubernetes/kube_seed.h"

#define KUBE_RELEASE_NO_CLUSTER "none"
#define KUBE_RELEASE_EMPTIED    "started-over" /* a reason: the revision rose without the backup */

enum { KUBE_WORD_MAX = 64 };

struct kube_order {
    const char *kind;
    char id[KUBE_WORD_MAX]; /* "" if there is no request */
};

struct kube_release {
    struct kube_object config;
    struct kube_order start, restore;
    struct kube_secret seed;
    char cluster[KUBE_WORD_MAX]; /* the last one that has served clients, or "" */
    struct text_buf notes;
};

void kube_release_init(struct kube_release *k, const char *name);
void kube_release_fini(struct kube_release *k);

/* Errors are those of kube_secret.h. A save includes `cluster` and the notes. */
bool kube_release_load(struct kube_release *k, struct callsign_answer *answer);
bool kube_release_save(struct kube_release *k, struct callsign_answer *answer);

/* Read a key of the ConfigMap. They give "" or 0 if it is missing. */
void kube_release_text(const struct kube_release *k, const char *key, char *ret, size_t size);
uint64_t kube_release_number(const struct kube_release *k, const char *key);

/* Returns false, and gives "", if there is no such note. */
bool kube_release_find(const struct kube_release *k, const struct kube_order *order,
                       const char *fact, char ret_value[KUBE_WORD_MAX]);
/* Adds a note and prints it, unless that fact is noted already or there is no request. */
void kube_release_note(struct kube_release *k, const struct kube_order *order, const char *fact,
                       const char *value);
/* Adds the notes of another copy. */
void kube_release_merge(struct kube_release *k, const char *notes);

/* Ties new requests to `cluster`, and ends those that are withdrawn or tied to another one. */
void kube_release_review(struct kube_release *k);
/* Whether the request is tied, and has not ended. */
bool kube_release_is_open(const struct kube_release *k, const struct kube_order *order);

#endif
