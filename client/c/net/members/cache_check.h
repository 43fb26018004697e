/*
 * cache_check.h - decides whether a new command may use the members from its cache
 * (docs/internals/clients.md, "The cluster of a client").
 *
 * Threads: any; the function blocks. Memory: that of a fan-out.
 */
#ifndef CALLSIGN_CLIENT_NET_MEMBERS_CACHE_CHECK_H
#define CALLSIGN_CLIENT_NET_MEMBERS_CACHE_CHECK_H

struct cancel;
struct channel_config;
struct endpoints;
struct learning;

enum cache_check_result {
    CACHE_CHECK_REFUSED,   /* the given endpoints may lead to another cluster */
    CACHE_CHECK_CONFIRMED, /* those that respond belong to the cached cluster */
    CACHE_CHECK_ALL_DOWN,  /* none responds, and they lead where they did */
};

/* Asks each given address of `set`. */
enum cache_check_result cache_check_run(const struct learning *cached, const struct endpoints *set,
                                        const struct channel_config *config, struct cancel *cancel);

#endif
