/*
 * checkup.h - a health check: its definition and its state. (CHECK is an assertion.)
 *
 * Threads: pure functions. Memory: that of the task.
 */
#ifndef CALLSIGN_CONSUL_CHECKUP_H
#define CALLSIGN_CONSUL_CHECKUP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "consul/task/fields.h"

enum { CHECKUP_OUTPUT_SIZE = 512, CHECKUP_HEADERS_MAX = 64 };

/* A check for maintenance never runs, and is always critical. */
enum checkup_kind { CHECKUP_TTL, CHECKUP_HTTP, CHECKUP_TCP, CHECKUP_MAINTENANCE };
enum checkup_status { CHECKUP_CRITICAL, CHECKUP_WARNING, CHECKUP_PASSING };

struct check_probe;
struct service_spec;

struct checkup_header {
    const char *name;
    const char *value;
};

/* Times are those of clock_now_ms(). */
struct checkup_state {
    enum checkup_status status;
    bool has_failed;              /* it has a result, and the last one was not passing */
    uint64_t since_ms;            /* when it got this status */
    uint64_t due_ms;              /* the TTL expires, or the next probe starts */
    uint64_t valid_until_wall_ms; /* last update plus TTL, on clock_wall_ms(); 0: no update */
    struct check_probe *probe;    /* the HTTP or TCP run in progress; borrowed */
    char output[CHECKUP_OUTPUT_SIZE];
};

/* Strings that were not given are "". */
struct checkup {
    const char *id;
    const char *name;
    const char *notes;
    const char *service_id; /* "" for the maintenance of the node */
    enum checkup_kind kind;
    uint64_t period_ms;     /* TTL or Interval */
    uint64_t deregister_ms; /* DeregisterCriticalServiceAfter; 0: never */

    const char *target; /* the URL, or HOST:PORT */
    uint64_t timeout_ms;
    const char *method;
    const char *body;
    struct checkup_header *headers;
    size_t headers_count;
    bool skip_verify;
    bool disable_redirects;

    struct checkup_state state;
};

/* What the catalog knows about a check. It lacks the target and headers, which may be secret. */
struct checkup_summary {
    const char *id;
    const char *name;
    const char *notes;
    const char *type;
    const char *status;
    const char *output;
};

/* Reads a definition. Of the state, it sets only the status. Fails with 400 or 413. */
bool checkup_parse(struct fields f, struct checkup *ret_check);

/* Returns the check that marks the maintenance of a service, or of the node if the ID is "".
 * `reason` may be NULL. */
struct checkup checkup_for_maintenance(struct task *t, const char *service_id, const char *reason);

/* Fails with 400 if the name is unknown. */
enum checkup_status checkup_parse_status(struct task *t, const char *name);

/* Records a result, and begins the next period. A long output is cut. Returns whether the status
 * has changed. */
bool checkup_update(struct checkup *c, enum checkup_status status, const char *output,
                    uint64_t now_ms);

/* Appends the object that checkup_parse() reads, with the current status. Maintenance is written
 * as a TTL check. */
void checkup_put_definition(struct task *t, const struct checkup *c);

/* The result points into `c`. */
struct checkup_summary checkup_summarize(const struct checkup *c);

/* Appends the object of agent/checks and of the health routes. `service` is NULL for a check of
 * the node. */
void checkup_put(struct task *t, const struct checkup_summary *c, const char *node,
                 const struct service_spec *service);

#endif
