#include "client/c/net/members/cache_check.h"

#include <stdio.h>
#include <string.h>

#include "client/c/net/host.h"
#include "client/c/net/members/fanout.h"

enum {
    DOWN_MS = 1500, /* an address is down after this silence; a lost SYN is repeated after 1 s */
    RESOLVE_MS = 500,
};

static enum host_place locate_member(const char *address)
{
    char url[sizeof("http://") + ADDRESS_TEXT_MAX];
    enum host_place place;
    struct host *host;

    (void)snprintf(url, sizeof(url), "http://%s", address);
    host = host_new(url);
    if (host == NULL) {
        return HOST_UNRESOLVED;
    }
    if (host->resolver != NULL) {
        resolver_ask(host->resolver);
        (void)resolver_wait(host->resolver, RESOLVE_MS);
    }
    place = host_locate(host);
    host_release(host);
    return place;
}

/* Whether the replica with the address `self` ran on this machine. */
static bool ran_here(const char *self, const struct learning_list *list)
{
    struct address address;

    if (!address_parse(self, &address)) {
        return false;
    }
    if (!address_is_loopback(&address)) {
        return locate_member(self) == HOST_HERE;
    }
    /* Every machine has that address, so the other members decide. */
    for (size_t i = 0; i < list->count; i++) {
        if (locate_member(list->addresses[i]) == HOST_ELSEWHERE) {
            return false;
        }
    }
    return true;
}

static bool leads_where_it_did(const struct learning *cached, const struct fanout_target *target)
{
    const struct learning_given *given = &cached->given[target->index];
    const bool resolves_as_before = target->has_ip && host_ips_have(&given->familiar, &target->ip);

    if (given->host->resolver != NULL && !resolves_as_before) {
        return false;
    }
    if (target->has_ip && !learning_is_familiar(cached, target->index, &target->ip)) {
        return false;
    }
    return host_is_remote(target->host) || ran_here(given->self, &cached->list);
}

/* With TLS 1.3, a server refuses the certificate of a client by closing the connection. */
static bool is_target_down(const struct fanout_target *target)
{
    const struct channel_answer *a = channel_answer(target->channel);
    const bool is_tls = strncmp(target->host->url, "https:", 6) == 0;
    const bool was_closed = target->attempt == CHANNEL_LOST && !target->has_timed_out;

    if (a->is_foreign || a->untrusted || a->guarded) {
        return false;
    }
    return !(is_tls && was_closed);
}

static enum cache_check_result judge_targets(const struct learning *cached, const struct fanout *q)
{
    bool is_confirmed = false;

    for (const struct fanout_target *at = q->targets; at != NULL; at = at->next) {
        if (channel_answer(at->channel)->status != 0) {
            is_confirmed = true;
        } else if (!is_target_down(at)) {
            return CACHE_CHECK_REFUSED;
        }
    }
    if (is_confirmed) {
        return CACHE_CHECK_CONFIRMED;
    }
    for (const struct fanout_target *at = q->targets; at != NULL; at = at->next) {
        if (!leads_where_it_did(cached, at)) {
            return CACHE_CHECK_REFUSED;
        }
    }
    return CACHE_CHECK_ALL_DOWN;
}

enum cache_check_result cache_check_run(const struct learning *cached, const struct endpoints *set,
                                        const struct channel_config *config, struct cancel *cancel)
{
    struct fanout q = {
        .config = config,
        .cancel = cancel,
        .request = {.method = "GET", .target = "/livez", .cluster = cached->own.cluster},
        .timeout_ms = DOWN_MS};
    enum cache_check_result result = CACHE_CHECK_REFUSED;

    fanout_resolve(cached, cancel);
    if (fanout_run(&q, set, 0, cached->given_count)) {
        result = judge_targets(cached, &q);
    }
    fanout_fini(&q);
    return result;
}
