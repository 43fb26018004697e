#include "client/c/call.h"

#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/utf8.h"
#include "client/c/cancel.h"
#include "client/c/local/local.h"
#include "client/c/local/local_mirror.h"
#include "client/c/mark.h"
#include "client/c/mirror/mirror.h"

/* A replica checks twice a second whether a wait is over. */
enum { WAIT_LATE_MS = 500 };

/* --- Handles ----------------------------------------------------------------------- */

/* Counts forks. getpid() cannot be used, because lookups in a mirror make no system call. */
static atomic_uint forks;

static void on_fork(void)
{
    atomic_fetch_add(&forks, 1);
}

static void watch_forks(void)
{
    (void)pthread_atfork(NULL, NULL, on_fork);
}

unsigned call_count_forks(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    (void)pthread_once(&once, watch_forks);
    return atomic_load(&forks);
}

bool call_is_inherited(const struct callsign *c)
{
    return c->forks != atomic_load_explicit(&forks, memory_order_relaxed);
}

struct callsign call_detach(const struct callsign *c, struct cancel *cancel)
{
    struct callsign copy = *c;

    copy.cancel = cancel;
    copy.until_ms = 0;
    return copy;
}

atomic_uint_fast64_t *call_seen(const struct callsign *c)
{
    if (c->local != NULL) {
        return local_seen(c->local);
    }
    return transport_seen(c->transport);
}

/* --- Requests ---------------------------------------------------------------------- */

enum callsign_result call_finish(struct callsign_answer *a, enum callsign_result result,
                                 const char *code, const char *message)
{
    a->result = result;
    (void)snprintf(a->code, sizeof(a->code), "%s", code);
    (void)snprintf(a->message, sizeof(a->message), "%s", message);
    return result;
}

enum callsign_result call_finish_cancelled(struct callsign_answer *a)
{
    return call_finish(a, CALLSIGN_UNAVAILABLE, "cancelled", "the call was cancelled");
}

enum callsign_result call_finish_unsupported(struct callsign_answer *a)
{
    return call_finish(a, CALLSIGN_UNAVAILABLE, "upgrade_in_progress", CALL_UNSUPPORTED_MESSAGE);
}

bool call_is_unsupported(const struct callsign_answer *a)
{
    return strcmp(a->code, "upgrade_in_progress") == 0;
}

bool call_lacks_route(const struct channel_answer *from)
{
    return strcmp(from->code, "route_not_found") == 0;
}

bool call_check(const struct callsign *c, struct callsign_answer *a, const uint64_t *reserved,
                unsigned n)
{
    memset(a, 0, sizeof(*a));
    if (call_is_inherited(c)) {
        (void)call_finish(a, CALLSIGN_INVALID, "forked",
                          "the handle belongs to the parent process: make a new one after fork()");
        return false;
    }
    if (cancel_is_set(c->cancel)) {
        (void)call_finish_cancelled(a);
        return false;
    }
    for (unsigned i = 0; i < n; i++) {
        if (reserved[i] != 0) {
            (void)call_finish(a, CALLSIGN_INVALID, "bad_request",
                              "the request has options this library does not know");
            return false;
        }
    }
    return true;
}

bool call_check_name(struct callsign_answer *a, const char *name)
{
    if (name == NULL || name[0] == '\0' || strlen(name) > CALLSIGN_NAME_MAX ||
        !utf8_valid(name, strlen(name))) {
        (void)call_finish(a, CALLSIGN_INVALID, "bad_name",
                          "a name is 1 to 1024 bytes of UTF-8 without NUL");
        return false;
    }
    return true;
}

bool call_check_timeout(struct callsign_answer *a, uint32_t timeout_ms)
{
    if (timeout_ms > CALLSIGN_TIMEOUT_MAX_MS) {
        (void)call_finish(a, CALLSIGN_INVALID, "bad_request",
                          "the timeout must be at most one hour");
        return false;
    }
    return true;
}

