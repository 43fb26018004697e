/*
 * /api/singletons: lists what runs where and how it last ended, takes the reports of holders, and
 * forgets the record of a name.
 */
#include <sys/param.h>

#include "base/buf.h"
#include "http/api/api.h"
#include "http/cursor.h"
#include "http/drain.h"
#include "http/holder.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "http/server/exchange_budget.h"
#include "http/write.h"

/* --- Listing ------------------------------------------------------------------------- */

void api_singletons_list(struct exchange *x)
{
    const struct query *q = &x->query;
    struct service_request *r = &x->request;

    if (q->all_envs && (q->seen & QUERY_ENV_ID) != 0) {
        exchange_refuse(x, ERR_BAD_QUERY, "all_envs=true and env_id= exclude each other");
        return;
    }
    if (x->name != NULL && (q->seen & QUERY_PREFIX) != 0) {
        exchange_refuse(x, ERR_BAD_QUERY, "name= and prefix= exclude each other");
        return;
    }
    r->list = (struct service_list){
        .prefix = q->prefix,
        .prefix_len = q->prefix_len,
        .after = q->after,
        .after_len = q->after_len,
        .after_env_id = q->after_env_id,
        .host = q->host,
        .host_len = q->host_len,
        .all_envs = q->all_envs,
        .attention = q->attention,
        .changing = q->changing,
        .paused = q->paused,
        .limit = query_limit(q),
    };
    if (x->name != NULL) {
        r->list.prefix = x->name;
        r->list.prefix_len = x->name_len;
        r->list.is_exact = true;
    }
    r->command.env_id = query_env_id(q);
    r->command.context = exchange_context(x); /* for holder_put_token_name() */
    r->consistency = q->consistency;
    r->at_least = q->at_least;
    exchange_prepare(x, SERVICE_SINGLETONS);
}

static void put_standbys(struct buf *out, const struct service_singleton *s)
{
    buf_put_string(out, ",\"standbys\":[");
    for (unsigned i = 0; i < MIN(s->standbys_count, (unsigned)SERVICE_STANDBYS_MAX); i++) {
        const struct service_standby *standby = &s->standbys[i];

        if (i > 0) {
            buf_put_char(out, ',');
        }
        json_put_number(out, "{\"node_id\":", standby->node_id);
        holder_put_place(out, standby->host, standby->pid);
        buf_put_string(out, ",\"connected\":");
        json_put_bool(out, !standby->is_away);
        if (standby->is_drained) {
            buf_put_string(out, ",\"drained\":true");
        }
        buf_put_char(out, '}');
    }
    json_put_number(out, "],\"standby_count\":", s->standbys_count);
    if (s->drained_count > 0) {
        json_put_number(out, ",\"drained_count\":", s->drained_count);
    }
}

static bool may_keep_lock(const struct service_singleton *s)
{
    const struct singleton_holder *last;

    if (s->is_unrecorded || s->holders_count == 0) {
        return false;
    }
    last = &s->holders[s->holders_count - 1];
    return last->end_ms == 0 && last->loss.cause == SINGLETON_NO_CAUSE;
}

/* Released programs compare the state, so it has only five values, and the phase refines it. For
 * them, `stopping` means that the holder was asked to stop or has lost the name. */
static void put_condition(struct buf *out, const struct service_singleton *s)
{
    const enum service_condition condition = s->condition;
    const bool is_phase =
        condition == SERVICE_CONDITION_STARTING || condition == SERVICE_CONDITION_HOLDING;
    enum service_condition state = condition;

    if (may_keep_lock(s)) {
        state = SERVICE_CONDITION_RUNNING;
    } else if (condition == SERVICE_CONDITION_DOWN) {
        state = SERVICE_CONDITION_FREE;
    }
    buf_put_string(out, ",\"condition\":");
    json_put_string(out, holder_condition_name(condition));
    buf_put_string(out, ",\"state\":");
    json_put_string(out, holder_condition_name(state));
    if (is_phase) {
        buf_put_string(out, ",\"phase\":");
        json_put_string(out, holder_condition_name(condition));
    }
}

