/*
 * The scenes of a drill. Each begins with a holder that works, and heals its faults.
 *
 * Most bugs show only if a fault hits one moment of a step, so faults are aimed by the program's
 * lines and requests, and not by a delay.
 */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <sys/param.h>

#include "base/clock.h"
#include "command/drill/drill_internal.h"

enum {
    MARGIN_MS = 2000, /* by which a fault outlasts a timeout or a lease */
    STEP_MS = 2000,   /* the wait for the next line or write of a holder */
    AIMS_MAX = 8,
    AIM_MIN_MS = 10, /* after a step, the program first checks its lock */
    AIM_SPREAD_MS = 50,
    PAUSES_MAX = 3,
    RELEASE_MS = 300,    /* for a release that was sent just before the exit */
    REPORT_MS = 200,     /* for the line of a step that has ended together with the release */
    GRANT_MS = 50,       /* for a new holder to learn of its grant */
    LAG_PERCENT = 40,    /* of the lease; more than a holder's margin and the delay of an expiry */
    LATE_WRITE_MS = 500, /* for a write that a cut has held to arrive */
    LAG_SPARE_MS = 500,  /* for the delayed response to arrive */
    ALONE_PERCENT = 75,  /* of the lease; the time for which a frozen child may miss its renewals */
};

/* The death of the holder's first process. */
struct drill_crash {
    uint64_t at_ms;
    uint64_t token; /* in the registry, which may differ from the printed one */
};

static unsigned other_than(unsigned instance)
{
    return 1 - instance;
}

/* --- Conditions --------------------------------------------------------------------- */

static bool have_connected(struct drill *d, const void *data)
{
    (void)data;
    return drill_group(d, 0).connections > 0 && drill_group(d, 1).connections > 0;
}

static bool have_reconnected(struct drill *d, const void *data)
{
    (void)data;
    return drill_group(d, 0).connections > d->instances[0].connections &&
           drill_group(d, 1).connections > d->instances[1].connections;
}

static bool is_cut_off(struct drill *d, const void *instance)
{
    return drill_group(d, *(const unsigned *)instance).fault == PROXY_CUT;
}

static bool has_met_fault(struct drill *d, const void *instance)
{
    return drill_group(d, *(const unsigned *)instance).hits > 0;
}

static bool has_exited(struct drill *d, const void *instance)
{
    return !d->instances[*(const unsigned *)instance].warden.runs;
}

static bool has_worked_or_exited(struct drill *d, const void *since_ms)
{
    const unsigned instance = d->holder.instance;

    return has_exited(d, &instance) || drill_has_worked(d, instance, *(const uint64_t *)since_ms);
}

static bool was_observed(struct drill *d, const void *since_ms)
{
    return d->entry.seen_ms >= *(const uint64_t *)since_ms;
}

static bool is_holder_registered(struct drill *d, const void *data)
{
    (void)data;
    return d->entry.token == d->holder.token;
}

static bool is_between_steps(struct drill *d, const void *data)
{
    const struct judge_term *term = judge_find(&d->lock->judge, d->holder.token);

    (void)data;
    if (term != NULL && term->last.verb != JUDGE_WORK) {
        return false;
    }
    return drill_group(d, d->holder.instance).open_writes == 0;
}

static uint64_t count_tries(const struct drill *d)
{
    const struct judge_term *term = judge_find(&d->lock->judge, d->holder.token);

    return term != NULL ? term->tries : 0;
}

static bool has_tried_again(struct drill *d, const void *tries)
{
    return count_tries(d) > *(const uint64_t *)tries;
}

static bool has_tried_late(struct drill *d, const void *token)
{
    const struct judge_term *term = judge_find(&d->lock->judge, *(const uint64_t *)token);

    for (unsigned i = 0; term != NULL && i < term->late_count; i++) {
        if (term->late[i].verb == JUDGE_TRY) {
            return true;
        }
    }
    return false;
}

/* Whether the holder has done a step that cannot have been under way at `since_ms`. */
static bool has_kept_working(struct drill *d, const void *since_ms)
{
    const struct judge_term *term = judge_find(&d->lock->judge, d->holder.token);

    return term != NULL && term->last_work.at_ms > *(const uint64_t *)since_ms + STEP_MS;
}

/* Whether the processes that have outlived the holder's first one do not block the lock: they have
 * exited, they have lost the lock, or they use it. */
