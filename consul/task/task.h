/*
 * task.h - one request of a client, or one job of the gateway itself: its input, deadline, memory
 * and response.
 *
 * Invariants
 *   1. A function that takes a task and fails has called task_fail(). The first failure stays, so
 *      one test of `failed` after a series of steps is enough.
 *   2. Memory from task_alloc() lasts until task_fini() or task_rewind().
 *
 * Threads: one at a time. Nothing here does I/O.
 * Memory: all tasks share a budget. Code that allocates in proportion to a body or a tree asks
 * task_has_memory() first. If the system has no memory, the gateway aborts.
 */
#ifndef CALLSIGN_CONSUL_TASK_H
#define CALLSIGN_CONSUL_TASK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "client/c/text.h"

enum {
    TASK_PARAMETERS_MAX = 32,
    TASK_TIMEOUT_MS = 3500, /* clients learn of an outage within 4 s */
    TASK_RESPONSE_MAX = 64 << 20,
};

struct store;
struct task_block;

struct task_parameter {
    const char *name;
    const char *value; /* decoded; "" if there is none */
};

struct task {
    struct store *store;
    uint64_t deadline_ms; /* for calls to the replicas, on clock_now_ms() */
    bool vital;           /* it uses reserved connections, as for the renewal of a lease */
    int client_fd;        /* a blocking read ends when this socket is closed; -1: none */
    bool has_read;        /* a blocking read has had its first result */
    unsigned switches;    /* store.switches before that */

    /* The request. Its strings are UTF-8. */
    const char *literal_path; /* decoded */
    const char *path;         /* literal_path with "/" for each "//" and "/./" */
    const char *rest;         /* the path after the pattern of the route */
    struct task_parameter parameters[TASK_PARAMETERS_MAX];
    size_t parameters_count;
    const char *body;
    size_t body_size;
    uint64_t after;    /* the parameter `index`; 0: reads do not block */
    uint64_t wait_ms;  /* the parameter `wait`, or its default */
    bool may_be_stale; /* it only reads, and accepts the state of one replica in an outage */

    /* The response. */
    bool failed;
    unsigned status;          /* 200 at first */
    const char *content_type; /* JSON at first */
    uint64_t index;           /* X-Consul-Index; 0: none */
    bool is_stale;            /* no majority has confirmed the result */
    uint64_t stale_ms;        /* then its age; UINT64_MAX: unknown */
    struct text_buf out;      /* the body, or the message of the failure */

    struct task_block *blocks;
    size_t charged; /* bytes of the budget */
};

/* A row of a table of routes. A row without a method ends the table. */
struct task_route {
    const char *method;
    const char *pattern;    /* the path after "/v1/"; a prefix of it if it ends with "/" */
    const char *parameters; /* those that only this route has, separated by spaces */
    void (*handle)(struct task *t, void *data);
};

/* The deadline is TASK_TIMEOUT_MS from now. Parsers need no store. */
void task_init(struct task *t, struct store *store);
void task_fini(struct task *t);

/* Starts the timeout again: after a wait, or when a long job has made progress. */
void task_extend(struct task *t);

/* Replaces the response by this status and message, unless the task has failed. Returns false. */
bool task_fail(struct task *t, unsigned status, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Fails in the same way as `other`. Returns false. */
bool task_fail_as(struct task *t, const struct task *other);

/* These never return NULL. The memory is zeroed, and a NUL follows a copy. */
void *task_alloc(struct task *t, size_t size);
char *task_copy(struct task *t, const void *bytes, size_t size);
char *task_format(struct task *t, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Returns `array`, or a copy, with space for one more element. An array begins as NULL. */
void *task_grow(struct task *t, void *array, size_t count, size_t element_size);

/* Frees all that was allocated since `t->blocks` had the value `mark`. */
void task_rewind(struct task *t, const struct task_block *mark);

/* Whether the budget has `size` more bytes; fails with 429 if not. Small tasks always pass. */
bool task_has_memory(struct task *t, size_t size);

/* Checks the budget like task_has_memory(), and counts these bytes until task_fini(). Use it for
 * memory that is not from task_alloc(). */
bool task_charge(struct task *t, size_t size);

/* Reads the path and the parameters, including `index` and `wait`. Fails with 400. */
bool task_read_target(struct task *t, const char *target);

/* Returns `rest` as the client wrote it, for a pattern that ends with "/". Keys and IDs can contain
 * doubled slashes. */
const char *task_literal_rest(const struct task *t);

/* Fails with 400, and names `what`, if `rest` is empty. */
bool task_require_rest(struct task *t, const char *what);

/* The first value of a parameter; NULL: it is absent. */
const char *task_parameter(const struct task *t, const char *name);

/* The value of a parameter, or 0 if it is absent. Fails with 400 if it is not a number. */
uint64_t task_number(struct task *t, const char *name);

/* Append `before` as it is, then the value as JSON: task_put_string(t, ",\"Key\":", key). */
void task_put_string(struct task *t, const char *before, const char *value);
void task_put_number(struct task *t, const char *before, uint64_t value);

/* Appends a comma, unless the response ends with an opening bracket or brace. */
void task_put_comma(struct task *t);

#endif
