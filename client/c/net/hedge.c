#include "client/c/net/hedge.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/thread.h"
#include "client/c/net/host.h"
#include "client/c/net/jitter.h"
#include "client/c/net/members/scouts.h"

/* A replica is probed after this long without a byte, and has as long to answer. */
enum { PROBE_MS = 1500 };

/* The first repeat waits for at most a third of the time until a request is urgent, and later ones
 * for a sixth. That makes about ten attempts. */
enum { FIRST_REPEAT_PARTS = 3, REPEAT_PARTS = 6 };

/* An attempt in progress, made by the caller or by a helper thread. */
struct hedge_flight {
    struct list link; /* link in hedge.helpers; used only by helpers */
    struct hedge *hedge;
    struct channel *channel;
    struct hedge_result result;
    unsigned address; /* number of earlier attempts in progress at the same endpoint */
    bool has_successor;
    struct channel_alarm alarm;
};

struct helper {
    struct hedge_flight flight;
    pthread_t thread;
    char why[CHANNEL_WHY_MAX];
};

void hedge_init(struct hedge *h)
{
    (void)pthread_mutex_init(&h->lock, NULL);
    list_init(&h->helpers);
}

void hedge_fini(struct hedge *h)
{
    channel_free(h->probe);
    (void)pthread_mutex_destroy(&h->lock);
}

void hedge_begin_round(struct hedge *h)
{
    (void)pthread_mutex_lock(&h->lock);
    h->lacks_successor = false;
    h->helped = 0;
    h->repeats = 0;
    h->repeat_ms = 0;
    h->over = false;
    (void)pthread_mutex_unlock(&h->lock);
}

static struct endpoint *endpoint_of(const struct hedge_flight *f)
{
    return &f->hedge->tour->set->at[f->result.index];
}

/* `winner` may be NULL. */
static void interrupt_others(struct hedge *h, const struct hedge_flight *winner)
{
    (void)pthread_mutex_lock(&h->lock);
    h->over = true;
    if (h->trying) {
        channel_interrupt(h->channel);
    }
    if (h->probe != NULL) {
        channel_interrupt(h->probe);
    }
    for (struct list *at = h->helpers.next; at != &h->helpers; at = at->next) {
        const struct hedge_flight *f = LIST_ENTRY(at, struct hedge_flight, link);

        if (winner == NULL || f != winner) {
            channel_interrupt(f->channel);
        }
    }
    (void)pthread_mutex_unlock(&h->lock);
}

void hedge_interrupt(void *data)
{
    interrupt_others(data, NULL);
}

/* --- Other addresses --------------------------------------------------------------- */

static void *run_helper(void *data);

/* With the lock held. Chooses the next endpoint. Returns false if there is none now. */
static bool choose_endpoint(struct hedge *h, const struct hedge_flight *before,
                            struct hedge_flight *f)
{
    (void)before;
    f->result.index = tour_next(h->tour);
    h->lacks_successor = f->result.index == ENDPOINTS_NONE;
    return !h->lacks_successor;
}

/* With the lock held. Chooses the next endpoint or, if none is left, the next address of the host
 * name of `before`. Returns false if there is neither. */
static bool choose_target(struct hedge *h, const struct hedge_flight *before,
                          struct hedge_flight *f)
{
    if (choose_endpoint(h, before, f)) {
        return true;
    }
    f->result.index = before->result.index;
    f->address = before->address + 1;
    channel_steer(f->channel, before->channel, CHANNEL_ELSEWHERE);
    return f->address < host_addresses(endpoint_of(before)->host);
}

/* With the lock held. Chooses the visited endpoint with the fewest attempts in progress. If several
 * endpoints are all silent, they are probably slow, and get only one more attempt in total. */
static bool choose_repeat(struct hedge *h, const struct hedge_flight *before,
                          struct hedge_flight *f)
{
    struct tour *tour = h->tour;
    size_t visited[ENDPOINTS_MAX] = {0};
    size_t count = 0, running = 0;
    size_t best;

    tour_renew(tour);
    if (tour_next(tour) != ENDPOINTS_NONE) {
        return false;
    }
    for (size_t i = 0; i < tour->set->count; i++) {
        const size_t index = (tour->first + i) % tour->set->count;

        if (tour_has_visited(tour, index)) {
            visited[count++] = index;
        }
    }
    best = visited[h->repeats % MAX(count, 1)];
    for (size_t i = 0; i < count; i++) {
        running += h->running[visited[i]];
        if (h->running[visited[i]] < h->running[best]) {
            best = visited[i];
        }
    }
    f->result.index = best;
    f->address = 1;
    f->has_successor = true;
    if (best == before->result.index) {
        channel_steer(f->channel, before->channel, CHANNEL_ELSEWHERE);
    }
    return count == 1 || running <= count;
}

/* Starts a helper, in the thread of the attempt `before`. Without memory or a thread, the caller
 * tries the next endpoint later. */
static void start_helper(struct hedge_flight *before,
                         bool (*choose)(struct hedge *h, const struct hedge_flight *before,
                                        struct hedge_flight *f))
{
    struct hedge *h = before->hedge;
    struct helper *next;
    bool may_start, started = false;

