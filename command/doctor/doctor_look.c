#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/clock.h"
#include "base/decimal.h"
#include "client/c/call.h"
#include "command/doctor/doctor.h"

enum { LIMIT_WARN_PERCENT = 80 }; /* as for the quotas of names and values */

static const char *const metric_names[DOCTOR_METRICS_N] = {
    [DOCTOR_STORAGE_SPACE] = "callsign_storage_space",
    [DOCTOR_OVERLOADED] = "callsign_refused_overloaded_total",
    [DOCTOR_PUSHED] = "callsign_http_connections_pushed_total",
    [DOCTOR_CONNECTIONS] = "callsign_http_connections",
    [DOCTOR_CONNECTIONS_MAX] = "callsign_http_connections_max",
    [DOCTOR_STREAMS] = "callsign_http_streams",
    [DOCTOR_STREAMS_MAX] = "callsign_http_streams_max",
    [DOCTOR_LINES_DROPPED] = "callsign_log_lines_dropped_total",
    [DOCTOR_OPEN_FILES] = "process_open_fds",
    [DOCTOR_MAX_FILES] = "process_max_fds",
    [DOCTOR_PEER_CERTIFICATE] = "callsign_peer_certificate_expiry_seconds",
    [DOCTOR_HTTP_RELOAD] = "callsign_http_reload_failed",
    [DOCTOR_PEER_RELOAD] = "callsign_peer_reload_failed",
    [DOCTOR_TOKENS_DIGEST] = "callsign_tokens_digest",
    [DOCTOR_APPLIED] = "callsign_applied_index",
    [DOCTOR_SNAPSHOT] = "callsign_snapshot_index",
    [DOCTOR_SNAPSHOT_BYTES] = "callsign_snapshot_bytes",
    [DOCTOR_VALUES_BYTES] = "callsign_values_bytes",
    [DOCTOR_VALUES_BYTES_MAX] = "callsign_values_max_bytes",
    [DOCTOR_NAMES_BYTES] = "callsign_names_bytes",
    [DOCTOR_NAMES_BYTES_MAX] = "callsign_names_max_bytes",
    [DOCTOR_LEASES] = "callsign_nodes_up",
    [DOCTOR_LEASES_MAX] = "callsign_nodes_max",
    [DOCTOR_TICKETS] = "callsign_lock_tickets",
    [DOCTOR_TICKETS_MAX] = "callsign_lock_tickets_max",
    [DOCTOR_CLAIMS] = "callsign_claims",
    [DOCTOR_CLAIMS_MAX] = "callsign_claims_max",
    [DOCTOR_WRITES] = "callsign_storage_write_duration_seconds_count",
    [DOCTOR_WRITES_FAST] = "callsign_storage_write_duration_seconds_bucket{le=\"0.05\"}",
};

/* Reads a line "NAME VALUE". Only integers are used. */
static void read_metric(const char *line, size_t len, uint64_t ret_metrics[DOCTOR_METRICS_N])
{
    for (unsigned i = 0; i < DOCTOR_METRICS_N; i++) {
        size_t n = strlen(metric_names[i]);

        if (len > n && line[n] == ' ' && strncmp(line, metric_names[i], n) == 0) {
            (void)decimal_parse(line + n + 1, len - n - 1, &ret_metrics[i]);
            return;
        }
    }
}

void doctor_read_metrics(const char *page, uint64_t ret_metrics[DOCTOR_METRICS_N])
{
    memset(ret_metrics, 0, DOCTOR_METRICS_N * sizeof(ret_metrics[0]));
    while (*page != '\0') {
        size_t len = strcspn(page, "\n");

        read_metric(page, len, ret_metrics);
        page += len;
        if (*page == '\n') {
            page++;
        }
    }
}

/* Returns the end of the host, which is the last colon. IPv6 hosts have their colons in
 * brackets. */
