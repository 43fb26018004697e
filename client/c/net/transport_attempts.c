/* The rounds and attempts of one request, and its outcome. */
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "client/c/cancel.h"
#include "client/c/net/hedge.h"
#include "client/c/net/host.h"
#include "client/c/net/transport_state.h"

enum {
    ATTEMPT_MIN_MS = 50, /* shorter attempts are not worth it, unless no more time is left */
    /* With less time left, a retry could time out and turn a refused write into an unknown one. */
    WRITE_AGAIN_MIN_MS = 100,
    SCOUTING_PAUSE_MS = 100, /* between rounds that wait only for scouts */
    REPEAT_MS = 1500,        /* a silent endpoint gets an ordinary request again after this long */
    /* A silent endpoint gets a heartbeat again after this part of the TTL, or after REPEAT_MS. */
    HEARTBEAT_REPEAT_PARTS = 16,
    HEARTBEAT_HURRY_PARTS = 32, /* the shortest interval of its repeats */
    MEASURED_N = 8,             /* ordinary responses that measure the distance of an endpoint */
    OVERDUE_MS = 1000,          /* the poll of a waiter may be this late */
    /* Two attempts to connect leave time for an endpoint that a scout has reached meanwhile. */
    HURRIED_CONNECT_PARTS = 5,
    HURRIED_CONNECT_MAX_MS = SCOUTS_VALID_MS / 2,
    DOWN_VALID_MS = 2000,        /* given endpoints that were found down are left out this long */
    TARGET_BYTES_MAX = 16 << 10, /* a name takes 3 KiB */
};

/* The attempts of one request. */
struct attempts {
    struct transport *transport;
    struct channel *channel;
    struct channel_request request;
    const struct transport_request *wanted;
    struct transport_result *result;
    uint64_t begun_ms;
    uint64_t hold_ms;       /* how long a replica may hold the next attempt */
    struct text_buf target; /* path and query with the "wait=" of the next attempt */
    uint64_t lost_since_ms; /* time of the first lost attempt; 0: none */
    size_t guarded;         /* endpoints of this round that may not receive the token */
    uint64_t limited_ms;    /* shortest Retry-After of this round */
    size_t rounds;          /* those before this one */
    uint64_t number;        /* that of a write before this round (numbering.h) */
    uint64_t resume_ms;     /* when the next round begins; 0: not planned yet */
    struct tour tour;
    struct hedge hedge;
    struct channel *denial;            /* has the last 401 or 403; NULL: there was none */
    char denied_by[TRANSPORT_URL_MAX]; /* the endpoint that sent `denial` */
    unsigned denials[ENDPOINTS_MAX];
    unsigned foreign[LEARNING_GIVEN_MAX]; /* responses that did not count */
    bool met_foreign;                     /* in this round, at a given endpoint */
    unsigned switches;                    /* those of the client before the last round */
    unsigned passes;                      /* those of the surveyor before the first round */
    bool skips_given;                     /* this round leaves the given endpoints out */
    bool was_hurried; /* an attempt of this round has run out of a shortened time to connect */
    bool admitted;    /* a replica has accepted the token */
};

static uint64_t time_left_ms(const struct attempts *j)
{
    uint64_t now = clock_now_ms();

    return now < j->wanted->deadline_ms ? j->wanted->deadline_ms - now : 0;
}

/* Adds "wait=" to the target. A retry gets only the rest of the wait, to meet the deadline. */
static void add_wait(struct attempts *j)
{
    const struct transport_request *wanted = j->wanted;
    const uint64_t spent_s =
        j->result->endpoint[0] != '\0' ? (clock_now_ms() - j->begun_ms) / 1000 : 0;
    /* A retried claim must keep a wait, or it would be a different request with the same key. */
    const uint64_t least_s = wanted->kind == TRANSPORT_READ ? 0 : 1;
    const uint64_t rest_s = wanted->wait_s > spent_s ? wanted->wait_s - spent_s : least_s;

    text_clear(&j->target);
    text_put_string(&j->target, wanted->http.target);
    text_put_string(&j->target, strchr(wanted->http.target, '?') != NULL ? "&wait=" : "?wait=");
    text_put_u64(&j->target, rest_s);
    j->request.target = text_string(&j->target);
    j->hold_ms = wanted->hold_ms - (wanted->wait_s - rest_s) * 1000;
}

