/*
 * /api/drains: begins, renews, ends and lists the drains of hosts. It moves no holder.
 *
 * Unknown members are refused: if a misspelt reason were ignored, the caller would change the drain
 * of another script.
 */
#include <inttypes.h>
#include <sys/param.h>

#include "base/buf.h"
#include "http/api/api.h"
#include "http/drain.h"
#include "http/holder.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "http/write.h"

#define DRAIN_KEY_RULE                                                                             \
    "host must be 1 to 128 bytes long, and reason at most 120, without control characters"

/* --- Beginning and renewing ------------------------------------------------------------ */

struct drain_body {
    struct json_text host;
    uint64_t ttl_ms;
    struct json_text reason;
    bool must_exist;
    bool is_checked;
    bool is_forced;
};

/* The places of the members in the table. */
enum { DRAIN_REQUIRED = 1 << 0 | 1 << 1, DRAIN_REASON = 1 << 2 };

static const struct json_member drain_members[] = {
    {"host", JSON_TEXT, offsetof(struct drain_body, host)},
    {"ttl_ms", JSON_ID, offsetof(struct drain_body, ttl_ms)},
    {"reason", JSON_TEXT, offsetof(struct drain_body, reason)},
    {"existing", JSON_BOOL, offsetof(struct drain_body, must_exist)},
    {"check", JSON_BOOL, offsetof(struct drain_body, is_checked)},
    {"force", JSON_BOOL, offsetof(struct drain_body, is_forced)},
};

/* Copies the host and the reason into the command. Returns false if they are invalid. */
static bool take_drain_key(struct exchange *x, const struct drain_body *body, uint32_t seen)
{
    struct drain_key *key = &x->request.command.drain.key;
    char *host = x->name_buffer;
    char *reason = host + SINGLETON_HOST_MAX;

    _Static_assert(sizeof x->name_buffer >= SINGLETON_HOST_MAX + SINGLETON_REASON_MAX, "both fit");
    *key = (struct drain_key){.host.at = host, .reason.at = reason};
    if (!json_text_copy(&body->host, host, SINGLETON_HOST_MAX, &key->host.len)) {
        return false;
    }
    if ((seen & DRAIN_REASON) != 0 &&
        !json_text_copy(&body->reason, reason, SINGLETON_REASON_MAX, &key->reason.len)) {
        return false;
    }
    return command_drain_key_valid(key);
}

static enum drain_check choose_drain_check(const struct drain_body *body)
{
    if (body->is_forced) {
        return DRAIN_CHECK_NEVER;
    }
    return body->is_checked ? DRAIN_CHECK_ALWAYS : DRAIN_CHECK_IF_NEW;
}

void api_drains_post(struct exchange *x)
{
    static const struct json_schema schema = {drain_members, 6};
    const uint64_t time_ms = MAX(service_time_ms(x->host->service), 1);
    struct drain_body body = {.ttl_ms = 0};
    struct json_result result;
    const enum err err =
        json_read((const char *)x->body.data, x->body.len, &schema, &body, &result);

    if (err != ERR_OK) {
        write_refuse_json(x, err, &result);
        return;
    }
    if ((result.seen & DRAIN_REQUIRED) != DRAIN_REQUIRED) {
        exchange_refuse(x, ERR_BAD_JSON, "the body must have host and ttl_ms");
        return;
    }
    if (!write_take_only(x, &schema)) {
        return;
    }
    if (body.ttl_ms < DRAIN_TTL_MIN_MS || body.ttl_ms > DRAIN_TTL_MAX_MS) {
        exchange_refuse(x, ERR_BAD_JSON,
                        "ttl_ms must be from 1000 to 2592000000, which is 30 days");
        return;
    }
    x->request.command = (struct command){.op = COMMAND_DRAIN_SET,
                                          .drain = {.time_ms = MIN(time_ms, DRAIN_TIME_MAX_MS),
                                                    .ttl_ms = body.ttl_ms,
                                                    .must_exist = body.must_exist,
                                                    .check = choose_drain_check(&body)}};
    if (!take_drain_key(x, &body, result.seen)) {
        exchange_refuse(x, ERR_BAD_JSON, DRAIN_KEY_RULE);
        return;
    }
    if (write_take_no_conditions(x) && write_take_key(x)) {
        exchange_prepare(x, SERVICE_WRITE);
    }
}

