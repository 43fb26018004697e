#include "command/cluster_probe.h"

#include <curl/curl.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#include "base/plaintext.h"
#include "client/c/net/channel.h"
#include "command/options.h"

enum {
    PROBE_TIMEOUT_MS = 2000, /* a silent address delays the command by this time */
    /* An address without a scheme is asked with both. */
    PROBE_REQUESTS_MAX = 2 * CALLSIGN_ENDPOINTS_MAX,
};

struct probe_request {
    CURL *curl;
    CURLU *url;
    char identity[CHANNEL_TYPE_MAX]; /* "" until a response has it */
};

struct probe_group {
    struct probe_request requests[PROBE_REQUESTS_MAX];
    size_t count;
};

struct cluster_probe {
    CURLM *multi;
    struct curl_slist *headers;
    struct probe_group chosen;
    struct probe_group named;
};

static size_t on_probe_header(const char *bytes, size_t size, size_t count, void *data)
{
    static const char NAME[] = "Callsign-Cluster:";
    struct probe_request *request = data;
    const size_t len = size * count;
    char line[CHANNEL_TYPE_MAX];

    if (len >= sizeof(line)) {
        return len;
    }
    memcpy(line, bytes, len);
    line[len] = '\0';
    line[strcspn(line, "\r\n")] = '\0';
    if (strncasecmp(line, NAME, strlen(NAME)) == 0) {
        const char *identity = plaintext_trim(line + strlen(NAME));

        (void)snprintf(request->identity, sizeof(request->identity), "%s", identity);
    }
    return len;
}

/* Returns the URL of /livez, which needs no token, or NULL. `scheme` may be NULL. */
static CURLU *make_probe_url(const char *address, const char *scheme)
{
    CURLU *url = curl_url();

    if (url == NULL) {
        return NULL;
    }
    if (curl_url_set(url, CURLUPART_URL, address, CURLU_DEFAULT_SCHEME) != CURLUE_OK) {
        curl_url_cleanup(url);
        return NULL;
    }
    if (scheme != NULL) {
        (void)curl_url_set(url, CURLUPART_SCHEME, scheme, 0);
    }
    (void)curl_url_set(url, CURLUPART_USER, NULL, 0);
    (void)curl_url_set(url, CURLUPART_PASSWORD, NULL, 0);
    (void)curl_url_set(url, CURLUPART_PATH, "/livez", 0);
    (void)curl_url_set(url, CURLUPART_QUERY, NULL, 0);
    return url;
}

/* Adds a request without credentials. Returns its handle, which the group owns, or NULL. */
static CURL *add_request(struct cluster_probe *p, struct probe_group *group, const char *address,
                         const char *scheme)
{
    struct probe_request *request;
    CURL *curl;

    if (group->count == PROBE_REQUESTS_MAX) {
        return NULL;
    }
    request = &group->requests[group->count];
    request->url = make_probe_url(address, scheme);
    if (request->url == NULL) {
        return NULL;
    }
    curl = curl_easy_init();
    if (curl == NULL) {
        curl_url_cleanup(request->url);
        return NULL;
    }
    request->curl = curl;
    group->count++;

    (void)curl_easy_setopt(curl, CURLOPT_CURLU, request->url);
    (void)curl_easy_setopt(curl, CURLOPT_NOBODY, 1L);
    (void)curl_easy_setopt(curl, CURLOPT_PROXY, "");
    (void)curl_easy_setopt(curl, CURLOPT_USERAGENT, "callsign/" PACKAGE_VERSION);
    (void)curl_easy_setopt(curl, CURLOPT_HTTPHEADER, p->headers);
    (void)curl_easy_setopt(curl, CURLOPT_HEADERFUNCTION, on_probe_header);
    (void)curl_easy_setopt(curl, CURLOPT_HEADERDATA, request);
    (void)curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    (void)curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, (long)PROBE_TIMEOUT_MS);
    (void)curl_easy_setopt(curl, CURLOPT_SSL_VERIFYPEER, 0L);
    (void)curl_easy_setopt(curl, CURLOPT_SSL_VERIFYHOST, 0L);
    /* Otherwise libcurl waits for a silent name server after the timeout. */
    (void)curl_easy_setopt(curl, CURLOPT_QUICK_EXIT, 1L);
    (void)curl_multi_add_handle(p->multi, curl);
    return curl;
}

static bool has_http_scheme(const char *address)
{
    return strncasecmp(address, "http://", strlen("http://")) == 0 ||
           strncasecmp(address, "https://", strlen("https://")) == 0;
}

