#include "client/c/lock/lock_call.h"

#include <stdio.h>
#include <string.h>

#include "client/c/call.h"

enum { ITEMS_BYTES_MAX = 1 << 20, STATE_MAX = 32 };

/* The refusals of an acquire, which come without a message. The results are those of a put. */
static const struct {
    const char *code;
    enum callsign_result result;
    const char *message;
} refusals[] = {
    {"name_taken", CALLSIGN_REFUSED, "the name is registered already"},
    {"name_claimed", CALLSIGN_REFUSED, "the name is claimed, or its last holder may still work"},
    {"node_not_found", CALLSIGN_REFUSED, "the node has no lease"},
    {"node_down", CALLSIGN_REFUSED, "the node has no lease"},
    {"incarnation_ended", CALLSIGN_REFUSED, "a later incarnation of the node has begun"},
    {"too_many_locks", CALLSIGN_REFUSED, "the name, the node or the cluster has too many locks"},
    {"registry_full", CALLSIGN_INVALID, "the quota for names is used up"},
    {"too_many_names", CALLSIGN_INVALID, "the environment has as many names as the token allows"},
};

bool lock_call_lacks_lease(const struct callsign_answer *a)
{
    return strcmp(a->code, "node_not_found") == 0 || strcmp(a->code, "node_down") == 0 ||
           strcmp(a->code, "incarnation_ended") == 0;
}

/* Returns false if the ticket has no state, or is held without a token. */
static bool read_state(const struct json_doc *doc, unsigned node, struct lock_call_report *r)
{
    static const char *const names[] = {[LOCK_CALL_WAITING] = "waiting",
                                        [LOCK_CALL_HELD] = "held",
                                        [LOCK_CALL_LOST] = "lost",
                                        [LOCK_CALL_REFUSED] = "refused"};
    char name[STATE_MAX];

    if (!json_doc_string(doc, node, "state", name, sizeof(name))) {
        return false;
    }
    *r = (struct lock_call_report){.state = LOCK_CALL_OTHER};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (strcmp(name, names[i]) == 0) {
            r->state = (enum lock_call_state)i;
        }
    }
    (void)json_doc_u64(doc, node, "token", &r->token);
    return r->state != LOCK_CALL_HELD || r->token != 0;
}

/* --- Acquire and release --------------------------------------------------------------- */

void lock_call_init(struct lock_call_batch *b, uint64_t node_id, uint64_t incarnation)
{
    *b = (struct lock_call_batch){.node_id = node_id, .incarnation = incarnation};
    text_init(&b->releases, ITEMS_BYTES_MAX);
    text_init(&b->acquires, ITEMS_BYTES_MAX);
}

void lock_call_fini(struct lock_call_batch *b)
{
    text_fini(&b->releases);
    text_fini(&b->acquires);
}

static void put_item(struct text_buf *items, const struct lock_call_item *item)
{
    if (items->len > 0) {
        text_put_string(items, ",");
    }
    text_put_string(items, "{\"name\":");
    text_put_json(items, item->name);
    call_put_number(items, ",\"env_id\":", item->env_id);
    call_put_number(items, ",\"process_id\":", item->process_id);
    if (item->is_try) {
        text_put_string(items, ",\"try\":true");
    }
    text_put_string(items, "}");
}

void lock_call_add_release(struct lock_call_batch *b, const struct lock_call_item *item)
{
    put_item(&b->releases, item);
    b->releases_count++;
}

void lock_call_add_acquire(struct lock_call_batch *b, const struct lock_call_item *item)
{
    put_item(&b->acquires, item);
    b->process_ids[b->acquires_count++] = item->process_id;
}

static void put_items(struct text_buf *body, const char *key, const struct text_buf *items)
{
    if (items->len > 0) {
        text_put_string(body, key);
        text_put(body, items->data, items->len);
        text_put_string(body, "]");
    }
    body->failed |= items->failed;
}

static bool take_results(struct call *call, const void *data)
{
    const struct lock_call_batch *b = data;
    const struct json_doc *doc = &call->from->doc;
    const unsigned releases = json_doc_member(doc, 0, "release");
    const unsigned acquires = json_doc_member(doc, 0, "acquire");
    size_t releases_count = 0, acquires_count = 0;
    struct lock_call_report r;

    for (unsigned i = json_doc_first(doc, releases); i != JSON_DOC_NONE;
         i = json_doc_after(doc, releases, i)) {
        releases_count++;
    }
    for (unsigned i = json_doc_first(doc, acquires); i != JSON_DOC_NONE;
         i = json_doc_after(doc, acquires, i)) {
        if (!read_state(doc, i, &r) || r.state == LOCK_CALL_OTHER) {
            return false;
        }
        acquires_count++;
    }
    return releases_count == b->releases_count && acquires_count == b->acquires_count;
}

/* `a` begins as a copy of the response to the request. */
static void read_refusal(const struct json_doc *doc, unsigned node, struct callsign_answer *a)
{
    char code[CALLSIGN_CODE_MAX] = "refused";

    (void)json_doc_string(doc, node, "code", code, sizeof(code));
    (void)call_finish(a, CALLSIGN_REFUSED, code, "the lock was refused");
    for (size_t i = 0; i < sizeof(refusals) / sizeof(refusals[0]); i++) {
        if (strcmp(code, refusals[i].code) == 0) {
            (void)call_finish(a, refusals[i].result, code, refusals[i].message);
        }
    }
    if (json_doc_flag(doc, node, "drained")) {
        (void)call_finish(a, a->result, code, "the name is free, but this host is drained");
    }
    a->has_entry = call_parse_entry(doc, json_doc_member(doc, node, "current"), &a->entry);
}

