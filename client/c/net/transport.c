#include "client/c/net/transport.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>

#include "base/clock.h"
#include "base/hex.h"
#include "base/redact.h"
#include "client/c/cancel.h"
#include "client/c/net/credentials.h"
#include "client/c/net/hedge.h"
#include "client/c/net/home.h"
#include "client/c/net/host.h"
#include "client/c/net/jitter.h"
#include "client/c/net/loopback.h"
#include "client/c/net/sequence.h"

enum {
    RESOLVE_MS = 300,    /* a name that takes longer to resolve counts as one address */
    ATTEMPT_MIN_MS = 50, /* shorter attempts are not worth it, unless no more time is left */
    /* With less time left, a retry could time out and turn a refused write into an unknown one. */
    WRITE_AGAIN_MIN_MS = 100,
    PAUSE_MIN_MS = 50,
    PAUSES_N = 5,        /* number of pauses before PAUSE_MAX_MS applies */
    PAUSE_MAX_MS = 1000, /* as in Retry-After */
    PATIENCE_MIN_MS = 200,
    PATIENCE_ROUND_TRIPS = 3,
    SMOOTHING = 8,    /* a new sample has weight 1/8 in the average round trip, as in TCP */
    REPEAT_MS = 1500, /* a silent endpoint gets an ordinary request again after this long */
    HEARTBEAT_REPEAT_PARTS = 16, /* the same for a heartbeat, as a part of the TTL */
    HEARTBEAT_HURRY_PARTS = 32,  /* the shortest interval of its repeats */
    IDLE_KEPT_N = 2,             /* one for sessions, and one for other requests */
    IDLE_MAX_MS = 5000,          /* for the others */
    MEASURED_N = 8,              /* ordinary responses that measure the distance of an endpoint */
    OVERDUE_MS = 1000,           /* the poll of a waiter may be this late */
    KEY_BYTES = 16,
    TARGET_BYTES_MAX = 16 << 10, /* a name takes 3 KiB */
};

_Static_assert((int)TRANSPORT_ENDPOINTS_MAX <= (int)HEDGE_URLS_MAX, "a hedge has all endpoints");
_Static_assert((int)TRANSPORT_ENDPOINTS_MAX <= (int)HOME_ENDPOINTS_MAX, "so has the home");

struct transport {
    struct channel_config config;
    char *urls[TRANSPORT_ENDPOINTS_MAX];
    /* The last replica that answered at each endpoint; 0: not known. */
    _Atomic(uint64_t) replicas[TRANSPORT_ENDPOINTS_MAX];
    _Atomic(uint64_t) round_trips_ms; /* SMOOTHING times the average; 0: not known */
    _Atomic(uint64_t) slowest_ms;     /* the slowest recent response; each later one halves it */
    atomic_uint measured[TRANSPORT_ENDPOINTS_MAX]; /* up to MEASURED_N */
    atomic_bool has_session;
    size_t count;
    atomic_size_t current; /* the endpoint to begin with */
    pthread_mutex_t lock;  /* protects the home, the sequence and the idle channels */
    struct home home;
    struct sequence sequence;
    struct channel *idle[TRANSPORT_IDLE_MAX];
    size_t idle_count;
    atomic_uint_fast64_t seen;
};

/* Converts the deadline: condition variables cannot use CLOCK_BOOTTIME, which counts suspension. */
bool transport_wait(pthread_cond_t *condition, pthread_mutex_t *lock, uint64_t until_ms)
{
    uint64_t now_ms = clock_now_ms();
    uint64_t left_ms = until_ms > now_ms ? until_ms - now_ms : 0;
    struct timespec until;

    if (until_ms == UINT64_MAX) {
        return pthread_cond_wait(condition, lock) == 0;
    }
    until = clock_deadline(left_ms * 1000);
    return pthread_cond_timedwait(condition, lock, &until) == 0;
}

uint64_t transport_jitter_ms(uint64_t ms)
{
    return ms - jitter_below(ms / 2 + 1);
}

