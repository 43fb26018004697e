/*
 * control_thread.h - what an HTTP thread keeps for the requests of lunatic nodes: the last roster,
 * the list of nodes made from it, how often they ask for it, and the authority that signs
 * certificates.
 *
 * Threads: one. Memory: 6 KiB, the list, and some KiB for each authority.
 */
#ifndef CALLSIGN_HTTP_CONTROL_CONTROL_THREAD_H
#define CALLSIGN_HTTP_CONTROL_CONTROL_THREAD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "base/list.h"

struct nodelist;
struct roster;
struct service_port;
struct sign_authority;

enum {
    CONTROL_POLLS_MAX = 20, /* of one node in a second, before they count as rapid */
    CONTROL_POLLERS = 256,
};

/* The polls of a node in the second that began with the first of them. */
struct control_poller {
    uint64_t node_id;
    uint64_t first_ms;
    unsigned count;
};

struct control_thread {
    struct roster *roster;            /* held; NULL: it was not needed yet */
    struct nodelist *list;            /* held: the nodes of `roster`; NULL: not made yet */
    struct sign_authority *authority; /* with the replicated key; NULL: not made yet */
    struct sign_authority *file;      /* with the key of --node-ca-key; NULL: no such option */
    struct list asking;  /* exchanges with a call (node_call.h) that wait for the core */
    struct list waiting; /* ... and for a newer roster */
    /* By id modulo their number. A node that takes the place of another begins a new count. */
    struct control_poller pollers[CONTROL_POLLERS];
};

void control_thread_init(struct control_thread *t);
void control_thread_fini(struct control_thread *t);

/* Takes the newest roster; true: it is another one than before. t->roster is set then. */
bool control_thread_refresh(struct control_thread *t, const struct service_port *port);

/* The nodes of t->roster, held once for the caller. */
struct nodelist *control_thread_list(struct control_thread *t);

/* Counts a request of this node for the list. True: it asks rapidly. */
bool control_thread_count_poll(struct control_thread *t, uint64_t node_id, uint64_t now_ms);

/* Reads the key of --node-ca-key. ERR_CONFIG: it cannot be used; errmsg says why, and names the
 * file. */
enum err control_thread_load(const char *path, char *errmsg, size_t errmsg_len,
                             struct sign_authority **ret_authority);

/* The authority of t->roster, which has one. ERR_WRONG_AUTHORITY: this replica does not have its
 * key. */
enum err control_thread_authority(struct control_thread *t,
                                  const struct sign_authority **ret_authority);

#endif