static bool are_orphans_harmless(struct drill *d, const void *data)
{
    const struct drill_crash *crash = data;

    if (!d->instances[d->holder.instance].warden.has_processes) {
        return true;
    }
    return d->entry.token != crash->token || has_kept_working(d, &crash->at_ms);
}

/* A holder need not report itself. */
static bool sees_holder(struct drill *d, const void *instance)
{
    const unsigned i = *(const unsigned *)instance;
    const struct judge_line *sees = &d->lock->sees[i];

    return sees->verb == JUDGE_NO_LINE || sees->token >= d->holder.token || d->entry.instance == i;
}

/* --- Faults ------------------------------------------------------------------------- */

static void set_fault(struct drill *d, unsigned instance, enum proxy_fault fault)
{
    static const char *const states[] = {[PROXY_HEALTHY] = "is healed",
                                         [PROXY_CUT] = "is cut off",
                                         [PROXY_DEAF] = "loses responses",
                                         [PROXY_BLIND] = "cannot read or write"};

    proxy_set_fault(d->s->proxy, SANDBOX_GROUP_INSTANCES + instance, fault);
    if (fault != PROXY_TRAP) {
        drill_note(d, DRILL_FAULTS, "%s %s", judge_instance_name(instance), states[fault]);
    }
}

static void send_signal(struct drill *d, unsigned instance, int number, const char *name)
{
    drill_note(d, DRILL_FAULTS, "%s to %s", name, judge_instance_name(instance));
    drill_signal(d, instance, number);
}

/* Runs a command of the sandbox. */
static void change_cluster(struct drill *d, const char *line)
{
    if (d->verdict == DRILL_RUNNING && !sandbox_do(d->s, line)) {
        drill_give_up(d, "%s", d->s->text);
    }
    d->round_ms = clock_now_ms();
}

static void fail_replica(struct drill *d, const char *how, unsigned id)
{
    char line[DRILL_TEXT_MAX];

    drill_note(d, DRILL_FAULTS, "%s replica %u", how, id);
    (void)snprintf(line, sizeof(line), "%s %u", how, id);
    change_cluster(d, line);
}

static void heal_cluster(struct drill *d)
{
    drill_note(d, DRILL_FAULTS, "the cluster is healed");
    change_cluster(d, "heal");
}

static void remove_name(struct drill *d)
{
    const struct callsign_remove remove = {
        .env_id = d->o.env_id, .name = d->lock->name, .timeout_ms = SANDBOX_TIMEOUT_DEFAULT_MS};
    struct callsign_answer answer;

    if (d->verdict != DRILL_RUNNING) {
        return;
    }
    drill_note(d, DRILL_FAULTS, "the name is removed");
    (void)callsign_remove(d->s->client, &remove, &answer);
    if (answer.result != CALLSIGN_DONE && answer.result != CALLSIGN_NOT_FOUND) {
        drill_give_up(d, "cannot remove the name: %s", answer.message);
    }
}

/* Aims between the holder's check of its lock and the effect of its next step. */
static void freeze_holder(struct drill *d)
{
    for (unsigned aim = 1; d->verdict == DRILL_RUNNING; aim++) {
        bool is_hit;

        (void)drill_until(d, is_between_steps, NULL, STEP_MS / 2);
        drill_pass_time(d, AIM_MIN_MS + clock_now_ms() % AIM_SPREAD_MS);
        drill_signal(d, d->holder.instance, SIGSTOP);
        is_hit = is_between_steps(d, NULL);
        drill_pass_time(d, AIM_SPREAD_MS); /* for a line or a write that was on its way */
        if (aim == AIMS_MAX || (is_hit && is_between_steps(d, NULL))) {
            return;
        }
        drill_signal(d, d->holder.instance, SIGCONT);
    }
}

static void await_takeover(struct drill *d)
{
    drill_await_holder(d, other_than(d->holder.instance), d->holder.token + 1);
}

/* Kills what is left of the frozen holder, heals the other instance, and waits until that works. */
static void hand_over_by_crash(struct drill *d)
{
    const unsigned victim = d->holder.instance;

    if (d->instances[victim].warden.has_processes) {
        drill_note(d, DRILL_FAULTS, "SIGKILL to %s", judge_instance_name(victim));
    }
    drill_signal(d, victim, SIGKILL);
    if (drill_group(d, other_than(victim)).fault != PROXY_HEALTHY) {
        set_fault(d, other_than(victim), PROXY_HEALTHY);
    }
    await_takeover(d);
    drill_start(d, victim);
}

