/*
 * kube_secret.h - reads and changes a Secret of Kubernetes.
 *
 * Changes apply together, and only to the version that was read. Errors are those of kube_api.h.
 *
 * Threads: one. Memory: a few times KUBE_API_BYTES_MAX.
 */
#ifndef CALLSIGN_COMMAND_KUBERNETES_KUBE_SECRET_H
#define CALLSIGN_COMMAND_KUBERNETES_KUBE_SECRET_H

#include "command/kubernetes/kube_api.h"

struct kube_secret {
    struct kube_object object;
    bool exists;
    struct text_buf changes; /* members of a JSON object */
};

/* The Secret has the name PREFIX-SUFFIX. */
void kube_secret_init(struct kube_secret *s, const char *prefix, const char *suffix);
void kube_secret_fini(struct kube_secret *s);

/* Reads the Secret, and discards unsaved changes. If there is none, kube_secret_save() creates it
 * with its content, but unconditionally. */
bool kube_secret_read(struct kube_secret *s, struct callsign_answer *answer);
/* Reads the Secret like kube_secret_read(), but creates an empty one if there is none, so that each
 * save is conditional. */
bool kube_secret_load(struct kube_secret *s, struct callsign_answer *answer);

/* These see the Secret as it was last loaded or saved. */
bool kube_secret_has(const struct kube_secret *s, const char *key);
bool kube_secret_equals(const struct kube_secret *s, const char *key, const void *bytes, size_t n);
/* Replaces the content of `ret_bytes`. A missing key is empty. */
void kube_secret_get(const struct kube_secret *s, const char *key, struct text_buf *ret_bytes);
/* Gives "" if the key is missing, or its text does not fit. */
void kube_secret_text(const struct kube_secret *s, const char *key, char *ret, size_t size);
/* Returns 0 unless the key has a decimal number. */
uint64_t kube_secret_number(const struct kube_secret *s, const char *key);

/* Note a change for kube_secret_save(), unless it would have no effect. */
void kube_secret_set(struct kube_secret *s, const char *key, const void *bytes, size_t n);
void kube_secret_set_string(struct kube_secret *s, const char *key, const char *value);
void kube_secret_remove(struct kube_secret *s, const char *key);

/* Sends the changes, if there are any. The result is CALLSIGN_UNAVAILABLE if another client has
 * changed the Secret, and CALLSIGN_UNKNOWN if the changes may have been stored. */
bool kube_secret_save(struct kube_secret *s, struct callsign_answer *answer);
/* Sends the merge patch unless the Secret has the labels of a release. Save changes first. */
bool kube_secret_label(struct kube_secret *s, const char *patch, struct callsign_answer *answer);

#endif
