/*
 * recall.h - decides whether a new command may use the members from its cache
 * (docs/internals/clients.md, "The cluster of a client").
 *
 * Threads: any; the function blocks. Memory: that of an inquiry.
 */
#ifndef CALLSIGN_CLIENT_NET_MEMBERS_RECALL_H
#define CALLSIGN_CLIENT_NET_MEMBERS_RECALL_H

struct cancel;
struct channel_config;
struct endpoints;
struct learning;

enum recall_result {
    RECALL_REFUSED,   /* the given endpoints may lead to another cluster */
    RECALL_CONFIRMED, /* those that respond belong to the cached cluster */
    RECALL_ALL_DOWN,  /* none responds, and they lead where they did */
};

/* Asks each given address of `set`. */
enum recall_result recall_check(const struct learning *cached, const struct endpoints *set,
                                const struct channel_config *config, struct cancel *cancel);

#endif