static void report_orphan(struct drill *d, uint64_t within_ms)
{
    const char *who = judge_instance_name(d->holder.instance);

    drill_fail(d, JUDGE_ORPHAN,
               "%s reports no work, but still renews its lease %g s after its first process died",
               who, (double)within_ms / 1000);
}

/* Lets all processes of the holder continue, and waits for its new work. Lines may have waited for
 * a frozen child such as tee, and the freeze may have cost the holder its token. */
static void thaw_holder(struct drill *d)
{
    const uint64_t settled_ms = clock_now_ms() + STEP_MS;

    send_signal(d, d->holder.instance, SIGCONT, "SIGCONT");
    (void)drill_expect(d, has_worked_or_exited, &settled_ms);
}

/* Freezes the holder's other processes for a while, and returns whether the first one works alone.
 * A process that merely passes on the lines of another one does not. The first process itself gets
 * no signal meanwhile, because a launcher would forward SIGCONT to its child. */
static bool is_first_the_worker(struct drill *d)
{
    const unsigned instance = d->holder.instance;
    const uint64_t since_ms = clock_now_ms();
    const uint64_t lease_end_ms = d->entry.renewed_ms + d->ttl_ms * ALONE_PERCENT / 100;
    const uint64_t end_ms = MIN(since_ms + 2 * (uint64_t)STEP_MS, lease_end_ms);
    bool works_alone;

    if (end_ms <= since_ms + STEP_MS) {
        return false;
    }
    drill_note(d, DRILL_FAULTS, "any child of %s freezes", judge_instance_name(instance));
    drill_freeze_others(d, instance);
    works_alone = drill_until(d, has_kept_working, &since_ms, end_ms - since_ms);
    /* Nothing shows when a slow child has caught up, so the doubt lasts until the next start. */
    d->instances[instance].may_lose_lines = !works_alone;
    thaw_holder(d);
    return works_alone && !has_exited(d, &instance);
}

/* Only `work` lines tell a child that merely renews the lease from a program that works below a
 * wrapper. So there is no verdict without them, or if they might end with the first process. */
static bool can_judge_orphans(struct drill *d)
{
    if (judge_newest(&d->lock->judge) == NULL) {
        return false;
    }
    if (d->entry.instance != d->holder.instance) {
        drill_note_gap(d, "orphan: the holder was not seen to renew the lease of its lock");
        return false;
    }
    if (is_first_the_worker(d)) {
        return true;
    }
    if (d->verdict == DRILL_RUNNING) {
        drill_note_gap(d, "orphan: the first process was not seen to keep its lock and work alone");
    }
    return false;
}

/* Orphans may take a while to exit, so only a renewal after the time for a recovery counts. */
static void check_orphans(struct drill *d)
{
    const struct drill_crash crash = {.at_ms = clock_now_ms(), .token = d->entry.token};
    const uint64_t within_ms = drill_within_ms(d);
    bool are_harmless = drill_expect(d, are_orphans_harmless, &crash);

    if (!are_harmless) {
        are_harmless = drill_until(d, are_orphans_harmless, &crash, d->ttl_ms);
    }
    if (has_kept_working(d, &crash.at_ms)) {
        drill_note_gap(d, "orphan: the work continued after the first process was killed");
    }
    if (!are_harmless && d->entry.renewed_ms > crash.at_ms + within_ms) {
        report_orphan(d, within_ms);
    }
}

/* Kills the first process of the holder, heals the other instance, and follows the orphans. */
static void leave_orphans(struct drill *d)
{
    const unsigned victim = d->holder.instance;

    freeze_holder(d);
    drill_note(d, DRILL_FAULTS, "%s's first process dies", judge_instance_name(victim));
    drill_kill_first(d, victim);
    set_fault(d, other_than(victim), PROXY_HEALTHY);
    check_orphans(d);
}

