#include "http/api/vault_call.h"

#include <stdlib.h>

#include "base/mem.h"
#include "http/auth.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "http/server/exchange_call.h"
#include "http/write.h"
#include "raft_fsm/feature.h"
#include "trust/keyholders.h"

_Static_assert((int)SERVICE_MEMBERS_MAX <= (int)KEYHOLDERS_MEMBERS_MAX, "all members fit");

static const struct vault_call *call_of(const struct exchange *x)
{
    return x->call->state;
}

static void ask_then(struct exchange *x, enum service_op op, void (*then)(struct exchange *x))
{
    x->call->then = then;
    exchange_prepare(x, op);
}

/* --- Reading --------------------------------------------------------------------- */

static void on_cluster(struct exchange *x)
{
    if (!exchange_has_succeeded(x)) {
        return;
    }
    exchange_refresh_vault(x->host);
    /* The token was accepted before this replica caught up, so it may have been revoked. */
    if (!auth_confirm(x, &x->host->vault)) {
        return;
    }
    if (x->request.cluster->level < FEATURE_LEVEL_OLDEST) {
        exchange_refuse(x, ERR_NOT_CAUGHT_UP, NULL);
    } else if (x->host->config->is_managed && x->host->vault.version == 0) {
        exchange_refuse(x, ERR_NOT_CAUGHT_UP, NULL); /* the vault is not in the log yet */
    } else if (x->host->conns.now_ms >= x->call->end_ms) {
        exchange_refuse(x, ERR_OVERLOADED, NULL);
    } else {
        call_of(x)->decide(x);
    }
}

static void on_caught_up(struct exchange *x)
{
    if (exchange_has_succeeded(x)) {
        ask_then(x, SERVICE_CLUSTER, on_cluster);
    }
}

static void catch_up(struct exchange *x, void (*then)(struct exchange *x))
{
    x->request.command = (struct command){.op = COMMAND_GET};
    ask_then(x, SERVICE_CATCH_UP, then);
}

bool vault_call_read_body(struct exchange *x, const struct json_schema *schema, void *values,
                          uint32_t *ret_seen)
{
    struct json_result result = {.seen = 0};

    if (x->body.len > 0 &&
        json_read((const char *)x->body.data, x->body.len, schema, values, &result) != ERR_OK) {
        write_refuse_json(x, result.err, &result);
        return false;
    }
    *ret_seen = result.seen;
    if (!write_take_only(x, schema)) {
        return false;
    }
    return write_take_no_conditions(x);
}

void vault_call_begin(struct exchange *x, const struct vault_call *call, size_t size)
{
    exchange_call_begin(x);
    x->call->end_ms = x->host->conns.now_ms + x->host->config->request_timeout_ms;
    x->call->state = mem_copy(call, size);
    x->no_cache = true;
    catch_up(x, on_caught_up);
}

bool vault_call_find_ca(struct exchange *x, struct ca *ret_ca)
{
    if (!ca_find(&x->host->vault, ret_ca)) {
        exchange_refuse(x, ERR_NOT_MANAGED, NULL);
        return false;
    }
    return true;
}

const struct service_member *vault_call_find_member(const struct exchange *x, uint64_t id)
{
    const struct service_cluster *k = x->request.cluster;

    for (unsigned i = 0; i < k->members_count; i++) {
        if (k->members[i].id == id) {
            return &k->members[i];
        }
    }
    return NULL;
}

void vault_call_get_keyholders(const struct exchange *x, const struct ca *ca,
                               struct keyholders *ret_keyholders)
{
    const struct service_cluster *k = x->request.cluster;

    *ret_keyholders =
        (struct keyholders){.vault = &x->host->vault, .ca = ca, .count = k->members_count};
    for (unsigned i = 0; i < k->members_count; i++) {
        ret_keyholders->members[i] = k->members[i].id;
    }
}

bool vault_call_check_time(struct exchange *x)
{
    if (!service_time_is_agreed(x->host->service)) {
        exchange_refuse(x, ERR_CLOCKS_DIFFER, NULL);
        return false;
    }
    return true;
}

/* --- Changing -------------------------------------------------------------------- */

/* This replica catches up before it responds, so that the client's next request sees the change.
 * The change is made even if catching up fails. */
static void on_changed(struct exchange *x)
{
    if (x->request.err == ERR_PRECONDITION_FAILED) {
        catch_up(x, on_caught_up);
    } else if (exchange_has_succeeded(x)) {
        const struct vault_call *call = call_of(x);

        catch_up(x, call->done != NULL ? call->done : on_caught_up);
    }
}

void vault_call_change(struct exchange *x, const struct vault_record *change)
{
    x->request.command = (struct command){.op = COMMAND_VAULT_SET, .record = *change};
    ask_then(x, SERVICE_WRITE, on_changed);
}

static void on_prepared(struct exchange *x)
{
    if (x->request.err == ERR_PRECONDITION_FAILED || exchange_has_succeeded(x)) {
        catch_up(x, on_caught_up);
    }
}

void vault_call_prepare(struct exchange *x, const struct vault_record *change)
{
    x->request.command = (struct command){.op = COMMAND_VAULT_SET, .record = *change};
    ask_then(x, SERVICE_WRITE, on_prepared);
}

static void on_members_changed(struct exchange *x)
{
    const char *why = x->request.members->why;

    if (x->request.err == ERR_OK || x->request.err == ERR_MEMBER_NOT_FOUND) {
        catch_up(x, on_caught_up);
    } else {
        exchange_refuse(x, x->request.err, why[0] != '\0' ? why : NULL);
    }
}

void vault_call_change_members(struct exchange *x, const struct service_members *change)
{
    free(x->request.members);
    x->request.members = mem_copy(change, sizeof(*change));
    ask_then(x, SERVICE_MEMBERS, on_members_changed);
}

void vault_call_remove_member(struct exchange *x, uint64_t id)
{
    vault_call_change_members(x, &(struct service_members){.op = SERVICE_MEMBERS_REMOVE, .id = id});
}
