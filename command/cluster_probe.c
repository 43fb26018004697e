#include "command/cluster_probe.h"

#include <curl/curl.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/address.h"
#include "base/plaintext.h"
#include "client/c/call.h"
#include "client/c/net/channel.h"
#include "command/options/options.h"

enum {
    /* As long as the command waits by default. A silent address delays it by this time. */
    PROBE_TIMEOUT_MS = 5000,
    /* An address without a scheme is asked with both. */
    PROBE_REQUESTS_MAX = 2 * CALLSIGN_ENDPOINTS_MAX,
};

struct probe_request {
    CURL *curl;
    CURLU *url;
    struct address address;          /* its host is "" if it cannot be compared */
    char identity[CHANNEL_TYPE_MAX]; /* "" until a response has it */
};

struct cluster_probe {
    CURLM *multi;
    struct curl_slist *headers;
    struct probe_request requests[PROBE_REQUESTS_MAX];
    size_t count;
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

static bool parse_url_address(CURLU *url, struct address *ret_address)
{
    char text[ADDRESS_TEXT_MAX] = "";
    char *host = NULL, *port = NULL;

    (void)curl_url_get(url, CURLUPART_HOST, &host, 0);
    (void)curl_url_get(url, CURLUPART_PORT, &port, CURLU_DEFAULT_PORT);
    if (host != NULL && port != NULL) {
        (void)snprintf(text, sizeof(text), "%s:%s", host, port);
    }
    curl_free(host);
    curl_free(port);
    return address_parse(text, ret_address);
}

static void add_request(struct cluster_probe *p, const char *address, const char *scheme)
{
    struct probe_request *request;
    CURL *curl;

    if (p->count == PROBE_REQUESTS_MAX) {
        return;
    }
    request = &p->requests[p->count];
    request->url = make_probe_url(address, scheme);
    if (request->url == NULL) {
        return;
    }
    curl = curl_easy_init();
    if (curl == NULL) {
        curl_url_cleanup(request->url);
        return;
    }
    request->curl = curl;
    p->count++;
    (void)parse_url_address(request->url, &request->address);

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
}

static bool has_http_scheme(const char *address)
{
    return strncasecmp(address, "http://", strlen("http://")) == 0 ||
           strncasecmp(address, "https://", strlen("https://")) == 0;
}

static void add_address(struct cluster_probe *p, const char *address)
{
    if (has_http_scheme(address)) {
        add_request(p, address, NULL);
    } else if (strstr(address, "://") == NULL) {
        add_request(p, address, "http");
        add_request(p, address, "https");
    }
}

static void run_requests(struct cluster_probe *p)
{
    int running = 0;

    while (curl_multi_perform(p->multi, &running) == CURLM_OK && running > 0) {
        if (curl_multi_poll(p->multi, NULL, 0, PROBE_TIMEOUT_MS, NULL) != CURLM_OK) {
            break;
        }
    }
}

/* Leaves only the addresses, the identities and the count of `p` valid. */
static void ask_addresses(struct cluster_probe *p, const char *const *addresses, size_t count)
{
    if (!channel_start_library()) {
        return;
    }
    p->multi = curl_multi_init();
    if (p->multi == NULL) {
        return;
    }
    p->headers = curl_slist_append(NULL, "Callsign-Cluster: *");
    for (size_t i = 0; i < count; i++) {
        add_address(p, addresses[i]);
    }
    run_requests(p);

    for (size_t i = 0; i < p->count; i++) {
        (void)curl_multi_remove_handle(p->multi, p->requests[i].curl);
        curl_easy_cleanup(p->requests[i].curl);
        curl_url_cleanup(p->requests[i].url);
    }
    curl_slist_free_all(p->headers);
    (void)curl_multi_cleanup(p->multi);
}

static size_t count_identity(const struct cluster_probe *p, const char *identity)
{
    size_t count = 0;

    for (size_t i = 0; i < p->count; i++) {
        if (strcmp(p->requests[i].identity, identity) == 0) {
            count++;
        }
    }
    return count;
}

/* A replica that has not joined yet has no identity. The next endpoint is asked then, which the
 * command itself would also reach. */
static bool take_identity(struct call *call, const void *data)
{
    struct call_levels *const *ret_levels = data;

    call_parse_levels(&call->from->doc, *ret_levels);
    return (*ret_levels)->identity[0] != '\0';
}

/* This request takes the way of the command itself, also to the cached members. */
static enum callsign_result ask_own_cluster(struct callsign *c, struct call_levels *ret_levels,
                                            struct callsign_answer *ret_answer)
{
    struct call call;

    if (!call_check(c, ret_answer, NULL, 0) || !call_begin(&call, c, 0, ret_answer)) {
        return ret_answer->result;
    }
    text_put_string(call.target, "/api/cluster");
    (void)call_send(&call, "GET", TRANSPORT_READ, take_identity, &ret_levels);
    return call_end(&call);
}

static bool has_asked(const struct cluster_probe *p, const char *endpoint)
{
    CURLU *url = make_probe_url(endpoint, NULL);
    struct address address;
    bool is_valid;

    if (url == NULL) {
        return false;
    }
    is_valid = parse_url_address(url, &address);
    curl_url_cleanup(url);
    if (!is_valid) {
        return false;
    }
    for (size_t i = 0; i < p->count; i++) {
        if (address_equal(&p->requests[i].address, &address)) {
            return true;
        }
    }
    return false;
}

/* A silent address may be a closed tunnel to another cluster, or a failed replica of this one. */
static enum cluster_probe_result compare_addresses(const struct cluster_probe *p,
                                                   struct callsign *c, const struct options *o,
                                                   struct callsign_answer *ret_answer)
{
    struct callsign_cluster cluster;

    for (size_t i = 0; i < o->endpoints_count; i++) {
        if (has_asked(p, o->endpoints[i])) {
            return CLUSTER_PROBE_SAME;
        }
    }
    if (callsign_status(c, &cluster, ret_answer) != CALLSIGN_DONE) {
        return CLUSTER_PROBE_FAILED;
    }
    for (unsigned i = 0; i < cluster.members_count; i++) {
        if (has_asked(p, cluster.members[i].http_address)) {
            return CLUSTER_PROBE_SAME;
        }
    }
    return CLUSTER_PROBE_SILENT;
}

enum cluster_probe_result cluster_probe_compare(struct callsign *c, const struct options *o,
                                                const char *const *addresses, size_t count,
                                                struct callsign_answer *ret_answer)
{
    struct cluster_probe p = {.multi = NULL};
    struct call_levels levels;

    ask_addresses(&p, addresses, count);
    if (p.count == 0) {
        return CLUSTER_PROBE_NO_ADDRESS;
    }
    if (count_identity(&p, "") == p.count) {
        return compare_addresses(&p, c, o, ret_answer);
    }
    if (ask_own_cluster(c, &levels, ret_answer) != CALLSIGN_DONE) {
        return CLUSTER_PROBE_FAILED;
    }
    if (count_identity(&p, levels.identity) > 0) {
        return CLUSTER_PROBE_SAME;
    }
    return CLUSTER_PROBE_OTHER;
}
