#include "raft_fsm/commands/command_singleton.h"

#include "base/utf8.h"
#include "raft_fsm/commands/command_name.h"

static bool is_text_valid(struct singleton_text text, size_t len_max)
{
    if (text.len == 0) {
        return true;
    }
    return text.len <= len_max && utf8_valid(text.at, text.len);
}

static bool is_displayable(struct singleton_text text, size_t len_max)
{
    size_t n;

    if (!is_text_valid(text, len_max)) {
        return false;
    }
    for (size_t at = 0; at < text.len; at += n) {
        n = utf8_sequence(text.at + at, text.len - at);
        if (utf8_is_control(utf8_decode(text.at + at, n))) {
            return false;
        }
    }
    return true;
}

bool command_report_valid(const struct singleton_report *r)
{
    return r->outcome < SINGLETON_OUTCOMES && is_displayable(r->reason, SINGLETON_REASON_MAX);
}

static bool is_action_valid(enum singleton_action action, struct singleton_text text)
{
    switch (action) {
    case SINGLETON_MOVE:
        return is_text_valid(text, SINGLETON_HOST_MAX);
    case SINGLETON_PAUSE:
        return is_displayable(text, SINGLETON_REASON_MAX);
    case SINGLETON_RESUME:
        return text.len == 0;
    }
    return false;
}

bool command_steering_valid(const struct command_steering *s)
{
    return is_action_valid(s->action, s->text) && (!s->elsewhere || s->action == SINGLETON_MOVE);
}

bool command_pause_valid(const struct singleton_pause *p)
{
    return command_name_valid(p->name, p->name_len) && is_displayable(p->by, SINGLETON_BY_MAX) &&
           is_displayable(p->reason, SINGLETON_REASON_MAX);
}

static bool is_holder_valid(const struct singleton_holder *h, bool is_last)
{
    if (h->loss.cause >= SINGLETON_CAUSES || !command_report_valid(&h->report)) {
        return false;
    }
    if (!is_text_valid(h->host, SINGLETON_HOST_MAX) || !is_text_valid(h->pid, SINGLETON_PID_MAX) ||
        !is_displayable(h->by, SINGLETON_BY_MAX) ||
        !is_displayable(h->pause_reason, SINGLETON_REASON_MAX)) {
        return false;
    }
    if (h->end_ms == 0) {
        return is_last;
    }
    return h->loss.cause != SINGLETON_NO_CAUSE;
}

bool command_singleton_valid(const struct singleton_item *item)
{
    uint64_t token = 0;

    for (unsigned i = 0; i < item->head.count; i++) {
        const struct singleton_holder *h = &item->holders[i];

        if (h->token <= token || !is_holder_valid(h, i + 1 == item->head.count)) {
            return false;
        }
        token = h->token;
    }
    for (unsigned i = 0; i < item->operations.count; i++) {
        const struct singleton_operation *op = &item->operations.at[i];

        if (!is_action_valid(op->action, op->text) || !is_displayable(op->by, SINGLETON_BY_MAX)) {
            return false;
        }
    }
    return command_name_valid(item->head.name, item->head.name_len);
}

static inline void code_text(struct codec x, struct singleton_text *text)
{
    text->len = codec_u8(x, text->len);
    if (text->len > 0 || x.in != NULL) {
        text->at = codec_bytes(x, text->at, text->len);
    }
}

void command_code_report(struct codec x, struct singleton_report *r)
{
    r->outcome = (enum singleton_outcome)codec_u8(x, r->outcome);
    r->has_duration = codec_bool(x, r->has_duration);
    if (r->has_duration) {
        r->duration_ms = codec_u64(x, r->duration_ms);
    }
    code_text(x, &r->reason);
}

void command_code_loss(struct codec x, struct singleton_loss *loss)
{
    loss->cause = (enum singleton_cause)codec_u8(x, loss->cause);
    loss->revision = codec_u64(x, loss->revision);
    loss->last_alive_ms = codec_u64(x, loss->last_alive_ms);
}

void command_code_holder(struct codec x, struct singleton_holder *h)
{
    h->node_id = codec_u64(x, h->node_id);
    h->process_id = codec_u64(x, h->process_id);
    h->token = codec_u64(x, h->token);
    h->incarnation = codec_u64(x, h->incarnation);
    h->client = codec_u64(x, h->client);
    h->start_ms = codec_u64(x, h->start_ms);
    h->end_ms = codec_u64(x, h->end_ms);
    h->held_before = codec_bool(x, h->held_before);
    h->is_declared = codec_bool(x, h->is_declared);
    command_code_loss(x, &h->loss);
    command_code_report(x, &h->report);
    code_text(x, &h->host);
    code_text(x, &h->pid);
    code_text(x, &h->by);
    if (h->loss.cause == SINGLETON_PAUSED) {
        code_text(x, &h->pause_reason);
    }
}

void command_code_steering(struct codec x, struct command_steering *s)
{
    s->action = (enum singleton_action)codec_u8(x, s->action);
    s->elsewhere = codec_bool(x, s->elsewhere);
    code_text(x, &s->text);
}

static unsigned code_count(struct codec x, unsigned count, unsigned count_max)
{
    count = codec_u8(x, count);
    if (count > count_max) {
        CHECK(x.in != NULL);
        x.in->bad = true;
        return 0;
    }
    return count;
}

void command_code_operations(struct codec x, struct singleton_operations *ops)
{
    ops->count = code_count(x, ops->count, SINGLETON_OPERATIONS_MAX);
    for (unsigned i = 0; i < ops->count; i++) {
        struct singleton_operation *op = &ops->at[i];

        op->action = (enum singleton_action)codec_u8(x, op->action);
        op->time_ms = codec_u64(x, op->time_ms);
        code_text(x, &op->by);
        code_text(x, &op->text);
    }
}

void command_code_pause(struct codec x, struct singleton_pause *p)
{
    p->name_len = codec_u16(x, p->name_len);
    p->env_id = codec_u64(x, p->env_id);
    p->time_ms = codec_u64(x, p->time_ms);
    p->name = codec_bytes(x, p->name, p->name_len);
    code_text(x, &p->by);
    code_text(x, &p->reason);
}

void command_code_singleton(struct codec x, struct singleton_item *item)
{
    struct singleton_head *head = &item->head;

    head->name_len = codec_u16(x, head->name_len);
    head->env_id = codec_u64(x, head->env_id);
    head->since_ms = codec_u64(x, head->since_ms);
    head->last_success_ms = codec_u64(x, head->last_success_ms);
    head->last_failure_ms = codec_u64(x, head->last_failure_ms);
    head->used_ms = codec_u64(x, head->used_ms);
    head->omitted = codec_u64(x, head->omitted);
    head->is_declared = codec_bool(x, head->is_declared);
    head->count = code_count(x, head->count, SINGLETON_HOLDERS_MAX);
    head->name = codec_bytes(x, head->name, head->name_len);
    for (unsigned i = 0; i < head->count; i++) {
        command_code_holder(x, &item->holders[i]);
    }
    command_code_operations(x, &item->operations);
}
