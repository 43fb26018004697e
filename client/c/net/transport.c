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
#include "client/c/net/credentials.h"
#include "client/c/net/host.h"
#include "client/c/net/jitter.h"
#include "client/c/net/loopback.h"
#include "client/c/net/members/home.h"
#include "client/c/net/members/scouts.h"
#include "client/c/net/members/tour.h"
#include "client/c/net/transport_state.h"

enum {
    PAUSE_MIN_MS = 50,
    PAUSES_N = 5,        /* number of pauses before PAUSE_MAX_MS applies */
    PAUSE_MAX_MS = 1000, /* as in Retry-After */
    PATIENCE_MIN_MS = 200,
    PATIENCE_ROUND_TRIPS = 3,
    SMOOTHING = 8,      /* a new sample has weight 1/8 in the average round trip, as in TCP */
    IDLE_KEPT_N = 2,    /* one for sessions, and one for other requests */
    IDLE_MAX_MS = 5000, /* for the others */
    KEY_BYTES = 16,
};

_Static_assert((int)TRANSPORT_ENDPOINTS_MAX <= (int)LEARNING_GIVEN_MAX, "a set has all endpoints");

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

static bool add_endpoint(const struct transport *t, struct learning *l, const char *endpoint,
                         char *ret_why)
{
    char *url = attempt_normalize_url(endpoint, &t->config);
    char shown[REDACT_URL_MAX];
    struct host *host;

    if (url == NULL) {
        (void)snprintf(ret_why, CHANNEL_WHY_MAX,
                       "endpoint '%.200s' is not of the form http://host:port",
                       redact_url(endpoint, shown, sizeof(shown)));
        return false;
    }
    host = host_new(url);
    free(url);
    if (host == NULL) {
        (void)snprintf(ret_why, CHANNEL_WHY_MAX, "out of memory");
        return false;
    }
    l->given[l->given_count++].host = host;
    /* The addresses of host names are checked when the connection is made. */
    if (attempt_guards_token(&t->config, host->url) &&
        loopback_judge_url(host->url) == LOOPBACK_NO) {
        channel_explain(ret_why, host->url, CHANNEL_GUARDED, 0);
        return false;
    }
    return true;
}

static bool add_endpoints(struct transport *t, const char *const *endpoints, size_t count,
                          char *ret_why)
{
    struct learning learning = {.given_count = 0};

    if (count == 0 || count > TRANSPORT_ENDPOINTS_MAX) {
        (void)snprintf(ret_why, CHANNEL_WHY_MAX, "%zu endpoints; there must be 1 to %d", count,
                       TRANSPORT_ENDPOINTS_MAX);
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        if (!add_endpoint(t, &learning, endpoints[i], ret_why)) {
            goto release_hosts;
        }
    }
    t->set = endpoints_new(&learning, &t->config, NULL);
    if (t->set == NULL) {
        (void)snprintf(ret_why, CHANNEL_WHY_MAX, "out of memory");
    }
release_hosts:
    for (size_t i = 0; i < learning.given_count; i++) {
        host_release(learning.given[i].host);
    }
    return t->set != NULL;
}

static void free_config(struct channel_config *config)
{
    credentials_free(config->credentials);
    free(config->token);
    free(config->token_file);
    free(config->ca_file);
    free(config->cert_file);
    free(config->key_file);
    *config = (struct channel_config){.token = NULL};
}

static void on_foreign(void *data)
{
    transport_request_survey(data, false);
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
    numbering_init(&t->numbering);
    t->config.on_foreign = on_foreign;
    t->config.foreign_data = t;
    list_init(&t->listeners);
    list_init(&t->requests);
    transport_init_surveyor(t);
    scouts_init(&t->scouts, &t->config);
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
    *ret_transport = t;
    return true;
}