static const char *end_of_host(const char *address)
{
    const char *colon = strrchr(address, ':');

    if (colon == NULL) {
        return address + strlen(address);
    }
    return colon;
}

static bool is_wildcard(const char *address)
{
    return strncmp(address, "0.0.0.0:", 8) == 0 || strncmp(address, "[::]:", 5) == 0;
}

/* If a replica listens on all addresses, the host of its peer address is used. */
bool doctor_member_url(const struct callsign_member *m, const char *via,
                       char ret_url[DOCTOR_URL_MAX])
{
    const char *scheme = strncmp(via, "https://", 8) == 0 ? "https" : "http";
    const char *host = is_wildcard(m->http_address) ? m->peer_address : m->http_address;
    int n;

    if (m->http_address[0] == '\0' || host[0] == '\0' || is_wildcard(host)) {
        return false;
    }
    n = snprintf(ret_url, DOCTOR_URL_MAX, "%s://%.*s%s", scheme, (int)(end_of_host(host) - host),
                 host, end_of_host(m->http_address));
    return n < DOCTOR_URL_MAX;
}

void doctor_other_scheme(const char *url, char ret_url[DOCTOR_URL_MAX])
{
    (void)snprintf(ret_url, DOCTOR_URL_MAX, "http%s%s", strncmp(url, "http:", 5) == 0 ? "s" : "",
                   strstr(url, "://"));
}

/* --- One replica -------------------------------------------------------------------- */

struct asking {
    struct channel *channel;
    struct doctor_look *look;
    uint64_t timeout_ms;
};

/* Sends a GET request, and returns the HTTP status. Without a response, returns 0 and writes the
 * reason to `ret_why`. */
static long ask(const struct asking *a, const char *path, char *ret_why,
                enum channel_attempt *ret_attempt)
{
    const struct channel_request request = {.method = "GET", .target = path};
    char why[CHANNEL_WHY_MAX] = "";
    size_t url_len = strlen(a->look->url);
    const char *text = why;

    *ret_attempt = channel_try(a->channel, a->look->url, &request, a->timeout_ms, why);
    if (strncmp(text, a->look->url, url_len) == 0) {
        text += url_len + 2; /* skip the prefix "URL: " */
    }
    if (ret_why != NULL) {
        (void)snprintf(ret_why, DOCTOR_WHY_MAX, "%.*s", DOCTOR_WHY_MAX - 1, text);
    }
    return channel_answer(a->channel)->status;
}

/* Sends a GET request, and returns whether the status is 200. */
static bool got(const struct asking *a, const char *path)
{
    enum channel_attempt attempt;

    return ask(a, path, NULL, &attempt) == 200;
}

/* Whether the server responds to the other scheme; no token is sent. A wrong scheme gives no clear
 * error: an https server just closes an http connection, and a plain HTTP response is invalid
 * TLS. */
static bool has_other_scheme(const struct asking *a, const struct channel_config *config)
{
    struct channel_config anonymous = {.ca_file = config->ca_file};
    struct doctor_look *at = calloc(1, sizeof(*at));
    struct asking other = {.look = at, .timeout_ms = a->timeout_ms};
    enum channel_attempt attempt;
    bool has = false;

    if (at != NULL) {
        other.channel = channel_new(&anonymous);
    }
    if (other.channel != NULL) {
        doctor_other_scheme(a->look->url, at->url);
        channel_keep_certificate(other.channel);
        has = ask(&other, "/livez", NULL, &attempt) != 0 ||
              channel_certificate_end(other.channel) != 0;
    }
    channel_free(other.channel);
    free(at);
    return has;
}

/* Classifies a missing response. `early` is true if the connection closed before the timeout. */
static enum doctor_reach explain_silence(const struct asking *a,
                                         const struct channel_config *config,
                                         enum channel_attempt attempt, bool early)
{
    const struct channel_answer *answer = channel_answer(a->channel);
    bool lost = attempt != CHANNEL_UNREACHABLE;
    bool refused = answer->untrusted && a->look->certificate_end == 0;

