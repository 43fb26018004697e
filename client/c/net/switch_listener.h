/*
 * switch_listener.h - a part of a client that has state of its cluster, and must forget it when the
 * client moves to another one (docs/internals/clients.md, "The cluster of a client").
 *
 * Threads: any thread may run the callbacks. No request begins meanwhile, so they must not use the
 * handle, or call the program. Memory: that of the owner.
 */
#ifndef CALLSIGN_CLIENT_NET_SWITCH_LISTENER_H
#define CALLSIGN_CLIENT_NET_SWITCH_LISTENER_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"

struct switch_listener_grant {
    uint64_t env_id;
    const char *name;
    uint64_t token;
};

struct switch_listener {
    struct list link;
    void (*on_switch)(void *data);
    /* Whether it has got this grant from a former cluster. May be NULL. */
    bool (*has_former_grant)(void *data, const struct switch_listener_grant *grant);
    void *data;
};

#endif
