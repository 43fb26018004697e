/*
 * command_singleton.h - the record of a singleton, its pause, a client's report on its work, and
 * their bytes in commands and snapshots (docs/internals/protocol.md).
 *
 * Times are the leader's wall clock in ms since 1970, and may step back. 0 means unknown.
 *
 * Threads: pure functions. Memory: none of its own; strings that were read point into the input.
 */
#ifndef CALLSIGN_RAFT_FSM_COMMAND_SINGLETON_H
#define CALLSIGN_RAFT_FSM_COMMAND_SINGLETON_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/codec.h"

enum {
    SINGLETON_HOLDERS_MAX = 20,
    SINGLETON_OPERATIONS_MAX = 6,
    /* Bytes of the strings. A longer host or pid counts as unknown. */
    SINGLETON_HOST_MAX = 128,
    SINGLETON_PID_MAX = 20,
    SINGLETON_BY_MAX = 64,
    SINGLETON_REASON_MAX = 120,
    /* Limits on the encoded bytes. */
    SINGLETON_HOLDER_BYTES_MAX = 584,
    SINGLETON_OPERATIONS_BYTES_MAX = 1280,
    SINGLETON_PAUSE_BYTES_MAX = 1280,
    SINGLETON_BYTES_MAX = 14 * 1024,
};

/* The numbers are part of the format. */
enum singleton_outcome {
    SINGLETON_NO_OUTCOME = 0,
    SINGLETON_SUCCEEDED = 1,
    SINGLETON_FAILED = 2,
    SINGLETON_STOPPED = 3,
    SINGLETON_OUTCOMES,
};

/* Why a holder lost its lock. The numbers are part of the format. */
enum singleton_cause {
    SINGLETON_NO_CAUSE = 0,
    SINGLETON_RELEASED = 1,
    SINGLETON_NODE_DELETED = 2,
    SINGLETON_LEASE_EXPIRED = 3,
    SINGLETON_NEW_INCARNATION = 4,
    SINGLETON_REMOVED = 5,
    SINGLETON_REPLACED = 6,
    SINGLETON_ENVIRONMENT_REMOVED = 7,
    SINGLETON_RESTORE = 8,
    SINGLETON_MOVED = 9,
    SINGLETON_PAUSED = 10,
    SINGLETON_CAUSES,
};

/* The role of a ticket, or callsign.role of a lease. The numbers are part of the format. */
enum singleton_kind {
    SINGLETON_NO_KIND = 0,
    SINGLETON_SERVICE = 1, /* it should always have a holder */
    SINGLETON_JOB = 2,
    SINGLETON_KINDS,
};

/* What a ticket says about its work, with FEATURE_TICKET_TRAITS. At the grant, each member that is
 * set takes precedence over the attribute of the lease. */
struct ticket_traits {
    enum singleton_kind role;
    bool is_checked;
};

/* UTF-8 that is borrowed and not NUL-terminated. If it is empty, `at` may be NULL. */
struct singleton_text {
    const char *at;
    size_t len;
};

/* What a client says about the end of its work. Each member is optional. */
struct singleton_report {
    enum singleton_outcome outcome;
    bool has_duration;
    bool has_worked; /* only with a duration, and with FEATURE_REPORTS */
    uint64_t duration_ms;
    uint64_t worked_ms;           /* the part of the duration until the last evidence of work */
    struct singleton_text reason; /* has no character for which utf8_is_control() is true */
};

/* How a holder lost its lock. All zero while it holds it. */
struct singleton_loss {
    enum singleton_cause cause;
    uint64_t revision; /* of the change that took the entry; 0 while a holder that stops has it */
    uint64_t last_alive_ms; /* the last sign of life, if the lease has expired */
};

/* What FEATURE_REPORTS adds to a holder. All zero without it. */
struct singleton_work {
    enum singleton_kind kind; /* that of its ticket, its lease, or else its predecessor */
    bool is_checked;          /* it does not count as working before it reports that */
    bool is_awaited;          /* a sign of life stands for its report: see await_successor() */
    bool has_several_hosts;   /* among the folded holders */
    bool has_several_reasons;
    uint32_t passes;         /* how often its node has passed the lock to another process */
    uint32_t folded;         /* the earlier holders that this one also stands for */
    uint64_t first_start_ms; /* of the first of these */
    uint64_t begun_ms;       /* when it reported the beginning of its work */
    uint64_t finished_ms;    /* when it reported the end, and kept the lock */
};

struct singleton_holder {
    uint64_t node_id;
    uint64_t process_id;
    uint64_t token;
    uint64_t incarnation; /* of its lease, or 0 */
    uint64_t client;      /* nodes_client_of() its lease */
    uint64_t start_ms;
    uint64_t end_ms;  /* 0 while it holds or stops */
    bool held_before; /* it began at an unknown time before start_ms */
    bool is_declared; /* its lease has the attribute callsign.lead */
    struct singleton_loss loss;
    struct singleton_report report;
    struct singleton_work work;
    struct singleton_text host; /* host and pid may have control characters */
    struct singleton_text pid;
    struct singleton_text by;           /* the name of the token that caused the loss */
    struct singleton_text pause_reason; /* only with SINGLETON_PAUSED */
};

/* The numbers are part of the format. */
enum singleton_action {
    SINGLETON_MOVE = 0,
    SINGLETON_PAUSE = 1,
    SINGLETON_RESUME = 2,
};

