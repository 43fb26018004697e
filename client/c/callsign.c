#include "client/callsign.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/redact.h"
#include "client/c/call.h"
#include "client/c/cancel.h"
#include "client/c/local/local.h"
#include "client/c/lock/leftovers.h"
#include "client/c/node_doc.h"
#include "client/c/token_file.h"
#include "client/c/trouble.h"

/* Elements of `reserved` in each request. */
enum { RESERVED_N = 3 };

const char *callsign_version(void)
{
    return PACKAGE_VERSION;
}

const char *callsign_result_name(enum callsign_result result)
{
    switch (result) {
    case CALLSIGN_DONE:
        return "done";
    case CALLSIGN_NOT_FOUND:
        return "not_found";
    case CALLSIGN_INVALID:
        return "invalid";
    case CALLSIGN_REFUSED:
        return "refused";
    case CALLSIGN_UNAVAILABLE:
        return "unavailable";
    case CALLSIGN_UNKNOWN:
        return "unknown";
    case CALLSIGN_UNCHANGED:
        return "unchanged";
    case CALLSIGN_FAILED:
        break;
    }
    return "failed";
}

enum callsign_outcome callsign_outcome(enum callsign_result result)
{
    switch (result) {
    case CALLSIGN_UNAVAILABLE:
    case CALLSIGN_FAILED:
        return CALLSIGN_OUTCOME_NOTHING;
    case CALLSIGN_DONE:
    case CALLSIGN_NOT_FOUND:
    case CALLSIGN_INVALID:
    case CALLSIGN_REFUSED:
    case CALLSIGN_UNCHANGED:
        return CALLSIGN_OUTCOME_DECIDED;
    case CALLSIGN_UNKNOWN:
        break;
    }
    return CALLSIGN_OUTCOME_UNKNOWN;
}

/* --- The handle ------------------------------------------------------------- */

static enum callsign_result fail(char *ret_why, enum callsign_result result, const char *why)
{
    if (ret_why != NULL) {
        (void)snprintf(ret_why, CALLSIGN_MESSAGE_MAX, "%s", why);
    }
    return result;
}

/* Copies the caller's struct, which may be an older and shorter version; missing members become
 * zero. A missing `insecure_token` becomes true, which keeps the behaviour of release 0.1. */
static bool read_config(const struct callsign_config *config, struct callsign_config *ret_config)
{
    *ret_config = (struct callsign_config){.size = 0};
    if (config == NULL || config->size < offsetof(struct callsign_config, timeout_ms) ||
        config->size > sizeof(*ret_config)) {
        return false;
    }
    ret_config->insecure_token = true;
    memcpy(ret_config, config, config->size);
    return true;
}

/* Returns false if there is no memory. */
static bool copy(const char *from, char **ret_copy)
{
    *ret_copy = NULL;
    if (from == NULL) {
        return true;
    }
    *ret_copy = strdup(from);
    return *ret_copy != NULL;
}

/* Files are checked when the handle is created, because an unreadable file would later look like an
 * unreachable endpoint. Each connection reads them again. */
static bool is_readable(const char *path, char *ret_why)
{
    if (path == NULL || access(path, R_OK) == 0) {
        return true;
    }
    (void)snprintf(ret_why, CHANNEL_WHY_MAX, "%.900s: %s", path, strerror(errno));
    redact_tokens(ret_why); /* the user may have given a token instead of a path */
    return false;
}

/* Sets *ret_token to the initial token, or NULL. Returns false if the token is unreadable or
 * invalid. */
static bool find_token(const struct callsign_config *config, char from_file[TOKEN_FILE_MAX],
                       const char **ret_token, char *ret_why)
{
    const char *why = NULL;

    *ret_token = config->token;
    if (config->token_file != NULL) {
        why = token_file_read(config->token_file, from_file);
        *ret_token = from_file;
    } else if (config->token != NULL && !text_is_line(config->token)) {
        why = "a token must not contain control characters";
    }
    if (why == NULL) {
        return true;
    }
    if (config->token_file != NULL) {
        (void)snprintf(ret_why, CHANNEL_WHY_MAX, "%.900s: %s", config->token_file, why);
    } else {
        (void)snprintf(ret_why, CHANNEL_WHY_MAX, "%s", why);
    }
    redact_tokens(ret_why);
    return false;
}

