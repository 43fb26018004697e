/*
 * Watches the set while the replica runs, and stops the replica when pod.c has to decide again.
 *
 * Lookups and requests block, and cannot be cancelled. So they run in a child process, which
 * neither delays the replica's exit nor outlives it.
 */
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log.h"
#include "setup/pod_internal.h"

enum {
    FIRST_SURVEY_MS = 1000, /* the longest that unreachable pods delay a start */
    WATCH_MS = 500,
    CALM_SURVEY_MS = 5000, /* between surveys while a leader counts this replica as a member */
};

struct pod_watch {
    struct pod *pod;
    bool is_running;         /* the first round is over */
    uint64_t next_survey_ms; /* advances only while there is a leader */
    uint64_t logged_ms;
};

/* The functions that return a string give the reason to stop the replica, or NULL. */

static const char *dismiss(struct pod *p, const char *why)
{
    (void)pod_volume_write(p, p->data_dir, POD_DISMISSED, why);
    return why;
}

static void log_trouble(struct pod_watch *w)
{
    if (log_due(&w->logged_ms, clock_now_ms(), POD_COMPLAIN_MS)) {
        log_event(LOG_WARN, "pod_watch_failed", "why=%s", LOG_Q(w->pod->setup.why));
    }
}

static const char *advise(const struct pod *p, const struct pod_view *view)
{
    const bool has_more_members = view->members >> (p->shared.replicas + 1) != 0;

    if (has_more_members) {
        return "the cluster has more members than the set has pods: raise replicas until there is "
               "a leader; see " POD_MANUAL;
    }
    return "none while pods are starting; if this lasts, see " POD_MANUAL;
}

static void log_no_leader(struct pod_watch *w, const struct pod_survey *survey)
{
    const uint64_t now_ms = clock_now_ms();
    /* If even this pod does not respond, the name server is behind, and a leader may exist. */
    const bool sees_pods = survey->best.id != 0 || !w->pod->state.has_data;

    if (now_ms - w->next_survey_ms < CALM_SURVEY_MS) {
        return;
    }
    if (survey->has_unknown) {
        log_trouble(w);
    } else if (sees_pods && log_due(&w->logged_ms, now_ms, POD_COMPLAIN_MS)) {
        log_event(LOG_WARN, "pod_no_leader", "cluster_id=%s has_data=%d action=%s",
                  w->pod->state.cluster, w->pod->state.has_data,
                  LOG_Q(advise(w->pod, &survey->best)));
    }
}

static const char *check_others(struct pod_watch *w)
{
    struct pod *p = w->pod;
    struct pod_survey survey;
    int order;

    pod_survey_take(p, w->is_running && p->state.has_data, &survey);
    if (survey.has_data) {
        pod_volume_refuse_permission(p, "another pod has data");
    } else if (survey.is_empty && !p->state.has_data) {
        return "all pods are empty";
    }
    order = strcmp(survey.best.cluster, p->state.cluster);
    if (order > 0) {
        return dismiss(p, "a later cluster has replaced that of this replica");
    }
    if (order < 0 || !survey.best.leads) {
        log_no_leader(w, &survey);
        return NULL;
    }
    if (!pod_survey_lists(&survey.best, p->id)) {
        return dismiss(p, "this replica was removed from its cluster");
    }
    if (strcmp(p->state.instance, p->instance) != 0 &&
        !pod_volume_write(p, p->data_dir, POD_INSTANCE, p->instance)) {
        log_trouble(w);
    }
    w->next_survey_ms = clock_now_ms() + CALM_SURVEY_MS;
    return NULL;
}

static const char *check_set(struct pod_watch *w)
{
    struct pod *p = w->pod;

    if (!pod_volume_load(p) || !pod_secret_load(p)) {
        log_trouble(w);
        return NULL;
    }
    if (pod_secret_retires(p, p->state.cluster)) {
        return "the recovery of this cluster was ordered";
    }
    if (p->state.has_data) {
        pod_volume_refuse_permission(p, "this pod has data");
    } else if (p->shared.ca.step > p->state.ca_step) {
        return "the CA has changed before this replica got its data";
    }
    if (clock_now_ms() < w->next_survey_ms) {
        return NULL;
    }
    return check_others(w);
}

/* Sends the result of the first round to `fd`: a reason, or nothing. */
_Noreturn static void run_watch(struct pod *p, pid_t replica, int fd)
{
    struct pod_watch w = {.pod = p, .next_survey_ms = clock_now_ms()};
    const char *why;

    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != replica) {
        _exit(0);
    }
    why = check_set(&w);
    if (why != NULL) {
        (void)send(fd, why, strlen(why), MSG_NOSIGNAL);
        (void)recv(fd, p->setup.why, 1, 0); /* returns if the replica was started already */
    }
    (void)close(fd);
    w.is_running = true;
    while (why == NULL) {
        (void)poll(NULL, 0, WATCH_MS);
        why = check_set(&w);
    }
    log_event(LOG_WARN, "pod_restarts", "why=%s", LOG_Q(why));
    /* The second signal ends the wait of --stop-wait-s. */
    (void)kill(replica, SIGTERM);
    (void)poll(NULL, 0, WATCH_MS);
    (void)kill(replica, SIGTERM);
    _exit(0);
}

/* Returns false, and ends the child, if it objects to the start in time. */
static bool await_first_round(struct pod *p, pid_t child, int fd)
{
    struct pollfd result = {.fd = fd, .events = POLLIN};
    char why[POD_LINE_MAX] = "";

    if (poll(&result, 1, FIRST_SURVEY_MS) <= 0) {
        return true;
    }
    if (recv(fd, why, sizeof why - 1, 0) <= 0) {
        return true;
    }
    (void)kill(child, SIGKILL);
    (void)waitpid(child, NULL, 0);
    return setup_fail(&p->setup, "%s", why);
}

bool pod_watch_start(struct pod *p)
{
    const pid_t replica = getpid();
    bool may_run = false;
    int ends[2];
    pid_t child;

    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0) {
        return setup_fail(&p->setup, "cannot create a socket: %s", strerror(errno));
    }
    child = fork();
    if (child == 0) {
        (void)close(ends[0]);
        run_watch(p, replica, ends[1]);
    }
    if (child < 0) {
        (void)setup_fail(&p->setup, "cannot start a process: %s", strerror(errno));
    }
    (void)close(ends[1]);
    if (child > 0) {
        may_run = await_first_round(p, child, ends[0]);
    }
    (void)close(ends[0]);
    return may_run;
}
