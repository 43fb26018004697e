/*
 * Decides what a pod does at its start. The first line that applies counts:
 *
 *   it has data, and is neither dismissed nor retired    run               take_step
 *   a later cluster responds                             join it           join_cluster
 *   its cluster is retired, and it is the survivor       recover           recover_cluster
 *   its own cluster responds, and is not retired         join it again     join_cluster
 *   it has a permission, and all pods are empty          bootstrap         follow_others
 *   otherwise                                            wait, and say why
 *
 * A cluster is retired if the operator has ordered its recovery. pod_watch.c dismisses a replica.
 */
#include "setup/pod.h"

#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "daemon/replica.h"
#include "setup/pod_internal.h"

enum { RETRY_MS = 500 };

static bool join_cluster(struct pod *p, const struct pod_view *view)
{
    const struct pod_state *s = &p->state;
    const bool is_same = strcmp(view->cluster, s->cluster) == 0;
    const bool is_member = pod_survey_lists(view, p->id);

    /* An empty member does not wait for a leader, because one of two voters is needed to elect
     * it. */
    if (!view->leads && (s->has_data || !is_member)) {
        return setup_fail(&p->setup, "the cluster %s has no leader", view->cluster);
    }
    if (is_member && is_same && !s->is_dismissed && s->ca_step >= p->shared.ca.step) {
        return true; /* the directory of an earlier start still waits for its data */
    }
    if (is_member) {
        return pod_volume_join(p, view);
    }
    if (p->id > p->shared.replicas) {
        /* This explains a removal, so the pod may add itself when the set grows again. */
        if (s->instance[0] != '\0') {
            (void)pod_volume_write(p, p->data_dir, POD_INSTANCE, "");
        }
        return setup_fail(&p->setup, "this pod is not among the %" PRIu64 " replicas of the set",
                          p->shared.replicas);
    }
    if (is_same && strcmp(s->instance, p->instance) == 0) {
        return setup_fail(&p->setup, "this pod was removed from its cluster: to add it again, "
                                     "delete the pod");
    }
    if (!pod_survey_add_self(p, view)) {
        return false;
    }
    return pod_volume_join(p, view);
}

/* The other pods may see the order later than the survivor, and would serve concurrently with it.
 * So it waits until they have stopped. */
static bool recover_cluster(struct pod *p, const struct pod_survey *survey)
{
    if (p->id != p->shared.survivor) {
        return setup_fail(&p->setup, "pod %" PRIu64 " has not recovered the cluster yet",
                          p->shared.survivor - 1);
    }
    if (!p->state.has_data) {
        return setup_fail(&p->setup, "this pod has no data to recover: name another survivor");
    }
    if (survey->best.id != 0) {
        return setup_fail(&p->setup, "the recovery begins when pod %" PRIu64 " has stopped",
                          survey->best.id - 1);
    }
    if (survey->has_unknown) {
        return false;
    }
    return pod_volume_recover(p);
}

static bool explain_wait(struct pod *p, const struct pod_survey *survey)
{
    char reason[SETUP_WHY_MAX];

    if (p->state.has_data || survey->best.id != 0) {
        return setup_fail(&p->setup, "no pod of the present cluster responds");
    }
    if (!survey->is_empty) {
        memcpy(reason, p->setup.why, sizeof reason);
        return setup_fail(&p->setup, "this pod is empty, but another one may have data: %s",
                          reason);
    }
    /* This is also the state at each first start, so the remedies stand only in the manual. */
    return setup_fail(&p->setup,
                      "all pods are empty, and pod 0 has no permission to bootstrap yet");
}

