#include "client/c/keeper/lease.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/random.h>
#include <unistd.h>

#include "base/holder_host.h"
#include "base/utf8.h"
#include "client/c/call.h"
#include "client/c/local/local.h"

enum { RESERVED_N = 1, RESTORE_REVISIONS_MIN = 500000000, ID_BITS = 53 };

static void add_attribute(struct lease_origin *o, const char *name, const char *value)
{
    size_t i = 0;

    for (; o->attributes[i] != NULL; i += 2) {
        if (strcmp(o->attributes[i], name) == 0) {
            return;
        }
    }
    if (i / 2 < LEASE_ATTRIBUTES_MAX) {
        o->attributes[i] = name;
        o->attributes[i + 1] = value;
    }
}

const char *const *lease_add_origin(struct lease_origin *o, const char *const *attributes)
{
    *o = (struct lease_origin){.host = ""};
    for (size_t i = 0; attributes != NULL && attributes[i] != NULL; i++) {
        if (i / 2 == LEASE_ATTRIBUTES_MAX) {
            return attributes;
        }
        o->attributes[i] = attributes[i];
    }
    holder_host_find(o->host, sizeof(o->host));
    if (o->host[0] != '\0') {
        add_attribute(o, "callsign.host", o->host);
    }
    (void)snprintf(o->pid, sizeof(o->pid), "%ld", (long)getpid());
    add_attribute(o, "callsign.pid", o->pid);
    return o->attributes;
}

uint64_t lease_random_id(void)
{
    uint64_t id = 0;

    while (id == 0) {
        if (getrandom(&id, sizeof(id), 0) != sizeof(id)) {
            id = 0;
        }
        id >>= 64 - ID_BITS;
    }
    return id;
}

bool lease_is_break(uint64_t before, uint64_t revision)
{
    return before != 0 && (revision < before || revision - before >= RESTORE_REVISIONS_MIN);
}

static bool check(const struct callsign *c, const struct callsign_node *node,
                  struct callsign_answer *a)
{
    if (!call_check(c, a, node->reserved, RESERVED_N)) {
        return false;
    }
    if (node->ttl_ms < CALLSIGN_TTL_MIN_MS || node->ttl_ms > CALLSIGN_LONG_TTL_MAX_MS ||
        (node->address != NULL && !utf8_valid(node->address, strlen(node->address)))) {
        (void)call_finish(a, CALLSIGN_INVALID, "bad_request",
                          "a lease must last 1 s to 172860 s, and an address must be UTF-8");
        return false;
    }
    for (const char *const *at = node->attributes; at != NULL && at[0] != NULL; at += 2) {
        if (at[1] == NULL || !utf8_valid(at[0], strlen(at[0])) ||
            !utf8_valid(at[1], strlen(at[1]))) {
            (void)call_finish(a, CALLSIGN_INVALID, "bad_request",
                              "attributes must be pairs of a name and a value in UTF-8");
            return false;
        }
    }
    return true;
}

static void put_body(struct text_buf *body, const struct callsign_node *node)
{
    const bool is_long = node->ttl_ms > CALLSIGN_TTL_MAX_MS;

    call_put_number(body, is_long ? "{\"long_ttl_ms\":" : "{\"ttl_ms\":", node->ttl_ms);
    if (node->address != NULL) {
        text_put_string(body, ",\"address\":");
        text_put_json(body, node->address);
    }
    if (node->attributes != NULL) {
        text_put_string(body, ",\"attributes\":{");
        for (const char *const *at = node->attributes; at[0] != NULL; at += 2) {
            if (at != node->attributes) {
                text_put_string(body, ",");
            }
            text_put_json(body, at[0]);
            text_put_string(body, ":");
            text_put_json(body, at[1]);
        }
        text_put_string(body, "}");
    }
    text_put_string(body, "}");
}

/* A response about a lease has its duration, and the incarnation if the request named one. */
static bool take_lease(struct call *call, const void *data)
{
    const struct json_doc *doc = &call->from->doc;
    const uint64_t *incarnation = data;
    uint64_t ttl_ms;

    if (!json_doc_u64(doc, 0, "ttl_ms", &ttl_ms)) {
        return false;
    }
    if (*incarnation == 0) {
        return true;
    }
    return json_doc_u64(doc, 0, "incarnation", &call->answer->incarnation);
}

bool lease_saw_restore(const struct callsign_answer *a, uint64_t *revision)
{
    const uint64_t before = *revision;

    if (!a->has_revision) {
        return false;
    }
    *revision = a->revision;
    return a->revision > before && a->revision - before >= RESTORE_REVISIONS_MIN;
}

enum callsign_result lease_take(struct callsign *c, const struct callsign_node *node,
                                const char *key, struct callsign_answer *ret_answer)
{
    const bool begins = node->incarnation == CALLSIGN_INCARNATION_NEW;
    struct call call;

    if (!check(c, node, ret_answer)) {
        return ret_answer->result;
    }
    if (c->local != NULL) {
        return local_node_register(c->local, node, ret_answer);
    }
    if (!call_begin(&call, c, node->timeout_ms, ret_answer)) {
        return ret_answer->result;
    }
    call_put_number(call.target, "/api/nodes/", node->node_id);
    if (begins) {
        text_put_string(call.target, "?incarnation=new");
    } else {
        call_put_incarnation(call.target, node->incarnation);
    }
    call.request.http.key = key;
    put_body(call.body, node);
    /* Always with a key: a late copy must not revive a node that was removed meanwhile. */
    (void)call_send(&call, "PUT", TRANSPORT_KEYED, take_lease, &node->incarnation);
    return call_end(&call);
}