bool call_begin(struct call *call, struct callsign *c, uint32_t timeout_ms,
                struct callsign_answer *a)
{
    if (!call_check_timeout(a, timeout_ms)) {
        return false;
    }
    if (c->local != NULL) {
        (void)call_finish(a, CALLSIGN_INVALID, "bad_request", "there is no cluster in local mode");
        return false;
    }
    *call = (struct call){.c = c, .answer = a, .request.session = c->session};
    call->request.http.ending = c->ending;
    call->request.switches = transport_switches(c->transport);
    call->channel = transport_take(c->transport, &c->session);
    if (call->channel == NULL) {
        (void)call_finish(a, CALLSIGN_FAILED, "no_memory", "out of memory");
        return false;
    }
    if (timeout_ms == 0) {
        timeout_ms = c->timeout_ms;
    }
    call->request.deadline_ms = clock_now_ms() + timeout_ms;
    call->from = channel_answer(call->channel);
    call->target = channel_target(call->channel);
    call->body = channel_body(call->channel);
    text_clear(call->target);
    text_clear(call->body);
    return true;
}

void call_hold(struct call *call, uint32_t wait_ms)
{
    call->request.hold_ms = ((uint64_t)wait_ms + 999) / 1000 * 1000 + WAIT_LATE_MS;
    call->request.deadline_ms += call->request.hold_ms;
}

void call_wait(struct call *call, uint32_t wait_ms)
{
    call->request.wait_s = (wait_ms + 999) / 1000;
    call_hold(call, wait_ms);
}

enum callsign_result call_end(struct call *call)
{
    transport_give(call->c->transport, call->channel);
    return call->answer->result;
}

void call_put_number(struct text_buf *target, const char *key, uint64_t value)
{
    text_put_string(target, key);
    text_put_u64(target, value);
}

void call_put_text(struct text_buf *target, const char *key, const char *value)
{
    text_put_string(target, key);
    text_put_percent(target, value);
}

void call_put_consistency(struct text_buf *target, enum callsign_consistency consistency,
                          uint64_t at_least)
{
    if (consistency == CALLSIGN_STALE) {
        text_put_string(target, "&consistency=stale");
    } else if (consistency == CALLSIGN_AT_LEAST) {
        call_put_number(target, "&at_least=", at_least);
    }
}

void call_if_match(struct call *call, uint64_t revision)
{
    (void)snprintf(call->condition, sizeof(call->condition), "If-Match: \"%llu\"",
                   (unsigned long long)revision);
    call->request.is_bound = true;
    call->request.http.condition = call->condition;
}

void call_put_incarnation(struct text_buf *target, uint64_t incarnation)
{
    if (incarnation != 0) {
        const bool has_query = strchr(text_string(target), '?') != NULL;

        call_put_number(target, has_query ? "&incarnation=" : "?incarnation=", incarnation);
    }
}

void call_put_mark(struct call *call, uint64_t mark)
{
    if (mark != 0) {
        mark_format_header(mark, call->condition);
        call->request.http.condition = call->condition;
    }
}

bool call_parse_entry(const struct json_doc *doc, unsigned node, struct callsign_entry *ret_entry)
{
    struct callsign_entry *e = ret_entry;

    e->env_id = CALLSIGN_ENV_DEFAULT;
    return json_doc_u64(doc, node, "node_id", &e->node_id) &&
           json_doc_u64(doc, node, "process_id", &e->process_id) &&
           json_doc_u64(doc, node, "env_id", &e->env_id) &&
           json_doc_u64(doc, node, "revision", &e->revision) &&
           json_doc_string(doc, node, "name", e->name, sizeof(e->name));
}

bool call_parse_named(const struct json_doc *doc, unsigned node, uint64_t env_id, const char *name,
                      struct callsign_entry *ret_entry)
{
    return call_parse_entry(doc, node, ret_entry) && ret_entry->env_id == env_id &&
           strcmp(ret_entry->name, name) == 0;
}

bool call_take_entry(struct call *call, uint64_t env_id, const char *name)
{
    struct callsign_answer *a = call->answer;

    a->has_entry = call_parse_named(&call->from->doc, 0, env_id, name, &a->entry);
    return a->has_entry;
}

/* --- Answers ----------------------------------------------------------------------- */

/* Only the registry may say "not found": a 404 of another server is not about a name. */
static bool is_not_found(const char *code)
{
    static const char *const codes[] = {
        "process_not_found", "node_not_found",       "claim_not_found", "member_not_found",
        "token_not_found",   "invitation_not_found", "value_not_found", "drain_not_found"};

    for (size_t i = 0; i < sizeof(codes) / sizeof(codes[0]); i++) {
        if (strcmp(code, codes[i]) == 0) {
            return true;
        }
    }
    return false;
}

