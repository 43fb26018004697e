#include "client/c/net/members/scouts.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/thread.h"
#include "client/c/net/channel.h"
#include "client/c/net/members/endpoints.h"

enum { ATTEMPT_MS = 3000, ATTEMPTS_MAX = 3 }; /* further attempts continue a slow handshake */

struct scout {
    struct list link;
    struct scouts *scouts;
    struct endpoints *set; /* keeps `endpoint` alive */
    struct endpoint *endpoint;
    pthread_t thread;
    /* The lock protects changes of these two. */
    struct channel *channel; /* NULL once the result is known */
    bool is_done;
};

static bool reach_endpoint(struct scout *scout, char *why)
{
    const struct channel_answer *a = channel_answer(scout->channel);
    struct endpoint *e = scout->endpoint;
    struct channel_alarm never = {.at_ms = UINT64_MAX}; /* with one, a handshake may take longer */
    struct channel_request livez = {.method = "GET", .target = "/livez", .alarm = &never};

    endpoints_address(e, &livez);
    for (unsigned i = 0; i < ATTEMPTS_MAX; i++) {
        why[0] = '\0';
        (void)channel_try(scout->channel, e->url, &livez, ATTEMPT_MS, why);
        if (!a->stalled) {
            break;
        }
        endpoints_note(e, false);
    }
    return a->status != 0;
}

/* With the lock held. Waits until the result of a scout is too old. */
static void linger(struct scouts *s)
{
    const struct timespec until = clock_deadline((uint64_t)SCOUTS_VALID_MS * 1000);

    while (!s->is_stopped && pthread_cond_timedwait(&s->stopped, &s->lock, &until) == 0) {
    }
}

static void *run_scout(void *data)
{
    struct scout *scout = data;
    struct scouts *s = scout->scouts;
    struct endpoint *e = scout->endpoint;
    struct channel *ch = scout->channel;
    char why[CHANNEL_WHY_MAX];
    const bool is_reached = reach_endpoint(scout, why);

    (void)pthread_mutex_lock(&s->lock);
    scout->channel = NULL;
    (void)text_copy(e->why, sizeof(e->why), why, strnlen(why, sizeof(e->why) - 1));
    if (is_reached) {
        ch = atomic_exchange(&e->spare, ch);
    }
    endpoints_note(e, is_reached);
    atomic_store(&e->scouted_ms, 0);
    channel_free(ch);
    if (is_reached) {
        linger(s);
        channel_free(atomic_exchange(&e->spare, NULL));
    }
    endpoints_release(scout->set);
    scout->is_done = true;
    (void)pthread_mutex_unlock(&s->lock);
    return NULL;
}

static void join_scout(struct scout *scout)
{
    (void)pthread_join(scout->thread, NULL);
    list_remove(&scout->link);
    free(scout);
}

/* These two functions need the lock. */
static void join_finished(struct scouts *s)
{
    struct list *at = s->all.next;

    while (at != &s->all) {
        struct scout *scout = LIST_ENTRY(at, struct scout, link);

        at = at->next;
        if (scout->is_done) {
            join_scout(scout);
        }
    }
}

static bool start_scout(struct scouts *s, struct endpoints *set, struct endpoint *e)
{
    struct scout *scout = malloc(sizeof(*scout));

    if (scout == NULL) {
        return false;
    }
    *scout = (struct scout){.scouts = s, .set = set, .endpoint = e};
    scout->channel = channel_new(s->config);
    if (scout->channel == NULL || thread_create(&scout->thread, NULL, run_scout, scout) != 0) {
        channel_free(scout->channel);
        free(scout);
        return false;
    }
    (void)endpoints_retain(set);
    atomic_store(&e->scouted_ms, clock_now_ms());
    list_push_back(&s->all, &scout->link);
    return true;
}

void scouts_init(struct scouts *s, const struct channel_config *config)
{
    *s = (struct scouts){.config = config};
    (void)pthread_mutex_init(&s->lock, NULL);
    thread_cond_init(&s->stopped);
    list_init(&s->all);
}

void scouts_fini(struct scouts *s)
{
    struct list *at;

    (void)pthread_mutex_lock(&s->lock);
    s->is_stopped = true;
    for (at = s->all.next; at != &s->all; at = at->next) {
        const struct scout *scout = LIST_ENTRY(at, struct scout, link);

        if (scout->channel != NULL) {
            channel_interrupt(scout->channel);
        }
    }
    (void)pthread_cond_broadcast(&s->stopped);
    (void)pthread_mutex_unlock(&s->lock);
    at = s->all.next;
    while (at != &s->all) {
        struct scout *scout = LIST_ENTRY(at, struct scout, link);

        at = at->next;
        join_scout(scout);
    }
    (void)pthread_cond_destroy(&s->stopped);
    (void)pthread_mutex_destroy(&s->lock);
}

void scouts_send(struct scouts *s, struct endpoints *set, size_t index)
{
    struct endpoint *e = &set->at[index];

    (void)pthread_mutex_lock(&s->lock);
    join_finished(s);
    if (atomic_load(&e->scouted_ms) == 0 && !start_scout(s, set, e)) {
        endpoints_note(e, true);
    }
    (void)pthread_mutex_unlock(&s->lock);
}

void scouts_pass_connection(struct endpoint *e, struct channel *ch)
{
    struct channel *spare;

    if (atomic_load(&e->spare) == NULL) {
        return;
    }
    spare = atomic_exchange(&e->spare, NULL);
    if (spare != NULL) {
        channel_take_connection(ch, spare);
        channel_free(spare);
    }
}

void scouts_explain(struct scouts *s, const struct endpoint *e, char *why)
{
    const size_t len = strlen(why);

    (void)pthread_mutex_lock(&s->lock);
    if (e->why[0] != '\0') {
        (void)snprintf(why + len, CHANNEL_WHY_MAX - len, "%s%s", len > 0 ? "; " : "", e->why);
    } else {
        channel_explain(why, e->url, "no response yet", 0);
    }
    (void)pthread_mutex_unlock(&s->lock);
}