/* Returns 0 if the time is unknown. */
static uint64_t find_since(const struct service_singleton *s)
{
    const bool is_free =
        s->condition == SERVICE_CONDITION_FREE || s->condition == SERVICE_CONDITION_DOWN;
    const struct singleton_holder *last;

    if (s->condition == SERVICE_CONDITION_PAUSED) {
        return s->pause->time_ms;
    }
    if (s->holders_count == 0) {
        return 0;
    }
    last = &s->holders[s->holders_count - 1];
    if (last->end_ms == 0) {
        return last->start_ms;
    }
    return is_free ? last->end_ms : 0;
}

static void put_kind(struct buf *out, enum singleton_kind kind)
{
    if (kind != SINGLETON_NO_KIND) {
        buf_put_string(out, ",\"kind\":");
        json_put_string(out, kind == SINGLETON_SERVICE ? "service" : "job");
    }
}

static void put_singleton(struct buf *out, const struct service_singleton *s)
{
    unsigned ended = s->holders_count;

    json_put_number(out, "{\"env_id\":", s->head.env_id);
    buf_put_string(out, ",\"name\":");
    json_put_text(out, s->head.name, s->head.name_len);
    put_condition(out, s);
    json_put_known_time(out, ",\"since\":", find_since(s));
    if (s->holders_count > 0) {
        put_kind(out, s->holders[s->holders_count - 1].work.kind);
    }
    if (s->is_nested) {
        buf_put_string(out, ",\"nested\":true");
    }
    if (s->is_unrecorded) {
        buf_put_string(out, ",\"unrecorded\":true");
    }
    if (s->ttl_ms != 0) {
        json_put_number(out, ",\"ttl_ms\":", s->ttl_ms);
    }
    if (ended > 0 && s->holders[ended - 1].end_ms == 0) {
        ended--;
        buf_put_string(out, ",\"holder\":");
        holder_put(out, s, ended);
    }
    if (s->pause != NULL) {
        buf_put_string(out, ",\"pause\":");
        holder_put_pause(out, s->pause);
    }
    if (s->chosen != NULL) {
        json_put_number(out, ",\"moving_to\":{\"node_id\":", s->chosen->node_id);
        holder_put_place(out, s->chosen->host, s->chosen->pid);
        buf_put_char(out, '}');
    }
    put_standbys(out, s);
    if (ended > 0) {
        buf_put_string(out, ",\"last_end\":");
        holder_put(out, s, ended - 1);
    }
    json_put_known_time(out, ",\"last_success\":", s->head.last_success_ms);
    json_put_known_time(out, ",\"last_failure\":", s->head.last_failure_ms);
    buf_put_char(out, '}');
}

/* Says what a list of all environments leaves out. */
static void put_bindings(struct buf *out, const struct service_request *r)
{
    if (!r->list.all_envs || r->tenant.envs_count == 0) {
        return;
    }
    buf_put_string(out, ",\"only_envs\":[");
    for (unsigned i = 0; i < r->tenant.envs_count; i++) {
        if (i > 0) {
            buf_put_char(out, ',');
        }
        json_put_number(out, "{\"env_id\":", r->tenant.envs[i]);
        buf_put_char(out, '}');
    }
    buf_put_char(out, ']');
}

static void put_page_drains(struct buf *out, const struct service_drains *drains)
{
    if (drains == NULL || drains->count == 0) {
        return;
    }
    buf_put_string(out, ",\"drains\":");
    drain_put_all(out, drains);
    if (drains->count < drains->total) {
        buf_put_string(out, ",\"more_drains\":true");
    }
}

static void put_singletons(struct exchange *x)
{
    const struct service_singletons *page = x->request.singletons;
    struct buf *out = &x->out;
    unsigned count = 0;

    buf_put_string(out, "{\"singletons\":[");
    while (count < page->count && (count == 0 || exchange_budget_for_singleton(x))) {
        if (count > 0) {
            buf_put_char(out, ',');
        }
        put_singleton(out, &page->at[count]);
        count++;
    }
    buf_put_char(out, ']');
    if (count < page->count) {
        const struct singleton_head *last = &page->at[count - 1].head;

        cursor_put_next_in_env(out, last->name, last->name_len, last->env_id);
    } else if (page->more) {
        cursor_put_next_in_env(out, page->last, page->last_len, page->last_env_id);
    }
    put_bindings(out, &x->request);
    holder_put_token_name(out, &x->request.command.context);
    put_page_drains(out, x->request.drains);
    buf_put_string(out, ",\"reports\":true");
    json_put_known_time(out, ",\"now\":", service_time_ms(x->host->service));
    json_put_number(out, ",\"revision\":", x->request.revision);
    buf_put_string(out, "}\n");
}

