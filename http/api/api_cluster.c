/*
 * /api/cluster: the cluster as this replica sees it, with or without a quorum.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "http/api/api.h"
#include "http/json.h"
#include "http/server/exchange.h"

static const char *const healths[] = {
    [SERVICE_OK] = "ok", [SERVICE_DEGRADED] = "degraded", [SERVICE_NO_QUORUM] = "no_quorum"};

static const char *const troubles[SERVICE_TROUBLES] = {
    [SERVICE_NO_TROUBLE] = "",
    [SERVICE_STOPPING] = "stopping",
    [SERVICE_NO_LEADER] = "no_leader",
    [SERVICE_NOT_A_MEMBER] = "not_a_member",
    [SERVICE_MEMBER_UNREACHABLE] = "member_unreachable",
    [SERVICE_SHORT_OF_SPACE] = "short_of_space",
    [SERVICE_CATCHING_UP] = "catching_up",
    [SERVICE_WAITS_FOR_REPLICAS] = "waits_for_replicas",
    [SERVICE_CLUSTER_UNKNOWN] = "cluster_unknown",
    [SERVICE_DATA_LOST] = "data_lost",
    [SERVICE_SECOND_CLUSTER] = "second_cluster",
    [SERVICE_STALE_STATE] = "stale",
    [SERVICE_RESTORE_DUE] = "restore_due",
    [SERVICE_MEMBER_TOO_SLOW] = "member_too_slow",
    [SERVICE_CANNOT_COMMIT] = "cannot_commit",
    [SERVICE_LEVEL_TOO_LOW] = "level_too_low",
};

static const char *const roles[] = {[SERVICE_ROLE_VOTER] = "voter",
                                    [SERVICE_ROLE_STANDBY] = "standby",
                                    [SERVICE_ROLE_SPARE] = "spare"};

/* Appends a comma, the quoted key and a colon. */
static void put_key(struct buf *out, const char *key)
{
    buf_put_string(out, ",\"");
    buf_put_string(out, key);
    buf_put_string(out, "\":");
}

static void put_number(struct buf *out, const char *key, uint64_t value)
{
    put_key(out, key);
    buf_put_decimal(out, value);
}

static void put_number_or_null(struct buf *out, const char *key, bool known, uint64_t value)
{
    put_key(out, key);
    if (known) {
        buf_put_decimal(out, value);
    } else {
        buf_put_string(out, "null");
    }
}

static void put_string(struct buf *out, const char *key, const char *value)
{
    put_key(out, key);
    json_put_string(out, value);
}

static void put_bool(struct buf *out, const char *key, bool value)
{
    put_key(out, key);
    json_put_bool(out, value);
}

static void put_member(struct buf *out, const struct service_cluster *c,
                       const struct service_member *m)
{
    bool heard = m->last_contact_ms != UINT64_MAX;

    buf_put_string(out, "{\"id\":");
    buf_put_decimal(out, m->id);
    put_string(out, "role", roles[m->role]);
    put_bool(out, "leader", m->id == c->leader_id);
    put_string(out, "peer_address", m->peer_address);
    put_string(out, "http_address", m->http_address);
    put_bool(out, "connected", m->connected);
    if (m->host[0] != '\0') {
        put_string(out, "host", m->host);
    }
    put_number_or_null(out, "lag", m->lag_known, m->lag);
    put_number_or_null(out, "last_contact_ms", heard, m->last_contact_ms);
    put_number_or_null(out, "level", m->level != 0, m->level);
    if (m->clock_known) {
        buf_printf(out, ",\"clock_offset_ms\":%" PRId64, m->clock_offset_ms);
    }
    put_string(out, "why", m->why);
    if (m->fault != LINK_FAULT_NONE) {
        put_string(out, "code", link_fault_code(m->fault));
    }
    buf_put_char(out, '}');
}

