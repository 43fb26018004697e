/*
 * move_facts.h - what the cluster's responses say about a move, as types.
 *
 * Invariants
 *   1. A member that a response lacks is 0, false or "". So is all of JSON_DOC_NONE.
 *   2. The structs borrow nothing from a response.
 *
 * Times are those of the cluster, in milliseconds since 1970.
 *
 * Threads: any. Memory: the caller's.
 */
#ifndef CALLSIGN_COMMAND_SINGLETONS_MOVE_FACTS_H
#define CALLSIGN_COMMAND_SINGLETONS_MOVE_FACTS_H

#include "command/singletons/cli_singleton.h"

enum {
    MOVE_STANDBYS_LISTED = 8,    /* by /api/singletons */
    MOVE_HEARTBEATS_PER_TTL = 3, /* the fewest that docs/api/nodes.md allows */
};

/* Why a holder has ended, or has to. */
enum move_end {
    MOVE_END_NONE,
    MOVE_END_MOVED,
    MOVE_END_PAUSED,
    MOVE_END_OTHER, /* any other cause, or a job that still holds the lock after its result */
};

/* The holder of an item, or a row of the history. */
struct move_holder {
    uint64_t token; /* 0 if there is no such holder */
    uint64_t node_id;
    char host[CLI_HOST_BYTES]; /* as cli_read_host() gives it */
    bool has_host;
    enum cli_work work;
    enum move_end end;
    bool is_checked; /* it reports the start of its work */
    bool is_bad;
    bool has_succeeded;
    bool has_passed_lock; /* to another process of its node */
    bool has_gap;
    uint64_t gap_ms;
    int64_t start_ms;
    int64_t working_since_ms;
    char summary[CALLSIGN_MESSAGE_MAX];
};

struct move_standby {
    uint64_t node_id;
    char host[CLI_HOST_BYTES]; /* as cli_read_host() gives it */
    bool has_host;
    bool is_connected;
    bool is_drained; /* a drain keeps it from the lock */
};

/* An item of /api/singletons. */
struct move_item {
    uint64_t env_id;
    char name[CALLSIGN_NAME_MAX + 1];
    int64_t now_ms;
    enum cli_condition condition;
    bool is_service;  /* a holder has said so, but not necessarily the present one */
    bool is_job;      /* likewise, or it is nested */
    bool is_nested;   /* the present holder is part of a job */
    bool is_recorded; /* the cluster records the work of its holders */
    bool is_paused;
    char pause[CLI_PAUSE_BYTES]; /* as cli_describe_pause() gives it */
    struct move_holder holder;
    struct move_holder last_end;
    char moving_to[CLI_HOST_BYTES]; /* the host of the standby that a move has chosen, or "" */
    uint64_t standby_count;
    uint64_t drained_count; /* among them */
    unsigned standbys_listed;
    struct move_standby standbys[MOVE_STANDBYS_LISTED];
};

enum move_lease_state {
    MOVE_LEASE_UNKNOWN,   /* the cluster has not said how long it lasts, or it has ended */
    MOVE_LEASE_FORBIDDEN, /* the token cannot read it */
    MOVE_LEASE_UP,
};

/* A response of /api/nodes/ID. */
struct move_lease {
    enum move_lease_state state;
    bool is_service;      /* by its own attribute callsign.role */
    bool is_shared;       /* it says nothing about its work, so only its tickets can */
    bool lacks_role;      /* it is that of an election, but has no callsign.role */
    uint64_t interval_ms; /* the longest permitted time between two heartbeats */
    uint64_t silent_ms;   /* since its last renewal */
};

void move_facts_read_item(const struct json_doc *doc, unsigned item, struct move_item *ret_item);
void move_facts_read_row(const struct json_doc *doc, unsigned row, struct move_holder *ret_row);
/* Finds the first holder with at least this token in a response of /api/history. A row has the
 * newest token of its passes and of its folded holders. Returns false if there is none. */
bool move_facts_find_row(const struct json_doc *history, uint64_t token_min,
                         struct move_holder *ret_row);
/* Returns the time of the last move in a response of /api/history up to `until_ms`, or 0. */
int64_t move_facts_find_request(const struct json_doc *history, int64_t until_ms);
/* Updates `lease` from the response. A lease that has ended keeps its role. */
void move_facts_update_lease(struct move_lease *lease, const struct json_doc *doc);

/* Whether the lease is up, and its node should have renewed it by now. */
bool move_facts_is_overdue(const struct move_lease *lease);
/* Whether the item has a holder that was not asked to stop. */
bool move_facts_is_running(const struct move_item *item);
/* Returns the present holder, or else the last one. */
const struct move_holder *move_facts_newest_holder(const struct move_item *item);

#endif
