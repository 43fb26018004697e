#include "raft_fsm/commands/command_singleton.h"

#include "base/utf8.h"
#include "raft_fsm/commands/command_name.h"

/* Before FEATURE_REPORTS, the bytes with these values were booleans. */
enum { TIMES_NONE = 0, TIMES_DURATION = 1, TIMES_BOTH = 2 };
enum { HOLDER_DECLARED = 1, HOLDER_WORK = 2 };

enum { WORK_CHECKED = 1, WORK_SEVERAL_HOSTS = 2, WORK_SEVERAL_REASONS = 4, WORK_AWAITED = 8 };

static unsigned flags_of_work(const struct singleton_work *w)
{
    unsigned flags = 0;

    if (w->is_checked) {
        flags |= WORK_CHECKED;
    }
    if (w->is_awaited) {
        flags |= WORK_AWAITED;
    }
    if (w->has_several_hosts) {
        flags |= WORK_SEVERAL_HOSTS;
    }
    if (w->has_several_reasons) {
        flags |= WORK_SEVERAL_REASONS;
    }
    return flags;
}

static bool has_work(const struct singleton_work *w)
{
    const bool has_time = w->first_start_ms != 0 || w->begun_ms != 0 || w->finished_ms != 0;
    const bool has_count = w->passes != 0 || w->folded != 0;

    return has_time || has_count || w->kind != SINGLETON_NO_KIND || flags_of_work(w) != 0;
}

bool command_holder_needs_reports(const struct singleton_holder *h)
{
    return has_work(&h->work) || h->report.has_worked;
}

static bool is_text_valid(struct singleton_text text, size_t len_max)
{
    if (text.len == 0) {
        return true;
    }
    return text.len <= len_max && utf8_valid(text.at, text.len);
}

bool command_text_displayable(struct singleton_text text, size_t len_max)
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
    if (r->has_worked && (!r->has_duration || r->worked_ms > r->duration_ms)) {
        return false;
    }
    return r->outcome < SINGLETON_OUTCOMES &&
           command_text_displayable(r->reason, SINGLETON_REASON_MAX);
}

static bool is_action_valid(enum singleton_action action, struct singleton_text text)
{
    switch (action) {
    case SINGLETON_MOVE:
        return is_text_valid(text, SINGLETON_HOST_MAX);
    case SINGLETON_PAUSE:
        return command_text_displayable(text, SINGLETON_REASON_MAX);
    case SINGLETON_RESUME:
        return text.len == 0;
    }
    return false;
}

bool command_steering_valid(const struct command_steering *s)
{
    if (s->is_exclusive && s->action != SINGLETON_PAUSE) {
        return false;
    }
    return is_action_valid(s->action, s->text) && (!s->elsewhere || s->action == SINGLETON_MOVE);
}

bool command_pause_valid(const struct singleton_pause *p)
{
    return command_name_valid(p->name, p->name_len) &&
           command_text_displayable(p->by, SINGLETON_BY_MAX) &&
           command_text_displayable(p->reason, SINGLETON_REASON_MAX);
}

static bool is_holder_valid(const struct singleton_holder *h, bool is_last)
{
    if (h->loss.cause >= SINGLETON_CAUSES || h->work.kind >= SINGLETON_KINDS ||
        !command_report_valid(&h->report)) {
        return false;
    }
    if (!is_text_valid(h->host, SINGLETON_HOST_MAX) || !is_text_valid(h->pid, SINGLETON_PID_MAX) ||
        !command_text_displayable(h->by, SINGLETON_BY_MAX) ||
        !command_text_displayable(h->pause_reason, SINGLETON_REASON_MAX)) {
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

        if (!is_action_valid(op->action, op->text) ||
            !command_text_displayable(op->by, SINGLETON_BY_MAX)) {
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

void command_code_text(struct codec x, struct singleton_text *text)
{
    code_text(x, text);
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

void command_code_report(struct codec x, struct singleton_report *r)
{
    unsigned times = TIMES_NONE;

    if (r->has_duration) {
        times = r->has_worked ? TIMES_BOTH : TIMES_DURATION;
    }
    r->outcome = (enum singleton_outcome)codec_u8(x, r->outcome);
    times = code_count(x, times, TIMES_BOTH);
    r->has_duration = times != TIMES_NONE;
    r->has_worked = times == TIMES_BOTH;
    if (r->has_duration) {
        r->duration_ms = codec_u64(x, r->duration_ms);
    }
    if (r->has_worked) {
        r->worked_ms = codec_u64(x, r->worked_ms);
    }
    code_text(x, &r->reason);
}

void command_code_loss(struct codec x, struct singleton_loss *loss)
{
    loss->cause = (enum singleton_cause)codec_u8(x, loss->cause);
    loss->revision = codec_u64(x, loss->revision);
    loss->last_alive_ms = codec_u64(x, loss->last_alive_ms);
}

static void code_work(struct codec x, struct singleton_work *w)
{
    const unsigned flags = codec_u8(x, flags_of_work(w));

    w->is_checked = (flags & WORK_CHECKED) != 0;
    w->is_awaited = (flags & WORK_AWAITED) != 0;
    w->has_several_hosts = (flags & WORK_SEVERAL_HOSTS) != 0;
    w->has_several_reasons = (flags & WORK_SEVERAL_REASONS) != 0;
    w->kind = (enum singleton_kind)codec_u8(x, w->kind);
    w->passes = codec_u32(x, w->passes);
    w->folded = codec_u32(x, w->folded);
    w->first_start_ms = codec_u64(x, w->first_start_ms);
    w->begun_ms = codec_u64(x, w->begun_ms);
    w->finished_ms = codec_u64(x, w->finished_ms);
    /* The digest needs exactly one encoding for each holder. */
    if (x.in != NULL && (flags != flags_of_work(w) || !has_work(w))) {
        x.in->bad = true;
    }
}

static void code_holder_flags(struct codec x, struct singleton_holder *h)
{
    unsigned flags = 0;

    if (h->is_declared) {
        flags |= HOLDER_DECLARED;
    }
    if (has_work(&h->work)) {
        flags |= HOLDER_WORK;
    }
    flags = code_count(x, flags, HOLDER_DECLARED | HOLDER_WORK);
    h->is_declared = (flags & HOLDER_DECLARED) != 0;
    if ((flags & HOLDER_WORK) != 0) {
        code_work(x, &h->work);
    }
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
    code_holder_flags(x, h);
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
    if (s->action == SINGLETON_PAUSE) {
        s->is_exclusive = codec_bool(x, s->is_exclusive);
    } else {
        s->elsewhere = codec_bool(x, s->elsewhere);
    }
    code_text(x, &s->text);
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