uint64_t transport_pause_ms(size_t failures)
{
    if (failures >= PAUSES_N) {
        return transport_jitter_ms(PAUSE_MAX_MS);
    }
    return transport_jitter_ms((uint64_t)PAUSE_MIN_MS << failures);
}

void transport_make_key(char *ret_key)
{
    uint8_t bytes[KEY_BYTES];

    jitter_fill(bytes, sizeof(bytes));
    hex_format(bytes, sizeof(bytes), ret_key);
}

static bool add_endpoint(struct transport *t, const char *endpoint, char *ret_why)
{
    char *url = attempt_normalize_url(endpoint, &t->config);
    char shown[REDACT_URL_MAX];

    if (url == NULL) {
        (void)snprintf(ret_why, CHANNEL_WHY_MAX,
                       "endpoint '%.200s' is not of the form http://host:port",
                       redact_url(endpoint, shown, sizeof(shown)));
        return false;
    }
    t->urls[t->count++] = url;
    (void)host_find(&t->config.hosts, url);
    /* The addresses of host names are checked when the connection is made. */
    if (attempt_guards_token(&t->config, url) && loopback_judge_url(url) == LOOPBACK_NO) {
        channel_explain(ret_why, url, CHANNEL_GUARDED, 0);
        return false;
    }
    return true;
}

static bool add_endpoints(struct transport *t, const char *const *endpoints, size_t count,
                          char *ret_why)
{
    if (count == 0 || count > TRANSPORT_ENDPOINTS_MAX) {
        (void)snprintf(ret_why, CHANNEL_WHY_MAX, "%zu endpoints; there must be 1 to %d", count,
                       TRANSPORT_ENDPOINTS_MAX);
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        if (!add_endpoint(t, endpoints[i], ret_why)) {
            return false;
        }
    }
    return true;
}

static void free_config(struct channel_config *config)
{
    credentials_free(config->credentials);
    host_free_all(&config->hosts);
    free(config->token);
    free(config->token_file);
    free(config->ca_file);
    free(config->cert_file);
    free(config->key_file);
    *config = (struct channel_config){.token = NULL};
}

bool transport_new(const char *const *endpoints, size_t count, struct channel_config *config,
                   char *ret_why, struct transport **ret_transport)
{
    struct transport *t = calloc(1, sizeof(*t));

    if (t == NULL || !channel_start_library()) {
        (void)snprintf(ret_why, CHANNEL_WHY_MAX, "no memory, or libcurl cannot start");
        free_config(config);
        free(t);
        return false;
    }
    t->config = *config;
    *config = (struct channel_config){.token = NULL};
    (void)pthread_mutex_init(&t->lock, NULL);
    t->config.credentials = credentials_new(&t->config);
    if (t->config.credentials == NULL) {
        (void)snprintf(ret_why, CHANNEL_WHY_MAX, "out of memory");
        transport_free(t);
        return false;
    }
    if (!add_endpoints(t, endpoints, count, ret_why)) {
        transport_free(t);
        return false;
    }
    home_init(&t->home, t->count);
    *ret_transport = t;
    return true;
}

void transport_free(struct transport *t)
{
    if (t == NULL) {
        return;
    }
    for (size_t i = 0; i < t->idle_count; i++) {
        channel_free(t->idle[i]);
    }
    for (size_t i = 0; i < t->count; i++) {
        free(t->urls[i]);
    }
    free_config(&t->config);
    (void)pthread_mutex_destroy(&t->lock);
    free(t);
}

void transport_set_ca_updater(struct transport *t, void (*update_ca)(const char *path))
{
    t->config.update_ca = update_ca;
}

bool transport_follows_token(const struct transport *t)
{
    return t->config.token_file != NULL;
}

bool transport_awaits_files(const struct transport *t, const struct channel *ch)
{
    return credentials_are_changing(t->config.credentials, channel_answer(ch));
}