/* Divides the remaining time by the number of remaining endpoints. Each address of a host name
 * counts as one, because it may belong to another replica. A request that is sent only once gets
 * all of the time after it is connected. So does a heartbeat, whose attempts overlap. */
static uint64_t plan_attempt(struct attempts *j, size_t index)
{
    uint64_t left_ms = time_left_ms(j);
    size_t parts = tour_left_after(&j->tour, index) +
                   channel_addresses(j->channel, j->tour.set->at[index].host,
                                     MIN(left_ms, TRANSPORT_RESOLVE_MS));
    uint64_t hold, share;

    left_ms = time_left_ms(j);
    if (j->wanted->session.renewed_ms != 0) {
        parts = 1;
    }
    hold = MIN(j->hold_ms, left_ms);
    share = hold + (left_ms - hold) / parts;
    if (j->wanted->session.has_waiter && hold != 0) {
        const uint64_t slow_ms = atomic_load(&j->transport->slowest_ms);
        const uint64_t late_ms = MAX(OVERDUE_MS, 2 * slow_ms);

        share = MIN(share, hold + late_ms);
    }
    share = MAX(share, ATTEMPT_MIN_MS);
    share = MIN(share, left_ms);
    share = MAX(share, 1);
    j->request.connect_ms = share;
    return j->wanted->kind == TRANSPORT_ONCE && left_ms > share ? left_ms : share;
}

/* If attempts do not overlap, a given endpoint that is cut off could take all the time from the
 * learned ones. Returns whether the next attempt has less time to connect for that reason. */
static bool hurry_connecting(struct attempts *j)
{
    uint64_t most_ms;

    if (j->hedge.kind == HEDGE_OTHERS || !endpoints_have_hope(j->tour.set, j->begun_ms)) {
        return false;
    }
    most_ms = MIN(time_left_ms(j) / HURRIED_CONNECT_PARTS, HURRIED_CONNECT_MAX_MS);
    most_ms = MAX(most_ms, j->tour.patience_ms);
    j->request.connect_ms = MIN(j->request.connect_ms, most_ms);
    return true;
}

static void make_attempt(struct attempts *j, size_t index, char *why, struct hedge_result *ret)
{
    const uint64_t timeout_ms = plan_attempt(j, index);
    const bool is_hurried = hurry_connecting(j);

    hedge_try(&j->hedge, index, timeout_ms, why, ret);
    if (is_hurried && ret->attempt == CHANNEL_UNREACHABLE &&
        ret->took_ms > j->request.connect_ms / 2) {
        j->was_hurried = true;
    }
}

/* The result of one round over all endpoints. */
enum round {
    ROUND_OVER,       /* result->outcome is set */
    ROUND_REFUSED,    /* a replica was reached: another round may succeed */
    ROUND_SUPERSEDED, /* the write needs another round, with a new number */
    ROUND_NO_REPLICA,
};

/* Whether a lost write may be sent again. */
static bool may_repeat(const struct attempts *j, uint64_t now)
{
    return j->lost_since_ms == 0 || j->wanted->kind != TRANSPORT_KEYED ||
           now - j->lost_since_ms < TRANSPORT_REPEAT_MS;
}

/* Classifies a response. One that is not from callsign is CHANNEL_LOST, because a replica may have
 * got the request. For a read, or a status from 400, it is CHANNEL_UNREACHABLE: no effect. */
static enum channel_attempt accept_answer(struct attempts *j, const struct hedge_result *r,
                                          bool counts, char *why)
{
    const struct transport_request *wanted = j->wanted;
    const struct channel_answer *a = channel_answer(j->channel);
    const char *url = j->tour.set->at[r->index].url;

    if (a->guarded) {
        j->guarded++;
    }
    (void)text_copy(j->result->endpoint, TRANSPORT_URL_MAX, url,
                    strnlen(url, TRANSPORT_URL_MAX - 1));
    if (!counts && a->status != 0) {
        const bool was_refused = a->status >= 400 && a->status < 500 && !a->resent;

        j->result->strange = false;
        channel_explain(why, url, CHANNEL_FOREIGN, 0);
        channel_reject_answer(j->channel);
        return was_refused ? CHANNEL_UNREACHABLE : CHANNEL_LOST;
    }
    j->result->strange = r->attempt == CHANNEL_ANSWERED && !a->denied && wanted->accept != NULL &&
                         !wanted->accept(wanted->accept_data);
    if (!j->result->strange) {
        return r->attempt;
    }
    channel_explain(why, j->result->endpoint, "not a callsign response", a->status);
    return wanted->kind == TRANSPORT_READ || a->status >= 400 ? CHANNEL_UNREACHABLE : CHANNEL_LOST;
}