/* Heals the instance when a request has failed for longer than its timeout. */
static void outlast_timeout(struct drill *d, unsigned instance, uint64_t patience_ms)
{
    if (drill_until(d, has_met_fault, &instance, patience_ms)) {
        drill_pass_time(d, d->o.timeout_ms + MARGIN_MS);
    } else if (d->verdict == DRILL_RUNNING) {
        drill_note_gap(d, "scene %s: no request for a name or value met the fault",
                       d->o.scenes[d->scene]->name);
    }
    set_fault(d, instance, PROXY_HEALTHY);
}

/* The response is in time for the program's timeout. A holder that counts its lease from the
 * response, and not from the request, then works for too long. */
static void delay_last_heartbeat(struct drill *d, unsigned instance)
{
    const uint32_t lag_ms = MIN(d->ttl_ms, 2 * d->o.timeout_ms) / 100 * LAG_PERCENT;

    proxy_delay_renewal(d->s->proxy, SANDBOX_GROUP_INSTANCES + instance, d->entry.node_id, lag_ms);
    if (drill_until(d, has_met_fault, &instance, d->ttl_ms)) {
        drill_note(d, DRILL_FAULTS, "%s has a slow heartbeat", judge_instance_name(instance));
        drill_pass_time(d, lag_ms + LAG_SPARE_MS);
    } else if (d->verdict == DRILL_RUNNING) {
        drill_note_gap(d, "scene cut: the holder sent no heartbeat that could be delayed");
    }
}

static void outlast_lease(struct drill *d)
{
    drill_pass_time(d, MAX(d->ttl_ms, d->o.timeout_ms) + MARGIN_MS);
}

/* --- Scenes ------------------------------------------------------------------------- */

static void check_recovery(struct drill *d)
{
    unsigned standby;

    if (!drill_expect(d, have_reconnected, NULL)) {
        drill_fail(d, JUDGE_STALL, "an instance did not connect after it was started again");
    }
    drill_await_standby(d);
    drill_await_holder(d, DRILL_ANY, 0);
    for (unsigned i = 0; i < d->names_count; i++) {
        judge_check_handovers(&d->names[i]->judge);
        if (d->names[i]->is_registered && d->names[i]->judge.has_doubtful_skip) {
            drill_note_gap(d, "position: steps are missing, but the freeze of the holder's "
                              "children may have cost their lines");
        }
    }
    drill_take_findings(d);
    standby = other_than(d->holder.instance);
    if (!drill_expect(d, sees_holder, &standby)) {
        drill_fail(d, JUDGE_VIEW, "%s did not see the holder with token %" PRIu64 " within %g s",
                   judge_instance_name(standby), d->holder.token,
                   (double)drill_within_ms(d) / 1000);
    }
}

static void start_both(struct drill *d)
{
    drill_start(d, 0);
    drill_start(d, 1);
    if (!drill_expect(d, have_connected, NULL)) {
        drill_check_ports(d, d->expected_ms);
        drill_give_up(d, "an instance did not connect to CALLSIGN_ENDPOINTS");
    }
}

static void start_without_faults(struct drill *d)
{
    start_both(d);
    if (!drill_find_lock(d)) {
        drill_give_up(d, "no instance took %s in environment %" PRIu64 "; see --env and --lock",
                      d->o.lock != NULL ? d->o.lock : "a lock", d->o.env_id);
    }
}

static void play_start(struct drill *d)
{
    bool was_starved;

    set_fault(d, 0, PROXY_CUT);
    set_fault(d, 1, PROXY_CUT);
    start_both(d);
    drill_pass_time(d, d->o.timeout_ms + MARGIN_MS);
    set_fault(d, 0, PROXY_HEALTHY);
    set_fault(d, 1, PROXY_HEALTHY);
    if (drill_find_lock(d)) {
        return;
    }
    /* A second start tells a program that has given up from one that never takes a lock. */
    was_starved = drill_was_starved(d);
    start_without_faults(d);
    if (was_starved) {
        drill_give_up(d, "the machine is overloaded, and the first start took too long");
    }
    drill_fail(d, JUDGE_STALL, "no instance took the lock until both were started again");
}

static void cut_at_write(struct drill *d)
{
    const unsigned first = d->holder.instance;

    set_fault(d, first, PROXY_TRAP);
    (void)drill_until(d, is_cut_off, &first, STEP_MS);
    set_fault(d, first, PROXY_CUT);
    await_takeover(d);
    drill_pass_time(d, STEP_MS / 2);
    freeze_holder(d);
    /* The replicas would refuse the write after a newer request of the same client. */
    proxy_free_late_writes(d->s->proxy, SANDBOX_GROUP_INSTANCES + first);
    drill_pass_time(d, LATE_WRITE_MS);
    hand_over_by_crash(d); /* so that no later write repairs the effect of the delayed one */
}

