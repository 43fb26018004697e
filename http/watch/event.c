#include "http/watch/event.h"

#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/hex.h"
#include "base/mem.h"
#include "http/attributes.h"
#include "http/change.h"
#include "http/entry.h"
#include "http/json.h"
#include "http/member_list.h"
#include "http/problem.h"
#include "http/value.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/state/history.h"
#include "web/position.h"

static struct event *make(const struct buf *text, uint64_t revision, uint64_t mark)
{
    struct event *e = mem_alloc(sizeof(*e) + text->len);

    CHECK(!text->overflow);
    e->holders = 1;
    e->revision = revision;
    e->mark = mark;
    e->quoted = NULL;
    e->len = text->len;
    memcpy(e->text, text->data, text->len);
    return e;
}

static void put_mark(struct buf *out, uint64_t mark)
{
    char text[HEX_U64_DIGITS + 1];

    if (mark != 0) {
        hex_format_u64(mark, text);
        buf_put_string(out, ",\"mark\":\"");
        buf_put_string(out, text);
        buf_put_char(out, '"');
    }
}

static void put_holder(struct buf *out, const struct node_info *holder)
{
    buf_put_string(out, ",\"node\":{");
    attributes_put_with_address(out, holder);
    buf_put_char(out, '}');
}

static void put_node_of_change(struct buf *out, const struct history_change *c)
{
    switch (c->kind) {
    case HISTORY_PUT:
        put_holder(out, c->node);
        break;
    case HISTORY_NODE_UP:
        buf_put_char(out, ',');
        attributes_put_with_address(out, c->node);
        break;
    case HISTORY_NODE_CHANGED: /* this kind of event always has the address */
        buf_put_string(out, ",\"attributes\":");
        attributes_put_object(out, c->node);
        break;
    case HISTORY_REMOVE:
    case HISTORY_NODE_DOWN:
    case HISTORY_SET:
    case HISTORY_UNSET:
    case HISTORY_STEER:
    case HISTORY_DRAIN:
    case HISTORY_UNDRAIN:
        break;
    }
}

static bool put_contents(struct buf *out, struct history *h, const struct history_change *c)
{
    uint8_t bytes[VALUE_SIZE_MAX];

    if (!history_copy_value(h, c, bytes)) {
        return false;
    }
    value_put_bytes(out, bytes, c->value_size);
    return true;
}

struct event *event_of_change(struct buf *scratch, struct history *h,
                              const struct history_change *c, enum event_form form)
{
    const uint64_t mark = history_mark(h);

    CHECK(form != EVENT_WITH_NODE || c->node != NULL);
    buf_reset(scratch);
    buf_put_string(scratch, "event: ");
    buf_put_string(scratch, change_type(c));
    buf_put_string(scratch, "\ndata: ");
    change_put(scratch, c);
    if (form == EVENT_WITH_NODE) {
        put_node_of_change(scratch, c);
    }
    if (form == EVENT_WITH_CONTENTS && !put_contents(scratch, h, c)) {
        return NULL;
    }
    put_mark(scratch, mark);
    buf_put_string(scratch, "}\n");
    return make(scratch, c->revision, mark);
}

void event_add_entry(struct buf *scratch, const struct entry *e, const struct registry_view *view)
{
    struct node_info holder;

    if (scratch->len > 0) {
        buf_put_char(scratch, '\n'); /* ends the previous entry */
    }
    buf_put_string(scratch, "event: put\ndata: ");
    entry_put_fields(scratch, e);
    if (view != NULL && registry_view_find_node(view, e->owner.node_id, &holder)) {
        put_holder(scratch, &holder);
    }
    buf_put_string(scratch, "}\n");
}

struct event *event_of_entries(const struct buf *scratch)
{
    return make(scratch, 0, 0);
}

struct event *event_of_value(struct buf *scratch, const struct value *v)
{
    buf_reset(scratch);
    buf_put_string(scratch, "event: set\ndata: ");
    value_put(scratch, v);
    buf_put_char(scratch, '\n');
    return make(scratch, v->revision, 0);
}

struct event *event_of_place(struct buf *scratch, const char *type, const struct position *at)
{
    buf_reset(scratch);
    buf_put_string(scratch, "event: ");
    buf_put_string(scratch, type);
    json_put_number(scratch, "\ndata: {\"revision\":", at->revision);
    put_mark(scratch, at->mark);
    buf_put_string(scratch, "}\n");
    return make(scratch, at->revision, at->mark);
}

struct event *event_of_retry(struct buf *scratch, unsigned retry_ms)
{
    buf_reset(scratch);
    json_put_number(scratch, "retry: ", retry_ms);
    buf_put_char(scratch, '\n');
    return make(scratch, 0, 0);
}

struct event *event_of_problem(struct buf *scratch, enum err err, const char *detail)
{
    const struct problem problem = {.err = err, .detail = detail};

    buf_reset(scratch);
    buf_put_string(scratch, "event: unavailable\ndata: ");
    problem_put(scratch, &problem);
    return make(scratch, 0, 0);
}

struct event *event_of_members(struct buf *scratch, const struct service_addresses *a, int fd)
{
    buf_reset(scratch);
    buf_put_string(scratch, "event: members\ndata: ");
    member_list_put(scratch, a, fd);
    buf_put_char(scratch, '\n');
    return make(scratch, 0, 0);
}

struct event *event_of_comment(struct buf *scratch)
{
    buf_reset(scratch);
    buf_put_string(scratch, ":\n");
    return make(scratch, 0, 0);
}

struct event *event_quote_ids(struct buf *scratch, struct event *e)
{
    struct event *quoted;

    if (e->quoted == NULL) {
        buf_reset(scratch);
        buf_put(scratch, e->text, e->len);
        json_quote_ids(scratch);
        e->quoted = make(scratch, e->revision, e->mark);
    }
    quoted = e->quoted;
    event_hold(quoted);
    event_release(e);
    return quoted;
}

void event_hold(struct event *e)
{
    e->holders++;
}

void event_release(struct event *e)
{
    if (e == NULL) {
        return;
    }
    e->holders--;
    if (e->holders == 0) {
        event_release(e->quoted);
        free(e);
    }
}

void event_forms_clear(struct event_forms *forms)
{
    for (unsigned i = 0; i < EVENT_FORMS_COUNT; i++) {
        event_release(forms->at[i]);
    }
    *forms = (struct event_forms){0};
}
