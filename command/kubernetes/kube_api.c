#include "command/kubernetes/kube_api.h"

#include <curl/curl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "client/c/call.h"
#include "client/c/token_file.h"

#define ACCOUNT_DIR "/var/run/secrets/kubernetes.io/serviceaccount/"

enum {
    REQUEST_TIMEOUT_S = 20,
    RETRY_AFTER_MAX_S = 60, /* a wrong header must not stop a pod's work for long */
    URL_BYTES_MAX = 2048,
    STATUS_OK = 200,
    STATUS_CREATED = 201,
    STATUS_NOT_FOUND = 404,
    STATUS_CONFLICT = 409,
    STATUS_TOO_MANY_REQUESTS = 429,
    STATUS_SERVER_ERROR = 500,
};

struct kube_request {
    const char *patch;        /* the body of a PATCH, or NULL for a GET */
    const char *content_type; /* the header that says which kind of patch it is */
    long status;              /* 0 without a complete response */
    curl_off_t retry_after_s; /* 0 or less without that header */
    char error[CURL_ERROR_SIZE];
};

/* The last failure with Retry-After. */
static struct {
    uint64_t until_ms;
    char why[CALLSIGN_MESSAGE_MAX];
} backoff;

static bool fail_request(const struct kube_object *o, struct callsign_answer *answer,
                         enum callsign_result result, const char *why)
{
    char message[2 * CALLSIGN_MESSAGE_MAX];

    (void)snprintf(message, sizeof(message), "%s/%s: %s", o->resource, o->name, why);
    (void)call_finish(answer, result, "kubernetes", message);
    return false;
}

/* Returns false outside of a pod. */
static bool put_url(const struct kube_object *o, struct text_buf *url)
{
    const char *host = getenv("KUBERNETES_SERVICE_HOST");
    const char *port = getenv("KUBERNETES_SERVICE_PORT");
    char space[TOKEN_FILE_MAX];

    if (host == NULL || port == NULL || token_file_read(ACCOUNT_DIR "namespace", space) != NULL) {
        return false;
    }
    text_put_string(url, "https://");
    if (strchr(host, ':') != NULL) {
        text_put_string(url, "[");
        text_put_string(url, host);
        text_put_string(url, "]");
    } else {
        text_put_string(url, host);
    }
    call_put_text(url, ":", port);
    text_put_string(url, o->group);
    call_put_text(url, "/namespaces/", space);
    call_put_text(url, "/", o->resource);
    text_put_string(url, "/");
    text_put_string(url, o->name);
    text_put_string(url, "?fieldManager=callsign");
    return !url->failed;
}

static size_t on_response(char *bytes, size_t size, size_t count, void *data)
{
    struct text_buf *text = data;

    text_put(text, bytes, size * count);
    return text->failed ? 0 : size * count;
}

static void perform_request(struct kube_request *request, const char *url, const char *token,
                            struct text_buf *response)
{
    CURL *curl = curl_easy_init();
    struct curl_slist *headers = NULL;

    if (curl == NULL) {
        (void)snprintf(request->error, sizeof(request->error), "out of memory");
        return;
    }
    (void)curl_easy_setopt(curl, CURLOPT_URL, url);
    (void)curl_easy_setopt(curl, CURLOPT_PROXY, "");
    (void)curl_easy_setopt(curl, CURLOPT_CAINFO, ACCOUNT_DIR "ca.crt");
    (void)curl_easy_setopt(curl, CURLOPT_CAPATH, NULL);
    (void)curl_easy_setopt(curl, CURLOPT_HTTPAUTH, CURLAUTH_BEARER);
    (void)curl_easy_setopt(curl, CURLOPT_XOAUTH2_BEARER, token);
    (void)curl_easy_setopt(curl, CURLOPT_TIMEOUT, (long)REQUEST_TIMEOUT_S);
    (void)curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, request->error);
    (void)curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, on_response);
    (void)curl_easy_setopt(curl, CURLOPT_WRITEDATA, response);
    if (request->patch != NULL) {
        headers = curl_slist_append(NULL, request->content_type);
        (void)curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers);
        (void)curl_easy_setopt(curl, CURLOPT_CUSTOMREQUEST, "PATCH");
        (void)curl_easy_setopt(curl, CURLOPT_POSTFIELDS, request->patch);
    }
    if (curl_easy_perform(curl) == CURLE_OK) {
        (void)curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &request->status);
        (void)curl_easy_getinfo(curl, CURLINFO_RETRY_AFTER, &request->retry_after_s);
    }
    curl_easy_cleanup(curl);
    curl_slist_free_all(headers);
}

