#include "consul/services/check_probe.h"

#include <curl/curl.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>

#include "base/clock.h"
#include "base/thread.h"
#include "consul/services/check_guard.h"
#include "consul/task/task.h"

/* Shorter bodies are read to their end, so that the service sees no broken connection. */
enum { DISCARDED_BYTES_MAX = 1 << 20 };

enum { REQUESTS_MAX = 10 }; /* in a chain of redirects, as in Consul */

struct check_probe {
    const struct check_guard *guard;
    enum checkup_kind kind;
    bool follows_redirects;
    bool is_head;
    uint64_t deadline_ms; /* for all requests together */
    bool has_expired;
    CURL *curl;
    struct curl_slist *headers;
    pthread_t thread;
    atomic_bool cancelled;
    atomic_bool done; /* until then, the members below belong to the thread */
    bool forbidden;
    size_t discarded;
    struct check_result result;
};

static curl_socket_t on_probe_socket(void *data, curlsocktype purpose, struct curl_sockaddr *to)
{
    struct check_probe *p = data;

    (void)purpose;
    if (!check_guard_allows(p->guard, &to->addr)) {
        p->forbidden = true;
        return CURL_SOCKET_BAD;
    }
    return socket(to->family, to->socktype | SOCK_CLOEXEC, to->protocol);
}

static size_t on_probe_body(const char *bytes, size_t size, size_t count, void *data)
{
    struct check_probe *p = data;

    (void)bytes;
    p->discarded += size * count;
    return p->discarded <= DISCARDED_BYTES_MAX ? size * count : 0;
}

static int on_probe_progress(void *data, curl_off_t to_receive, curl_off_t received,
                             curl_off_t to_send, curl_off_t sent)
{
    const struct check_probe *p = data;

    (void)to_receive;
    (void)received;
    (void)to_send;
    (void)sent;
    return atomic_load(&p->cancelled);
}

/* The caller frees the result with curl_free(). NULL: the URL is invalid. */
static char *host_of_url(const char *text)
{
    CURLU *url = curl_url();
    char *host = NULL;

    if (curl_url_set(url, CURLUPART_URL, text, 0) == CURLUE_OK) {
        (void)curl_url_get(url, CURLUPART_HOST, &host, 0);
    }
    curl_url_cleanup(url);
    return host;
}

static bool may_forward_headers(const char *from, const char *to)
{
    char *old_host = host_of_url(from);
    char *new_host = host_of_url(to);
    bool is_same = old_host != NULL && new_host != NULL && strcasecmp(old_host, new_host) == 0;
    bool loses_tls = strncasecmp(from, "https:", 6) == 0 && strncasecmp(to, "https:", 6) != 0;

    curl_free(old_host);
    curl_free(new_host);
    return is_same && !loses_tls;
}

/* Returns whether the response is a redirect, and the next request is prepared. libcurl can follow
 * redirects itself, but would send headers such as X-Api-Key to any host. */
static bool prepare_redirect(const struct check_probe *p)
{
    char *from = NULL, *to = NULL;
    unsigned errors = 0;
    long status = 0;

    (void)curl_easy_getinfo(p->curl, CURLINFO_RESPONSE_CODE, &status);
    (void)curl_easy_getinfo(p->curl, CURLINFO_EFFECTIVE_URL, &from);
    (void)curl_easy_getinfo(p->curl, CURLINFO_REDIRECT_URL, &to);
    bool asks_for_get = status >= 301 && status <= 303;
    bool is_redirect = asks_for_get || status == 307 || status == 308;

    if (!is_redirect || from == NULL || to == NULL) {
        return false;
    }
    if (asks_for_get && !p->is_head) {
        errors |= curl_easy_setopt(p->curl, CURLOPT_HTTPGET, 1L);
        errors |= curl_easy_setopt(p->curl, CURLOPT_CUSTOMREQUEST, "GET");
    }
    if (!may_forward_headers(from, to)) {
        errors |= curl_easy_setopt(p->curl, CURLOPT_HTTPHEADER, NULL);
    }
    errors |= curl_easy_setopt(p->curl, CURLOPT_URL, to);
    return errors == 0;
}

static CURLcode perform_requests(struct check_probe *p)
{
    for (unsigned i = 0; i < REQUESTS_MAX; i++) {
        uint64_t now_ms = clock_now_ms();
        CURLcode code;

        if (now_ms >= p->deadline_ms) {
            return CURLE_OPERATION_TIMEDOUT;
        }
        (void)curl_easy_setopt(p->curl, CURLOPT_TIMEOUT_MS, (long)(p->deadline_ms - now_ms));
        code = curl_easy_perform(p->curl);
        if (code != CURLE_OK || !p->follows_redirects || !prepare_redirect(p)) {
            return code;
        }
    }
    return CURLE_TOO_MANY_REDIRECTS;
}

static void *run_probe(void *data)
{
    struct check_probe *p = data;
    struct check_result *r = &p->result;
    CURLcode code = perform_requests(p);
    long status = 0;

    (void)curl_easy_getinfo(p->curl, CURLINFO_RESPONSE_CODE, &status);
    r->status = CHECKUP_CRITICAL;
    if (code == CURLE_COULDNT_CONNECT && p->forbidden) {
        (void)snprintf(r->output, sizeof r->output,
                       "The address must belong to this host, or be in --allow-checks-to");
    } else if (code != CURLE_OK && p->discarded <= DISCARDED_BYTES_MAX) {
        (void)snprintf(r->output, sizeof r->output, "%s", curl_easy_strerror(code));
    } else if (p->kind == CHECKUP_TCP || status / 100 == 2) {
        r->status = CHECKUP_PASSING;
    } else {
        (void)snprintf(r->output, sizeof r->output, "HTTP status %ld", status);
        if (status == 429) {
            r->status = CHECKUP_WARNING;
        }
    }
    atomic_store(&p->done, true);
    return NULL;
}