/* Applies CALLSIGN_FIXED_ENDPOINTS. Returns false if its value is invalid. */
static bool read_fixed_variable(struct channel_config *config)
{
    const char *value = getenv("CALLSIGN_FIXED_ENDPOINTS");

    if (value == NULL || value[0] == '\0' || strcmp(value, "0") == 0) {
        return true;
    }
    config->fixed_endpoints = true;
    return strcmp(value, "1") == 0;
}

static enum callsign_result open_transport(struct callsign *c, const struct callsign_config *config,
                                           char *ret_why)
{
    struct channel_config owned = {.insecure_token = config->insecure_token,
                                   .fixed_endpoints = config->fixed_endpoints};
    char why[CHANNEL_WHY_MAX] = "", from_file[TOKEN_FILE_MAX];
    const char *token;
    bool copied;

    if (!read_fixed_variable(&owned)) {
        return fail(ret_why, CALLSIGN_INVALID, "CALLSIGN_FIXED_ENDPOINTS must be 0 or 1");
    }
    if (!is_readable(config->ca_file, why) || !is_readable(config->cert_file, why) ||
        !is_readable(config->key_file, why) || !find_token(config, from_file, &token, why)) {
        return fail(ret_why, CALLSIGN_INVALID, why);
    }
    copied = copy(token, &owned.token) && copy(config->token_file, &owned.token_file) &&
             copy(config->ca_file, &owned.ca_file) && copy(config->cert_file, &owned.cert_file) &&
             copy(config->key_file, &owned.key_file);
    if (!copied) {
        free(owned.token);
        free(owned.token_file);
        free(owned.ca_file);
        free(owned.cert_file);
        return fail(ret_why, CALLSIGN_FAILED, "out of memory");
    }
    if (!transport_new(config->endpoints, config->endpoints_count, &owned, why, &c->transport)) {
        return fail(ret_why, CALLSIGN_INVALID, why);
    }
    /* An older program cannot turn the messages off, and may use descriptor 2 for its data. */
    if (config->size >= offsetof(struct callsign_config, trouble_data)) {
        c->troubles = trouble_queue_new(config->on_trouble, config->trouble_data);
        if (c->troubles == NULL) {
            return fail(ret_why, CALLSIGN_FAILED, "out of memory");
        }
        transport_set_warner(c->transport, trouble_warn_of_cluster, c->troubles);
    }
    return CALLSIGN_DONE;
}

static enum callsign_result open_local(struct callsign *c, char *ret_why)
{
    c->local = local_new();
    if (c->local == NULL) {
        return fail(ret_why, CALLSIGN_FAILED, "out of memory");
    }
    return CALLSIGN_DONE;
}

/* A handle and its cancellation, in one allocation. */
struct handle {
    struct callsign c; /* must be the first member */
    struct cancel cancel;
};

/* Returns NULL if out of memory. */
static struct callsign *new_handle(const struct callsign *like)
{
    struct handle *h = calloc(1, sizeof(*h));

    if (h == NULL) {
        return NULL;
    }
    cancel_init(&h->cancel, like->cancel);
    h->c = *like;
    h->c.cancel = &h->cancel;
    return &h->c;
}

enum callsign_result callsign_new(const struct callsign_config *config, char *ret_why,
                                  struct callsign **ret_handle)
{
    struct callsign_config cfg;
    struct callsign *c;
    enum callsign_result result;