void transport_free(struct transport *t)
{
    if (t == NULL) {
        return;
    }
    transport_fini_surveyor(t);
    for (size_t i = 0; i < t->idle_count; i++) {
        channel_free(t->idle[i]);
    }
    scouts_fini(&t->scouts);
    free(t->cached);
    endpoints_release(t->set);
    free_config(&t->config);
    numbering_fini(&t->numbering);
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

static size_t current_endpoint(const struct endpoints *set)
{
    return atomic_load_explicit(&set->current, memory_order_relaxed);
}

size_t transport_last(const struct endpoints *set, bool is_session)
{
    if (is_session && set->home.is_used) {
        return set->home.at;
    }
    return current_endpoint(set);
}

size_t transport_choose_first(const struct endpoints *set, const struct transport_session *session)
{
    const struct endpoint *home = &set->at[set->home.index];
    uint64_t reached_ms;

    if (session->renewed_ms == 0) {
        return transport_last(set, session->ttl_ms != 0);
    }
    if (home->kind == ENDPOINT_GIVEN) {
        return home_choose(&set->home, clock_now_ms());
    }
    reached_ms = atomic_load(&home->reached_ms);
    if (reached_ms != 0 && clock_now_ms() < reached_ms + session->ttl_ms) {
        return set->home.index;
    }
    return transport_last(set, true);
}

void transport_begin_tour_at(struct transport *t, size_t first, struct tour *ret_tour)
{
    *ret_tour = (struct tour){.set = endpoints_retain(t->set),
                              .scouts = &t->scouts,
                              .first = first,
                              .step = 1,
                              .patience_ms = transport_patience_ms(t)};
    if (atomic_load(&t->set->at[first].reached_ms) != 0) {
        tour_trust(ret_tour, first);
    }
}

void transport_begin_tour(struct transport *t, struct tour *ret_tour)
{
    (void)pthread_mutex_lock(&t->lock);
    transport_begin_tour_at(t, transport_last(t->set, true), ret_tour);
    (void)pthread_mutex_unlock(&t->lock);
}

/* These three functions need the lock. */
static void disconnect_if_dropped(const struct transport *t, struct channel *ch)
{
    for (size_t i = 0; i < t->set->count; i++) {
        if (channel_is_at(ch, t->set->at[i].url)) {
            return;
        }
    }
    channel_disconnect(ch);
}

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
        const bool serves_sessions =
            channel_is_at(ch, t->set->at[transport_last(t->set, true)].url);

        if (!serves_sessions && !channel_is_at(ch, t->set->at[current_endpoint(t->set)].url)) {
            return remove_idle(t, i - 1);
        }
    }
    return NULL;
}

void transport_distrust_idle(struct transport *t, const char *url, uint64_t since_ms)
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
    struct channel *ch;

    (void)pthread_mutex_lock(&t->lock);
    ch = take_idle(t, t->set->at[transport_choose_first(t->set, session)].url);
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
        disconnect_if_dropped(t, ch);
        t->idle[t->idle_count++] = ch;
        ch = NULL;
    }
    (void)pthread_mutex_unlock(&t->lock);
    channel_free(ch);
}

void transport_note_address(struct transport *t, uint64_t id, const char *text)
{
    struct address address;

    if (!address_parse(text, &address)) {
        return;
    }
    (void)pthread_mutex_lock(&t->lock);
    for (size_t i = 0; i < t->set->learning.given_count; i++) {
        struct endpoint *e = &t->set->at[i];

        if (atomic_load(&e->replica) == 0 && host_has_address(e->host, &address)) {
            atomic_store(&e->replica, id);
        }
    }
    (void)pthread_mutex_unlock(&t->lock);
}

void transport_note_leader(struct transport *t, uint64_t id)
{
    (void)pthread_mutex_lock(&t->lock);
    for (size_t i = 0; id != 0 && i < t->set->learning.given_count; i++) {
        const struct endpoint *e = &t->set->at[i];

        if (e->kind == ENDPOINT_GIVEN && atomic_load(&e->replica) == id) {
            atomic_store_explicit(&t->set->current, i, memory_order_relaxed);
            break;
        }
    }
    (void)pthread_mutex_unlock(&t->lock);
}

atomic_uint_fast64_t *transport_seen(struct transport *t)
{
    return &t->seen;
}

bool transport_learns(const struct transport *t)
{
    return !t->config.fixed_endpoints;
}

