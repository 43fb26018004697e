#include "node.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "identity.h"
#include "model_values.h"
#include "runtime_list.h"
#include "world.h"

enum { DRAIN_POLL_MS = 5, DRAIN_MAX_MS = 3000, LATE_TURN_MAX_US = 3000, HURRY_US = 50 };
enum { ESCAPE_FATAL = 1, ESCAPE_START = 2 };

/* Turns the detection of leaks off, because a crashed replica does not free its memory. */
const char *__asan_default_options(void);
const char *__asan_default_options(void)
{
    return "detect_leaks=0";
}

/* The replica whose code is running. */
static struct node *running;
static int (*fsm_apply)(struct raft_fsm *f, const struct raft_buffer *b, void **result);

/* --- The clock ---------------------------------------------------------------- */

uint64_t node_now_ms(const struct node *n)
{
    uint64_t us = n->world->now_us;

    us += (uint64_t)((int64_t)(us / 1000) * n->drift_ppm / 1000);
    return n->clock_offset_ms + us / 1000;
}

uint64_t node_clock_us(const struct node *n, uint64_t ms)
{
    return (uint64_t)((int64_t)MS(ms) * 1000000 / (1000000 + n->drift_ppm));
}

bool node_paused(const struct node *n)
{
    return n->paused_until_us > n->world->now_us;
}

static uint64_t now_ms(void *data)
{
    return node_now_ms(data);
}

static uint64_t wall_ms(void *data)
{
    struct node *n = data;

    return (uint64_t)((int64_t)(NODE_EPOCH_MS + n->world->now_us / 1000) + n->wall_skew_ms);
}

/* Each call advances the clock by the time limit of a lane (core_lanes.h), so that some steps have
 * to wait for the next turn. */
static uint64_t clock_us(void *data)
{
    struct node *n = data;

    n->looks++;
    return n->looks * CORE_LANE_US;
}

/* --- Callbacks of the core ------------------------------------------------------- */

static void fatal(void *data, enum err err, const char *what)
{
    struct node *n = data;

    CHECK(n->inside);
    n->fatal_err = err;
    snprintf(n->fatal_what, sizeof n->fatal_what, "%s", what);
    longjmp(n->escape, ESCAPE_FATAL);
}

static enum err write_loss(void *data, struct log_end loss)
{
    struct node *n = data;

    n->disk.loss = loss;
    return ERR_OK;
}

static enum err write_voter(void *data, uint64_t vote_floor)
{
    struct node *n = data;

    n->world->seen[SEEN_DOUBT_OVER] += n->disk.doubt;
    n->disk.voter = true;
    n->disk.doubt = false;
    n->disk.vote_floor = vote_floor;
    n->world->seen[SEEN_HALF_BACK] += n->core->probation.needed;
    if (n->was_without_past) {
        n->was_without_past = false;
        n->world->seen[SEEN_REJOINED]++;
    }
    world_trace(n->world, "%u votes above term %llu", n->index + 1, (unsigned long long)vote_floor);
    return ERR_OK;
}

static enum err write_note(void *data, const struct consent_note *note)
{
    struct node *n = data;

    if (rng_chance(&n->world->rng, n->world->tuning.snapshot_error_per_mille)) {
        return ERR_STORAGE; /* like a full disk */
    }
    n->disk.note = *note;
    world_trace(n->world, "%u notes: configuration %llu%s", n->index + 1,
                (unsigned long long)note->configuration,
                note->agreed ? ", may lack what comes" : "");
    return ERR_OK;
}

static void on_answer(void *data, struct service_request *r)
{
    struct node *n = data;

    list_push_back(&n->answered, &r->link);
}

static void on_runtime_list(void *data, struct runtime_list *made)
{
    struct node *n = data;

    model_nodes_judge_runtime_list(&n->world->history.nodes, made);
    runtime_list_release(n->runtime_list);
    n->runtime_list = made;
}

static void on_closed(void *data)
{
    struct node *n = data;

    n->closed = true;
}

static int on_apply(struct raft_fsm *f, const struct raft_buffer *b, void **result)
{
    struct node *n = running;
    int rv = fsm_apply(f, b, result);

    if (n->world->has_forged_frames) {
        return rv;
    }
    history_applied(&n->world->history, n, n->core->consensus.raft.last_applied + 1, b->base,
                    b->len);
    return rv;
}

/* --- Steps ------------------------------------------------------------------------- */

static void count_difference(struct world *w, enum coverage what, uint64_t *seen, uint64_t now)
{
    w->seen[what] += now - *seen;
    *seen = now;
}