    if (!read_config(config, &cfg)) {
        return fail(ret_why, CALLSIGN_INVALID,
                    "config.size must be that of a struct callsign_config that this library knows");
    }
    if (cfg.timeout_ms > CALLSIGN_TIMEOUT_MAX_MS) {
        return fail(ret_why, CALLSIGN_INVALID, "the timeout must be 1 ms to 3600000 ms");
    }
    c = new_handle(&(struct callsign){.forks = call_count_forks(), .env_setting = "env_id"});
    if (c == NULL) {
        return fail(ret_why, CALLSIGN_FAILED, "out of memory");
    }
    c->timeout_ms = cfg.timeout_ms != 0 ? cfg.timeout_ms : CALLSIGN_TIMEOUT_DEFAULT_MS;
    if (cfg.endpoints_count == 0) {
        result = open_local(c, ret_why);
    } else {
        result = open_transport(c, &cfg, ret_why);
    }
    if (result != CALLSIGN_DONE) {
        callsign_free(c);
        return result;
    }
    c->leftovers = leftovers_new(c);
    if (c->leftovers == NULL) {
        callsign_free(c);
        return fail(ret_why, CALLSIGN_FAILED, "out of memory");
    }
    *ret_handle = c;
    return CALLSIGN_DONE;
}

enum callsign_result callsign_branch(struct callsign *c, struct callsign **ret_branch)
{
    struct callsign *branch;

    if (call_is_inherited(c)) {
        return CALLSIGN_INVALID;
    }
    branch = new_handle(c);
    if (branch == NULL) {
        return CALLSIGN_FAILED;
    }
    branch->is_branch = true;
    *ret_branch = branch;
    return CALLSIGN_DONE;
}

void callsign_cancel(struct callsign *c)
{
    if (!call_is_inherited(c)) {
        cancel_set(c->cancel);
    }
}

/* Closing an inherited TLS connection would end it for the parent as well. */
void callsign_free(struct callsign *c)
{
    if (c == NULL || call_is_inherited(c)) {
        return;
    }
    if (!c->is_branch) {
        leftovers_free(c->leftovers);
        transport_free(c->transport);
        trouble_queue_free(c->troubles);
        local_free(c->local);
    }
    cancel_fini(c->cancel);
    free(c);
}

/* --- One name --------------------------------------------------------------- */

/* The name is in the query and not in the path, because proxies and libraries change "//" and
 * "/../" in a path, even if they are percent-encoded. */
static void put_target(struct text_buf *target, const char *name, uint64_t env_id)
{
    call_put_text(target, "/api/registry?name=", name);
    call_put_number(target, "&env_id=", env_id);
}

static bool take_put(struct call *call, const void *data)
{
    const struct callsign_put *put = data;
    struct callsign_answer *a = call->answer;

    a->created = call->from->status == 201;
    return call_take_entry(call, put->env_id, put->name) && a->entry.node_id == put->node_id &&
           a->entry.process_id == put->process_id;
}

enum callsign_result callsign_put(struct callsign *c, const struct callsign_put *put,
                                  struct callsign_answer *ret_answer)
{
    struct call call;

    if (!call_check(c, ret_answer, put->reserved, RESERVED_N) ||
        !call_check_name(ret_answer, put->name)) {
        return ret_answer->result;
    }
    if (put->if_absent && put->has_if_revision) {
        return call_finish(ret_answer, CALLSIGN_INVALID, "bad_request",
                           "if_absent and has_if_revision exclude each other");
    }
    if (c->local != NULL) {
        return local_put(c->local, put, ret_answer);
    }
    if (!call_begin(&call, c, put->timeout_ms, ret_answer)) {
        return ret_answer->result;
    }
    text_put_string(call.target, "/api/registry");
    call_put_incarnation(call.target, put->incarnation);
    text_put_string(call.body, "{\"name\":");
    text_put_json(call.body, put->name);
    call_put_number(call.body, ",\"env_id\":", put->env_id);
    call_put_number(call.body, ",\"node_id\":", put->node_id);
    call_put_number(call.body, ",\"process_id\":", put->process_id);
    text_put_string(call.body, "}");
    if (put->if_absent) {
        call.request.http.condition = "If-None-Match: *";
    } else if (put->has_if_revision) {
        call_if_match(&call, put->if_revision);
    }
    (void)call_send(&call, "POST", TRANSPORT_KEYED, take_put, put);
    return call_end(&call);
}

struct look_up {
    const struct callsign_get *get;
    struct callsign_node_info *node; /* NULL: only the entry is wanted */
};