/* Keeps the response, in case no other replica accepts the token. Returns whether the endpoint has
 * other addresses to try. */
static bool keep_denial(struct attempts *j, size_t index, char *why)
{
    const struct channel_answer *a = channel_answer(j->channel);
    const struct endpoint *e = &j->tour.set->at[index];

    channel_explain(why, e->url, a->code, a->status);
    if (j->denial == NULL) {
        j->denial = channel_new_like(j->channel);
    }
    if (j->denial != NULL) {
        channel_swap_answers(j->channel, j->denial);
        memcpy(j->denied_by, j->result->endpoint, TRANSPORT_URL_MAX);
    }
    return ++j->denials[index] < host_addresses(e->host);
}

static void measure_endpoint(struct transport *t, struct endpoints *set,
                             const struct hedge_result *r)
{
    (void)pthread_mutex_lock(&t->lock);
    home_measure(&set->home, r->index, r->took_ms);
    (void)pthread_mutex_unlock(&t->lock);
}

/* Makes later requests begin with the endpoint that has answered. */
static void note_success(struct attempts *j, const struct hedge_result *r)
{
    struct transport *t = j->transport;
    const struct transport_session *session = &j->wanted->session;
    struct endpoints *set = j->tour.set;
    const bool is_heartbeat = session->renewed_ms != 0;
    const bool has_moved = r->index != j->tour.first;

    if (session->ttl_ms == 0 || j->tour.first == atomic_load(&set->current)) {
        atomic_store_explicit(&set->current, r->index, memory_order_relaxed);
    }
    if (is_heartbeat || (session->ttl_ms != 0 && has_moved)) {
        (void)pthread_mutex_lock(&t->lock);
        home_move(&set->home, r->index, session->ttl_ms, clock_now_ms());
        (void)pthread_mutex_unlock(&t->lock);
    }
    if (j->hedge.kind != HEDGE_OTHERS) {
        return;
    }
    transport_note_round_trip(t, r->took_ms);
    if (is_heartbeat) {
        measure_endpoint(t, set, r);
    } else if (atomic_load(&set->at[r->index].measured) < MEASURED_N) {
        atomic_fetch_add(&set->at[r->index].measured, 1);
        measure_endpoint(t, set, r);
    }
}

/* Remembers what the response of the endpoint says about it. */
static void note_answer(struct attempts *j, const struct hedge_result *r,
                        enum channel_attempt attempt)
{
    const struct channel_answer *a = channel_answer(j->channel);
    struct endpoint *e = &j->tour.set->at[r->index];
    const bool has_succeeded = attempt == CHANNEL_ANSWERED && !a->denied;

    j->limited_ms = MIN(j->limited_ms, a->retry_after_ms);
    if (a->code[0] != '\0') {
        j->result->awaits_upgrade = strcmp(a->code, "upgrade_in_progress") == 0;
    }
    if (a->served_by != 0) {
        atomic_store_explicit(&e->replica, a->served_by, memory_order_relaxed);
        j->admitted |= !a->denied;
    }
    if (!cancel_is_set(j->wanted->cancel)) {
        endpoints_note(e, has_succeeded);
    }
    if (has_succeeded) {
        note_success(j, r);
    }
    if (has_succeeded || a->cluster[0] != '\0') {
        transport_note_heard(j->transport, r->begun_ms + r->took_ms);
    }
    if (a->denied && atomic_load(&j->transport->is_cache_undecided)) {
        atomic_store(&j->transport->is_cache_undecided, false);
    }
    transport_learn(j->transport, j->tour.set, r->index, text_string(&a->members));
}

/* Records a response that did not count. Returns whether the endpoint has more addresses. */
static bool note_foreign_answer(struct attempts *j, size_t index)
{
    const struct endpoint *e = &j->tour.set->at[index];

    if (e->kind == ENDPOINT_LEARNED) {
        return false;
    }
    j->met_foreign = true;
    j->foreign[index]++;
    return j->foreign[index] < host_addresses(e->host);
}