/* `first` is the row for CATCHUP_SEARCHING. Those for the other phases follow it. */
static void count_phase(struct world *w, enum coverage first, enum catchup_phase phase)
{
    if (phase != CATCHUP_NONE) {
        w->seen[(unsigned)first + phase - CATCHUP_SEARCHING]++;
    }
}

/* Call it before the snapshots of this step are counted. */
static void follow_catchups(struct node *n)
{
    const struct consensus *c = &n->core->consensus;
    struct world *w = n->world;

    for (unsigned i = 0; i < w->size; i++) {
        const enum catchup_phase before = n->phases[i];
        struct catchup_report report = {.phase = CATCHUP_NONE};

        if (!node_leads(n)) {
            count_phase(w, SEEN_DEPOSED_SEARCHING, before);
        } else {
            consensus_catchup(c, w->nodes[i].id, &report);
        }
        n->phases[i] = report.phase;
        if (report.phase != before && report.phase != CATCHUP_NONE) {
            faults_on_catchup(n, &w->nodes[i]);
        }
        if (report.phase == CATCHUP_SENDING) {
            w->seen[SEEN_SNAPSHOT_WHILE_SENDING] += c->raftio.snapshots_taken - n->snapshots;
        }
    }
}

/* Adds what the replica did to the coverage table. */
static void count(struct node *n)
{
    struct world *w = n->world;
    const struct core *c = n->core;

    follow_catchups(n);
    for (unsigned i = 1; i < GUARD_RULES; i++) {
        count_difference(w, (enum coverage)(SEEN_GUARD_OWN_TERM_BARRIER + i - 1), &n->guard_hits[i],
                         c->consensus.raftio.guard.hits[i]);
    }
    count_difference(w, SEEN_INSTALL, &n->restores, c->consensus.fsm.restores);
    count_difference(w, SEEN_SNAPSHOT, &n->snapshots, c->consensus.raftio.snapshots_taken);
    count_difference(w, SEEN_FORWARD_DOUBLE, &n->duplicates, c->forward.stats.duplicates);
    count_difference(w, SEEN_WRITE_FORWARDED, &n->forwarded, c->forward.relay.sent);
    w->seen[SEEN_PIPELINED] += c->consensus.pipeline.count > 1;
    w->seen[SEEN_PIPELINE_FULL] += c->consensus.pipeline.count == PIPELINE_ENTRIES_MAX;
    w->seen[SEEN_PIPELINE_LOST] += n->in_flight > 1 && c->consensus.raft.state != RAFT_LEADER;
    n->in_flight = c->consensus.pipeline.count;
}

static void reset_counts(struct node *n)
{
    memset(n->guard_hits, 0, sizeof n->guard_hits);
    n->restores = n->snapshots = n->duplicates = n->forwarded = 0;
}

/* The process has ended. Its memory is not freed. */
static void go_down(struct node *n)
{
    n->world->seen[SEEN_PIPELINE_LOST] += n->in_flight > 1;
    n->in_flight = 0;
    memset(n->phases, 0, sizeof n->phases);
    n->up = false;
    n->draining = n->closing = n->closed = false;
    n->turn_due = false;
    n->paused_until_us = 0;
    n->life++;
    n->core = NULL;
    runtime_list_release(n->runtime_list);
    n->runtime_list = NULL;
    list_init(&n->answered);
    judge_forget(n);
    clients_node_down(n);
    simnet_node_down(n);
}

void node_crash(struct node *n)
{
    CHECK(n->up && !n->inside);
    world_trace(n->world, "%u crashes", n->index + 1);
    for (unsigned i = 0; i < n->world->size; i++) {
        count_phase(n->world, SEEN_LEADER_CRASH_SEARCHING, n->phases[i]);
        count_phase(n->world, SEEN_FOLLOWER_CRASH_SEARCHING, n->world->nodes[i].phases[n->index]);
    }
    go_down(n);
    simdisk_crash(&n->disk);
}

static bool fatal_expected(const struct node *n)
{
    const struct guard *g = &n->core->consensus.raftio.guard;

    return n->fatal_err == ERR_STORAGE &&
           (n->disk.error_injected || g->hits[GUARD_EXIT_DURING_SNAPSHOT] > 0);
}

static void end_fatally(struct node *n)
{
    struct world *w = n->world;

    world_trace(w, "%u ends itself: %s", n->index + 1, n->fatal_what);
    if (!fatal_expected(n)) {
        world_fail(w, "replica %u ends itself without need: %s: %s", n->index + 1,
                   err_text(n->fatal_err), n->fatal_what);
    }
    w->seen[SEEN_FATAL]++;
    n->fatals++;
    count(n);
    node_crash(n);
    faults_down(n);
}