    if ((refused || (lost && early)) && has_other_scheme(a, config)) {
        return DOCTOR_SCHEME;
    }
    if (answer->untrusted) {
        return DOCTOR_UNTRUSTED;
    }
    if (answer->guarded) {
        return DOCTOR_GUARDED;
    }
    if (!lost) { /* with https, a stuck replica already stalls the handshake */
        return answer->stalled ? DOCTOR_STUCK : DOCTOR_SILENT;
    }
    return early ? DOCTOR_STRANGER : DOCTOR_STUCK;
}

/* Any date between `asked_s` and now is correct, so a slow response does not count as an offset. */
static void read_clock(const struct asking *a, int64_t asked_s)
{
    const int64_t date_s = channel_date(a->channel);
    const int64_t now_s = (int64_t)time(NULL);
    struct doctor_offset *clock = &a->look->clock;

    *clock = (struct doctor_offset){.known = date_s != 0};
    if (date_s < asked_s) {
        clock->seconds = date_s - asked_s;
    } else if (date_s > now_s) {
        clock->seconds = date_s - now_s;
    }
}

static void ask_liveness(const struct asking *a, const struct channel_config *config)
{
    struct doctor_look *l = a->look;
    uint64_t until_ms = clock_now_ms() + a->timeout_ms;
    const int64_t asked_s = (int64_t)time(NULL);
    enum channel_attempt attempt;
    long status = ask(a, "/livez", l->why, &attempt);
    const struct channel_answer *answer = channel_answer(a->channel);
    const int64_t authority_end =
        doctor_authority_end(config->ca_file, channel_last_certificate(a->channel));

    l->managed = doctor_is_managed_certificate(channel_last_certificate(a->channel));
    l->certificate_end = channel_certificate_end(a->channel);
    if (authority_end != 0 && authority_end < l->certificate_end) {
        l->certificate_end = authority_end;
    }
    if (status == 0) {
        l->is_unresolved = answer->unresolved;
        l->reach = explain_silence(a, config, attempt, clock_now_ms() < until_ms);
    } else if (answer->served_by == 0) {
        l->reach = DOCTOR_STRANGER;
        (void)snprintf(l->why, sizeof(l->why),
                       "it answers %ld to /livez, without the id of a replica", status);
    } else {
        l->id = answer->served_by;
        read_clock(a, asked_s);
        if (status == 200) {
            l->reach = DOCTOR_ANSWERS;
        } else {
            l->reach = DOCTOR_STUCK;
            (void)snprintf(l->why, sizeof(l->why), "%.*s",
                           (int)strcspn(text_string(&answer->body), "\n"),
                           text_string(&answer->body));
        }
    }
}

static struct doctor_offset read_offset(const struct json_doc *doc, unsigned member)
{
    const unsigned node = json_doc_member(doc, member, "clock_offset_ms");
    const struct json_text *text = &doc->nodes[node].text;
    struct doctor_offset offset = {.known = false};
    uint64_t ms = 0;
    size_t sign_len;

    if (node == JSON_DOC_NONE || doc->nodes[node].type != JSON_TYPE_NUMBER) {
        return offset;
    }
    sign_len = text->raw[0] == '-';
    offset.known = decimal_parse(text->raw + sign_len, text->raw_len - sign_len, &ms);
    offset.seconds = (int64_t)(ms / 1000);
    if (sign_len > 0) {
        offset.seconds = -offset.seconds;
    }
    return offset;
}

/* Release 0.1.0 does not report `why`, and releases before 0.4.0 do not report clock offsets. */
static void read_members(const struct json_doc *doc, struct doctor_state *s)
{
    unsigned members = json_doc_member(doc, 0, "members");
    unsigned n = 0;

    for (unsigned i = json_doc_first(doc, members); i != JSON_DOC_NONE;
         i = json_doc_after(doc, members, i)) {
        doctor_read_link(doc, i, &s->links[n]);
        s->clocks[n] = read_offset(doc, i);
        if (s->cluster.members[n].id == s->cluster.replica_id) {
            s->lacks_host = !json_doc_has(doc, i, "host");
        }
        n++;
    }
}