/* What one attempt means for the round. */
static enum round judge_attempt(struct attempts *j, const struct hedge_result *r, char *why)
{
    struct transport *t = j->transport;
    const struct channel_answer *a = channel_answer(j->channel);
    const bool counts = transport_admits(t, j->tour.set, text_string(&a->members));
    const enum channel_attempt attempt = accept_answer(j, r, counts, why);
    const bool is_changing = transport_awaits_files(t, j->channel);
    const bool is_lost =
        attempt == CHANNEL_LOST || (a->resent && j->wanted->kind == TRANSPORT_KEYED);
    const bool was_silent =
        attempt == CHANNEL_LOST && a->status == 0 && r->took_ms >= j->hedge.patience_ms;

    note_answer(j, r, attempt);
    if (is_lost && j->lost_since_ms == 0) {
        j->lost_since_ms = r->begun_ms;
    }
    if (attempt == CHANNEL_ANSWERED && a->denied) {
        const bool has_others = keep_denial(j, r->index, why);

        return has_others || is_changing ? ROUND_REFUSED : ROUND_NO_REPLICA;
    }
    if (attempt == CHANNEL_ANSWERED && a->superseded && j->request.write != NULL) {
        channel_explain(why, j->result->endpoint, a->code, a->status);
        numbering_note_superseded(j->request.write);
        return ROUND_SUPERSEDED;
    }
    if (attempt == CHANNEL_ANSWERED) {
        j->result->outcome = TRANSPORT_ANSWERED;
        return ROUND_OVER;
    }
    if ((was_silent || a->leaderless) && !cancel_is_set(j->wanted->cancel)) {
        transport_distrust_idle(t, j->tour.set->at[r->index].url, r->begun_ms);
    }
    if (a->unwanted || (attempt == CHANNEL_LOST && j->wanted->kind == TRANSPORT_ONCE)) {
        return ROUND_OVER;
    }
    transport_note_leader(t, a->leader);
    if (a->is_foreign && note_foreign_answer(j, r->index)) {
        return ROUND_REFUSED;
    }
    return attempt != CHANNEL_UNREACHABLE || is_changing ? ROUND_REFUSED : ROUND_NO_REPLICA;
}

/* Whether there would be no other round, except for the scouts. */
static bool is_last_round(const struct attempts *j, enum round round)
{
    return round == ROUND_NO_REPLICA && j->lost_since_ms == 0;
}

/* Returns the pause after this round. */
static uint64_t plan_round_pause(const struct attempts *j, enum round round)
{
    const uint64_t pause_ms = transport_pause_ms(j->rounds);

    /* A faulty server that refuses a valid number must not cause a busy loop. */
    if (round == ROUND_SUPERSEDED && numbering_has_passed(&j->transport->numbering, j->number)) {
        return 0;
    }
    if (is_last_round(j, round) && j->denial != NULL) {
        return j->tour.patience_ms;
    }
    if (is_last_round(j, round)) {
        return MIN(pause_ms, SCOUTING_PAUSE_MS);
    }
    if (j->limited_ms != UINT64_MAX) {
        return MAX(pause_ms, j->limited_ms);
    }
    return pause_ms;
}

/* Returns the next endpoint of the round, or ENDPOINTS_NONE. Waits for scouts only during the pause
 * before the next round. */
static size_t await_endpoint(struct attempts *j, enum round round)
{
    size_t index = tour_next(&j->tour);

    while (index == ENDPOINTS_NONE) {
        const uint64_t now_ms = clock_now_ms();
        const uint64_t wait_ms = tour_wait_ms(&j->tour);

        if (j->resume_ms == 0) {
            j->resume_ms = now_ms + plan_round_pause(j, round);
        }
        if (wait_ms == 0 || now_ms + wait_ms >= MIN(j->resume_ms, j->wanted->deadline_ms) ||
            !cancel_sleep(j->wanted->cancel, wait_ms)) {
            break;
        }
        index = tour_next(&j->tour);
    }
    return index;
}

/* Whether the client has moved, or has got its first cluster, since the round began. */
static bool is_round_outdated(const struct attempts *j)
{
    const struct endpoints *set = j->tour.set;

    if (set->learning.own.cluster[0] == '\0') {
        return atomic_load(&set->is_replaced);
    }
    return set->switches != transport_switches(j->transport);
}