static void end_orderly(struct node *n)
{
    world_trace(n->world, "%u has ended", n->index + 1);
    core_fini(n->core);
    free(n->core);
    go_down(n);
    faults_down(n);
}

static void on_late_turn(struct world *w, struct node *n, void *data);

/* The next turn begins immediately if steps of requests are queued, and soon if other work is
 * left. */
static void hurry(struct node *n)
{
    if ((n->core->hurried || n->core->busy) && !n->turn_due) {
        n->turn_due = true;
        n->world->seen[SEEN_STEP_LEFT] += n->core->hurried;
        node_after(n, n->core->hurried ? HURRY_US : MS(1), on_late_turn, NULL);
    }
}

static void take_turn(struct node *n)
{
    struct world *w = n->world;

    if (n->closing) {
        return;
    }
    if (!rng_chance(&w->rng, w->tuning.late_turn_per_mille)) {
        core_turn(n->core);
        hurry(n);
    } else if (!n->turn_due) {
        n->turn_due = true;
        w->seen[SEEN_LATE_TURN]++;
        node_after(n, rng_below(&w->rng, LATE_TURN_MAX_US), on_late_turn, NULL);
    }
}

bool node_run(struct node *n, node_step_cb step, void *arg)
{
    CHECK(n->up && !n->inside);
    n->inside = true;
    running = n;
    switch (setjmp(n->escape)) {
    case 0:
        step(n, arg);
        take_turn(n);
        n->inside = false;
        break;
    case ESCAPE_FATAL:
        n->inside = false;
        end_fatally(n);
        return false;
    default:
        n->inside = false;
        go_down(n);
        return false;
    }
    count(n);
    clients_collect(n);
    if (n->closed) {
        end_orderly(n);
        return false;
    }
    identity_step(n);
    judge_step(n->world, n);
    watchers_step(n->world, n);
    simnet_look(n);
    operator_look(n);
    return n->up;
}

static void turn(struct node *n, void *arg)
{
    (void)arg;
    if (!n->closing) {
        core_turn(n->core);
    }
}

static void on_late_turn(struct world *w, struct node *n, void *data)
{
    (void)w;
    (void)data;
    n->turn_due = false;
    node_run(n, turn, NULL);
}

/* --- Events ---------------------------------------------------------------------------- */

void node_after(struct node *n, uint64_t us, event_cb fire, void *data)
{
    struct world *w = n->world;

    events_add(
        &w->events,
        (struct event){
            .at_us = w->now_us + us, .fire = fire, .node = n, .life = n->life, .data = data});
}

void node_after_any(struct node *n, uint64_t us, event_cb fire, void *data)
{
    struct world *w = n->world;

    events_add(&w->events,
               (struct event){.at_us = w->now_us + us, .fire = fire, .node = n, .data = data});
}

/* --- Life --------------------------------------------------------------------------------- */

static void configure(struct node *n, struct core_config *config, uint64_t *members)
{
    struct world *w = n->world;

    unsigned count = n->joins ? operator_members(w, n, members) : w->options.replicas;

    for (unsigned i = 0; i < count && !n->joins; i++) {
        members[i] = i + 1;
    }
    *config = (struct core_config){
        .consensus = {.id = n->id,
                      .election_timeout_ms = w->tuning.election_timeout_ms,
                      .heartbeat_ms = w->tuning.heartbeat_ms,
                      .values_bytes_max = MODEL_VALUES_QUOTA,
                      .snapshot_threshold = w->tuning.snapshot_threshold,
                      .snapshot_trailing = w->tuning.snapshot_trailing,
                      .log_bytes_max = w->tuning.log_bytes_max,
                      .hash_key = {1, 2, 3}},
        .members = members,
        .members_count = count,
        .joining = n->joins,
        .voter = n->disk.voter,
        .vote_floor = n->disk.vote_floor,
        .note = n->disk.note,
        .doubt = {.id = n->id,
                  .in_doubt = n->disk.doubt,
                  .accepts = true,
                  .loss = n->disk.loss,
                  .vote_floor = n->disk.vote_floor},
        .life = rng_next(&w->rng),
        .host = model_drains_host_of(n->id),
        .request_timeout_ms = 1000, /* only limits the survey of the voters */
    };
    memcpy(config->identity, &config->life, sizeof config->life);
}

static void refuse_start(struct node *n, const char *why)
{
    world_fail(n->world, "replica %u cannot start: %s", n->index + 1, why);
    longjmp(n->escape, ESCAPE_START);
}