/* What a COMMAND_LOCKS_STEER requests. */
struct command_steering {
    enum singleton_action action;
    bool elsewhere; /* only for a move: never choose a waiter on the holder's host */
    /* Optional. A move: the host of the waiter. A pause: the reason, as in a report. */
    struct singleton_text text;
    bool is_exclusive; /* only for a pause, with FEATURE_HANDOVERS: fail if the name is paused */
};

/* A move, pause or resume that has changed something. */
struct singleton_operation {
    enum singleton_action action;
    uint64_t time_ms;
    struct singleton_text by;
    struct singleton_text text; /* the host of the chosen waiter, or the reason of the pause */
};

struct singleton_operations {
    unsigned count;
    struct singleton_operation at[SINGLETON_OPERATIONS_MAX]; /* the oldest first */
};

struct singleton_pause {
    uint64_t env_id;
    const char *name; /* not NUL-terminated; borrowed */
    size_t name_len;
    uint64_t time_ms;
    struct singleton_text by;
    struct singleton_text reason;
};

/* A record without its holders. */
struct singleton_head {
    uint64_t env_id;
    const char *name; /* not NUL-terminated; borrowed */
    size_t name_len;
    uint64_t since_ms;        /* when the record began */
    uint64_t last_success_ms; /* the end of the last holder with SINGLETON_SUCCEEDED */
    uint64_t last_failure_ms; /* the end of the last holder that singleton_ended_badly() */
    uint64_t used_ms;         /* log time of the last end or operation, or else of since_ms */
    uint64_t omitted;         /* holders that were dropped */
    unsigned count;           /* 0 to SINGLETON_HOLDERS_MAX */
    bool is_declared;         /* one of its holders was, or had a ticket with a role */
};

/* A whole record. Tokens rise, and only the last holder may lack an end. */
struct singleton_item {
    struct singleton_head head;
    struct singleton_holder holders[SINGLETON_HOLDERS_MAX];
    struct singleton_operations operations;
};

static inline bool singleton_text_equals(struct singleton_text a, struct singleton_text b)
{
    return a.len == b.len && (a.len == 0 || memcmp(a.at, b.at, a.len) == 0);
}

/* Orders by bytes, like memcmp(). A prefix comes first. */
static inline int singleton_text_compare(struct singleton_text a, struct singleton_text b)
{
    const size_t len = a.len < b.len ? a.len : b.len;
    const int order = len > 0 ? memcmp(a.at, b.at, len) : 0;

    if (order != 0) {
        return order;
    }
    return (a.len > b.len) - (a.len < b.len);
}

static inline bool singleton_text_begins_with(struct singleton_text text, const char *prefix)
{
    return text.len >= strlen(prefix) && memcmp(text.at, prefix, strlen(prefix)) == 0;
}

static inline bool ticket_traits_any(struct ticket_traits t)
{
    return t.role != SINGLETON_NO_KIND || t.is_checked;
}

/* The three bits that stand for the traits in commands, snapshots and the digest. */
static inline unsigned ticket_traits_pack(struct ticket_traits t)
{
    return (unsigned)t.role << 1 | (unsigned)t.is_checked;
}

/* The caller has to check that the role is below SINGLETON_KINDS. */
static inline struct ticket_traits ticket_traits_unpack(unsigned bits)
{
    return (struct ticket_traits){(enum singleton_kind)(bits >> 1), (bits & 1) != 0};
}

static inline bool singleton_report_any(const struct singleton_report *r)
{
    return r->outcome != SINGLETON_NO_OUTCOME || r->has_duration || r->reason.len > 0;
}

/* Whether the beginning of its work is expected, and has not been recorded. */
static inline bool singleton_lacks_start(const struct singleton_work *w)
{
    return (w->is_checked || w->is_awaited) && w->begun_ms == 0;
}

static inline bool singleton_ended_badly(const struct singleton_holder *h)
{
    /* The lease can also expire after another cause, such as a pause. */
    const bool has_expired = h->loss.cause == SINGLETON_LEASE_EXPIRED || h->loss.last_alive_ms != 0;

    if (h->work.finished_ms != 0) {
        return h->report.outcome == SINGLETON_FAILED;
    }
    return h->report.outcome == SINGLETON_FAILED || has_expired ||
           h->loss.cause == SINGLETON_NEW_INCARNATION;
}

/* Whether the holder has anything that needs FEATURE_REPORTS. */
bool command_holder_needs_reports(const struct singleton_holder *h);

/* Whether the text is UTF-8 of at most that length, without control characters. */
bool command_text_displayable(struct singleton_text text, size_t len_max);

bool command_report_valid(const struct singleton_report *r);
bool command_steering_valid(const struct command_steering *s);
bool command_pause_valid(const struct singleton_pause *p);
bool command_singleton_valid(const struct singleton_item *item);

/* Write or read, without validating the input. To read, pass an object that is all zero. */
void command_code_text(struct codec x, struct singleton_text *text);
void command_code_report(struct codec x, struct singleton_report *r);
void command_code_loss(struct codec x, struct singleton_loss *loss);
void command_code_holder(struct codec x, struct singleton_holder *h);
void command_code_steering(struct codec x, struct command_steering *s);
void command_code_operations(struct codec x, struct singleton_operations *ops);
void command_code_pause(struct codec x, struct singleton_pause *p);
void command_code_singleton(struct codec x, struct singleton_item *item);

#endif
