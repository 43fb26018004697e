#include "client/c/net/members/endpoints.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "client/c/net/attempt.h"
#include "client/c/net/host.h"
#include "client/c/net/jitter.h"
#include "client/c/net/loopback.h"

_Static_assert((int)ENDPOINTS_MAX <= (int)HOME_ENDPOINTS_MAX, "each endpoint can be a home");

static const char *learned_scheme(const struct learning *l)
{
    for (size_t i = 0; i < l->given_count; i++) {
        if (strncmp(l->given[i].host->url, "https:", 6) == 0) {
            return "https";
        }
    }
    return "http";
}

static bool is_safe_for_token(const struct learning *l, const struct channel_config *config,
                              const char *url)
{
    if (config->token == NULL || strncmp(url, "https:", 6) == 0) {
        return true;
    }
    if (!config->insecure_token) {
        return loopback_judge_url(url) != LOOPBACK_NO; /* each connection checks its address */
    }
    for (size_t i = 0; i < l->given_count; i++) {
        if (host_is_remote(l->given[i].host)) {
            return true;
        }
    }
    return loopback_judge_url(url) == LOOPBACK_YES;
}

static bool has_address(const struct endpoints *set, const char *text)
{
    struct address address = {.port = 0};

    (void)address_parse(text, &address);
    for (size_t i = 0; i < set->count; i++) {
        if (address_equal(&set->at[i].host->address, &address)) {
            return true;
        }
    }
    return false;
}

/* Takes the reference to `host`. */
static void append_endpoint(struct endpoints *set, const struct channel_config *config,
                            struct host *host, enum endpoint_kind kind)
{
    struct endpoint *e = &set->at[set->count];

    e->set = set;
    e->kind = kind;
    e->host = host;
    e->url = host->url;
    if (!config->fixed_endpoints) {
        e->version = learning_version(&set->learning, set->count);
    }
    set->count++;
    set->counts[kind]++;
}

/* An endpoint that remains keeps its host, and so its resolved addresses. */
static struct host *obtain_host(const struct endpoints *before, const char *url)
{
    for (size_t i = 0; before != NULL && i < before->count; i++) {
        if (strcmp(before->at[i].url, url) == 0) {
            return host_retain(before->at[i].host);
        }
    }
    return host_new(url);
}

/* Returns false if out of memory. */
static bool append_learned(struct endpoints *set, const struct channel_config *config,
                           const struct endpoints *before)
{
    const struct learning *l = &set->learning;
    const char *shuffled[LEARNING_MEMBERS_MAX] = {NULL};
    const size_t count = l->list.count;

    for (size_t i = 0; i < count; i++) {
        const size_t other = (size_t)jitter_below(i + 1);

        shuffled[i] = shuffled[other];
        shuffled[other] = l->list.addresses[i];
    }
    for (size_t i = 0; i < count; i++) {
        char url[sizeof("https://") + ADDRESS_TEXT_MAX];
        struct host *host;

        (void)snprintf(url, sizeof(url), "%s://%s", learned_scheme(l), shuffled[i]);
        if (has_address(set, shuffled[i]) || !is_safe_for_token(l, config, url)) {
            continue;
        }
        host = obtain_host(before, url);
        if (host == NULL) {
            return false;
        }
        append_endpoint(set, config, host, ENDPOINT_LEARNED);
    }
    return true;
}

/* Only endpoints of the best kind can be the home, and requests begin with the first of them. */
static void choose_beginning(struct endpoints *set)
{
    enum endpoint_kind best = ENDPOINT_FORMER;
    uint32_t candidates = 0;

    if (set->counts[ENDPOINT_GIVEN] > 0) {
        best = ENDPOINT_GIVEN;
    } else if (set->counts[ENDPOINT_LEARNED] > 0) {
        best = ENDPOINT_LEARNED;
    }
    for (size_t i = set->count; i > 0; i--) {
        if (set->at[i - 1].kind == best) {
            candidates |= UINT32_C(1) << (i - 1);
            atomic_store(&set->current, i - 1);
        }
    }
    home_init(&set->home, candidates, set->learning.given_count);
}

static void inherit_endpoint(struct endpoints *set, const struct endpoints *before, size_t from)
{
    const struct endpoint *old = &before->at[from];
    const size_t to = endpoints_find(set, old);
    struct endpoint *e;

    if (to == ENDPOINTS_NONE) {
        return;
    }
    e = &set->at[to];
    if (e->kind == ENDPOINT_FORMER && old->kind != ENDPOINT_FORMER) {
        return; /* requests leave it */
    }
    atomic_store(&e->replica, atomic_load(&old->replica));
    atomic_store(&e->measured, atomic_load(&old->measured));
    atomic_store(&e->reached_ms, atomic_load(&old->reached_ms));
    atomic_store(&e->failed_ms, atomic_load(&old->failed_ms));
    if (atomic_load(&before->current) == from) {
        atomic_store(&set->current, to);
    }
    home_inherit(&set->home, to, &before->home, from);
}

struct endpoints *endpoints_new(const struct learning *learning,
                                const struct channel_config *config, const struct endpoints *before)
{
    struct endpoints *set = calloc(1, sizeof(*set));

    if (set == NULL) {
        return NULL;
    }
    atomic_init(&set->references, 1);
    set->learning = *learning;
    for (size_t i = 0; i < learning->given_count; i++) {
        const enum endpoint_kind kind =
            learning_is_former(learning, i) ? ENDPOINT_FORMER : ENDPOINT_GIVEN;

        append_endpoint(set, config, host_retain(learning->given[i].host), kind);
    }
    if (!append_learned(set, config, before)) {
        endpoints_release(set);
        return NULL;
    }
    choose_beginning(set);
    for (size_t i = 0; before != NULL && i < before->count; i++) {
        inherit_endpoint(set, before, i);
    }
    return set;
}

struct endpoints *endpoints_retain(struct endpoints *set)
{
    atomic_fetch_add(&set->references, 1);
    return set;
}

void endpoints_release(struct endpoints *set)
{
    if (set == NULL || atomic_fetch_sub(&set->references, 1) > 1) {
        return;
    }
    for (size_t i = 0; i < set->count; i++) {
        host_release(set->at[i].host);
    }
    free(set);
}

size_t endpoints_find(const struct endpoints *set, const struct endpoint *e)
{
    for (size_t i = 0; i < set->count; i++) {
        if (set->at[i].host == e->host) {
            return i;
        }
    }
    return ENDPOINTS_NONE;
}

bool endpoints_have_hope(const struct endpoints *set, uint64_t since_ms)
{
    for (size_t i = 0; i < set->count; i++) {
        if (set->at[i].kind != ENDPOINT_GIVEN && atomic_load(&set->at[i].failed_ms) < since_ms) {
            return true;
        }
    }
    return false;
}

void endpoints_address(const struct endpoint *e, struct channel_request *request)
{
    const char *own = e->set->learning.own.cluster;

    request->host = e->host;
    request->switches = e->set->switches;
    request->members_version = e->version;
    request->cluster = own[0] != '\0' ? own : NULL;
    request->may_be_older = e->kind == ENDPOINT_GIVEN;
    request->reports_foreign = e->kind != ENDPOINT_LEARNED;
}

void endpoints_note(struct endpoint *e, bool has_succeeded)
{
    if (e->kind == ENDPOINT_GIVEN) {
        return;
    }
    if (has_succeeded) {
        atomic_store(&e->reached_ms, clock_now_ms());
    } else {
        atomic_store(&e->reached_ms, 0);
        atomic_store(&e->failed_ms, clock_now_ms());
    }
}