static void start(struct node *n, void *arg)
{
    uint64_t members[CONSENSUS_MEMBERS_MAX];
    struct core_config config;
    struct core_env env = {
        .disk = &n->disk.io,
        .net = &n->net,
        .now_ms = now_ms,
        .wall_ms = wall_ms,
        .time_ms = wall_ms,
        .clock_us = clock_us,
        .fatal = fatal,
        .write_voter = write_voter,
        .write_loss = write_loss,
        .write_note = write_note,
        .answer = on_answer,
        .runtime_list = on_runtime_list,
        .data = n,
    };
    char why[256] = "";

    (void)arg;
    configure(n, &config, members);
    if (core_init(n->core, &config, &env, why, sizeof why) != ERR_OK) {
        refuse_start(n, why);
    }
    if (n->disk.term == 0 && !n->joins &&
        consensus_bootstrap(&n->core->consensus, members, n->world->options.replicas, why,
                            sizeof why) != ERR_OK) {
        refuse_start(n, why);
    }
    n->core->consensus.raftio.guard.off = n->world->options.off;
    fsm_apply = n->core->consensus.fsm.raft_fsm.apply;
    n->core->consensus.fsm.raft_fsm.apply = on_apply;
    identity_preset(n);
    if (core_start(n->core, &config, why, sizeof why) != ERR_OK) {
        refuse_start(n, why);
    }
    n->world->seen[SEEN_RESTORE] += n->core->consensus.fsm.restores;
    n->restores = n->core->consensus.fsm.restores;
}

static void draw_speeds(struct node *n)
{
    struct rng *rng = &n->world->rng;

    simnet_limit(n, rng_between(rng, 200000, 800000));
    n->disk.read_us = rng_below(rng, MS(400));
    n->disk.write_us = rng_below(rng, MS(400));
    n->disk.work_us = rng_below(rng, MS(400));
}

void node_start(struct node *n)
{
    CHECK(!n->up && !n->puppet);
    world_trace(n->world, "%u starts: term %llu, entries %llu to %llu, snapshot %llu", n->index + 1,
                n->disk.term, n->disk.start, simdisk_last(&n->disk), n->disk.snapshot.index);
    n->world->seen[SEEN_RESTART] += n->life > 0;
    n->life++;
    identity_start(n);
    n->up = true;
    n->core = mem_zalloc(1, sizeof *n->core);
    n->seen_members = 0;
    reset_counts(n);
    if (n->world->tuning.slow_transfers) {
        draw_speeds(n);
    }
    simdisk_open(&n->disk);
    simnet_node_up(n);
    node_run(n, start, NULL);
}

static void close_core(struct node *n, void *arg)
{
    (void)arg;
    n->closing = true;
    core_close(n->core, on_closed);
}

static void on_drain_poll(struct world *w, struct node *n, void *data)
{
    uintptr_t left_ms = (uintptr_t)data;

    (void)w;
    if (core_idle(n->core) || left_ms < DRAIN_POLL_MS) {
        node_run(n, close_core, NULL);
    } else {
        node_after(n, MS(DRAIN_POLL_MS), on_drain_poll, (void *)(left_ms - DRAIN_POLL_MS));
    }
}

static void begin_drain(struct node *n, void *arg)
{
    (void)arg;
    core_drain(n->core);
}

void node_drain(struct node *n)
{
    CHECK(n->up && !n->draining);
    world_trace(n->world, "%u is told to end", n->index + 1);
    n->draining = true;
    if (node_run(n, begin_drain, NULL)) {
        node_after(n, MS(DRAIN_POLL_MS), on_drain_poll, (void *)(uintptr_t)DRAIN_MAX_MS);
    }
}

void node_pause(struct node *n, uint64_t us)
{
    uint64_t until_us = n->world->now_us + us;

    if (until_us > n->paused_until_us) {
        n->paused_until_us = until_us;
        n->last_pause_end_us = until_us;
    }
}

bool node_leads(const struct node *n)
{
    return n->up && n->core->consensus.started && n->core->consensus.raft.state == RAFT_LEADER;
}

void node_init(struct node *n, struct world *w, unsigned index)
{
    memset(n, 0, sizeof *n);
    n->world = w;
    n->index = index;
    n->id = index + 1;
    n->exists = index < w->options.replicas;
    n->puppet = (w->options.puppets & (1u << index)) != 0;
    n->net = (struct net){.impl = n, .send = simnet_send, .queued = simnet_queued};
    n->clock_offset_ms = 1000 + rng_below(&w->rng, 1000000);
    list_init(&n->answered);
    list_init(&n->received);
    if (w->tuning.drift) {
        n->drift_ppm = (int64_t)rng_below(&w->rng, 200001) - 100000;
    }
    simdisk_init(&n->disk, n);
}