static void put_catchups(struct buf *out, const struct service_catchups *all)
{
    if (all->count == 0) {
        return;
    }
    put_key(out, "catchups");
    buf_put_char(out, '[');
    for (unsigned i = 0; i < all->count; i++) {
        const struct catchup_report *report = &all->at[i].report;

        if (i > 0) {
            buf_put_char(out, ',');
        }
        buf_put_string(out, "{\"id\":");
        buf_put_decimal(out, all->at[i].id);
        put_string(out, "phase", service_catchup_phase(report->phase));
        put_number(out, "done_bytes", report->done_bytes);
        put_number(out, "total_bytes", report->total_bytes);
        put_number(out, "elapsed_ms", report->elapsed_ms);
        put_bool(out, "too_slow", report->is_too_slow);
        if (report->is_too_slow) {
            put_string(out, "cause", service_catchup_cause(report->cause)->code);
        }
        buf_put_char(out, '}');
    }
    buf_put_char(out, ']');
}

void api_cluster_put_trouble(struct buf *out, enum service_trouble trouble, const char *why)
{
    put_string(out, "why", why);
    put_string(out, "code", troubles[trouble]);
}

void api_cluster_put_details(struct buf *out, const struct service_cluster *c)
{
    const struct service_details *d = &c->details;

    if (c->trouble == SERVICE_NOT_A_MEMBER) {
        buf_put_string(out, ",\"details\":{\"peer_address\":");
        json_put_string(out, d->peer_address);
        put_string(out, "http_address", d->http_address);
        buf_put_char(out, '}');
    } else if (c->trouble == SERVICE_CLUSTER_UNKNOWN) {
        buf_put_string(out, ",\"details\":{\"unconfirmed\":");
        json_put_bool(out, d->is_unconfirmed);
        buf_put_char(out, '}');
    } else if (c->trouble == SERVICE_DATA_LOST) {
        buf_printf(out, ",\"details\":{\"recover_on\":%" PRIu64 "}", d->recover_on);
    }
}

void api_cluster_get(struct exchange *x)
{
    exchange_prepare(x, SERVICE_CLUSTER);
}

void api_cluster_get_answer(struct exchange *x)
{
    const struct service_cluster *c = x->request.cluster;
    struct buf *out = &x->out;

    if (!exchange_has_succeeded(x)) {
        return;
    }
    buf_put_string(out, "{\"id\":");
    buf_put_decimal(out, c->replica_id);
    put_string(out, "cluster_id", c->cluster_id);
    if (c->identity[0] != '\0') {
        put_string(out, "identity", c->identity);
    } else {
        buf_put_string(out, ",\"identity\":null");
    }
    put_number(out, "level", c->level);
    put_string(out, "state", c->state);
    put_number_or_null(out, "leader", c->leader_id != 0, c->leader_id);
    put_number(out, "term", c->term);
    put_number(out, "commit_index", c->commit_index);
    put_number(out, "applied_index", c->applied_index);
    put_number(out, "revision", c->revision);
    put_number(out, "names", c->names);
    if (c->values > 0) {
        put_number(out, "values", c->values);
    }
    /* The digest is a string, because many JSON readers do not keep 64 bits of a number. */
    put_key(out, "digest");
    buf_printf(out, "\"%016llx\"", (unsigned long long)c->digest);
    put_bool(out, "ready", c->ready);
    put_string(out, "health", healths[c->health]);
    if (c->why_blocked[0] != '\0') {
        api_cluster_put_trouble(out, SERVICE_CANNOT_COMMIT, c->why_blocked);
    } else {
        api_cluster_put_trouble(out, c->trouble, c->why);
        api_cluster_put_details(out, c);
    }
    put_catchups(out, &c->catchups);
    put_key(out, "members");
    buf_put_char(out, '[');
    for (unsigned i = 0; i < c->members_count; i++) {
        if (i > 0) {
            buf_put_char(out, ',');
        }
        put_member(out, c, &c->members[i]);
    }
    buf_put_string(out, "]}\n");
    x->has_revision = true;
    x->revision = c->revision;
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}