enum callsign_result call_result_of(long status, const char *code)
{
    switch (status) {
    case 200:
    case 201:
        return CALLSIGN_DONE;
    case 304:
        return CALLSIGN_UNCHANGED;
    case 404:
        return is_not_found(code) ? CALLSIGN_NOT_FOUND : CALLSIGN_FAILED;
    case 409:
    case 412:
        return code[0] != '\0' ? CALLSIGN_REFUSED : CALLSIGN_INVALID;
    default:
        return status >= 400 ? CALLSIGN_INVALID : CALLSIGN_FAILED;
    }
}

/* Reads the results of a successful response. If some are missing, clears the entry and returns
 * false. */
static bool is_complete(struct call *call)
{
    const struct channel_answer *from = call->from;
    const bool has_body =
        call->is_raw || call->request.http.sink != NULL || json_doc_is_object(&from->doc);

    if (has_body && (call->take == NULL || call->take(call, call->data))) {
        return true;
    }
    call->answer->has_entry = false;
    call->answer->created = false;
    return false;
}

/* The transport calls this for each response. */
static bool accept(void *data)
{
    struct call *call = data;
    const struct channel_answer *from = call->from;
    enum callsign_result result = call_result_of(from->status, from->code);

    call->answer->result = result;
    switch (result) {
    case CALLSIGN_DONE:
        return is_complete(call);
    case CALLSIGN_REFUSED:
        return true;
    case CALLSIGN_UNCHANGED:
        return call->may_wait;
    case CALLSIGN_FAILED:
        return call_lacks_route(from);
    default:
        /* A 4xx without a code comes from another server, such as a load balancer. */
        return from->code[0] != '\0';
    }
}

/* A replica does not know the settings of its client, so its advice after the list of environments
 * is replaced. Only the text distinguishes this refusal from others with the code "forbidden". */
bool call_read_message(const struct callsign *c, const struct channel_answer *from,
                       char *ret_message)
{
    char *list, *end;

    if (!json_doc_string(&from->doc, 0, "message", ret_message, CALLSIGN_MESSAGE_MAX)) {
        return false;
    }
    list = strstr(ret_message, "the environments that the token is bound to (");
    if (!from->denied || list == NULL) {
        return true;
    }
    end = strchr(list, ')');
    if (end != NULL) {
        (void)snprintf(end, CALLSIGN_MESSAGE_MAX - (size_t)(end - ret_message),
                       "): choose one with %s", c->env_setting);
    }
    return true;
}

/* Fills in the response with the code and message of the replica. */
static enum callsign_result refuse(struct call *call, enum callsign_result result)
{
    const struct channel_answer *from = call->from;
    struct callsign_answer *a = call->answer;
    char message[CALLSIGN_MESSAGE_MAX] = "";

    if (result == CALLSIGN_UNCHANGED) {
        return call_finish(a, result, "unchanged", "nothing changed in that time");
    }
    if (!call_read_message(call->c, from, message)) {
        (void)snprintf(message, sizeof(message), "%s answered with status %ld", a->endpoint,
                       from->status);
    }
    a->has_entry =
        call_parse_entry(&from->doc, json_doc_member(&from->doc, 0, "current"), &a->entry);
    return call_finish(a, result, from->code[0] != '\0' ? from->code : "bad_request", message);
}

/* Fills in the response after a request that changed nothing. */
static enum callsign_result give_up(struct call *call, const struct transport_result *sent)
{
    struct callsign_answer *a = call->answer;

    if (cancel_is_set(call->c->cancel)) {
        return call_finish_cancelled(a);
    }
    if (sent->guarded) {
        return call_finish(a, CALLSIGN_INVALID, "insecure_token", sent->why);
    }
    if (sent->awaits_upgrade) {
        return call_finish(a, CALLSIGN_UNAVAILABLE, "upgrade_in_progress",
                           "not all replicas support this request: upgrade them");
    }
    if (!sent->strange) {
        const char *code = call->from->code[0] != '\0' ? call->from->code : "unreachable";

        return call_finish(a, CALLSIGN_UNAVAILABLE, code, sent->why);
    }
    if (a->result == CALLSIGN_INVALID) { /* for example, a proxy found the request too long */
        return call_finish(a, CALLSIGN_INVALID, "bad_answer", sent->why);
    }
    return call_finish(a, CALLSIGN_FAILED, "bad_answer", sent->why);
}

