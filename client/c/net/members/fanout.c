#include "client/c/net/members/fanout.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/thread.h"
#include "client/c/cancel.h"
#include "client/c/net/host.h"

enum { RESOLVE_MS = 1000, CANCEL_POLL_MS = 20 };

void fanout_resolve(const struct learning *l, struct cancel *cancel)
{
    const uint64_t until_ms = clock_now_ms() + RESOLVE_MS;

    for (size_t i = 0; i < l->given_count; i++) {
        if (l->given[i].host->resolver != NULL) {
            resolver_ask(l->given[i].host->resolver);
        }
    }
    for (size_t i = 0; i < l->given_count; i++) {
        struct resolver *resolver = l->given[i].host->resolver;

        while (resolver != NULL && !resolver_wait(resolver, CANCEL_POLL_MS)) {
            if (cancel_is_set(cancel) || clock_now_ms() >= until_ms) {
                return;
            }
        }
    }
}

static void interrupt_target(void *data)
{
    channel_interrupt(data);
}

static void *ask_target(void *data)
{
    struct fanout_target *target = data;
    const struct fanout *q = target->fanout;
    const uint64_t until_ms = clock_now_ms() + q->timeout_ms;
    struct channel_request request = q->request;
    char why[CHANNEL_WHY_MAX] = "";
    struct cancel_waiter waiter;

    request.host = target->host;
    cancel_enter(q->cancel, &waiter, interrupt_target, target->channel);
    if (!cancel_is_set(q->cancel)) {
        target->attempt =
            channel_try(target->channel, target->host->url, &request, q->timeout_ms, why);
    }
    cancel_leave(&waiter);
    target->has_timed_out = clock_now_ms() >= until_ms;
    channel_disconnect(target->channel);
    return NULL;
}

static void free_target(struct fanout_target *target)
{
    channel_free(target->channel);
    host_release(target->host);
    free(target);
}

/* With an `ip` of NULL, the connection chooses the address. */
static bool start_target(struct fanout *q, size_t index, struct host *host,
                         const struct in6_addr *ip)
{
    struct fanout_target *target = malloc(sizeof(*target));
    struct sockaddr_storage numeric;

    if (target == NULL) {
        return false;
    }
    *target = (struct fanout_target){.next = q->targets, .fanout = q, .index = index};
    if (ip != NULL) {
        target->has_ip = true;
        target->ip = *ip;
        target->host = host_new_at(host, ip);
    } else {
        target->host = host_retain(host);
        if (address_to_sockaddr(&host->address, &numeric)) {
            target->ip = host_ip_of(&numeric);
        }
    }
    target->channel = channel_new(q->config);
    if (target->host == NULL || target->channel == NULL ||
        thread_create(&target->thread, NULL, ask_target, target) != 0) {
        free_target(target);
        return false;
    }
    q->targets = target;
    return true;
}

static bool start_targets(struct fanout *q, size_t index, struct host *host)
{
    struct host_ips ips;

    host_get_ips(host, &ips);
    if (ips.count == 0) {
        return start_target(q, index, host, NULL);
    }
    for (size_t i = 0; i < ips.count; i++) {
        if (!start_target(q, index, host, &ips.at[i])) {
            return false;
        }
    }
    return true;
}

bool fanout_run(struct fanout *q, const struct endpoints *set, size_t first, size_t end)
{
    bool is_complete = true;

    for (size_t i = first; i < end && is_complete; i++) {
        is_complete = start_targets(q, i, set->at[i].host);
    }
    for (const struct fanout_target *at = q->targets; at != NULL; at = at->next) {
        (void)pthread_join(at->thread, NULL);
        is_complete &= !channel_answer(at->channel)->starved;
    }
    return is_complete && !cancel_is_set(q->cancel);
}

void fanout_fini(struct fanout *q)
{
    while (q->targets != NULL) {
        struct fanout_target *target = q->targets;

        q->targets = target->next;
        free_target(target);
    }
}