enum callsign_result lease_replace(struct callsign *c, const struct callsign_node *node,
                                   uint64_t revision, struct callsign_answer *ret_answer)
{
    struct call call;

    if (!check(c, node, ret_answer) || !call_begin(&call, c, node->timeout_ms, ret_answer)) {
        return ret_answer->result;
    }
    call_put_number(call.target, "/api/nodes/", node->node_id);
    call_if_match(&call, revision);
    put_body(call.body, node);
    (void)call_send(&call, "PUT", TRANSPORT_KEYED, take_lease, &node->incarnation);
    return call_end(&call);
}

bool lease_read_tally(const struct json_doc *doc, unsigned node, struct lease_tally *tally)
{
    return json_doc_u64(doc, node, "held", &tally->held) &&
           json_doc_u64(doc, node, "waiting", &tally->waiting) &&
           json_doc_u64(doc, node, "lost", &tally->lost) &&
           json_doc_u64(doc, node, "tokens", &tally->tokens);
}

static bool read_tally(const struct json_doc *doc, struct lease_tally *tally)
{
    const unsigned locks = json_doc_member(doc, 0, "locks");

    *tally = (struct lease_tally){.held = 0};
    if (locks == JSON_DOC_NONE) {
        return true;
    }
    return lease_read_tally(doc, locks, tally);
}

static bool take_beat(struct call *call, const void *data)
{
    const struct json_doc *doc = &call->from->doc;
    struct lease_beat *beat = *(struct lease_beat *const *)data;
    uint64_t ttl_ms;

    if (!json_doc_u64(doc, 0, "ttl_ms", &ttl_ms) || !read_tally(doc, &beat->tally)) {
        return false;
    }
    beat->names_changed = 0;
    (void)json_doc_u64(doc, 0, "names_changed", &beat->names_changed);
    /* No replica grants less, and a faulty server must not cause a busy loop. */
    ttl_ms = MAX(ttl_ms, CALLSIGN_TTL_MIN_MS);
    beat->ttl_ms = (uint32_t)MIN(ttl_ms, beat->ttl_ms);
    return true;
}

enum callsign_result lease_renew(struct callsign *c, uint64_t node_id, uint64_t incarnation,
                                 struct callsign_answer *ret_answer)
{
    struct lease_beat beat = {.ttl_ms = 0};

    return lease_prove(c, node_id, incarnation, &beat, ret_answer);
}

enum callsign_result lease_prove(struct callsign *c, uint64_t node_id, uint64_t incarnation,
                                 struct lease_beat *beat, struct callsign_answer *ret_answer)
{
    struct call call;

    beat->tally = (struct lease_tally){.held = 0};
    if (!call_check(c, ret_answer, NULL, 0)) {
        return ret_answer->result;
    }
    if (c->local != NULL) {
        return local_node_heartbeat(c->local, node_id, incarnation, ret_answer);
    }
    if (!call_begin(&call, c, 0, ret_answer)) {
        return ret_answer->result;
    }
    call_put_number(call.target, "/api/nodes/", node_id);
    text_put_string(call.target, "/heartbeat");
    call_put_incarnation(call.target, incarnation);
    /* Sent like a read: it may be repeated, and a lost one has no effect. */
    (void)call_send(&call, "POST", TRANSPORT_READ, take_beat, &beat);
    return call_end(&call);
}

static bool take_removed(struct call *call, const void *data)
{
    const struct json_doc *doc = &call->from->doc;
    uint64_t *const *ret_removed = data;

    return json_doc_u64(doc, 0, "removed", *ret_removed);
}

enum callsign_result lease_drop(struct callsign *c, uint64_t node_id, uint64_t incarnation,
                                uint64_t *ret_removed, struct callsign_answer *ret_answer)
{
    struct call call;

    if (!call_check(c, ret_answer, NULL, 0)) {
        return ret_answer->result;
    }
    if (c->local != NULL) {
        return local_node_remove(c->local, node_id, incarnation, ret_removed, ret_answer);
    }
    if (!call_begin(&call, c, 0, ret_answer)) {
        return ret_answer->result;
    }
    call_put_number(call.target, "/api/nodes/", node_id);
    call_put_incarnation(call.target, incarnation);
    (void)call_send(&call, "DELETE", TRANSPORT_KEYED, take_removed, &ret_removed);
    return call_end(&call);
}

enum callsign_result lease_drop_unlocked(struct callsign *c, uint64_t node_id, uint64_t incarnation,
                                         uint64_t *ret_removed, struct callsign_answer *ret_answer)
{
    struct call call;

    if (!call_check(c, ret_answer, NULL, 0) || !call_begin(&call, c, 0, ret_answer)) {
        return ret_answer->result;
    }
    call_put_number(call.target, "/api/nodes/", node_id);
    text_put_string(call.target, "?if_unlocked=true");
    call_put_incarnation(call.target, incarnation);
    (void)call_send(&call, "DELETE", TRANSPORT_KEYED, take_removed, &ret_removed);
    return call_end(&call);
}