/* The idempotency key does not keep this refusal, so a newer replica may apply a lost attempt. */
static enum callsign_result report_missing_route(struct call *call,
                                                 const struct transport_result *sent)
{
    if (sent->has_lost_attempt && call->request.kind != TRANSPORT_READ) {
        return call_finish(call->answer, CALLSIGN_UNKNOWN, "outcome_unknown",
                           "an attempt got no response, and " CALL_UNSUPPORTED_MESSAGE);
    }
    return call_finish_unsupported(call->answer);
}

static void send_in_series(struct call *call, struct transport_result *ret_sent)
{
    struct call_series *series = call->series;

    if (series != NULL && series->has_begun) {
        call->request.is_bound = true;
        call->request.switches = series->switches;
    }
    transport_do(call->c->transport, call->channel, &call->request, ret_sent);
    if (series != NULL) {
        *series = (struct call_series){.has_begun = true, .switches = ret_sent->switches};
    }
}

enum callsign_result call_send(struct call *call, const char *method, enum transport_kind kind,
                               call_take_cb take, const void *data)
{
    struct callsign_answer *a = call->answer;
    struct transport_result sent;

    if (call->target->failed || call->body->failed) {
        return call_finish(a, CALLSIGN_FAILED, "no_memory", "out of memory");
    }
    call->take = take;
    call->data = data;
    call->request.accept = accept;
    call->request.accept_data = call;
    call->request.kind = kind;
    call->request.cancel = call->c->cancel;
    if (call->c->until_ms != 0 && call->c->until_ms < call->request.deadline_ms) {
        call->request.deadline_ms = call->c->until_ms;
    }
    call->request.http.method = method;
    call->request.http.target = text_string(call->target);
    call->request.http.body = NULL;
    if (call->body->len > 0) {
        call->request.http.body = text_string(call->body);
    }
    send_in_series(call, &sent);
    (void)text_copy(a->endpoint, sizeof(a->endpoint), sent.endpoint,
                    strnlen(sent.endpoint, sizeof(a->endpoint) - 1));
    a->served_by = call->from->served_by;
    a->staleness_ms = call->from->staleness_ms;
    a->has_revision = call->from->has_revision;
    a->revision = call->from->revision;
    a->mark = call->from->mark;
    if (a->has_revision && !call->c->is_inner) {
        mirror_raise(transport_seen(call->c->transport), a->revision);
    }
    switch (sent.outcome) {
    case TRANSPORT_UNKNOWN:
        return call_finish(a, CALLSIGN_UNKNOWN, "outcome_unknown", sent.why);
    case TRANSPORT_NOTHING_DONE:
        return give_up(call, &sent);
    case TRANSPORT_ANSWERED:
        break;
    }
    if (call_lacks_route(call->from)) {
        return report_missing_route(call, &sent);
    }
    if (a->result != CALLSIGN_DONE) {
        return refuse(call, a->result);
    }
    return CALLSIGN_DONE;
}

/* --- The cluster ------------------------------------------------------------------ */

static bool parse_member(const struct json_doc *doc, unsigned node, struct callsign_member *m)
{
    m->lag_known = json_doc_u64(doc, node, "lag", &m->lag);
    m->last_contact_known = json_doc_u64(doc, node, "last_contact_ms", &m->last_contact_ms);
    (void)json_doc_bool(doc, node, "leader", &m->leader);
    (void)json_doc_bool(doc, node, "connected", &m->connected);
    return json_doc_u64(doc, node, "id", &m->id) &&
           json_doc_string(doc, node, "role", m->role, sizeof(m->role)) &&
           json_doc_string(doc, node, "peer_address", m->peer_address, sizeof(m->peer_address)) &&
           json_doc_string(doc, node, "http_address", m->http_address, sizeof(m->http_address));
}

