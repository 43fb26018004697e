/* One survey, and the move that may follow it. The surveyor's thread runs this without the lock. */
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "client/c/net/host.h"
#include "client/c/net/members/fanout.h"
#include "client/c/net/transport_state.h"

enum { SURVEY_TIMEOUT_MS = 3000 };

struct survey_run {
    struct transport *transport;
    const struct endpoints *set;
    struct fanout given;
    struct survey survey;
    const char *stranger; /* a given endpoint with an address that is other or unusable */
    bool leads_to_own[LEARNING_GIVEN_MAX];
    struct host_ips familiar[LEARNING_GIVEN_MAX]; /* the next ones, with `leads_to_own` */
};

static struct fanout plan_fanout(struct transport *t)
{
    return (struct fanout){.config = &t->config,
                           .cancel = &t->surveyor.cancel,
                           .request = {.method = "GET",
                                       .target = "/api/registry?limit=1",
                                       .condition = "Callsign-Cluster: *",
                                       .members_version = "0"},
                           .timeout_ms = SURVEY_TIMEOUT_MS};
}

static enum survey_finding classify_target(const struct survey_run *run,
                                           const struct fanout_target *target,
                                           struct learning_list *list)
{
    const struct channel_answer *a = channel_answer(target->channel);
    const char *own = run->set->learning.own.cluster;

    if (strcmp(a->cluster, own) == 0) {
        return SURVEY_OWN;
    }
    if (learning_parse(text_string(&a->members), list)) {
        return strcmp(list->cluster, own) == 0 ? SURVEY_OWN : SURVEY_OTHER;
    }
    if (a->cluster[0] != '\0' || a->untrusted) {
        return SURVEY_UNUSABLE;
    }
    return SURVEY_SILENT;
}

/* Whether an earlier given endpoint has the same address. */
static bool is_given_twice(const struct fanout_target *target)
{
    for (const struct fanout_target *at = target->next; at != NULL; at = at->next) {
        const bool is_same_port = at->host->address.port == target->host->address.port;

        if (is_same_port && IN6_ARE_ADDR_EQUAL(&at->ip, &target->ip)) {
            return !IN6_IS_ADDR_UNSPECIFIED(&at->ip);
        }
    }
    return false;
}

static bool is_familiar_target(const struct survey_run *run, const struct fanout_target *target)
{
    if (!target->has_ip) {
        return target->host->resolver == NULL;
    }
    return learning_is_familiar(&run->set->learning, target->index, &target->ip);
}

static void count_given(struct survey_run *run, const struct fanout_target *target)
{
    const struct learning *l = &run->set->learning;
    const char *json = text_string(&channel_answer(target->channel)->members);
    struct learning_list list;
    enum survey_finding finding = classify_target(run, target, &list);
    const bool is_stranger = finding == SURVEY_OTHER || finding == SURVEY_UNUSABLE;
    const bool is_familiar = is_familiar_target(run, target);
    const bool may_be_retired = is_stranger && run->survey.has_familiar;

    if (may_be_retired && learning_is_retired(l, target->index, target->host, is_familiar, json)) {
        finding = SURVEY_UNUSABLE;
    }
    if (finding == SURVEY_OWN || !is_given_twice(target)) {
        survey_count(&run->survey, finding, &list);
    }
    run->leads_to_own[target->index] |= finding == SURVEY_OWN;
    if (is_stranger) {
        run->stranger = target->host->url;
    }
    /* Otherwise a name whose records are replaced one by one would never have moved. */
    if (target->has_ip && (is_familiar || !is_stranger)) {
        host_ips_add(&run->familiar[target->index], &target->ip);
    }
}

/* These two functions return false if the survey is incomplete. */
static bool ask_learned(struct survey_run *run)
{
    const struct endpoints *set = run->set;
    struct fanout q = plan_fanout(run->transport);
    bool is_complete;

    /* Only a replica of our own cluster answers this request, even if it is cut off. */
    q.request.condition = NULL;
    q.request.cluster = set->learning.own.cluster;
    is_complete = fanout_run(&q, set, set->learning.given_count, set->count);
    for (const struct fanout_target *at = q.targets; at != NULL; at = at->next) {
        struct learning_list list;

        if (classify_target(run, at, &list) == SURVEY_OWN) {
            run->survey.has_own_learned = true;
        }
    }
    fanout_fini(&q);
    return is_complete;
}