void api_singletons_list_answer(struct exchange *x)
{
    const struct service_request *r = &x->request;

    if (!exchange_has_succeeded(x)) {
        return;
    }
    x->no_cache = true;
    x->has_staleness = r->consistency == SERVICE_STALE;
    x->staleness_ms = r->staleness_ms;
    put_singletons(x);
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}

/* --- Reporting ----------------------------------------------------------------------- */

struct report_body {
    struct json_text name;
    uint64_t node_id;
    uint64_t token;
    uint64_t env_id;
};

enum { REPORT_REQUIRED = (1 << 3) - 1 }; /* the first three members */

static const struct json_member report_members[] = {
    {"name", JSON_TEXT, offsetof(struct report_body, name)},
    {"node_id", JSON_ID, offsetof(struct report_body, node_id)},
    {"token", JSON_ID, offsetof(struct report_body, token)},
    {"env_id", JSON_ID, offsetof(struct report_body, env_id)},
};

/* Returns false if the request was refused. An outcome that is misspelt, or is in the body, must
 * not turn the end of the work into its beginning. */
static bool read_report_body(struct exchange *x, struct report_body *body)
{
    static const struct json_schema schema = {report_members, 4};
    const struct singleton_report report = holder_read_report(&x->head, x->reason);
    struct json_result result;
    const enum err err = json_read((const char *)x->body.data, x->body.len, &schema, body, &result);

    if (err != ERR_OK) {
        write_refuse_json(x, err, &result);
        return false;
    }
    if ((result.seen & REPORT_REQUIRED) != REPORT_REQUIRED) {
        exchange_refuse(x, ERR_BAD_JSON, "the body must have name, node_id and token");
        return false;
    }
    if (x->head.outcome != NULL && report.outcome == SINGLETON_NO_OUTCOME) {
        exchange_refuse(x, ERR_BAD_REQUEST,
                        "Callsign-Outcome must be succeeded, failed or stopped");
        return false;
    }
    return write_take_only(x, &schema);
}

/* The request needs no idempotency key: each of the two reports counts once. */
void api_singletons_report(struct exchange *x)
{
    struct command *c = &x->request.command;
    struct report_body body = {.env_id = query_env_id(&x->query)};

    if (!read_report_body(x, &body)) {
        return;
    }
    *c = (struct command){.op = COMMAND_LOCKS_REPORT,
                          .flags = COMMAND_IF_REVISION | COMMAND_IF_OWNER,
                          .env_id = body.env_id,
                          .name = x->name_buffer,
                          .node_id = body.node_id,
                          .if_revision = body.token};
    if (!json_text_copy(&body.name, x->name_buffer, sizeof(x->name_buffer), &c->name_len) ||
        !command_name_valid(c->name, c->name_len)) {
        exchange_refuse(x, ERR_BAD_NAME, NULL);
        return;
    }
    if (write_take_no_conditions(x)) {
        exchange_prepare(x, SERVICE_WRITE);
    }
}

/* Responds with one member, which says whether the record has changed. */
static void answer_record_change(struct exchange *x, const char *member)
{
    if (!exchange_has_succeeded(x)) {
        return;
    }
    buf_printf(&x->out, "{\"%s\":", member);
    json_put_bool(&x->out, x->request.verdict.removed > 0);
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}

void api_singletons_report_answer(struct exchange *x)
{
    answer_record_change(x, "changed");
}

/* --- Forgetting ---------------------------------------------------------------------- */

/* The request needs no idempotency key: a retry leaves the name forgotten. */
void api_singletons_forget(struct exchange *x)
{
    if (x->name == NULL) {
        exchange_refuse(x, ERR_BAD_QUERY, "this request takes name=");
        return;
    }
    x->request.command = (struct command){.op = COMMAND_LOCKS_FORGET,
                                          .env_id = query_env_id(&x->query),
                                          .name = x->name,
                                          .name_len = x->name_len};
    if (write_take_no_conditions(x)) {
        exchange_prepare(x, SERVICE_WRITE);
    }
}

void api_singletons_forget_answer(struct exchange *x)
{
    answer_record_change(x, "forgotten");
}