static size_t current_endpoint(const struct transport *t)
{
    return atomic_load_explicit(&t->current, memory_order_relaxed);
}

size_t transport_first(struct transport *t)
{
    size_t index = current_endpoint(t);

    (void)pthread_mutex_lock(&t->lock);
    if (t->home.is_used) {
        index = t->home.at;
    }
    (void)pthread_mutex_unlock(&t->lock);
    return index;
}

static size_t choose_first(struct transport *t, const struct transport_session *session)
{
    size_t index;

    if (session->ttl_ms == 0) {
        return current_endpoint(t);
    }
    if (session->renewed_ms == 0) {
        return transport_first(t);
    }
    (void)pthread_mutex_lock(&t->lock);
    index = home_choose(&t->home, clock_now_ms());
    (void)pthread_mutex_unlock(&t->lock);
    return index;
}

/* These two functions need the lock. */
static struct channel *remove_idle(struct transport *t, size_t at)
{
    struct channel *ch = t->idle[at];

    t->idle_count--;
    for (size_t i = at; i < t->idle_count; i++) {
        t->idle[i] = t->idle[i + 1];
    }
    return ch;
}

/* Takes the last channel that was used with `url`, or else one whose connection is not needed. */
static struct channel *take_idle(struct transport *t, const char *url)
{
    for (size_t i = t->idle_count; i > 0; i--) {
        if (channel_is_at(t->idle[i - 1], url)) {
            return remove_idle(t, i - 1);
        }
    }
    for (size_t i = t->idle_count; i > 0; i--) {
        const struct channel *ch = t->idle[i - 1];
        const bool serves_sessions = t->home.is_used && channel_is_at(ch, t->urls[t->home.at]);

        if (!serves_sessions && !channel_is_at(ch, t->urls[current_endpoint(t)])) {
            return remove_idle(t, i - 1);
        }
    }
    return NULL;
}

/* After a silence or "no_leader", the other connections to the endpoint are probably useless too,
 * unless they were used meanwhile. */
static void distrust_idle(struct transport *t, const char *url, uint64_t since_ms)
{
    (void)pthread_mutex_lock(&t->lock);
    for (size_t i = 0; i < t->idle_count; i++) {
        if (channel_is_at(t->idle[i], url) && channel_used_ms(t->idle[i]) <= since_ms) {
            channel_disconnect(t->idle[i]);
        }
    }
    (void)pthread_mutex_unlock(&t->lock);
}

struct channel *transport_take(struct transport *t, const struct transport_session *session)
{
    const size_t first = choose_first(t, session);
    struct channel *ch;

    (void)pthread_mutex_lock(&t->lock);
    ch = take_idle(t, t->urls[first]);
    (void)pthread_mutex_unlock(&t->lock);
    if (ch == NULL) {
        ch = channel_new(&t->config);
    }
    return ch;
}

struct channel *transport_new_channel(struct transport *t)
{
    return channel_new(&t->config);
}

void transport_give(struct transport *t, struct channel *ch)
{
    (void)pthread_mutex_lock(&t->lock);
    while (t->idle_count >= IDLE_KEPT_N &&
           channel_used_ms(t->idle[0]) + IDLE_MAX_MS < channel_used_ms(ch)) {
        channel_free(remove_idle(t, 0));
    }
    if (t->idle_count < TRANSPORT_IDLE_MAX) {
        t->idle[t->idle_count++] = ch;
        ch = NULL;
    }
    (void)pthread_mutex_unlock(&t->lock);
    channel_free(ch);
}

void transport_note_leader(struct transport *t, uint64_t id)
{
    for (size_t i = 0; id != 0 && i < t->count; i++) {
        if (atomic_load_explicit(&t->replicas[i], memory_order_relaxed) == id) {
            atomic_store_explicit(&t->current, i, memory_order_relaxed);
            return;
        }
    }
}

atomic_uint_fast64_t *transport_seen(struct transport *t)
{
    return &t->seen;
}

size_t transport_endpoints(const struct transport *t)
{
    return t->count;
}