/* Gets the result of the next attempt of the round. Returns false if there is none. */
static bool next_attempt(struct attempts *j, enum round round, char *why, struct hedge_result *ret)
{
    uint64_t now_ms;
    size_t index;

    if (hedge_collect(&j->hedge, why, ret)) {
        return true;
    }
    if (cancel_is_set(j->wanted->cancel) || is_round_outdated(j)) {
        return false;
    }
    index = await_endpoint(j, round);
    now_ms = clock_now_ms();
    if (index == ENDPOINTS_NONE || (now_ms >= j->wanted->deadline_ms && why[0] != '\0') ||
        !may_repeat(j, now_ms)) {
        return false;
    }
    j->resume_ms = 0;
    if (j->wanted->wait_s != 0) {
        add_wait(j);
    }
    if (j->target.failed) {
        channel_explain(why, j->tour.set->at[index].url, "out of memory", 0);
        return false;
    }
    make_attempt(j, index, why, ret);
    return true;
}

/* A command that has just turned to its cache does not wait for its given endpoints again. */
static void skip_down_endpoints(struct attempts *j)
{
    const uint64_t down_ms = atomic_load(&j->transport->down_ms);
    const bool is_recent = down_ms != 0 && clock_now_ms() < down_ms + DOWN_VALID_MS;
    const struct endpoints *set = j->tour.set;

    j->skips_given = is_recent && endpoints_have_hope(set, down_ms);
    for (size_t i = 0; j->skips_given && i < set->count; i++) {
        if (set->at[i].kind == ENDPOINT_GIVEN) {
            tour_visit(&j->tour, i);
        }
    }
}

/* Begins the tour of a round, with the current endpoints. */
static void plan_tour(struct attempts *j)
{
    const struct transport_session *session = &j->wanted->session;
    struct transport *t = j->transport;
    struct endpoints *set;
    size_t last, home;

    endpoints_release(j->tour.set);
    (void)pthread_mutex_lock(&t->lock);
    set = t->set;
    transport_begin_tour_at(t, transport_choose_first(set, session), &j->tour);
    last = transport_last(set, session->ttl_ms != 0);
    home = j->tour.first;
    if (session->renewed_ms != 0) {
        home = home_choose(&set->home, clock_now_ms());
    }
    (void)pthread_mutex_unlock(&t->lock);
    if (session->ttl_ms != 0) {
        j->tour.step = set->home.step;
    }
    /* During an outage, these attempts overlap, and notice its end sooner than a scout. */
    if (j->hedge.kind == HEDGE_OTHERS && atomic_load(&set->at[last].replica) != 0) {
        tour_trust(&j->tour, last);
    }
    if (home != j->tour.first && home != last) {
        scouts_send(&t->scouts, set, home);
    }
    skip_down_endpoints(j);
}

static enum round try_round(struct attempts *j)
{
    enum round round = ROUND_NO_REPLICA;
    struct hedge_result r;
    char why[CHANNEL_WHY_MAX];
    uint64_t lost_ms;

    j->guarded = 0;
    j->met_foreign = false;
    j->was_hurried = false;
    j->limited_ms = UINT64_MAX;
    why[0] = '\0'; /* clearing the whole buffer would slow down each call */
    j->resume_ms = 0;
    if (j->request.write != NULL) {
        j->number = numbering_current(j->request.write);
    }
    hedge_begin_round(&j->hedge);
    while (round != ROUND_OVER && round != ROUND_SUPERSEDED && next_attempt(j, round, why, &r)) {
        const enum round of_attempt = judge_attempt(j, &r, why);

        round = of_attempt != ROUND_NO_REPLICA ? of_attempt : round;
    }
    lost_ms = hedge_end_round(&j->hedge);
    j->lost_since_ms = j->lost_since_ms != 0 ? j->lost_since_ms : lost_ms;
    if (round != ROUND_OVER) {
        tour_explain(&j->tour, why);
    }
    if (why[0] != '\0') {
        if (time_left_ms(j) == 0) { /* the deadline may hide the cause */
            text_add_cause(why, sizeof(why), j->result->why);
        }
        (void)text_copy(j->result->why, sizeof(j->result->why), why, strlen(why));
    }
    return round;
}

/* Whether a member may serve the request that this round could not try. A refusal of the token is
 * final if it comes from an endpoint that is still a member. */
