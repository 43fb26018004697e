/*
 * /api/cluster/ca: shows the CA of a managed cluster, and begins its rotation (trust/ca.h).
 */
#include <inttypes.h>

#include "http/api/api.h"
#include "http/api/vault_call.h"
#include "http/control/step_call.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "trust/keyholders.h"

enum { GRACE_DEFAULT_S = 7 * 86400, GRACE_MAX_S = 365 * 86400 };

struct ca_call {
    struct vault_call call;
    uint64_t grace_s;
    bool is_fresh;       /* the client wants a new key in any case */
    bool has_new_key;    /* this request has created a new key */
    const char *warning; /* static text, or NULL */
    struct keyholders_change keyholder;
    struct ca ca;
};

/* --- Showing ----------------------------------------------------------------------- */

/* Begins the response with the description of the CA. */
static void put_ca(struct exchange *x, const struct ca *ca)
{
    static const char *const phases[] = {
        [CA_STEADY] = "steady", [CA_TRUSTING] = "trusting", [CA_SWITCHING] = "switching"};
    struct buf *out = &x->out, *pem = &x->call->texts;

    buf_reset(pem);
    ca_put_trusted(ca, pem);
    buf_printf(out, "{\"phase\":\"%s\",\"certificates\":", phases[ca->phase]);
    json_put_text(out, (const char *)pem->data, pem->len);
    if (ca->phase == CA_TRUSTING) {
        const uint64_t now_s = service_time_s(x->host->service);

        buf_put_string(out, ",\"switch_time\":");
        json_put_time(out, (ca->switch_s != 0 ? ca->switch_s : now_s) * 1000);
    }
}

static void put_missing_members(struct exchange *x, const struct ca *ca)
{
    const struct service_cluster *k = x->request.cluster;
    const char *comma = "";

    if (ca->phase == CA_STEADY) {
        return;
    }
    buf_put_string(&x->out, ",\"waits_for\":[");
    for (unsigned i = 0; i < k->members_count; i++) {
        if (!ca_is_installed(ca, &x->host->vault, k->members[i].id)) {
            buf_printf(&x->out, "%s{\"id\":%" PRIu64 "}", comma, k->members[i].id);
            comma = ",";
        }
    }
    buf_put_char(&x->out, ']');
}

static void put_former_members(struct exchange *x, const struct ca *ca)
{
    struct keyholders k;
    unsigned count = 0;
    uint64_t id;

    vault_call_get_keyholders(x, ca, &k);
    for (size_t at = 0; keyholders_next_former(&k, &at, &id); count++) {
        buf_put_string(&x->out, count == 0 ? ",\"former_members\":[" : ",");
        buf_printf(&x->out, "{\"id\":%" PRIu64 "}", id);
    }
    if (count == 0) {
        return;
    }
    buf_put_string(&x->out, "],\"warning\":\"a former member has the key of a CA that the "
                            "cluster trusts; ");
    if (keyholders_former_has_newest(&k)) {
        buf_put_string(&x->out, "run `callsign ca rotate`\"");
    } else {
        buf_put_string(&x->out, "that ends with this rotation\"");
    }
}

static void reply_ca(struct exchange *x)
{
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}

static void show_ca(struct exchange *x)
{
    struct ca ca;

    if (!vault_call_find_ca(x, &ca)) {
        return;
    }
    put_ca(x, &ca);
    put_missing_members(x, &ca);
    put_former_members(x, &ca);
    ca_fini(&ca);
    reply_ca(x);
}

void api_ca_get(struct exchange *x)
{
    const struct vault_call call = {show_ca, NULL};

    vault_call_begin(x, &call, sizeof(call));
}

/* --- Rotating ---------------------------------------------------------------------- */

