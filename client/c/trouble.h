/*
 * trouble.h - reports that a keeper, watch, mirror or candidate cannot work, and that it works
 * again.
 *
 * Invariants
 *   1. A failure is reported once, however many attempts fail, and so is its end.
 *   2. Reporting never waits for the program or for standard error: a thread of the queue, which
 *      starts with the first report, delivers the reports in order.
 *
 * Threads: any number for a queue; one at a time for a `struct trouble`.
 * Memory: up to TROUBLE_WAITING_MAX reports of about 1.5 KiB; further ones are dropped.
 */
#ifndef CALLSIGN_CLIENT_TROUBLE_H
#define CALLSIGN_CLIENT_TROUBLE_H

#include <stdbool.h>

#include "client/callsign.h"

enum { TROUBLE_WAITING_MAX = 1024, TROUBLE_SUBJECT_MAX = 160 };

struct trouble_queue;

/* If `on_trouble` is NULL, the queue uses trouble_print(). Returns NULL if out of memory. */
struct trouble_queue *trouble_queue_new(callsign_trouble_cb on_trouble, void *data);
/* Delivers the waiting reports first. NULL-safe. */
void trouble_queue_free(struct trouble_queue *q);

/* Writes the report to standard error, unless its reader is stuck. `data` is not used. */
void trouble_print(void *data, const struct callsign_trouble *report);

/* Reports that the endpoints lead to another cluster. `data` is the queue. */
void trouble_warn_of_cluster(void *data, const char *code, const char *message);

/* The state of one keeper, watch, mirror or candidate. */
struct trouble {
    struct trouble_queue *queue; /* NULL: nothing is reported */
    enum callsign_trouble_source source;
    char subject[TROUBLE_SUBJECT_MAX];
    bool is_failing;
};

/* The format gives the subject of the messages, such as "the keeper of node 7". */
void trouble_init(struct trouble *t, struct trouble_queue *queue,
                  enum callsign_trouble_source source, const char *format, ...)
    __attribute__((format(printf, 4, 5)));

/* Reports that an attempt has failed, and there will be another one. */
void trouble_fail(struct trouble *t, const char *code, const char *cause);
/* Reports that an attempt has succeeded. */
void trouble_recover(struct trouble *t);
/* Reports that there will be no other attempt. */
void trouble_end(struct trouble *t, const char *code, const char *cause);

#endif
