/*
 * model_reports.h - what FEATURE_REPORTS adds to the model of singletons: the reports of a present
 * holder, the order of results, and the folding of short failures.
 */
#ifndef CALLSIGN_TESTS_SIM_MODEL_REPORTS_H
#define CALLSIGN_TESTS_SIM_MODEL_REPORTS_H

#include <stdbool.h>
#include <stdint.h>

struct command;
struct history;
struct model_holder;
struct model_singleton;

/* Applies COMMAND_LOCKS_REPORT. Returns the number of records that have changed. */
uint64_t model_reports_apply(struct history *h, const struct command *c);

/* Whether the holder `m` of `s` is a job, and has only missed turns between it and a success. */
bool model_reports_follows_success(const struct history *h, const struct model_singleton *s,
                                   const struct model_holder *m);

/* Updates the times of success and failure, after the holder `m` of `s` has ended or reported. */
void model_reports_note_result(struct history *h, struct model_singleton *s,
                               const struct model_holder *m);

/* To be called when the last holder has ended. It may move that holder. */
void model_reports_fold(struct history *h, struct model_singleton *s);

#endif
