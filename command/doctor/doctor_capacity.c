/*
 * Finds clusters whose clients would not fit on the replicas that remain after the loss of one,
 * or whose values approach their quota.
 */
#include <inttypes.h>
#include <sys/param.h>

#include "command/doctor/doctor.h"

enum {
    WARN_PERCENT = 80,        /* clients do not spread evenly, and reconnect before they close */
    VALUES_WARN_PERCENT = 80, /* as the alert CallsignValuesAlmostFull */
    VOTERS_MIN = 3,           /* a smaller cluster does not survive the loss of a voter */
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
    const uint64_t remaining = u->limit * (v->voters - 1);
    struct doctor_finding *f;

    if (u->used * 100 <= remaining * WARN_PERCENT) {
        return;
    }
    f = doctor_find(d, DOCTOR_WARNING, "capacity_short");
    doctor_say(f->what, "clients have %" PRIu64 " %s; without one replica, the limit is %" PRIu64,
               u->used, u->what, remaining);
    doctor_say(f->why, "if a replica fails, the others may have to refuse clients");
    doctor_say(f->advice,
               "raise %s on each replica, and LimitNOFILE if its log has file_limit_low; then "
               "restart one at a time",
               u->option);
    doctor_add_job(d, f->command, DOCTOR_START, v->source->url);
}

static void judge_values(struct doctor *d, const struct doctor_look *l)
{
    const uint64_t used = l->first.metrics[DOCTOR_VALUES_BYTES];
    const uint64_t quota = l->first.metrics[DOCTOR_VALUES_BYTES_MAX];
    struct doctor_finding *f;

    if (quota == 0 || used * 100 <= quota * VALUES_WARN_PERCENT) {
        return;
    }
    f = doctor_find(d, DOCTOR_WARNING, "values_short");
    doctor_say(f->what, "the values take %" PRIu64 " %% of their quota", used * 100 / quota);
    doctor_say(f->why, "at the quota, values cannot be added or grow");
    doctor_say(
        f->advice,
        "remove unused values, or raise values-max-mib on each replica and restart one at a time");
    doctor_add_job(d, f->command, DOCTOR_START, l->url);
}

void doctor_judge_capacity(struct doctor *d, const struct doctor_view *v)
{
    struct capacity_use streams = {.what = "watches and long polls", .option = "watch-streams"};
    struct capacity_use others = {.what = "connections", .option = "http-connections"};

    judge_values(d, v->source);
    if (v->voters < VOTERS_MIN) {
        return;
    }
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