    next = calloc(1, sizeof(*next));
    if (next == NULL) {
        return;
    }
    next->flight = (struct hedge_flight){.hedge = h, .channel = channel_new_like(before->channel)};
    (void)pthread_mutex_lock(&h->lock);
    may_start = next->flight.channel != NULL && !h->over && h->helped < HEDGE_HELPERS_MAX &&
                clock_now_ms() < h->deadline_ms;
    if (may_start && choose(h, before, &next->flight)) {
        scouts_pass_connection(endpoint_of(&next->flight), next->flight.channel);
        started = thread_create(&next->thread, NULL, run_helper, next) == 0;
    }
    if (started) {
        tour_visit(h->tour, next->flight.result.index);
        h->helped++;
        h->running[next->flight.result.index]++;
        list_push_back(&h->helpers, &next->flight.link);
    }
    (void)pthread_mutex_unlock(&h->lock);
    if (!started) {
        channel_free(next->flight.channel);
        free(next);
    }
}

static void start_successor(struct hedge_flight *before)
{
    if (!before->has_successor) {
        before->has_successor = true;
        start_helper(before, choose_target);
    }
}

/* With the lock held. Returns when the next repeat is due, or UINT64_MAX for never. */
static uint64_t plan_repeat(const struct hedge *h, uint64_t since_ms)
{
    const struct hedge_pace *pace = &h->pace;
    uint64_t interval_ms = pace->interval_ms << h->repeats;

    if (pace->urgent_ms != 0) {
        const uint64_t left_ms = pace->urgent_ms - MIN(since_ms, pace->urgent_ms);
        const unsigned parts = h->repeats == 0 ? FIRST_REPEAT_PARTS : REPEAT_PARTS;

        interval_ms = MIN(interval_ms, left_ms / parts);
        interval_ms = MAX(interval_ms, pace->least_ms);
    }
    if (h->repeats == HEDGE_HELPERS_MAX) {
        return UINT64_MAX;
    }
    return since_ms + interval_ms - jitter_below(interval_ms / 4 + 1);
}

/* Starts the missing successor if a scout has reached an endpoint, and looks again soon. */
static void follow_scouts(struct hedge_flight *f)
{
    struct hedge *h = f->hedge;
    bool has_endpoint = false;
    uint64_t wait_ms;

    (void)pthread_mutex_lock(&h->lock);
    if (h->lacks_successor) {
        has_endpoint = tour_next(h->tour) != ENDPOINTS_NONE;
        h->lacks_successor = !has_endpoint;
    }
    wait_ms = tour_wait_ms(h->tour);
    (void)pthread_mutex_unlock(&h->lock);
    if (has_endpoint) {
        start_helper(f, choose_endpoint);
    }
    if (wait_ms != 0) {
        const uint64_t again_ms = clock_now_ms() + wait_ms;

        f->alarm.at_ms = MIN(f->alarm.at_ms, again_ms);
    }
}

/* All silent attempts wait for the next repeat, and the first that wakes up starts it. */
static bool on_late(void *data)
{
    struct hedge_flight *f = data;
    struct hedge *h = f->hedge;
    const uint64_t now_ms = clock_now_ms();
    bool is_due;

    start_successor(f);
    (void)pthread_mutex_lock(&h->lock);
    if (h->repeat_ms == 0) {
        h->repeat_ms = plan_repeat(h, f->result.begun_ms);
    }
    is_due = now_ms >= h->repeat_ms;
    if (is_due) {
        h->repeats++;
        h->repeat_ms = plan_repeat(h, now_ms);
    }
    f->alarm.at_ms = h->repeat_ms;
    (void)pthread_mutex_unlock(&h->lock);
    if (is_due && now_ms < h->pace.until_ms) {
        start_helper(f, choose_repeat);
    }
    follow_scouts(f);
    return true;
}

/* --- Probes -------------------------------------------------------------------------- */

/* Probes a silent replica. Any response is enough, because a running replica ends the request
 * itself if it loses contact with the others. */
static bool on_silence(void *data)
{
    struct channel_request livez = {.method = "GET", .target = "/livez"};
    struct hedge_flight *f = data;
    struct hedge *h = f->hedge;
    const uint64_t now_ms = clock_now_ms();
    char why[CHANNEL_WHY_MAX] = "";
    bool probes;

    (void)pthread_mutex_lock(&h->lock);
    if (h->probe == NULL) {
        h->probe = channel_new_like(f->channel);
    }
    probes = h->probe != NULL && !h->over && now_ms + PROBE_MS < h->deadline_ms;
    (void)pthread_mutex_unlock(&h->lock);
    if (!probes) {
        return true;
    }
    endpoints_address(endpoint_of(f), &livez);
    channel_steer(h->probe, f->channel, CHANNEL_SAME_ADDRESS);
    (void)channel_try(h->probe, endpoint_of(f)->url, &livez, PROBE_MS, why);
    f->alarm.at_ms = clock_now_ms() + PROBE_MS;
    return channel_answer(h->probe)->status != 0;
}