struct endpoints *transport_endpoints(struct transport *t)
{
    struct endpoints *set;

    (void)pthread_mutex_lock(&t->lock);
    set = endpoints_retain(t->set);
    (void)pthread_mutex_unlock(&t->lock);
    return set;
}

void transport_resolve_ahead(const struct transport *t)
{
    for (size_t i = 0; i < t->set->count; i++) {
        host_ask_unknown(t->set->at[i].host);
    }
}

/* With the lock held. Takes the reference to `set`. */
static void install_endpoints(struct transport *t, struct endpoints *set)
{
    set->switches = transport_switches(t);
    memcpy(t->own, set->learning.own.cluster, sizeof(t->own));
    atomic_store(&t->set->is_replaced, true);
    endpoints_release(t->set);
    t->set = set;
    for (size_t i = 0; i < t->idle_count; i++) {
        disconnect_if_dropped(t, t->idle[i]);
    }
    if (atomic_load(&t->has_session)) {
        transport_resolve_ahead(t);
    }
    transport_watch_names(t);
    if (t->on_change != NULL) {
        t->on_change(t->change_data);
    }
}

void transport_replace_endpoints(struct transport *t, const struct learning *learning)
{
    struct endpoints *set = endpoints_new(learning, &t->config, t->set);

    if (set != NULL) {
        install_endpoints(t, set);
    }
}

/* A short command may end before all its names are resolved. Its cache keeps their addresses. */
static void keep_cached_ips(const struct transport *t, struct learning *l)
{
    if (t->cached == NULL || strcmp(t->cached->own.cluster, l->own.cluster) != 0) {
        return;
    }
    for (size_t i = 0; i < l->given_count; i++) {
        if (l->given[i].familiar.count == 0) {
            l->given[i].familiar = t->cached->given[i].familiar;
        }
    }
}

bool transport_admits(struct transport *t, const struct endpoints *set, const char *json)
{
    struct learning_list list;
    bool is_own;

    if (set->switches != transport_switches(t)) {
        return false;
    }
    if (json[0] == '\0' || t->config.fixed_endpoints || !learning_parse(json, &list)) {
        return true;
    }
    (void)pthread_mutex_lock(&t->lock);
    if (t->own[0] == '\0') {
        memcpy(t->own, list.cluster, sizeof(t->own));
        atomic_store(&t->is_cache_undecided, false);
    }
    is_own = strcmp(t->own, list.cluster) == 0;
    (void)pthread_mutex_unlock(&t->lock);
    if (!is_own) {
        transport_request_survey(t, false);
    }
    return is_own;
}

void transport_learn(struct transport *t, const struct endpoints *set, size_t index,
                     const char *json)
{
    struct learning learning;

    if (json[0] == '\0' || t->config.fixed_endpoints) {
        return;
    }
    (void)pthread_mutex_lock(&t->lock);
    learning = t->set->learning;
    if (set->switches == transport_switches(t) && learning_take(&learning, index, json)) {
        keep_cached_ips(t, &learning);
        transport_replace_endpoints(t, &learning);
    }
    (void)pthread_mutex_unlock(&t->lock);
}

void transport_note_heard(struct transport *t, uint64_t now_ms)
{
    if (atomic_load_explicit(&t->heard_ms, memory_order_relaxed) < now_ms) {
        atomic_store_explicit(&t->heard_ms, now_ms, memory_order_relaxed);
    }
}

bool transport_offer_cache(struct transport *t, const char *saved)
{
    struct learning *cached = malloc(sizeof(*cached));

    if (cached == NULL) {
        return false;
    }
    *cached = t->set->learning;
    if (!learning_restore(cached, saved) || cached->list.count == 0) {
        free(cached);
        return false;
    }
    t->cached = cached;
    atomic_store(&t->is_cache_undecided, true);
    return true;
}