static void refuse_for_majority(struct exchange *x)
{
    static const char *const troubles[DRAIN_VOTER_STATES] = {
        [DRAIN_VOTER_READY] = "reports no host; set its CALLSIGN_HOLDER_HOST",
        [DRAIN_VOTER_UNREACHABLE] = "is unreachable",
        [DRAIN_VOTER_BEHIND] = "is behind, or its disk stores nothing",
        [DRAIN_VOTER_STOPPING] = "is stopping",
        [DRAIN_VOTER_SHORT_OF_SPACE] = "is short of disk space",
    };
    const struct singleton_text host = x->request.command.drain.key.host;
    const struct verdict *v = &x->request.verdict;
    const struct verdict_majority *m = &v->majority;
    struct buf why;

    buf_init(&why, 2 * COMMAND_NAME_MAX);
    buf_printf(&why, "without %.*s, %u of %u voters would remain, and a majority needs %u",
               (int)host.len, host.at, m->remaining, m->voters, m->voters / 2U + 1);
    if (v->name != NULL) {
        buf_printf(&why, "; drained already: %.*s", (int)v->name->len, v->name->bytes);
    }
    if (m->unfit_id != 0) {
        buf_printf(&why, "; replica %" PRIu64 " %s", m->unfit_id, troubles[m->unfit_state]);
    }
    buf_put_char(&why, '\0');
    exchange_refuse(x, ERR_MAJORITY_AT_RISK, (const char *)why.data);
    buf_fini(&why);
}

void api_drains_post_answer(struct exchange *x)
{
    static const char *const majorities[] = {
        [VERDICT_MAJORITY_UNCHECKED] = "unchecked",
        [VERDICT_MAJORITY_KEPT] = "kept",
        [VERDICT_MAJORITY_IMPOSSIBLE] = "impossible",
    };
    const struct command *c = &x->request.command;
    const struct verdict *v = &x->request.verdict;
    struct host_drain d;

    if (v->majority.outcome == VERDICT_MAJORITY_AT_RISK) {
        refuse_for_majority(x);
        return;
    }
    if (!exchange_has_succeeded(x)) {
        return;
    }
    d = drains_make(&c->drain.key, (struct singleton_text){c->context.name, c->context.name_len});
    d.since_ms = v->owner.node_id;
    d.until_ms = v->owner.process_id;
    buf_put_string(&x->out, "{\"created\":");
    json_put_bool(&x->out, v->created);
    buf_put_string(&x->out, ",\"drain\":");
    drain_put(&x->out, &d);
    buf_put_string(&x->out, ",\"majority\":");
    json_put_string(&x->out, majorities[v->majority.outcome]);
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}

/* --- Ending ---------------------------------------------------------------------------- */

void api_drains_delete(struct exchange *x)
{
    const struct query *q = &x->query;
    const struct drain_key key = {{q->host, q->host_len}, {q->reason, q->reason_len}};

    if (!command_drain_key_valid(&key)) {
        exchange_refuse(x, ERR_BAD_QUERY, DRAIN_KEY_RULE);
        return;
    }
    if (q->all && (q->seen & QUERY_REASON) != 0) {
        exchange_refuse(x, ERR_BAD_QUERY, "all=true ends the drains of all reasons: omit reason=");
        return;
    }
    x->request.command = (struct command){.op = q->all ? COMMAND_DRAIN_END_ALL : COMMAND_DRAIN_END,
                                          .drain.key = key};
    if (write_take_no_conditions(x) && write_take_key(x)) {
        exchange_prepare(x, SERVICE_WRITE);
    }
}

void api_drains_delete_answer(struct exchange *x)
{
    if (!exchange_has_succeeded(x)) {
        return;
    }
    buf_put_string(&x->out, "{\"ended\":");
    json_put_bool(&x->out, x->request.verdict.changed);
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}

/* --- Listing --------------------------------------------------------------------------- */

void api_drains_list(struct exchange *x)
{
    const struct query *q = &x->query;
    struct service_request *r = &x->request;

    r->list = (struct service_list){.host = q->host, .host_len = q->host_len};
    r->command.context = exchange_context(x); /* for the name of the token */
    r->consistency = q->consistency;
    r->at_least = q->at_least;
    exchange_prepare(x, SERVICE_DRAINS);
}

void api_drains_list_answer(struct exchange *x)
{
    const struct service_request *r = &x->request;

    if (!exchange_has_succeeded(x)) {
        return;
    }
    x->no_cache = true;
    x->has_staleness = r->consistency == SERVICE_STALE;
    x->staleness_ms = r->staleness_ms;
    buf_put_string(&x->out, "{\"drains\":");
    drain_put_all(&x->out, r->drains);
    holder_put_token_name(&x->out, &r->command.context);
    json_put_known_time(&x->out, ",\"now\":", service_time_ms(x->host->service));
    json_put_number(&x->out, ",\"revision\":", r->revision);
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}