static enum callsign_result result_of_failure(const struct kube_request *request)
{
    if (request->status == STATUS_NOT_FOUND) {
        return CALLSIGN_NOT_FOUND;
    }
    if (request->status == STATUS_CONFLICT || request->status == STATUS_TOO_MANY_REQUESTS) {
        return CALLSIGN_UNAVAILABLE;
    }
    if (request->status > STATUS_CREATED && request->status < STATUS_SERVER_ERROR) {
        return CALLSIGN_REFUSED;
    }
    return request->patch != NULL ? CALLSIGN_UNKNOWN : CALLSIGN_UNAVAILABLE;
}

static bool read_response(struct kube_object *o, const struct kube_request *request,
                          struct callsign_answer *answer)
{
    const bool is_success = request->status == STATUS_OK || request->status == STATUS_CREATED;
    char why[CALLSIGN_MESSAGE_MAX];

    (void)json_doc_read(&o->doc, text_string(&o->text), o->text.len);
    if (request->status == 0) {
        return fail_request(o, answer, result_of_failure(request), request->error);
    }
    if (is_success && json_doc_member(&o->doc, 0, "metadata") != JSON_DOC_NONE) {
        return true;
    }
    if (!json_doc_string(&o->doc, 0, "message", why, sizeof(why))) {
        (void)snprintf(why, sizeof(why), "unexpected response with status %ld", request->status);
    }
    if (request->retry_after_s > 0) {
        const uint64_t wait_s = (uint64_t)MIN(request->retry_after_s, RETRY_AFTER_MAX_S);

        backoff.until_ms = clock_now_ms() + wait_s * 1000;
        memcpy(backoff.why, why, sizeof(why));
    }
    return fail_request(o, answer, result_of_failure(request), why);
}

static bool send_request(struct kube_object *o, struct kube_request *request,
                         struct callsign_answer *answer)
{
    char token[TOKEN_FILE_MAX];
    struct text_buf url;

    if (clock_now_ms() < backoff.until_ms) {
        return fail_request(o, answer, CALLSIGN_UNAVAILABLE, backoff.why);
    }
    text_init(&url, URL_BYTES_MAX);
    if (!put_url(o, &url) || token_file_read(ACCOUNT_DIR "token", token) != NULL) {
        text_fini(&url);
        return fail_request(o, answer, CALLSIGN_INVALID,
                            "this command must run in a pod with a service account");
    }
    text_clear(&o->text);
    perform_request(request, text_string(&url), token, &o->text);
    text_fini(&url);
    return read_response(o, request, answer);
}

void kube_api_init(struct kube_object *o, const char *group, const char *resource, const char *name)
{
    *o = (struct kube_object){.group = group, .resource = resource};
    (void)snprintf(o->name, sizeof(o->name), "%s", name);
    text_init(&o->text, KUBE_API_BYTES_MAX);
}

void kube_api_fini(struct kube_object *o)
{
    json_doc_fini(&o->doc);
    text_fini(&o->text);
}

bool kube_api_get(struct kube_object *o, struct callsign_answer *answer)
{
    struct kube_request request = {.patch = NULL};

    return send_request(o, &request, answer);
}

bool kube_api_patch(struct kube_object *o, const char *content_type, const char *patch,
                    struct callsign_answer *answer)
{
    struct kube_request request = {.patch = patch, .content_type = content_type};

    return send_request(o, &request, answer);
}

bool kube_api_wait(uint64_t deadline_ms)
{
    const uint64_t now_ms = clock_now_ms();

    if (backoff.until_ms <= now_ms || backoff.until_ms > deadline_ms) {
        return false;
    }
    (void)poll(NULL, 0, (int)(backoff.until_ms - now_ms));
    return true;
}