static bool set_headers(struct check_probe *p, struct task *t, const struct checkup *c)
{
    for (size_t i = 0; i < c->headers_count; i++) {
        const struct checkup_header *h = &c->headers[i];
        const char *separator = h->value[0] == '\0' ? ";" : ": "; /* libcurl's empty header */
        const char *line = task_format(t, "%s%s%s", h->name, separator, h->value);
        struct curl_slist *longer = curl_slist_append(p->headers, line);

        if (longer == NULL) {
            return false;
        }
        p->headers = longer;
    }
    return curl_easy_setopt(p->curl, CURLOPT_HTTPHEADER, p->headers) == CURLE_OK;
}

static bool set_request(struct check_probe *p, struct task *t, const struct checkup *c)
{
    bool needs_length = fields_is_listed("POST PUT PATCH", c->method);
    unsigned errors = 0;

    if (c->kind == CHECKUP_TCP) {
        const char *url = task_format(t, "http://%s", c->target);

        errors |= curl_easy_setopt(p->curl, CURLOPT_URL, url);
        errors |= curl_easy_setopt(p->curl, CURLOPT_CONNECT_ONLY, 1L);
        return errors == 0;
    }
    errors |= curl_easy_setopt(p->curl, CURLOPT_URL, c->target);
    errors |= curl_easy_setopt(p->curl, CURLOPT_USERAGENT, "Consul Health Check");
    errors |= curl_easy_setopt(p->curl, CURLOPT_CUSTOMREQUEST, c->method);
    if (p->is_head) {
        errors |= curl_easy_setopt(p->curl, CURLOPT_NOBODY, 1L);
    } else if (needs_length || c->body[0] != '\0') {
        errors |= curl_easy_setopt(p->curl, CURLOPT_COPYPOSTFIELDS, c->body);
    }
    if (c->skip_verify) {
        errors |= curl_easy_setopt(p->curl, CURLOPT_SSL_VERIFYPEER, 0L);
        errors |= curl_easy_setopt(p->curl, CURLOPT_SSL_VERIFYHOST, 0L);
    }
    if (errors != 0) {
        return false;
    }
    return set_headers(p, t, c);
}

static bool configure_probe(struct check_probe *p, const struct checkup *c)
{
    unsigned errors = 0;
    struct task t;
    bool is_set;

    errors |= curl_easy_setopt(p->curl, CURLOPT_PROTOCOLS_STR, "http,https");
    errors |= curl_easy_setopt(p->curl, CURLOPT_PROXY, "");
    errors |= curl_easy_setopt(p->curl, CURLOPT_NOSIGNAL, 1L);
    errors |= curl_easy_setopt(p->curl, CURLOPT_OPENSOCKETFUNCTION, on_probe_socket);
    errors |= curl_easy_setopt(p->curl, CURLOPT_OPENSOCKETDATA, p);
    errors |= curl_easy_setopt(p->curl, CURLOPT_WRITEFUNCTION, on_probe_body);
    errors |= curl_easy_setopt(p->curl, CURLOPT_WRITEDATA, p);
    errors |= curl_easy_setopt(p->curl, CURLOPT_XFERINFOFUNCTION, on_probe_progress);
    errors |= curl_easy_setopt(p->curl, CURLOPT_XFERINFODATA, p);
    errors |= curl_easy_setopt(p->curl, CURLOPT_NOPROGRESS, 0L);
    task_init(&t, NULL);
    is_set = set_request(p, &t, c);
    task_fini(&t);
    return is_set && errors == 0;
}

static void release_probe(struct check_probe *p)
{
    curl_easy_cleanup(p->curl);
    curl_slist_free_all(p->headers);
    free(p);
}

struct check_probe *check_probe_new(const struct checkup *c, const struct check_guard *guard)
{
    struct check_probe *p = calloc(1, sizeof *p);

    if (p == NULL) {
        return NULL;
    }
    p->guard = guard;
    p->kind = c->kind;
    p->follows_redirects = !c->disable_redirects;
    p->is_head = strcmp(c->method, "HEAD") == 0;
    p->deadline_ms = clock_now_ms() + MIN(c->timeout_ms, INT_MAX);
    p->curl = curl_easy_init();
    if (p->curl == NULL || !configure_probe(p, c)) {
        goto release;
    }
    if (thread_create(&p->thread, NULL, run_probe, p) != 0) {
        goto release;
    }
    return p;

release:
    release_probe(p);
    return NULL;
}

const struct check_result *check_probe_expire(struct check_probe *p, uint64_t now_ms)
{
    /* libcurl has the same text for a timeout. */
    static const struct check_result timeout = {CHECKUP_CRITICAL, "Timeout was reached"};

    if (now_ms < p->deadline_ms) {
        return NULL;
    }
    p->has_expired = true;
    return &timeout;
}

bool check_probe_has_ended(const struct check_probe *p)
{
    return atomic_load(&p->done);
}

const struct check_result *check_probe_result(const struct check_probe *p)
{
    return p->has_expired ? NULL : &p->result;
}

void check_probe_cancel(struct check_probe *p)
{
    atomic_store(&p->cancelled, true);
}

void check_probe_free(struct check_probe *p)
{
    (void)pthread_join(p->thread, NULL);
    release_probe(p);
}