static void ask_state(const struct asking *a, struct doctor_state *s)
{
    const struct channel_answer *answer = channel_answer(a->channel);

    s->known = got(a, "/api/cluster") && call_parse_cluster(&answer->doc, &s->cluster);
    if (s->known) {
        call_parse_levels(&answer->doc, &s->levels);
        (void)json_doc_string(&answer->doc, 0, "digest", s->digest, sizeof(s->digest));
        doctor_read_trouble(&answer->doc, &s->trouble);
        read_members(&answer->doc, s);
    } else if (answer->status != 0) {
        (void)snprintf(a->look->refused, sizeof(a->look->refused), "%s",
                       answer->code[0] != '\0' ? answer->code : "not a callsign response");
    }
    s->counted = got(a, "/metrics");
    if (s->counted) {
        doctor_read_metrics(text_string(&answer->body), s->metrics);
    }
}

/* A waiting pod responds to /readyz with an error, and a replica with its readiness. */
static void ask_readiness(const struct asking *a)
{
    const struct json_doc *doc = &channel_answer(a->channel)->doc;
    enum channel_attempt attempt;

    (void)ask(a, "/readyz", NULL, &attempt);
    a->look->ready_known = json_doc_bool(doc, 0, "ready", &a->look->ready);
    (void)json_doc_string(doc, 0, "why", a->look->ready_why, sizeof(a->look->ready_why));
    doctor_read_trouble(doc, &a->look->ready_trouble);
    if (!a->look->ready_known && strcmp(channel_answer(a->channel)->code, "not_caught_up") == 0) {
        a->look->reach = DOCTOR_WAITING;
    }
}

/* The count is unavailable from older versions, and with a token bound to an environment. */
static void ask_unleased(const struct asking *a)
{
    if (got(a, "/api/environments?limit=1&consistency=stale")) {
        (void)json_doc_u64(&channel_answer(a->channel)->doc, 0, "unleased", &a->look->unleased);
    }
}

static void read_ids(const struct json_doc *doc, const char *name, struct doctor_ids *ids)
{
    const unsigned list = json_doc_member(doc, 0, name);

    for (unsigned i = json_doc_first(doc, list);
         i != JSON_DOC_NONE && ids->count < CALLSIGN_MEMBERS_MAX;
         i = json_doc_after(doc, list, i)) {
        if (json_doc_u64(doc, i, "id", &ids->at[ids->count])) {
            ids->count++;
        }
    }
}

/* Reads the state of the CA, which only managed clusters have. Skips a replica that is not ready,
 * because the request would have to wait. */
static void ask_ca(const struct asking *a)
{
    const struct json_doc *doc = &channel_answer(a->channel)->doc;
    struct doctor_look *l = a->look;
    char phase[16] = "";

    if (!l->first.known || !l->first.cluster.ready || !got(a, "/api/cluster/ca")) {
        return;
    }
    l->managed = true;
    if (json_doc_string(doc, 0, "phase", phase, sizeof(phase))) {
        l->ca.is_rotating = strcmp(phase, "steady") != 0;
    }
    read_ids(doc, "waits_for", &l->ca.waits_for);
    read_ids(doc, "former_members", &l->ca.former);
}

/* Whether a token with these bindings can use the environment. */
static bool permits_env(const char *bindings, uint64_t env_id)
{
    const char *at = strstr(bindings, "env=");
    uint64_t id;

    if (at == NULL) {
        return true;
    }
    at += strlen("env");
    while (*at == '=' || *at == ',') {
        const size_t len = strcspn(at + 1, ", ");

        if (decimal_parse(at + 1, len, &id) && id == env_id) {
            return true;
        }
        at += 1 + len;
    }
    return false;
}

