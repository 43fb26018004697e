/*
 * /api/cluster/ca: shows the CA of a managed cluster, and begins its rotation (trust/ca.h).
 */
#include <inttypes.h>
#include <time.h>

#include "http/api/api.h"
#include "http/api/vault_call.h"
#include "http/control/node_call.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "trust/ca.h"

enum { GRACE_DEFAULT_S = 7 * 86400, GRACE_MAX_S = 365 * 86400 };

struct ca_call {
    struct vault_call call;
    uint64_t grace_s;
    struct ca ca;
};

/* `members` is NULL if they were not asked for. */
static void reply_ca(struct exchange *x, struct ca *ca, const struct service_cluster *members)
{
    static const char *const phases[] = {
        [CA_STEADY] = "steady", [CA_TRUSTING] = "trusting", [CA_SWITCHING] = "switching"};
    struct buf *out = &x->out, *pem = &x->call->texts;

    buf_reset(pem);
    ca_put_trusted(ca, pem);
    buf_printf(out, "{\"phase\":\"%s\",\"certificates\":", phases[ca->phase]);
    json_put_text(out, (const char *)pem->data, pem->len);
    if (ca->phase == CA_TRUSTING) {
        buf_put_string(out, ",\"switch_time\":");
        json_put_time(out, ca->switch_s * 1000);
    }
    if (members != NULL && ca->phase != CA_STEADY) {
        const char *comma = "";

        buf_put_string(out, ",\"waits_for\":[");
        for (unsigned i = 0; i < members->members_count; i++) {
            if (!ca_is_installed(ca, &x->host->vault, members->members[i].id)) {
                buf_printf(out, "%s{\"id\":%" PRIu64 "}", comma, members->members[i].id);
                comma = ",";
            }
        }
        buf_put_char(out, ']');
    }
    buf_put_string(out, "}\n");
    ca_fini(ca);
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}

static void show_ca(struct exchange *x)
{
    struct ca ca;

    if (vault_call_find_ca(x, &ca)) {
        reply_ca(x, &ca, x->request.cluster);
    }
}

void api_ca_get(struct exchange *x)
{
    const struct vault_call call = {show_ca, NULL};

    vault_call_begin(x, &call, sizeof(call));
}

/* During a rotation, this only changes the time of the switch. */
static void rotate(struct exchange *x)
{
    struct ca_call *c = x->call->state;
    const int64_t now_s = time(NULL);
    struct vault_record change;

    if (!vault_call_find_ca(x, &c->ca)) {
        return;
    }
    if (c->ca.phase == CA_SWITCHING) {
        reply_ca(x, &c->ca, x->request.cluster);
        return;
    }
    if (c->ca.phase == CA_STEADY && !ca_rotate(&c->ca, now_s)) {
        exchange_refuse(x, ERR_NOT_MANAGED, "the CA of the cluster is damaged");
        return;
    }
    c->ca.switch_s = (uint64_t)now_s + c->grace_s;
    change = ca_change(&c->ca, &x->call->texts);
    vault_call_change(x, &change);
}

static void on_rotating(struct exchange *x)
{
    struct ca_call *c = x->call->state;

    reply_ca(x, &c->ca, NULL);
}

void api_ca_post(struct exchange *x)
{
    static const struct json_member members[] = {{"grace_s", JSON_ID, 0}};
    static const struct json_schema schema = {members, 1};
    struct ca_call c = {.call = {rotate, on_rotating}, .grace_s = GRACE_DEFAULT_S};
    uint32_t seen;

    if (!vault_call_read_body(x, &schema, &c.grace_s, &seen)) {
        return;
    }
    if (c.grace_s > GRACE_MAX_S) {
        exchange_refuse(x, ERR_BAD_REQUEST, "the grace period must be at most 365 days");
        return;
    }
    vault_call_begin(x, &c.call, sizeof(c));
}