static void ask_named(struct cluster_probe *p, const char *address)
{
    if (has_http_scheme(address)) {
        (void)add_request(p, &p->named, address, NULL);
    } else if (strstr(address, "://") == NULL) {
        (void)add_request(p, &p->named, address, "http");
        (void)add_request(p, &p->named, address, "https");
    }
}

/* A pipe can be read only once, and the command itself needs its content. */
static bool is_pipe(const char *path)
{
    struct stat status;

    return path != NULL && stat(path, &status) == 0 && S_ISFIFO(status.st_mode);
}

/* The cluster may require the client's certificate, which only a verified server gets. */
static void offer_certificate(CURL *curl, const struct options *o)
{
    if (is_pipe(o->ca_file) || is_pipe(o->cert_file) || is_pipe(o->key_file)) {
        return;
    }
    (void)curl_easy_setopt(curl, CURLOPT_SSL_VERIFYPEER, 1L);
    (void)curl_easy_setopt(curl, CURLOPT_SSL_VERIFYHOST, 2L);
    if (o->ca_file != NULL) {
        (void)curl_easy_setopt(curl, CURLOPT_CAINFO, o->ca_file);
        (void)curl_easy_setopt(curl, CURLOPT_CAPATH, NULL);
    }
    (void)curl_easy_setopt(curl, CURLOPT_SSLCERT, o->cert_file);
    (void)curl_easy_setopt(curl, CURLOPT_SSLKEY, o->key_file);
}

static void ask_chosen(struct cluster_probe *p, const struct options *o, const char *endpoint)
{
    const bool has_tls_file = o->ca_file != NULL || o->cert_file != NULL || o->key_file != NULL;
    CURL *curl = NULL;

    if (has_http_scheme(endpoint)) {
        curl = add_request(p, &p->chosen, endpoint, NULL);
    } else if (strstr(endpoint, "://") == NULL) {
        curl = add_request(p, &p->chosen, endpoint, has_tls_file ? "https" : "http");
    }
    if (curl != NULL && o->cert_file != NULL) {
        offer_certificate(curl, o);
    }
}

static bool has_any_identity(const struct probe_group *group)
{
    for (size_t i = 0; i < group->count; i++) {
        if (group->requests[i].identity[0] != '\0') {
            return true;
        }
    }
    return false;
}

static bool has_common_identity(const struct cluster_probe *p)
{
    for (size_t i = 0; i < p->named.count; i++) {
        const char *named = p->named.requests[i].identity;

        for (size_t j = 0; j < p->chosen.count; j++) {
            if (named[0] != '\0' && strcmp(named, p->chosen.requests[j].identity) == 0) {
                return true;
            }
        }
    }
    return false;
}

/* Waits until the groups have a common identity, or all requests have ended. */
static bool are_groups_different(struct cluster_probe *p)
{
    int running = 0;

    while (curl_multi_perform(p->multi, &running) == CURLM_OK) {
        if (has_common_identity(p)) {
            return false;
        }
        if (running == 0) {
            return has_any_identity(&p->chosen) && has_any_identity(&p->named);
        }
        if (curl_multi_poll(p->multi, NULL, 0, PROBE_TIMEOUT_MS, NULL) != CURLM_OK) {
            break;
        }
    }
    return false;
}

static void free_requests(struct cluster_probe *p, struct probe_group *group)
{
    for (size_t i = 0; i < group->count; i++) {
        (void)curl_multi_remove_handle(p->multi, group->requests[i].curl);
        curl_easy_cleanup(group->requests[i].curl);
        curl_url_cleanup(group->requests[i].url);
    }
}

bool cluster_probe_finds_other(const struct options *o, const char *const *addresses, size_t count)
{
    struct cluster_probe p = {.multi = NULL};
    bool is_other;

    if (count == 0 || !channel_start_library()) {
        return false;
    }
    p.multi = curl_multi_init();
    if (p.multi == NULL) {
        return false;
    }
    p.headers = curl_slist_append(NULL, "Callsign-Cluster: *");
    for (size_t i = 0; i < count; i++) {
        ask_named(&p, addresses[i]);
    }
    for (size_t i = 0; i < o->endpoints_count; i++) {
        ask_chosen(&p, o, o->endpoints[i]);
    }
    is_other = are_groups_different(&p);

    free_requests(&p, &p.named);
    free_requests(&p, &p.chosen);
    curl_slist_free_all(p.headers);
    (void)curl_multi_cleanup(p.multi);
    return is_other;
}