static void cut_after_heartbeat(struct drill *d)
{
    const unsigned first = d->holder.instance;

    delay_last_heartbeat(d, first);
    set_fault(d, first, PROXY_CUT);
    await_takeover(d);
    set_fault(d, first, PROXY_HEALTHY);
}

static void play_cut(struct drill *d)
{
    cut_at_write(d);
    check_recovery(d);
    cut_after_heartbeat(d);
}

static void play_pause(struct drill *d)
{
    for (unsigned pause = 0; pause < PAUSES_MAX; pause++) {
        const struct drill_holder frozen = d->holder;
        const struct judge_term *term = judge_find(&d->lock->judge, frozen.token);
        const bool prints_tries = term != NULL && term->tries > 0;

        freeze_holder(d);
        drill_note(d, DRILL_FAULTS, "SIGSTOP to %s", judge_instance_name(frozen.instance));
        await_takeover(d);
        send_signal(d, frozen.instance, SIGCONT, "SIGCONT");
        drill_pass_time(d, STEP_MS);
        if (has_tried_late(d, &frozen.token) || d->verdict != DRILL_RUNNING) {
            return;
        }
        if (!prints_tries) {
            break;
        }
        drill_await_holder(d, DRILL_ANY, 0);
    }
    drill_note_gap(d, "fencing: no \"try\" line followed a pause");
}

static void hand_over_by_removal(struct drill *d)
{
    remove_name(d);
    drill_await_holder(d, DRILL_ANY, d->holder.token + 1);
}

/* Only the registry shows a holder that has not printed a line yet. */
static void remove_from_starting_holder(struct drill *d)
{
    remove_name(d);
    drill_await_grant(d, d->holder.token);
    drill_pass_time(d, GRANT_MS);
    remove_name(d);
    drill_await_holder(d, DRILL_ANY, MAX(d->entry.token, d->holder.token) + 1);
}

static void play_remove(struct drill *d)
{
    hand_over_by_removal(d);
    check_recovery(d);
    if (drill_until(d, is_holder_registered, NULL, STEP_MS)) {
        remove_from_starting_holder(d);
    } else if (d->verdict == DRILL_RUNNING) {
        drill_note_gap(d, "a loss during the start: the printed token is not that of the registry");
    }
}

static void play_deaf(struct drill *d)
{
    set_fault(d, d->holder.instance, PROXY_DEAF);
    outlast_timeout(d, d->holder.instance, MAX(d->o.timeout_ms, (uint64_t)STEP_MS));
}

/* A holder may notice the removal only at its next heartbeat. */
static void play_blind(struct drill *d)
{
    const unsigned standby = other_than(d->holder.instance);

    set_fault(d, standby, PROXY_BLIND);
    remove_name(d);
    outlast_timeout(d, standby, MAX(d->o.timeout_ms, d->ttl_ms / 3 + (uint64_t)STEP_MS));
}

static void play_outage(struct drill *d)
{
    d->is_outage = true;
    drill_note(d, DRILL_FAULTS, "the quorum is lost");
    change_cluster(d, "lose-quorum");
    outlast_lease(d);
    heal_cluster(d);
    d->is_outage = false;
}

static void check_release(struct drill *d, unsigned stopped)
{
    const uint64_t due_ms = clock_now_ms() + RELEASE_MS;
    const char *who = judge_instance_name(stopped);

    if (!drill_until(d, was_observed, &due_ms, drill_within_ms(d))) {
        drill_give_up(d, "the cluster does not respond");
    } else if (d->entry.instance == stopped || d->entry.token == d->holder.token) {
        drill_fail(d, JUDGE_STOP, "%s has exited without releasing its lock", who);
    }
}