bool transport_bind(struct transport *t, const char *saved)
{
    struct learning learning = t->set->learning;
    const struct host *first = learning.given[0].host;

    if (t->config.fixed_endpoints || !learning_restore(&learning, saved)) {
        return false;
    }
    /* Such a token may leave this machine only if a given endpoint does. */
    if (t->config.token != NULL && t->config.insecure_token && first->resolver != NULL) {
        host_ask_unknown(first);
        (void)resolver_wait(first->resolver, TRANSPORT_RESOLVE_MS);
    }
    (void)pthread_mutex_lock(&t->lock);
    t->is_bound = true;
    transport_replace_endpoints(t, &learning);
    (void)pthread_mutex_unlock(&t->lock);
    return true;
}

void transport_observe(struct transport *t, void (*on_change)(void *data), void *data)
{
    (void)pthread_mutex_lock(&t->lock);
    t->on_change = on_change;
    t->change_data = data;
    (void)pthread_mutex_unlock(&t->lock);
}

uint64_t transport_patience_ms(const struct transport *t)
{
    const uint64_t ms = atomic_load_explicit(&t->round_trips_ms, memory_order_relaxed) *
                        PATIENCE_ROUND_TRIPS / SMOOTHING;

    return MAX(ms, PATIENCE_MIN_MS);
}

void transport_note_round_trip(struct transport *t, uint64_t ms)
{
    const uint64_t sum = atomic_load_explicit(&t->round_trips_ms, memory_order_relaxed);
    const uint64_t slowest_ms = atomic_load_explicit(&t->slowest_ms, memory_order_relaxed);

    atomic_store_explicit(&t->slowest_ms, MAX(ms, slowest_ms / 2), memory_order_relaxed);
    atomic_store_explicit(&t->round_trips_ms, sum - sum / SMOOTHING + ms, memory_order_relaxed);
}

/* --- Moves -------------------------------------------------------------------------------- */

void transport_add_listener(struct transport *t, struct switch_listener *listener)
{
    (void)pthread_mutex_lock(&t->lock);
    list_push_back(&t->listeners, &listener->link);
    transport_watch_names(t);
    (void)pthread_mutex_unlock(&t->lock);
}

void transport_remove_listener(struct transport *t, struct switch_listener *listener)
{
    (void)pthread_mutex_lock(&t->lock);
    list_remove(&listener->link);
    (void)pthread_mutex_unlock(&t->lock);
}

void transport_tell_listeners(struct list *listeners)
{
    for (struct list *at = listeners->next; at != listeners; at = at->next) {
        const struct switch_listener *listener = LIST_ENTRY(at, struct switch_listener, link);

        listener->on_switch(listener->data);
    }
}

bool transport_switch(struct transport *t, const struct learning *learning)
{
    struct endpoints *set = endpoints_new(learning, &t->config, NULL);

    if (set == NULL) {
        return false;
    }
    atomic_store(&t->moved_ms, clock_now_ms());
    atomic_fetch_add(&t->switches, 1);
    transport_tell_listeners(&t->listeners);
    transport_tell_listeners(&t->requests);
    for (size_t i = 0; i < t->idle_count; i++) {
        channel_disconnect(t->idle[i]);
    }
    atomic_store(&t->seen, 0);
    atomic_store(&t->is_disputed, false);
    install_endpoints(t, set);
    return true;
}

unsigned transport_switches(const struct transport *t)
{
    return atomic_load(&t->switches);
}

uint64_t transport_moved_ms(const struct transport *t)
{
    return atomic_load(&t->moved_ms);
}

bool transport_has_former_grant(struct transport *t, const struct switch_listener_grant *grant)
{
    bool is_former = false;

    (void)pthread_mutex_lock(&t->lock);
    for (struct list *at = t->listeners.next; at != &t->listeners && !is_former; at = at->next) {
        const struct switch_listener *listener = LIST_ENTRY(at, struct switch_listener, link);

        if (listener->has_former_grant != NULL) {
            is_former = listener->has_former_grant(listener->data, grant);
        }
    }
    (void)pthread_mutex_unlock(&t->lock);
    return is_former;
}

bool transport_is_disputed(const struct transport *t)
{
    return atomic_load(&t->is_disputed);
}

void transport_set_warner(struct transport *t, transport_warning_cb on_warning, void *data)
{
    t->on_warning = on_warning;
    t->warning_data = data;
}