/* Records the environments in `usage` whose `member` is near the limit that `binding` sets.
 * `token` is an element of the list in the last response. */
static void read_limit(const struct asking *a, unsigned token, const char *binding,
                       const struct json_doc *usage, const char *member)
{
    const struct json_doc *doc = &channel_answer(a->channel)->doc;
    const unsigned list = json_doc_member(usage, 0, "environments");
    struct doctor_look *l = a->look;
    struct doctor_limit limit = {.binding = binding};
    char bindings[DOCTOR_TEXT_MAX] = "";
    const char *at;

    (void)json_doc_string(doc, token, "name", limit.token, sizeof(limit.token));
    (void)json_doc_string(doc, token, "bindings", bindings, sizeof(bindings));
    at = strstr(bindings, binding);
    if (at == NULL) {
        return;
    }
    at += strlen(binding);
    if (!decimal_parse(at, strcspn(at, " "), &limit.max) || limit.max == 0) {
        return;
    }
    for (unsigned i = json_doc_first(usage, list);
         i != JSON_DOC_NONE && l->limits_count < DOCTOR_LIMITS_MAX;
         i = json_doc_after(usage, list, i)) {
        (void)json_doc_u64(usage, i, "env_id", &limit.env_id);
        (void)json_doc_u64(usage, i, member, &limit.used);
        if (limit.used * 100 / limit.max >= LIMIT_WARN_PERCENT &&
            permits_env(bindings, limit.env_id)) {
            l->limits[l->limits_count++] = limit;
        }
    }
}

/* Compares each token of the cluster with `usage`. Only the role admin can list them. */
static void ask_tokens(const struct asking *a, const struct json_doc *usage)
{
    const struct json_doc *doc = &channel_answer(a->channel)->doc;
    char path[DOCTOR_TEXT_MAX] = "/api/tokens?limit=100";
    char cursor[DOCTOR_LIST_MAX];

    while (got(a, path)) {
        const unsigned list = json_doc_member(doc, 0, "tokens");

        for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
             i = json_doc_after(doc, list, i)) {
            read_limit(a, i, "names=", usage, "names");
            read_limit(a, i, "bytes=", usage, "values_bytes");
        }
        if (!json_doc_string(doc, 0, "next", cursor, sizeof(cursor))) {
            return;
        }
        (void)snprintf(path, sizeof(path), "/api/tokens?limit=100&cursor=%s", cursor);
    }
}

/* Reads the limits of tokens. They are the same on all replicas, so only the leader is asked. */
static void ask_limits(const struct asking *a)
{
    const struct doctor_state *s = &a->look->first;
    const bool is_ready_leader =
        s->known && s->cluster.ready && s->cluster.leader_id == a->look->id;
    struct json_doc usage = {.count = 0};
    char *text;

    if (!is_ready_leader || !got(a, "/api/usage")) {
        return;
    }
    text = strdup(text_string(&channel_answer(a->channel)->body));
    if (text != NULL && json_doc_read(&usage, text, strlen(text))) {
        ask_tokens(a, &usage);
    }
    json_doc_fini(&usage);
    free(text);
}

/* Whether the state can be read without a token. */
static bool is_open(const struct asking *a, const struct channel_config *config)
{
    struct channel_config anonymous = *config;
    struct asking other = *a;
    bool open;

    anonymous.token = NULL;
    other.channel = channel_new(&anonymous);
    open = other.channel != NULL && got(&other, "/api/cluster");
    channel_free(other.channel);
    return open;
}