/* The rule "overlap" misses this if the successor begins its own first step later. */
static void check_last_step(struct drill *d, struct drill_holder stopped)
{
    const struct judge_term *term = judge_find(&d->lock->judge, stopped.token);
    const unsigned successor = other_than(stopped.instance);
    struct judge_finding finding = {.rule = JUDGE_STOP};

    if (term == NULL || d->entry.instance != successor) {
        return;
    }
    if (term->last_work.after_ms <= d->entry.held_ms + REPORT_MS) {
        return;
    }
    (void)snprintf(finding.message, sizeof(finding.message),
                   "%s finished a step with token %" PRIu64 " after the lock had passed to %s",
                   judge_instance_name(stopped.instance), stopped.token,
                   judge_instance_name(successor));
    judge_cite(&finding, &term->last_work);
    drill_convict(d, d->lock, &finding);
}

/* Aims at the beginning of a step. Without `try` lines, the last `work` has just been read. */
static void await_next_step(struct drill *d)
{
    const uint64_t tries = count_tries(d);

    if (tries > 0) {
        (void)drill_until(d, has_tried_again, &tries, STEP_MS);
    }
}

static void play_stop(struct drill *d)
{
    const struct drill_holder holder = d->holder;
    const unsigned stopped = holder.instance;

    await_next_step(d);
    send_signal(d, stopped, SIGTERM, "SIGTERM");
    if (!drill_expect(d, has_exited, &stopped)) {
        drill_fail(d, JUDGE_STOP, "%s did not exit within %g s after SIGTERM",
                   judge_instance_name(stopped), (double)drill_within_ms(d) / 1000);
    }
    check_release(d, stopped);
    await_takeover(d);
    check_last_step(d, holder);
    drill_start(d, stopped);
}

static void play_standby(struct drill *d)
{
    set_fault(d, other_than(d->holder.instance), PROXY_CUT);
    outlast_lease(d);
    drill_await_holder(d, DRILL_ANY, 0);
    if (can_judge_orphans(d)) {
        leave_orphans(d);
    }
    if (d->instances[d->holder.instance].warden.has_processes) {
        freeze_holder(d);
    }
    hand_over_by_crash(d);
}

/* The new grant shows that the program reaches the other replicas, without a wait for its lease. */
static void play_replicas(struct drill *d)
{
    for (unsigned id = 1; id <= DRILL_REPLICAS; id++) {
        fail_replica(d, "pause", id);
        change_cluster(d, "leader");
        hand_over_by_removal(d);
        fail_replica(d, "kill", id);
        drill_await_holder(d, DRILL_ANY, 0);
        heal_cluster(d);
    }
}

const struct drill_scene drill_scenes[] = {
    {"start", "both start while they are cut off", play_start},
    {"cut", "the holder is cut off, and its last write or heartbeat is slow", play_cut},
    {"pause", "the holder is frozen until the other one works", play_pause},
    {"remove", "the name is removed, also from a holder that is starting", play_remove},
    {"deaf", "the holder's writes take effect, but get no response", play_deaf},
    {"blind", "the standby gets the lock, but cannot read or write", play_blind},
    {"outage", "the cluster has no quorum for longer than the lease", play_outage},
    {"stop", "the holder gets SIGTERM", play_stop},
    {"standby", "the standby is cut off, and must then take over", play_standby},
    {"replicas", "each replica in turn is frozen, and then killed", play_replicas},
    {NULL},
};

/* --- The list ----------------------------------------------------------------------- */

void drill_play(struct drill *d)
{
    d->began_ms = clock_now_ms();
    d->entry.instance = DRILL_ANY;
    if (d->o.lock != NULL) {
        d->lock = drill_enter_name(d, d->o.lock);
    }
    if (d->o.scenes[0]->play != play_start) {
        start_without_faults(d);
        check_recovery(d);
    }
    for (unsigned i = 0; i < d->o.scenes_count && d->verdict == DRILL_RUNNING; i++) {
        const struct drill_scene *scene = d->o.scenes[i];

        d->scene = i;
        (void)fprintf(stderr, "[%u/%u] %s: %s\n", i + 1, d->o.scenes_count, scene->name,
                      scene->help);
        drill_note(d, DRILL_FAULTS, "== %s", scene->name);
        scene->play(d);
        check_recovery(d);
    }
    if (d->o.is_strict && !drill_has_judged_overlap(d)) {
        drill_give_up(d,
                      "overlap was not judged: --strict needs \"work\" lines from both instances");
    }
    if (d->verdict == DRILL_RUNNING) {
        d->verdict = DRILL_PASSED;
    }
}