size_t transport_addresses(const struct transport *t, struct channel *ch, size_t index)
{
    return channel_addresses(ch, t->urls[index], 0);
}

const char *transport_url(const struct transport *t, size_t index)
{
    return t->urls[index];
}

uint64_t transport_patience_ms(const struct transport *t)
{
    const uint64_t ms = atomic_load_explicit(&t->round_trips_ms, memory_order_relaxed) *
                        PATIENCE_ROUND_TRIPS / SMOOTHING;

    return MAX(ms, PATIENCE_MIN_MS);
}

/* Threads may overwrite each other's samples. Only the average counts. */
static void note_round_trip(struct transport *t, uint64_t ms)
{
    const uint64_t sum = atomic_load_explicit(&t->round_trips_ms, memory_order_relaxed);
    const uint64_t slowest_ms = atomic_load_explicit(&t->slowest_ms, memory_order_relaxed);

    atomic_store_explicit(&t->slowest_ms, MAX(ms, slowest_ms / 2), memory_order_relaxed);
    atomic_store_explicit(&t->round_trips_ms, sum - sum / SMOOTHING + ms, memory_order_relaxed);
}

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
    struct hedge hedge;
    struct channel *denial; /* has the last 401 or 403; NULL: there was none */
    size_t denied_by;       /* the endpoint that sent `denial` */
    unsigned denials[TRANSPORT_ENDPOINTS_MAX];
    bool admitted; /* a replica has accepted the token */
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
static uint64_t plan_attempt(struct attempts *j, const char *url, size_t endpoints_left)
{
    uint64_t left_ms = time_left_ms(j);
    size_t parts =
        endpoints_left - 1 + channel_addresses(j->channel, url, MIN(left_ms, RESOLVE_MS));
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

/* The result of one round over all endpoints. */
enum round {
    ROUND_OVER,    /* result->outcome is set */
    ROUND_REFUSED, /* a replica was reached: another round may succeed */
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
                                          char *why)
{
    const struct transport_request *wanted = j->wanted;
    const struct channel_answer *a = channel_answer(j->channel);

    if (a->guarded) {
        j->guarded++;
    }
    j->result->endpoint = j->transport->urls[r->index];
    j->result->strange = r->attempt == CHANNEL_ANSWERED && !a->denied && wanted->accept != NULL &&
                         !wanted->accept(wanted->accept_data);
    if (!j->result->strange) {
        return r->attempt;
    }
    channel_explain(why, j->result->endpoint, "not a callsign response", a->status);
    return wanted->kind == TRANSPORT_READ || a->status >= 400 ? CHANNEL_UNREACHABLE : CHANNEL_LOST;
}

/* Remembers what the response of the endpoint says about it. */
static void note_answer(struct attempts *j, size_t index)
{
    const struct channel_answer *a = channel_answer(j->channel);

    j->limited_ms = MIN(j->limited_ms, a->retry_after_ms);
    if (a->served_by != 0) {
        atomic_store_explicit(&j->transport->replicas[index], a->served_by, memory_order_relaxed);
        j->admitted |= !a->denied;
    }
}

/* Keeps the response, in case no other replica accepts the token. Returns whether the endpoint has
 * other addresses to try. */
static bool keep_denial(struct attempts *j, size_t index, char *why)
{
    const struct channel_answer *a = channel_answer(j->channel);
    const char *url = j->transport->urls[index];

    channel_explain(why, url, a->code, a->status);
    if (j->denial == NULL) {
        j->denial = channel_new_like(j->channel);
    }
    if (j->denial != NULL) {
        channel_swap_answers(j->channel, j->denial);
        j->denied_by = index;
    }
    return ++j->denials[index] < channel_known_addresses(j->channel, url);
}

static void measure_endpoint(struct transport *t, const struct hedge_result *r)
{
    (void)pthread_mutex_lock(&t->lock);
    home_measure(&t->home, r->index, r->took_ms);
    (void)pthread_mutex_unlock(&t->lock);
}

/* Makes later requests begin with the endpoint that has answered. */
static void note_success(struct attempts *j, const struct hedge_result *r)
{
    struct transport *t = j->transport;
    const struct transport_session *session = &j->wanted->session;
    const bool is_heartbeat = session->renewed_ms != 0;
    const bool has_moved = r->index != j->hedge.first;

    if (session->ttl_ms == 0 || j->hedge.first == current_endpoint(t)) {
        atomic_store_explicit(&t->current, r->index, memory_order_relaxed);
    }
    if (is_heartbeat || (session->ttl_ms != 0 && has_moved)) {
        (void)pthread_mutex_lock(&t->lock);
        home_move(&t->home, r->index, session->ttl_ms, clock_now_ms());
        (void)pthread_mutex_unlock(&t->lock);
    }
    if (j->hedge.kind != HEDGE_OTHERS) {
        return;
    }
    note_round_trip(t, r->took_ms);
    if (is_heartbeat) {
        measure_endpoint(t, r);
    } else if (atomic_load(&t->measured[r->index]) < MEASURED_N) {
        atomic_fetch_add(&t->measured[r->index], 1);
        measure_endpoint(t, r);
    }
}

/* What one attempt means for the round. */
static enum round judge_attempt(struct attempts *j, const struct hedge_result *r, char *why)
{
    struct transport *t = j->transport;
    const struct channel_answer *a = channel_answer(j->channel);
    const enum channel_attempt attempt = accept_answer(j, r, why);
    const bool is_changing = transport_awaits_files(t, j->channel);
    const bool is_lost =
        attempt == CHANNEL_LOST || (a->resent && j->wanted->kind == TRANSPORT_KEYED);
    const bool was_silent =
        attempt == CHANNEL_LOST && a->status == 0 && r->took_ms >= j->hedge.patience_ms;

    note_answer(j, r->index);
    if (is_lost && j->lost_since_ms == 0) {
        j->lost_since_ms = r->begun_ms;
    }
    if (attempt == CHANNEL_ANSWERED && a->denied) {
        const bool has_others = keep_denial(j, r->index, why);

        return has_others || is_changing ? ROUND_REFUSED : ROUND_NO_REPLICA;
    }
    if (attempt == CHANNEL_ANSWERED) {
        note_success(j, r);
        j->result->outcome = TRANSPORT_ANSWERED;
        return ROUND_OVER;
    }
    if ((was_silent || a->leaderless) && !cancel_is_set(j->wanted->cancel)) {
        distrust_idle(t, t->urls[r->index], r->begun_ms);
    }
    if (a->unwanted || (attempt == CHANNEL_LOST && j->wanted->kind == TRANSPORT_ONCE)) {
        return ROUND_OVER;
    }
    transport_note_leader(t, a->leader);
    return attempt != CHANNEL_UNREACHABLE || is_changing ? ROUND_REFUSED : ROUND_NO_REPLICA;
}

/* Gets the result of the next attempt of the round. Returns false if there is none. */
static bool next_attempt(struct attempts *j, char *why, struct hedge_result *ret)
{
    uint64_t now_ms;
    size_t index, left;

    if (hedge_collect(&j->hedge, why, ret)) {
        return true;
    }
    now_ms = clock_now_ms();
    index = hedge_next(&j->hedge, &left);
    if (left == 0 || (now_ms >= j->wanted->deadline_ms && why[0] != '\0') ||
        !may_repeat(j, now_ms) || cancel_is_set(j->wanted->cancel)) {
        return false;
    }
    if (j->wanted->wait_s != 0) {
        add_wait(j);
    }
    if (j->target.failed) {
        channel_explain(why, j->transport->urls[index], "out of memory", 0);
        return false;
    }
    hedge_try(&j->hedge, plan_attempt(j, j->transport->urls[index], left), why, ret);
    return true;
}

static enum round try_round(struct attempts *j)
{
    enum round round = ROUND_NO_REPLICA;
    struct hedge_result r;
    char why[CHANNEL_WHY_MAX];
    uint64_t lost_ms;

    j->guarded = 0;
    j->limited_ms = UINT64_MAX;
    why[0] = '\0'; /* clearing the whole buffer would slow down each call */
    hedge_begin_round(&j->hedge, choose_first(j->transport, &j->wanted->session));
    while (round != ROUND_OVER && next_attempt(j, why, &r)) {
        const enum round of_attempt = judge_attempt(j, &r, why);

        round = of_attempt != ROUND_NO_REPLICA ? of_attempt : round;
    }
    lost_ms = hedge_end_round(&j->hedge);
    j->lost_since_ms = j->lost_since_ms != 0 ? j->lost_since_ms : lost_ms;
    if (why[0] != '\0') {
        if (time_left_ms(j) == 0) { /* the deadline may hide the cause */
            text_add_cause(why, sizeof(why), j->result->why);
        }
        (void)text_copy(j->result->why, sizeof(j->result->why), why, strlen(why));
    }
    return round;
}

static void try_rounds(struct attempts *j)
{
    const struct transport_request *wanted = j->wanted;
    const uint64_t spare_ms = wanted->kind == TRANSPORT_READ ? 0 : WRITE_AGAIN_MIN_MS;

    for (size_t rounds = 0;; rounds++) {
        const enum round round = try_round(j);
        uint64_t wait_ms, now_ms;

        j->result->guarded = j->guarded >= j->transport->count;
        if (round == ROUND_OVER || (round == ROUND_NO_REPLICA && j->lost_since_ms == 0)) {
            return;
        }
        wait_ms = transport_pause_ms(rounds);
        if (j->limited_ms > wait_ms && j->limited_ms != UINT64_MAX) {
            wait_ms = j->limited_ms;
        }
        now_ms = clock_now_ms();
        if (now_ms + wait_ms + spare_ms >= wanted->deadline_ms || !may_repeat(j, now_ms) ||
            !cancel_sleep(wanted->cancel, wait_ms)) {
            return;
        }
    }
}

/* Sets the outcome if no replica has decided. */
static void conclude(struct attempts *j)
{
    const struct transport_request *wanted = j->wanted;

    if (j->lost_since_ms != 0 && wanted->kind != TRANSPORT_READ) {
        j->result->outcome = TRANSPORT_UNKNOWN;
    } else if (j->denial != NULL && !j->admitted && !cancel_is_set(wanted->cancel)) {
        channel_swap_answers(j->channel, j->denial);
        j->result->endpoint = j->transport->urls[j->denied_by];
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

/* Sets the order and the times of further attempts. */
static void plan_hedge(struct attempts *j)
{
    const struct transport_session *session = &j->wanted->session;
    const uint64_t ttl_ms = session->ttl_ms;
    struct hedge *h = &j->hedge;
    uint64_t slow_ms;

    h->step = ttl_ms != 0 ? j->transport->home.step : 1;
    h->pace.interval_ms = MAX(REPEAT_MS, 2 * h->patience_ms);
    h->pace.until_ms = j->begun_ms + TRANSPORT_REPEAT_MS;
    if (session->renewed_ms == 0) {
        return;
    }
    slow_ms = atomic_load(&j->transport->slowest_ms);
    h->pace.interval_ms = MIN(ttl_ms / HEARTBEAT_REPEAT_PARTS, REPEAT_MS);
    h->patience_ms = MAX(h->patience_ms, h->pace.interval_ms / 2);
    /* After slow responses too, all endpoints are tried before the deadline. */
    h->patience_ms = MIN(h->patience_ms, time_left_ms(j) / MAX(h->count, 2));
    h->pace.interval_ms = MAX(h->pace.interval_ms, 2 * slow_ms);
    if (j->begun_ms < session->renewed_ms + ttl_ms) {
        h->pace.urgent_ms = session->renewed_ms + ttl_ms * 2 / 3; /* holders need time to stop */
        h->pace.least_ms = MIN(ttl_ms / HEARTBEAT_HURRY_PARTS, REPEAT_MS);
        /* More handshakes would make a slow replica even slower. */
        h->pace.least_ms = MAX(h->pace.least_ms, MIN(slow_ms, ttl_ms / 4));
    }
}

/* Returns whether the request is settled: no copy of it can arrive any more. */
static bool make_attempts(struct transport *t, struct channel *ch,
                          const struct transport_request *request,
                          struct transport_result *ret_result)
{
    struct attempts j = {.transport = t,
                         .channel = ch,
                         .request = request->http,
                         .wanted = request,
                         .result = ret_result,
                         .begun_ms = clock_now_ms(),
                         .hold_ms = request->hold_ms,
                         .hedge = {.kind = choose_hedge(request),
                                   .channel = ch,
                                   .request = &j.request,
                                   .urls = t->urls,
                                   .count = t->count,
                                   .patience_ms = transport_patience_ms(t),
                                   .deadline_ms = request->deadline_ms}};
    struct cancel_waiter waiter;
    char key[CHANNEL_KEY_MAX];

    text_init(&j.target, TARGET_BYTES_MAX);
    ret_result->outcome = TRANSPORT_NOTHING_DONE;
    ret_result->endpoint = "";
    ret_result->strange = false;
    ret_result->guarded = false;
    ret_result->why[0] = '\0';
    j.request.fresh = request->kind == TRANSPORT_ONCE;
    if (request->kind == TRANSPORT_KEYED && request->http.key == NULL) {
        transport_make_key(key);
        j.request.key = key;
    }
    plan_hedge(&j);
    hedge_init(&j.hedge);
    cancel_enter(request->cancel, &waiter, hedge_interrupt, &j.hedge);
    try_rounds(&j);
    cancel_leave(&waiter);
    if (ret_result->outcome != TRANSPORT_ANSWERED) {
        conclude(&j);
    }
    if (ret_result->outcome == TRANSPORT_ANSWERED) {
        ret_result->why[0] = '\0';
    }
    hedge_fini(&j.hedge);
    channel_free(j.denial);
    text_fini(&j.target);
    return j.lost_since_ms == 0;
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

/* Sends the request again while a later one overtakes it. */
static void send_ordered(struct transport *t, struct channel *ch,
                         const struct transport_request *request,
                         struct transport_result *ret_result)
{
    struct transport_request numbered = *request;
    char key[CHANNEL_KEY_MAX];
    uint64_t least = 0;
    bool is_settled;

    transport_make_key(key);
    numbered.http.key = key;
    do {
        (void)pthread_mutex_lock(&t->lock);
        numbered.http.sequence = sequence_begin(&t->sequence, least);
        (void)pthread_mutex_unlock(&t->lock);

        is_settled = make_attempts(t, ch, &numbered, ret_result);

        (void)pthread_mutex_lock(&t->lock);
        sequence_end(&t->sequence, is_settled);
        (void)pthread_mutex_unlock(&t->lock);

        least = find_demanded(ch, ret_result);
        if (least <= numbered.http.sequence) {
            return;
        }
    } while (clock_now_ms() < request->deadline_ms);
    ret_result->outcome = TRANSPORT_NOTHING_DONE;
    channel_explain(ret_result->why, ret_result->endpoint,
                    "other changes under this lock have overtaken each attempt", 0);
}

void transport_do(struct transport *t, struct channel *ch, const struct transport_request *request,
                  struct transport_result *ret_result)
{
    /* A session needs the other endpoints after a fault, which may also hit a name server. */
    if (request->session.ttl_ms != 0 && !atomic_exchange(&t->has_session, true)) {
        host_ask_unknown(t->config.hosts);
    }
    if (request->is_ordered) {
        send_ordered(t, ch, request, ret_result);
    } else {
        (void)make_attempts(t, ch, request, ret_result);
    }
}