/* The step of a pod that cannot simply run with its data. */
static bool follow_others(struct pod *p)
{
    struct pod_survey survey;
    const struct pod_view *best = &survey.best;

    pod_report_serve(p); /* the survey may take longer than the others wait */
    pod_survey_take(p, false, &survey);
    if (survey.has_data) {
        pod_volume_refuse_permission(p, "another pod has data");
    } else if (survey.has_stranger) {
        pod_volume_refuse_permission(p, p->setup.why);
    } else if (survey.is_empty && !p->state.has_data && pod_volume_has_permission(p)) {
        return pod_volume_bootstrap(p);
    }
    if (best->id != 0 && strcmp(best->cluster, p->state.cluster) >= 0 &&
        !pod_secret_retires(p, best->cluster)) {
        return join_cluster(p, best);
    }
    if (pod_secret_retires(p, p->state.cluster)) {
        return recover_cluster(p, &survey);
    }
    if (survey.has_unknown) {
        return false;
    }
    return explain_wait(p, &survey);
}

/* Returns true if the data directory is ready to run. */
static bool take_step(struct pod *p)
{
    const struct pod_state *s = &p->state;
    bool has_shared;

    if (!pod_volume_load(p)) {
        (void)pod_secret_load(p); /* for the report */
        pod_volume_refuse_permission(p, p->setup.why);
        return false;
    }
    has_shared = pod_secret_load(p);
    if (s->has_data) {
        pod_volume_refuse_permission(p, "this pod has data");
        if (has_shared && strcmp(s->name, p->shared.name) != 0) {
            return setup_fail(&p->setup,
                              "the volume belongs to %s, but the secret to %s: keep the volume, "
                              "and bring back the earlier secret, or delete the present one",
                              s->name, p->shared.name);
        }
        if (!s->is_dismissed && !pod_secret_retires(p, s->cluster)) {
            return true;
        }
    }
    if (!has_shared) {
        return false;
    }
    return follow_others(p);
}

static bool try_to_start(struct pod *p)
{
    if (take_step(p)) {
        pod_report_stop(p); /* the watch forks, and the replica needs the port */
        if (pod_watch_start(p)) {
            return true;
        }
    }
    pod_report_serve(p);
    return false;
}

static void wait_until_runnable(struct pod *p)
{
    char logged[SETUP_WHY_MAX] = "";
    uint64_t logged_ms = 0;

    while (!try_to_start(p)) {
        const bool is_due = log_due(&logged_ms, clock_now_ms(), POD_COMPLAIN_MS);

        if (is_due || strcmp(logged, p->setup.why) != 0) {
            memcpy(logged, p->setup.why, sizeof logged);
            log_event(LOG_WARN, "pod_waits", "why=%s action=%s", LOG_Q(logged),
                      LOG_Q("if this lasts, see " POD_MANUAL));
        }
        (void)poll(NULL, 0, RETRY_MS);
    }
}

static void on_stop_signal(int number)
{
    (void)number;
    _exit(REPLICA_EXIT_OK);
}

static bool prepare_volume(struct pod *p, struct config *ret)
{
    log_set_level(p->given.log_level);
    /* The first process of a container ignores signals for which it has no handler. */
    (void)signal(SIGTERM, on_stop_signal);
    (void)signal(SIGINT, on_stop_signal);
    (void)signal(SIGHUP, SIG_IGN);
    if (!pod_volume_lock(p)) {
        return false;
    }
    wait_until_runnable(p);
    return pod_options_configure(p, &p->state, p->data_dir, ret);
}

enum config_action pod_prepare(char **argv, char **envp, struct config *ret, char *errmsg,
                               size_t errmsg_len)
{
    struct pod *p = mem_zalloc(1, sizeof *p);
    enum config_action action;

    p->envp = envp;
    action = pod_options_read(p, argv);
    if (action == CONFIG_RUN && !prepare_volume(p, ret)) {
        action = CONFIG_EXIT_USAGE;
    }
    (void)snprintf(errmsg, errmsg_len, "%s", p->setup.why);
    config_fini(&p->given);
    vault_fini(&p->shared.vault);
    explicit_bzero(p, sizeof *p);
    free(p);
    return action;
}