/* --- Attempts ------------------------------------------------------------------------ */

static void run_attempt(struct hedge_flight *f, uint64_t timeout_ms, char *ret_why)
{
    const struct hedge *h = f->hedge;
    struct channel_request request = *h->request;

    endpoints_address(endpoint_of(f), &request);
    f->result.begun_ms = clock_now_ms();
    f->alarm = (struct channel_alarm){.data = f};
    request.alarm = &f->alarm;
    switch (h->kind) {
    case HEDGE_NONE:
        request.alarm = NULL;
        break;
    case HEDGE_OTHERS:
        f->alarm.at_ms = f->result.begun_ms + h->patience_ms;
        f->alarm.ring = on_late;
        break;
    case HEDGE_PROBE:
        f->alarm.at_ms = f->result.begun_ms + PROBE_MS;
        f->alarm.ring = on_silence;
        break;
    }
    f->result.attempt = channel_try(f->channel, endpoint_of(f)->url, &request, timeout_ms, ret_why);
    f->result.took_ms = clock_now_ms() - f->result.begun_ms;
}

static void *run_helper(void *data)
{
    struct helper *helper = data;
    struct hedge_flight *f = &helper->flight;
    struct hedge *h = f->hedge;
    const struct channel_answer *a = channel_answer(f->channel);
    const uint64_t now_ms = clock_now_ms();
    const uint64_t left_ms = now_ms < h->deadline_ms ? h->deadline_ms - now_ms : 1;

    run_attempt(f, MIN(left_ms, h->attempt_ms), helper->why);
    (void)pthread_mutex_lock(&h->lock);
    h->running[f->result.index]--;
    (void)pthread_mutex_unlock(&h->lock);
    if (f->result.attempt == CHANNEL_ANSWERED && a->served_by != 0 && !a->denied) {
        interrupt_others(h, f);
    } else {
        start_successor(f);
    }
    return NULL;
}

static void set_trying(struct hedge *h, size_t index, bool trying)
{
    (void)pthread_mutex_lock(&h->lock);
    h->trying = trying;
    if (trying) {
        tour_visit(h->tour, index);
        scouts_pass_connection(&h->tour->set->at[index], h->channel);
        h->lacks_successor = false;
        h->running[index]++;
    } else {
        h->running[index]--;
    }
    if (trying && h->over) {
        channel_interrupt(h->channel);
    }
    (void)pthread_mutex_unlock(&h->lock);
}

void hedge_try(struct hedge *h, size_t index, uint64_t timeout_ms, char *ret_why,
               struct hedge_result *ret)
{
    struct hedge_flight f = {.hedge = h, .channel = h->channel};

    f.result.index = index;
    h->attempt_ms = timeout_ms;
    set_trying(h, f.result.index, true);
    run_attempt(&f, timeout_ms, ret_why);
    set_trying(h, f.result.index, false);
    channel_resume(h->channel);
    *ret = f.result;
}

/* Waits for the oldest helper, which the caller frees. Returns NULL if there is none. */
static struct helper *join_helper(struct hedge *h)
{
    struct helper *helper = NULL;

    (void)pthread_mutex_lock(&h->lock);
    if (!list_empty(&h->helpers)) {
        helper = LIST_ENTRY(h->helpers.next, struct helper, flight.link);
    }
    (void)pthread_mutex_unlock(&h->lock);
    if (helper != NULL) {
        (void)pthread_join(helper->thread, NULL);
        (void)pthread_mutex_lock(&h->lock);
        list_remove(&helper->flight.link);
        (void)pthread_mutex_unlock(&h->lock);
    }
    return helper;
}

static void free_helper(struct helper *helper)
{
    channel_free(helper->flight.channel);
    free(helper);
}

bool hedge_collect(struct hedge *h, char *ret_why, struct hedge_result *ret)
{
    struct helper *helper = join_helper(h);
    size_t len = strlen(ret_why);

    if (helper == NULL) {
        return false;
    }
    *ret = helper->flight.result;
    channel_swap_answers(h->channel, helper->flight.channel);
    if (ret->attempt == CHANNEL_ANSWERED) {
        channel_take_connection(h->channel, helper->flight.channel);
    }
    if (strstr(ret_why, helper->why) == NULL) {
        (void)snprintf(ret_why + len, CHANNEL_WHY_MAX - len, "%s%s", len > 0 ? "; " : "",
                       helper->why);
    }
    free_helper(helper);
    return true;
}

uint64_t hedge_end_round(struct hedge *h)
{
    uint64_t lost_ms = 0;

    hedge_interrupt(h);
    for (struct helper *helper = join_helper(h); helper != NULL; helper = join_helper(h)) {
        if (lost_ms == 0 && helper->flight.result.attempt != CHANNEL_UNREACHABLE) {
            lost_ms = helper->flight.result.begun_ms;
        }
        free_helper(helper);
    }
    if (h->probe != NULL) {
        channel_resume(h->probe);
    }
    return lost_ms;
}