static bool gather_findings(struct survey_run *run)
{
    if (!fanout_run(&run->given, run->set, 0, run->set->learning.given_count)) {
        return false;
    }
    for (const struct fanout_target *at = run->given.targets; at != NULL; at = at->next) {
        run->survey.has_familiar |= is_familiar_target(run, at);
    }
    for (const struct fanout_target *at = run->given.targets; at != NULL; at = at->next) {
        count_given(run, at);
    }
    if (survey_needs_learned(&run->survey) && !ask_learned(run)) {
        return false;
    }
    run->survey.now_ms = clock_now_ms();
    if (run->survey.found[SURVEY_OWN] > 0 || run->survey.has_own_learned) {
        transport_note_heard(run->transport, run->survey.now_ms);
    }
    run->survey.heard_ms = atomic_load(&run->transport->heard_ms);
    return true;
}

/* --- The consequences: these functions need the lock ------------------------------------- */

static void warn_program(const struct transport *t, const char *code, const char *message)
{
    if (t->on_warning != NULL) {
        t->on_warning(t->warning_data, code, message);
    }
}

static void update_familiar(const struct survey_run *run)
{
    struct learning learning = run->transport->set->learning;
    bool has_changed = false;

    for (size_t i = 0; i < learning.given_count; i++) {
        struct host_ips *familiar = &learning.given[i].familiar;

        if (run->leads_to_own[i] && !host_ips_equal(familiar, &run->familiar[i])) {
            *familiar = run->familiar[i];
            has_changed = true;
        }
    }
    if (has_changed) {
        transport_replace_endpoints(run->transport, &learning);
    }
}

static void stay_in_cluster(const struct survey_run *run, bool is_disputed)
{
    const bool was_disputed = atomic_exchange(&run->transport->is_disputed, is_disputed);
    const bool is_usable = run->survey.found[SURVEY_UNUSABLE] == 0;
    char message[CHANNEL_WHY_MAX];

    update_familiar(run);
    if (is_disputed && !was_disputed) {
        (void)snprintf(message, sizeof(message),
                       "%s leads to another cluster%s; this program stays in cluster %s for now. "
                       "Check its endpoints",
                       run->stranger, is_usable ? "" : " that it cannot use, or TLS has failed",
                       run->set->learning.own.cluster);
        warn_program(run->transport, "wrong_cluster", message);
    }
}

static void move_to_other(const struct survey_run *run, const char *reason)
{
    const struct learning *former = &run->set->learning;
    struct learning learning = {.given_count = former->given_count};
    struct transport *t = run->transport;
    char message[CHANNEL_WHY_MAX];

    for (size_t i = 0; i < former->given_count; i++) {
        learning.given[i].host = former->given[i].host;
    }
    for (const struct fanout_target *at = run->given.targets; at != NULL; at = at->next) {
        const char *json = text_string(&channel_answer(at->channel)->members);

        /* A retired address may have a third cluster. */
        if (!learning_is_foreign(json, run->survey.other.cluster)) {
            (void)learning_take(&learning, at->index, json);
        }
    }
    if (!transport_switch(t, &learning)) {
        t->surveyor.is_due = true;
        return;
    }
    memset(&t->surveyor.absence, 0, sizeof(t->surveyor.absence));
    (void)snprintf(message, sizeof(message),
                   "this program moves to another cluster, from %s to %s, because %s; any locks "
                   "that it held are lost",
                   former->own.cluster, learning.own.cluster, reason);
    warn_program(t, "cluster_changed", message);
}

static void act_on_findings(const struct survey_run *run)
{
    struct transport *t = run->transport;

    switch (survey_decide(&run->survey, &t->set->learning.own, &t->surveyor.absence)) {
    case SURVEY_STAY:
        stay_in_cluster(run, false);
        break;
    case SURVEY_STAY_AND_WARN:
        stay_in_cluster(run, true);
        break;
    case SURVEY_NAMES_MOVED:
        move_to_other(run, "its host names lead there now");
        break;
    case SURVEY_CLUSTER_REPLACED:
        move_to_other(run, "that has the addresses of all former members");
        break;
    case SURVEY_CLUSTER_GONE:
        move_to_other(run, "its endpoints lead there, and the former one is gone");
        break;
    }
}

void transport_survey(struct transport *t, const struct endpoints *set)
{
    struct survey_run run = {.transport = t, .set = set, .given = plan_fanout(t)};
    const bool is_complete = gather_findings(&run);

    (void)pthread_mutex_lock(&t->lock);
    if (is_complete) {
        act_on_findings(&run);
    } else {
        memset(&t->surveyor.absence, 0, sizeof(t->surveyor.absence));
    }
    (void)pthread_mutex_unlock(&t->lock);
    fanout_fini(&run.given);
}