static bool has_hope(const struct attempts *j)
{
    const struct endpoints *set = j->tour.set;

    for (size_t i = 0; i < set->count; i++) {
        if (j->denials[i] > 0 && set->at[i].kind != ENDPOINT_FORMER) {
            return false;
        }
    }
    return j->was_hurried || j->skips_given || endpoints_have_hope(set, j->begun_ms);
}

/* After a round that has failed: has the cache checked, or a survey made. If the request would end
 * otherwise, waits for the result. */
static void consult_surveyor(struct attempts *j, bool is_final)
{
    const struct transport_request *wanted = j->wanted;
    struct transport *t = j->transport;

    if (is_final) {
        transport_await_cache_check(t, wanted->cancel, wanted->deadline_ms);
    }
    if (!j->met_foreign || is_round_outdated(j)) {
        return;
    }
    transport_request_survey(t, true);
    if (is_final && wanted->session.ttl_ms == 0) {
        transport_await_pass(t, j->passes, wanted->cancel, wanted->deadline_ms);
    }
}

/* Prepares the request for the cluster of its tour. Returns false if it must not be sent there. */
static bool enter_cluster(struct attempts *j)
{
    const struct transport_request *wanted = j->wanted;
    const bool may_have_effect = j->lost_since_ms != 0 && wanted->kind != TRANSPORT_READ;

    if (j->switches == j->tour.set->switches) {
        return true;
    }
    j->switches = j->tour.set->switches;
    if (wanted->is_ordered || wanted->is_bound || may_have_effect) {
        channel_explain(j->result->why, "cluster_changed",
                        "this program has moved to another cluster", 0);
        return false;
    }
    return true;
}

static void try_rounds(struct attempts *j)
{
    const struct transport_request *wanted = j->wanted;
    const uint64_t spare_ms = wanted->kind == TRANSPORT_READ ? 0 : WRITE_AGAIN_MIN_MS;

    for (; enter_cluster(j); j->rounds++) {
        const enum round round = try_round(j);
        const bool is_final = is_last_round(j, round) && !has_hope(j);
        uint64_t wait_ms, now_ms;

        j->result->guarded = j->guarded >= j->tour.set->learning.given_count;
        if (round == ROUND_OVER) {
            return;
        }
        consult_surveyor(j, is_final);
        now_ms = clock_now_ms();
        if (is_round_outdated(j)) {
            if (now_ms >= wanted->deadline_ms && j->result->why[0] != '\0') {
                return;
            }
            plan_tour(j);
            continue;
        }
        if (is_final) {
            return;
        }
        if (j->resume_ms != 0 && round != ROUND_SUPERSEDED) {
            wait_ms = j->resume_ms - MIN(now_ms, j->resume_ms);
        } else {
            wait_ms = plan_round_pause(j, round);
        }
        if (now_ms + wait_ms + spare_ms >= wanted->deadline_ms || !may_repeat(j, now_ms) ||
            !cancel_sleep(wanted->cancel, wait_ms)) {
            return;
        }
        plan_tour(j);
    }
}

/* A move ends the round of a request that a replica may hold. So does the use of the cache, but
 * not during a download. */
static bool is_interruptible(const struct attempts *j)
{
    if (j->wanted->hold_ms != 0) {
        return true;
    }
    return j->wanted->http.sink == NULL && atomic_load(&j->transport->is_cache_undecided);
}

static void try_interruptible_rounds(struct attempts *j)
{
    struct switch_listener listener = {.on_switch = hedge_interrupt, .data = &j->hedge};
    struct transport *t = j->transport;

    (void)pthread_mutex_lock(&t->lock);
    list_push_back(&t->requests, &listener.link);
    (void)pthread_mutex_unlock(&t->lock);
    try_rounds(j);
    transport_remove_listener(t, &listener);
}

/* Sets the outcome if no replica has decided. */
static void conclude(struct attempts *j)
{
    const struct transport_request *wanted = j->wanted;

    if (j->lost_since_ms != 0 && wanted->kind != TRANSPORT_READ) {
        j->result->outcome = TRANSPORT_UNKNOWN;
    } else if (j->denial != NULL && !j->admitted && !cancel_is_set(wanted->cancel)) {
        channel_swap_answers(j->channel, j->denial);
        memcpy(j->result->endpoint, j->denied_by, TRANSPORT_URL_MAX);
        j->result->strange = false;
        j->result->outcome = TRANSPORT_ANSWERED;
        if (wanted->accept != NULL) {
            (void)wanted->accept(wanted->accept_data);
        }
    }
}