bool call_parse_cluster(const struct json_doc *doc, struct callsign_cluster *c)
{
    unsigned members = json_doc_member(doc, 0, "members");

    memset(c, 0, sizeof(*c));
    /* "leader" is null if there is no leader. */
    (void)json_doc_u64(doc, 0, "leader", &c->leader_id);
    (void)json_doc_bool(doc, 0, "ready", &c->ready);
    (void)json_doc_string(doc, 0, "why", c->why, sizeof(c->why));
    (void)json_doc_string(doc, 0, "cluster_id", c->cluster_id, sizeof(c->cluster_id));
    for (unsigned i = json_doc_first(doc, members); i != JSON_DOC_NONE;
         i = json_doc_after(doc, members, i)) {
        if (c->members_count == CALLSIGN_MEMBERS_MAX ||
            !parse_member(doc, i, &c->members[c->members_count])) {
            return false;
        }
        c->members_count++;
    }
    return json_doc_u64(doc, 0, "id", &c->replica_id) && json_doc_u64(doc, 0, "term", &c->term) &&
           json_doc_u64(doc, 0, "commit_index", &c->commit_index) &&
           json_doc_u64(doc, 0, "applied_index", &c->applied_index) &&
           json_doc_u64(doc, 0, "revision", &c->revision) &&
           json_doc_u64(doc, 0, "names", &c->names) &&
           json_doc_string(doc, 0, "state", c->state, sizeof(c->state)) &&
           json_doc_string(doc, 0, "health", c->health, sizeof(c->health));
}

static void parse_catchups(const struct json_doc *doc, struct call_levels *levels)
{
    const unsigned all = json_doc_member(doc, 0, "catchups");
    unsigned item = json_doc_first(doc, all);

    while (item != JSON_DOC_NONE && levels->catchups_count < CALLSIGN_MEMBERS_MAX) {
        struct call_catchup *k = &levels->catchups[levels->catchups_count];

        (void)json_doc_u64(doc, item, "id", &k->id);
        (void)json_doc_string(doc, item, "phase", k->phase, sizeof(k->phase));
        (void)json_doc_u64(doc, item, "done_bytes", &k->done_bytes);
        (void)json_doc_u64(doc, item, "total_bytes", &k->total_bytes);
        (void)json_doc_u64(doc, item, "elapsed_ms", &k->elapsed_ms);
        (void)json_doc_bool(doc, item, "too_slow", &k->is_too_slow);
        (void)json_doc_string(doc, item, "cause", k->cause, sizeof(k->cause));
        levels->catchups_count++;
        item = json_doc_after(doc, all, item);
    }
}

void call_parse_levels(const struct json_doc *doc, struct call_levels *ret_levels)
{
    unsigned members = json_doc_member(doc, 0, "members");
    uint64_t level = 1, answering = 0, id = 0;
    bool told = json_doc_u64(doc, 0, "level", &level);
    unsigned at = 0;

    *ret_levels = (struct call_levels){.cluster = level};
    (void)json_doc_string(doc, 0, "identity", ret_levels->identity, sizeof(ret_levels->identity));
    (void)json_doc_u64(doc, 0, "id", &answering);
    (void)json_doc_u64(doc, 0, "values", &ret_levels->values);
    parse_catchups(doc, ret_levels);
    for (unsigned i = json_doc_first(doc, members); i != JSON_DOC_NONE && at < CALLSIGN_MEMBERS_MAX;
         i = json_doc_after(doc, members, i)) {
        (void)json_doc_u64(doc, i, "level", &ret_levels->members[at]);
        if (!told && json_doc_u64(doc, i, "id", &id) && id == answering) {
            ret_levels->members[at] = 1;
        }
        at++;
    }
}

struct seen_cluster {
    struct callsign_cluster cluster;
    struct call_levels levels;
};

static bool take_status(struct call *call, const void *data)
{
    struct seen_cluster *const *ret_seen = data;

    call_parse_levels(&call->from->doc, &(*ret_seen)->levels);
    return call_parse_cluster(&call->from->doc, &(*ret_seen)->cluster);
}

enum callsign_result call_status(struct callsign *c, struct callsign_cluster *ret_cluster,
                                 struct call_levels *ret_levels, struct callsign_answer *ret_answer)
{
    struct seen_cluster last;
    struct seen_cluster *seen = &last;
    struct call call;

    if (!call_check(c, ret_answer, NULL, 0)) {
        return ret_answer->result;
    }
    if (c->local != NULL) {
        *ret_levels = (struct call_levels){.cluster = 0};
        return local_status(c->local, ret_cluster, ret_answer);
    }
    if (!call_begin(&call, c, 0, ret_answer)) {
        return ret_answer->result;
    }
    text_put_string(call.target, "/api/cluster");
    if (call_send(&call, "GET", TRANSPORT_READ, take_status, &seen) == CALLSIGN_DONE) {
        *ret_cluster = last.cluster;
        *ret_levels = last.levels;
        transport_note_leader(c->transport, last.cluster.leader_id);
    }
    return call_end(&call);
}