/* Returns why the new CA of a rotation must not replace the old one, or NULL if it may. */
static const char *find_flaw(const struct exchange *x, const struct ca *ca)
{
    struct keyholders k;

    if (ca->phase == CA_STEADY) {
        return NULL;
    }
    vault_call_get_keyholders(x, ca, &k);
    if (keyholders_former_has_newest(&k)) {
        return "a former member has the key of the new CA, so the rotation has begun again with "
               "another one and a full grace period: run `callsign ca update` for each client";
    }
    if (!ca_newest_is_valid(ca, (int64_t)service_time_s(x->host->service))) {
        return "the new CA was made with a wrong clock, so the rotation has begun again with "
               "another one and a full grace period: run `callsign ca update` for each client";
    }
    return NULL;
}

/* Returns the grace period in seconds. If the rotation restarts unexpectedly, no client trusts the
 * new CA yet, and a short grace period would lock the clients out. */
static uint64_t choose_grace(const struct ca_call *c)
{
    if (c->warning != NULL && c->grace_s < GRACE_DEFAULT_S) {
        return GRACE_DEFAULT_S;
    }
    return c->grace_s;
}

/* Begins a rotation. If one is in progress and its new CA is usable, only changes the time of the
 * switch. */
static void change_ca(struct exchange *x)
{
    struct ca_call *c = x->call->state;
    struct vault_record change;
    uint64_t grace_s;

    c->warning = NULL;
    if (!c->is_fresh) {
        c->warning = find_flaw(x, &c->ca);
    }
    c->has_new_key = c->ca.phase == CA_STEADY || c->is_fresh || c->warning != NULL;
    if (c->ca.phase == CA_SWITCHING) {
        if (c->has_new_key) {
            exchange_refuse(x, ERR_CA_SWITCHING, NULL);
        } else {
            show_ca(x);
        }
        return;
    }
    grace_s = choose_grace(c);
    if (grace_s != 0 && !vault_call_check_time(x)) {
        return;
    }
    if (c->has_new_key && !ca_rotate(&c->ca)) {
        exchange_refuse(x, ERR_NOT_MANAGED, "the CA of the cluster is damaged");
        return;
    }
    c->ca.switch_s = 0;
    if (grace_s != 0) {
        c->ca.switch_s = service_time_s(x->host->service) + grace_s;
    }
    change = ca_change(&c->ca, &x->call->texts);
    vault_call_change(x, &change);
}

static void rotate(struct exchange *x)
{
    struct ca_call *c = x->call->state;
    struct keyholders k;

    if (!vault_call_find_ca(x, &c->ca)) {
        return;
    }
    vault_call_get_keyholders(x, &c->ca, &k);
    if (keyholders_find_change(&k, &c->keyholder)) {
        vault_call_prepare(x, &c->keyholder.record);
    } else {
        change_ca(x);
    }
}

static void on_rotating(struct exchange *x)
{
    struct ca_call *c = x->call->state;

    put_ca(x, &c->ca);
    ca_fini(&c->ca);
    buf_put_string(&x->out, ",\"new_key\":");
    json_put_bool(&x->out, c->has_new_key);
    if (c->warning != NULL) {
        buf_printf(&x->out, ",\"warning\":\"%s\"", c->warning);
    }
    reply_ca(x);
}

void api_ca_post(struct exchange *x)
{
    static const struct json_member members[] = {
        {"grace_s", JSON_ID, offsetof(struct ca_call, grace_s)},
        {"fresh", JSON_BOOL, offsetof(struct ca_call, is_fresh)}};
    static const struct json_schema schema = {members, 2};
    struct ca_call c = {.call = {rotate, on_rotating}, .grace_s = GRACE_DEFAULT_S};
    uint32_t seen;

    if (!vault_call_read_body(x, &schema, &c, &seen)) {
        return;
    }
    if (c.grace_s > GRACE_MAX_S) {
        exchange_refuse(x, ERR_BAD_REQUEST, "the grace period must be at most 365 days");
        return;
    }
    vault_call_begin(x, &c.call, sizeof(c));
}