static void report_results(const struct call *call, const struct lock_call_batch *b,
                           lock_call_report_cb report, void *data)
{
    const struct json_doc *doc = &call->from->doc;
    const unsigned acquires = json_doc_member(doc, 0, "acquire");
    struct callsign_answer refusal = *call->answer;
    unsigned node = json_doc_first(doc, acquires);

    for (size_t i = 0; i < b->acquires_count; i++) {
        struct lock_call_report r = {.state = LOCK_CALL_OTHER};

        (void)read_state(doc, node, &r);
        r.process_id = b->process_ids[i];
        r.is_drained = json_doc_flag(doc, node, "drained");
        if (r.state == LOCK_CALL_REFUSED) {
            read_refusal(doc, node, &refusal);
            r.refusal = &refusal;
        }
        report(data, &r);
        node = json_doc_after(doc, acquires, node);
    }
}

enum callsign_result lock_call_send(struct callsign *c, const struct lock_call_batch *b,
                                    lock_call_report_cb report, void *data,
                                    struct callsign_answer *ret_answer)
{
    struct call call;

    if (!call_check(c, ret_answer, NULL, 0) || !call_begin(&call, c, 0, ret_answer)) {
        return ret_answer->result;
    }
    text_put_string(call.target, "/api/locks");
    call_put_number(call.body, "{\"node_id\":", b->node_id);
    if (b->incarnation != 0) {
        call_put_number(call.body, ",\"incarnation\":", b->incarnation);
    }
    put_items(call.body, ",\"release\":[", &b->releases);
    put_items(call.body, ",\"acquire\":[", &b->acquires);
    text_put_string(call.body, "}");
    /* The replica ignores the key, but TRANSPORT_KEYED also tries the next replica if one is
     * silent. If a late copy creates a ticket, that ticket is released when a list shows it. */
    if (call_send(&call, "POST", TRANSPORT_KEYED, take_results, b) == CALLSIGN_DONE) {
        report_results(&call, b, report, data);
    }
    return call_end(&call);
}

/* --- The tickets of a node ------------------------------------------------------------- */

/* `name` has CALLSIGN_NAME_MAX + 1 bytes. */
static bool read_ticket(const struct json_doc *doc, unsigned node, char *name,
                        struct lock_call_report *r)
{
    if (!read_state(doc, node, r) || r->state == LOCK_CALL_REFUSED) {
        return false;
    }
    r->name = name;
    return json_doc_u64(doc, node, "process_id", &r->process_id) &&
           json_doc_u64(doc, node, "env_id", &r->env_id) &&
           json_doc_string(doc, node, "name", name, CALLSIGN_NAME_MAX + 1);
}

/* A page that is not the last one must advance, or a faulty server could cause an endless list. */
static bool take_page(struct call *call, const void *data)
{
    const struct lock_call_page *page = data;
    const struct json_doc *doc = &call->from->doc;
    const unsigned locks = json_doc_member(doc, 0, "locks");
    char name[CALLSIGN_NAME_MAX + 1];
    struct lock_call_report r;
    uint64_t after;
    bool more;

    if (locks == JSON_DOC_NONE || doc->nodes[locks].type != JSON_TYPE_ARRAY) {
        return false;
    }
    for (unsigned i = json_doc_first(doc, locks); i != JSON_DOC_NONE;
         i = json_doc_after(doc, locks, i)) {
        if (!read_ticket(doc, i, name, &r)) {
            return false;
        }
    }
    if (!json_doc_u64(doc, 0, "after", &after) || !json_doc_bool(doc, 0, "more", &more)) {
        return false;
    }
    return !more || !page->has_after || after != page->after;
}

static void report_page(const struct json_doc *doc, struct lock_call_page *page,
                        lock_call_report_cb report, void *data)
{
    const unsigned locks = json_doc_member(doc, 0, "locks");
    char name[CALLSIGN_NAME_MAX + 1];
    struct lock_call_report r;

    for (unsigned i = json_doc_first(doc, locks); i != JSON_DOC_NONE;
         i = json_doc_after(doc, locks, i)) {
        (void)read_ticket(doc, i, name, &r);
        r.incarnation = page->incarnation;
        report(data, &r);
    }
    page->has_after = json_doc_u64(doc, 0, "after", &page->after);
    (void)json_doc_bool(doc, 0, "more", &page->more);
    page->has_tally = lease_read_tally(doc, json_doc_member(doc, 0, "summary"), &page->tally);
}

enum callsign_result lock_call_list(struct callsign *c, struct lock_call_page *page,
                                    lock_call_report_cb report, void *data,
                                    struct callsign_answer *ret_answer)
{
    struct call call;

    if (!call_check(c, ret_answer, NULL, 0) || !call_begin(&call, c, 0, ret_answer)) {
        return ret_answer->result;
    }
    call_put_number(call.target, "/api/nodes/", page->node_id);
    text_put_string(call.target, "/locks");
    if (page->has_after) {
        call_put_number(call.target, "?after=", page->after);
    }
    call_put_incarnation(call.target, page->incarnation);
    if (page->wait_ms != 0) {
        call_wait(&call, page->wait_ms);
    }
    if (call_send(&call, "GET", TRANSPORT_READ, take_page, page) == CALLSIGN_DONE) {
        report_page(&call.from->doc, page, report, data);
    }
    return call_end(&call);
}
