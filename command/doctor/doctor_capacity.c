/*
 * Finds clusters whose clients would not fit on the replicas that remain after the loss of one,
 * or whose state approaches a limit.
 */
#include <inttypes.h>
#include <sys/param.h>

#include "command/doctor/doctor.h"

enum {
    WARN_PERCENT = 80, /* clients do not spread evenly, and reconnect before they close */
    VOTERS_MIN = 3,    /* a smaller cluster does not survive the loss of a voter */
};

/* The use of one limit in the whole cluster. */
struct capacity_use {
    const char *what, *option;
    uint64_t used;
    uint64_t limit; /* the lowest limit of a replica; 0 if none reports it */
};

static void add_use(struct capacity_use *u, uint64_t used, uint64_t limit)
{
    if (limit == 0) {
        return;
    }
    u->used += used;
    if (u->limit == 0 || limit < u->limit) {
        u->limit = limit;
    }
}

static void judge_use(struct doctor *d, const struct doctor_view *v, const struct capacity_use *u)
{
    const bool survives = v->voters >= VOTERS_MIN;
    const unsigned replicas = survives ? v->voters - 1 : v->voters;
    const uint64_t remaining = u->limit * replicas;
    struct doctor_finding *f;

    if (u->used * 100 <= remaining * WARN_PERCENT) {
        return;
    }
    f = doctor_find(d, DOCTOR_WARNING, "capacity_short");
    doctor_say(f->what, "clients have %" PRIu64 " %s; %sthe limit is %" PRIu64, u->used, u->what,
               survives ? "without one replica, " : "", remaining);
    doctor_say(f->why, "at the limit, the client with the most is refused");
    doctor_say(f->advice,
               "if callsign top shows no leak, raise %s on each replica, and LimitNOFILE if its "
               "log has file_limit_low; then restart one at a time",
               u->option);
    doctor_add_job(d, f->command, DOCTOR_START, v->source->url);
}

/* The thresholds are those of the alerts. Spare leases are refused from half of their limit, and
 * one environment gets two thirds of the tickets or claims. */
static const struct capacity_quota {
    const char *code, *what;
    unsigned used, limit; /* metrics */
    unsigned warn_percent;
    const char *why, *advice;
} quotas[] = {
    {"values_short", "values", DOCTOR_VALUES_BYTES, DOCTOR_VALUES_BYTES_MAX, 80,
     "at the quota, large environments cannot add values",
     "remove unused values, or raise values-max-mib on each replica and restart one at a time"},
    {"names_short", "names", DOCTOR_NAMES_BYTES, DOCTOR_NAMES_BYTES_MAX, 80,
     "at the quota, large environments cannot register names",
     "remove unused names, or raise names-max-mib if it is below 768"},
    {"leases_short", "leases", DOCTOR_LEASES, DOCTOR_LEASES_MAX, 40,
     "a client with many gets no spare lease from 50 %, and none at all at 100 %",
     "if it leaks sessions, correct it, and run callsign node sweep with its name"},
    {"tickets_short", "tickets of locks", DOCTOR_TICKETS, DOCTOR_TICKETS_MAX, 50,
     "from 67 %, the largest environment may get no further ticket",
     "check whether its programs release their locks"},
    {"claims_short", "claims", DOCTOR_CLAIMS, DOCTOR_CLAIMS_MAX, 50,
     "from 67 %, the largest environment may get no further claim",
     "check whether its programs confirm or abort their claims"},
};

static void judge_quota(struct doctor *d, const struct doctor_look *l,
                        const struct capacity_quota *q)
{
    const uint64_t used = l->first.metrics[q->used];
    const uint64_t limit = l->first.metrics[q->limit];
    struct doctor_finding *f;

    if (limit == 0 || used * 100 <= limit * q->warn_percent) {
        return;
    }
    f = doctor_find(d, DOCTOR_WARNING, q->code);
    doctor_say(f->what, "the %s take %" PRIu64 " %% of their quota", q->what, used * 100 / limit);
    doctor_say(f->why, "%s", q->why);
    doctor_say(f->advice, "find the largest user; %s", q->advice);
    doctor_add_call(d, f->command, "top", l->url);
}

static void judge_token_limits(struct doctor *d, const struct doctor_look *l)
{
    for (unsigned i = 0; i < l->limits_count; i++) {
        const struct doctor_limit *limit = &l->limits[i];
        struct doctor_finding *f = doctor_find(d, DOCTOR_WARNING, "token_limit_near");

        doctor_say(f->what,
                   "the token %s has %s%" PRIu64 ", and environment %" PRIu64 " uses %" PRIu64,
                   limit->token, limit->binding, limit->max, limit->env_id, limit->used);
        doctor_say(f->why,
                   "at its limit, the token can add no more; the data of all writers counts");
        doctor_say(f->advice, "remove unused data, or rotate the token with a higher limit "
                              "(docs/operations/security.md, Rotate a token); the use is shown by");
        doctor_add_call(d, f->command, "top", l->url);
    }
}

void doctor_judge_capacity(struct doctor *d, const struct doctor_view *v)
{
    struct capacity_use streams = {.what = "watches and long polls", .option = "watch-streams"};
    struct capacity_use others = {.what = "connections", .option = "http-connections"};

    for (size_t i = 0; i < sizeof(quotas) / sizeof(quotas[0]); i++) {
        judge_quota(d, v->source, &quotas[i]);
    }
    judge_token_limits(d, v->source);
    for (unsigned i = 0; i < v->cluster->members_count; i++) {
        const struct doctor_look *l = doctor_look_of(d, v, v->cluster->members[i].id);

        if (l != NULL && l->first.counted) {
            const uint64_t *m = l->first.metrics;
            const uint64_t all = MAX(m[DOCTOR_CONNECTIONS], m[DOCTOR_STREAMS]);

            add_use(&streams, m[DOCTOR_STREAMS], m[DOCTOR_STREAMS_MAX]);
            add_use(&others, all - m[DOCTOR_STREAMS], m[DOCTOR_CONNECTIONS_MAX]);
        }
    }
    judge_use(d, v, &streams);
    judge_use(d, v, &others);
}