static bool take_get(struct call *call, const void *data)
{
    const struct look_up *l = data;
    const struct json_doc *doc = &call->from->doc;

    if (!call_take_entry(call, l->get->env_id, l->get->name)) {
        return false;
    }
    if (l->node == NULL) {
        return true;
    }
    if (!node_doc_read(doc, json_doc_member(doc, 0, "node"), l->node)) {
        return false;
    }
    return l->node->node_id == call->answer->entry.node_id;
}

static bool check_get(const struct callsign *c, const struct callsign_get *get,
                      struct callsign_answer *a)
{
    if (!call_check(c, a, get->reserved, RESERVED_N - 1) || !call_check_name(a, get->name)) {
        return false;
    }
    if (get->wait_ms > CALLSIGN_WAIT_MAX_MS ||
        (get->has_after && (get->until_registered || get->consistency != CALLSIGN_LINEARIZABLE))) {
        (void)call_finish(
            a, CALLSIGN_INVALID, "bad_request",
            "a wait must be at most 30 s, and a wait for a change must be linearizable");
        return false;
    }
    return true;
}

static enum callsign_result look_up(struct callsign *c, const struct look_up *l,
                                    struct callsign_answer *ret_answer)
{
    const struct callsign_get *get = l->get;
    struct call call;

    if (!check_get(c, get, ret_answer)) {
        return ret_answer->result;
    }
    if (c->local != NULL) {
        return local_get(c->local, c->cancel, get, l->node, ret_answer);
    }
    if (!call_begin(&call, c, get->timeout_ms, ret_answer)) {
        return ret_answer->result;
    }
    put_target(call.target, get->name, get->env_id);
    if (get->has_after) {
        call_put_number(call.target, "&after=", get->after);
    } else {
        call_put_consistency(call.target, get->consistency, get->at_least);
    }
    if (get->has_after || (get->until_registered && get->wait_ms != 0)) {
        call_wait(&call, get->wait_ms);
    }
    if (l->node != NULL) {
        text_put_string(call.target, "&node=true");
    }
    call_put_mark(&call, get->mark);
    call.may_wait = get->has_after;
    (void)call_send(&call, "GET", TRANSPORT_READ, take_get, l);
    return call_end(&call);
}

enum callsign_result callsign_get(struct callsign *c, const struct callsign_get *get,
                                  struct callsign_answer *ret_answer)
{
    const struct look_up l = {.get = get};

    return look_up(c, &l, ret_answer);
}

enum callsign_result callsign_locate(struct callsign *c, const struct callsign_get *get,
                                     struct callsign_node_info *ret_node,
                                     struct callsign_answer *ret_answer)
{
    struct callsign_node_info node;
    const struct look_up l = {.get = get, .node = &node};

    if (look_up(c, &l, ret_answer) == CALLSIGN_DONE) {
        *ret_node = node;
    }
    return ret_answer->result;
}

static bool take_removed(struct call *call, const void *data)
{
    const struct callsign_remove *remove = data;

    return call_take_entry(call, remove->env_id, remove->name);
}

enum callsign_result callsign_remove(struct callsign *c, const struct callsign_remove *remove,
                                     struct callsign_answer *ret_answer)
{
    struct call call;

    if (!call_check(c, ret_answer, remove->reserved, RESERVED_N) ||
        !call_check_name(ret_answer, remove->name)) {
        return ret_answer->result;
    }
    if (remove->incarnation != 0 && !remove->has_if_owner) {
        return call_finish(ret_answer, CALLSIGN_INVALID, "bad_request",
                           "incarnation needs has_if_owner");
    }
    if (c->local != NULL) {
        return local_remove(c->local, remove, ret_answer);
    }
    if (!call_begin(&call, c, remove->timeout_ms, ret_answer)) {
        return ret_answer->result;
    }
    put_target(call.target, remove->name, remove->env_id);
    if (remove->has_if_owner) {
        call_put_number(call.target, "&node_id=", remove->if_node_id);
        call_put_number(call.target, "&process_id=", remove->if_process_id);
    }
    call_put_incarnation(call.target, remove->incarnation);
    if (remove->has_if_revision) {
        call_if_match(&call, remove->if_revision);
    }
    (void)call_send(&call, "DELETE", TRANSPORT_KEYED, take_removed, remove);
    return call_end(&call);
}
