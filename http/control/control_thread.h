/*
 * control_thread.h - the state that an HTTP thread keeps for lunatic nodes: the last runtime list,
 * the node list made from it, the poll rate of each node, and the certificate authority (CA).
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
struct runtime_list;
struct service_port;
struct sign_authority;

enum {
    CONTROL_POLLS_MAX = 20, /* more polls per second than this count as rapid polling */
    CONTROL_POLLERS = 256,
};

/* Counts the polls of one node within a second from `first_ms`. */
struct control_poller {
    uint64_t node_id;
    uint64_t first_ms;
    unsigned count;
};

struct control_thread {
    struct runtime_list *runtime_list; /* holds a reference; NULL until first needed */
    /* A reference to the node list of `runtime_list`, or NULL if the list was not made yet. */
    struct nodelist *list;
    /* The CA with the replicated key, or NULL if it was not made yet. */
    struct sign_authority *authority;
    /* The CA with the key of --node-ca-key, or NULL without that option. */
    struct sign_authority *file;
    struct list asking;  /* exchanges with a call (step_call.h) that wait for the core */
    struct list waiting; /* exchanges with a call that wait for a newer runtime list */
    /* Indexed by node id modulo CONTROL_POLLERS. A collision restarts the count. */
    struct control_poller pollers[CONTROL_POLLERS];
};

void control_thread_init(struct control_thread *t);
void control_thread_fini(struct control_thread *t);

/* Sets t->runtime_list to the newest runtime list. Returns whether it has changed. */
bool control_thread_refresh(struct control_thread *t, const struct service_port *port);

/* Returns the node list of t->runtime_list. The caller must release it. */
struct nodelist *control_thread_list(struct control_thread *t);

/* Counts a poll of this node. Returns true if the node has exceeded CONTROL_POLLS_MAX. */
bool control_thread_count_poll(struct control_thread *t, uint64_t node_id, uint64_t now_ms);

/* Reads the key of --node-ca-key. ERR_CONFIG: it cannot be used; errmsg says why, and names the
 * file. */
enum err control_thread_load(const char *path, char *errmsg, size_t errmsg_len,
                             struct sign_authority **ret_authority);

/* Finds the CA of t->runtime_list, which must have one. ERR_WRONG_AUTHORITY: this replica does not
 * have its key. */
enum err control_thread_authority(struct control_thread *t,
                                  const struct sign_authority **ret_authority);

#endif
