/*
 * kube_api.h - requests to the API server of Kubernetes, with the service account of this pod.
 *
 * Each request has the name of its object in the path, so a Role can list the permitted names.
 *
 * After a response with Retry-After, all requests of the process fail without being sent, until
 * that time or a minute has passed. So a caller retries at its own pace, within its time limit.
 *
 * Threads: one. A handle of callsign must exist, which has initialised libcurl.
 * Memory: up to KUBE_API_BYTES_MAX for a response.
 */
#ifndef CALLSIGN_COMMAND_KUBERNETES_KUBE_API_H
#define CALLSIGN_COMMAND_KUBERNETES_KUBE_API_H

#include "client/c/json_doc.h"
#include "client/c/text.h"
#include "client/callsign.h"

enum { KUBE_API_NAME_MAX = 254, KUBE_API_BYTES_MAX = 2 << 20 };

/* An object in the namespace of this pod. */
struct kube_object {
    const char *group;            /* such as "/api/v1"; borrowed */
    const char *resource;         /* such as "secrets"; borrowed */
    char name[KUBE_API_NAME_MAX]; /* may be followed by a subresource, as in NAME/scale */
    struct text_buf text;         /* the last response */
    struct json_doc doc;
};

void kube_api_init(struct kube_object *o, const char *group, const char *resource,
                   const char *name);
void kube_api_fini(struct kube_object *o);

/*
 * Read the object, or change it and read the result. `content_type` is the whole header. On
 * failure, they return false and set the answer:
 *
 *   CALLSIGN_INVALID      this is no pod with a service account
 *   CALLSIGN_NOT_FOUND    there is no such object
 *   CALLSIGN_REFUSED      the request is wrong or not permitted
 *   CALLSIGN_UNAVAILABLE  nothing was changed, and a retry may succeed
 *   CALLSIGN_UNKNOWN      the patch may have been applied
 */
bool kube_api_get(struct kube_object *o, struct callsign_answer *answer);
bool kube_api_patch(struct kube_object *o, const char *content_type, const char *patch,
                    struct callsign_answer *answer);

/* Waits until Retry-After permits the next request. Returns false immediately if there is nothing
 * to wait for, or if the wait would end after `deadline_ms`, a time of clock_now_ms(). */
bool kube_api_wait(uint64_t deadline_ms);

#endif