/* A second copy of a write without a key could take effect long after the first. Bytes for a sink
 * or from a source belong to one attempt. */
static enum hedge_kind choose_hedge(const struct transport_request *r)
{
    if (r->kind == TRANSPORT_ONCE || r->kind == TRANSPORT_IDEMPOTENT || r->http.source != NULL) {
        return HEDGE_NONE;
    }
    if (r->hold_ms != 0 && r->session.ttl_ms != 0) {
        return HEDGE_NONE; /* heartbeats show whether the replica lives */
    }
    return r->hold_ms != 0 || r->http.sink != NULL ? HEDGE_PROBE : HEDGE_OTHERS;
}

/* Sets the times of further attempts. */
static void plan_hedge(struct attempts *j)
{
    const struct transport_session *session = &j->wanted->session;
    const uint64_t ttl_ms = session->ttl_ms;
    const size_t count = j->tour.set->count - j->tour.set->counts[ENDPOINT_FORMER];
    struct hedge *h = &j->hedge;
    uint64_t slow_ms;

    h->pace.interval_ms = MAX(REPEAT_MS, 2 * h->patience_ms);
    h->pace.until_ms = j->begun_ms + TRANSPORT_REPEAT_MS;
    if (session->renewed_ms == 0) {
        return;
    }
    slow_ms = atomic_load(&j->transport->slowest_ms);
    h->pace.interval_ms = MIN(ttl_ms / HEARTBEAT_REPEAT_PARTS, REPEAT_MS);
    h->patience_ms = MAX(h->patience_ms, h->pace.interval_ms / 2);
    /* After slow responses too, all endpoints are tried before the deadline. */
    h->patience_ms = MIN(h->patience_ms, time_left_ms(j) / MAX(count, 2));
    h->pace.interval_ms = MAX(h->pace.interval_ms, 2 * slow_ms);
    if (j->begun_ms < session->renewed_ms + ttl_ms) {
        h->pace.urgent_ms = session->renewed_ms + ttl_ms * 2 / 3; /* holders need time to stop */
        h->pace.least_ms = MIN(ttl_ms / HEARTBEAT_HURRY_PARTS, REPEAT_MS);
        /* More handshakes would make a slow replica even slower. */
        h->pace.least_ms = MAX(h->pace.least_ms, MIN(slow_ms, ttl_ms / 4));
    }
}

static void clear_result(struct transport_result *result)
{
    result->outcome = TRANSPORT_NOTHING_DONE;
    result->endpoint[0] = '\0';
    result->strange = false;
    result->guarded = false;
    result->awaits_upgrade = false;
    result->why[0] = '\0';
}

static enum numbering_outcome write_outcome(const struct attempts *j)
{
    if (j->wanted->kind != TRANSPORT_KEYED || j->lost_since_ms == 0) {
        return NUMBERING_SETTLED;
    }
    return j->result->outcome == TRANSPORT_ANSWERED ? NUMBERING_DECIDED : NUMBERING_UNDECIDED;
}

static void make_attempts(struct transport *t, struct channel *ch,
                          const struct transport_request *request,
                          struct transport_result *ret_result)
{
    struct attempts j = {.transport = t,
                         .channel = ch,
                         .request = request->http,
                         .wanted = request,
                         .result = ret_result,
                         .begun_ms = clock_now_ms(),
                         .switches = request->switches,
                         .passes = atomic_load(&t->surveyor.passes),
                         .hold_ms = request->hold_ms,
                         .hedge = {.kind = choose_hedge(request),
                                   .channel = ch,
                                   .request = &j.request,
                                   .tour = &j.tour,
                                   .patience_ms = transport_patience_ms(t),
                                   .deadline_ms = request->deadline_ms}};
    struct cancel_waiter waiter;
    struct numbering_call write;
    char key[CHANNEL_KEY_MAX];