bool doctor_look(struct doctor *d, const char *url, const struct channel_config *config,
                 uint64_t timeout_ms)
{
    struct doctor_look *l = &d->looks[d->looks_count];
    struct asking a = {.channel = channel_new(config), .look = l, .timeout_ms = timeout_ms};
    char *normal = attempt_normalize_url(url, config);
    const struct json_doc *doc;

    if (d->looks_count == DOCTOR_LOOKS_MAX || a.channel == NULL || normal == NULL ||
        strlen(normal) >= sizeof(l->url)) {
        channel_free(a.channel);
        free(normal);
        return false;
    }
    d->looks_count++;
    (void)snprintf(l->url, sizeof(l->url), "%s", normal);
    free(normal);
    channel_keep_certificate(a.channel);
    ask_liveness(&a, config);
    if (channel_answer(a.channel)->status == 200) {
        ask_readiness(&a);
    }
    if (l->reach == DOCTOR_ANSWERS) {
        doc = &channel_answer(a.channel)->doc;
        if (got(&a, "/version")) {
            (void)json_doc_string(doc, 0, "version", l->version, sizeof(l->version));
        }
        ask_state(&a, &l->first);
        ask_unleased(&a);
        ask_ca(&a);
        ask_limits(&a);
        l->open = is_open(&a, config);
    }
    channel_free(a.channel);
    return true;
}

/* --- All replicas ------------------------------------------------------------------- */

/* Finds the entry of d->looks for member `id` of the cluster of `from`, or for `url`. */
static struct doctor_look *find_look(struct doctor *d, const struct doctor_look *from, uint64_t id,
                                     const char *url)
{
    for (unsigned i = 0; i < d->looks_count; i++) {
        struct doctor_look *l = &d->looks[i];
        bool elsewhere = l->first.known && !doctor_same_cluster(d, l, from);

        if ((l->id == id && !elsewhere) || (url != NULL && strcmp(l->url, url) == 0)) {
            return l;
        }
    }
    return NULL;
}

const struct callsign_member *doctor_peer_port(const struct doctor *d, const char *url)
{
    for (unsigned i = 0; i < d->looks_count; i++) {
        const struct callsign_cluster *c = &d->looks[i].first.cluster;

        for (unsigned m = 0; d->looks[i].first.known && m < c->members_count; m++) {
            if (strcmp(c->members[m].peer_address, strstr(url, "://") + 3) == 0) {
                return &c->members[m];
            }
        }
    }
    return NULL;
}

void doctor_follow(struct doctor *d, const struct channel_config *config, uint64_t timeout_ms)
{
    unsigned asked = d->looks_count;

    for (unsigned i = 0; i < asked; i++) {
        const struct doctor_look *from = &d->looks[i];
        const struct callsign_cluster *c = &from->first.cluster;

        for (unsigned m = 0; from->first.known && m < c->members_count; m++) {
            char url[DOCTOR_URL_MAX];
            bool known = doctor_member_url(&c->members[m], from->url, url);
            struct doctor_look *l = find_look(d, from, c->members[m].id, known ? url : NULL);

            if (l == NULL && known && doctor_look(d, url, config, timeout_ms)) {
                l = &d->looks[d->looks_count - 1];
            }
            if (l != NULL && l->id == 0) {
                l->id = c->members[m].id;
            }
        }
    }
    /* Recognize peer ports by their address, because with TLS they look like HTTPS ports. */
    for (unsigned i = 0; i < d->looks_count; i++) {
        struct doctor_look *l = &d->looks[i];

        if (l->reach != DOCTOR_ANSWERS && l->reach != DOCTOR_SILENT &&
            doctor_peer_port(d, l->url) != NULL) {
            l->reach = DOCTOR_STRANGER;
        }
    }
}

void doctor_again(struct doctor *d, const struct channel_config *config, uint64_t timeout_ms)
{
    for (unsigned i = 0; i < d->looks_count; i++) {
        struct doctor_look *l = &d->looks[i];
        struct asking a = {.look = l, .timeout_ms = timeout_ms};

        if (l->first.known) {
            a.channel = channel_new(config);
            if (a.channel != NULL) {
                ask_state(&a, &l->last);
            }
            channel_free(a.channel);
        }
    }
}