    text_init(&j.target, TARGET_BYTES_MAX);
    clear_result(ret_result);
    channel_forget_answer(ch); /* there may be no attempt */
    j.request.fresh = request->kind == TRANSPORT_ONCE;
    if (request->kind == TRANSPORT_KEYED && request->http.key == NULL) {
        transport_make_key(key);
        j.request.key = key;
    }
    if (request->kind != TRANSPORT_READ) {
        numbering_begin(&t->numbering, request->kind == TRANSPORT_KEYED, &write);
        j.request.write = &write;
    }
    plan_tour(&j);
    plan_hedge(&j);
    hedge_init(&j.hedge);
    cancel_enter(request->cancel, &waiter, hedge_interrupt, &j.hedge);
    if (is_interruptible(&j)) {
        try_interruptible_rounds(&j);
    } else {
        try_rounds(&j);
    }
    cancel_leave(&waiter);
    if (request->kind != TRANSPORT_READ) {
        numbering_end(&write, write_outcome(&j));
    }
    if (ret_result->outcome != TRANSPORT_ANSWERED) {
        conclude(&j);
    }
    if (ret_result->outcome == TRANSPORT_ANSWERED) {
        ret_result->why[0] = '\0';
    }
    hedge_fini(&j.hedge);
    endpoints_release(j.tour.set);
    channel_free(j.denial);
    text_fini(&j.target);
    ret_result->switches = j.switches;
    ret_result->has_lost_attempt = j.lost_since_ms != 0;
}

/* Returns the sequence number that a refusal demands, or 0. */
static uint64_t find_demanded(const struct channel *ch, const struct transport_result *result)
{
    const struct channel_answer *a = channel_answer(ch);
    uint64_t number = 0;

    if (result->outcome == TRANSPORT_ANSWERED && strcmp(a->code, "sequence_too_low") == 0) {
        (void)json_doc_u64(&a->doc, 0, "sequence", &number);
    }
    return number;
}

static void explain_overtaking(struct transport_result *result)
{
    channel_explain(result->why, "sequence_too_low",
                    "other changes under this lock have overtaken this one; let their writers "
                    "pause, or give this writer its own lock",
                    0);
}

/* Sends the request again while a later one overtakes it. */
static void send_ordered(struct transport *t, struct channel *ch,
                         const struct transport_request *request,
                         struct transport_result *ret_result)
{
    struct transport_request numbered = *request;
    char key[CHANNEL_KEY_MAX];
    uint64_t least = 0;

    transport_make_key(key);
    numbered.http.key = key;
    do {
        (void)pthread_mutex_lock(&t->lock);
        numbered.http.sequence = sequence_begin(&t->sequence, least);
        (void)pthread_mutex_unlock(&t->lock);

        make_attempts(t, ch, &numbered, ret_result);

        (void)pthread_mutex_lock(&t->lock);
        sequence_end(&t->sequence, numbered.http.sequence, !ret_result->has_lost_attempt);
        (void)pthread_mutex_unlock(&t->lock);

        if (least != 0 && ret_result->outcome != TRANSPORT_ANSWERED) {
            explain_overtaking(ret_result);
            return;
        }
        least = find_demanded(ch, ret_result);
        if (least <= numbered.http.sequence) {
            return;
        }
    } while (clock_now_ms() < request->deadline_ms);
    ret_result->outcome = TRANSPORT_NOTHING_DONE;
    explain_overtaking(ret_result);
}

/* A request that cannot be sent twice must not go to an endpoint that turns out to be frozen. */
static void prepare_cache_check(struct transport *t, const struct transport_request *request)
{
    if (choose_hedge(request) == HEDGE_NONE) {
        transport_await_cache_check(t, request->cancel, request->deadline_ms);
    } else {
        transport_plan_cache_check(t, clock_now_ms() + transport_patience_ms(t));
    }
}

void transport_do(struct transport *t, struct channel *ch, const struct transport_request *request,
                  struct transport_result *ret_result)
{
    if (request->session.ttl_ms != 0 && !atomic_exchange(&t->has_session, true)) {
        (void)pthread_mutex_lock(&t->lock);
        transport_resolve_ahead(t);
        (void)pthread_mutex_unlock(&t->lock);
    }
    if (atomic_load(&t->is_cache_undecided)) {
        prepare_cache_check(t, request);
    }
    if (request->session.ttl_ms == 0) {
        transport_catch_up(t, request->cancel, request->deadline_ms);
    }
    if (request->is_ordered) {
        send_ordered(t, ch, request, ret_result);
    } else {
        make_attempts(t, ch, request, ret_result);
    }
}
