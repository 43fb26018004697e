/*
 * survey.h - decides from the findings of a survey whether a client moves to another cluster
 * (docs/internals/clients.md, "The cluster of a client").
 *
 * Threads: pure functions. Memory: only the structs.
 */
#ifndef CALLSIGN_CLIENT_NET_MEMBERS_SURVEY_H
#define CALLSIGN_CLIENT_NET_MEMBERS_SURVEY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "client/c/net/members/learning.h"

enum { SURVEY_GONE_MS = 20000 };

enum survey_finding { SURVEY_SILENT, SURVEY_OWN, SURVEY_OTHER, SURVEY_UNUSABLE, SURVEY_FINDINGS_N };

enum survey_decision {
    SURVEY_STAY,
    SURVEY_STAY_AND_WARN,
    SURVEY_NAMES_MOVED,
    SURVEY_CLUSTER_REPLACED,
    SURVEY_CLUSTER_GONE,
};

/* Begins as zero. */
struct survey {
    /* Set by survey_count(). */
    size_t addresses;
    size_t found[SURVEY_FINDINGS_N];
    struct learning_list other; /* the last list of another cluster */
    bool has_several_others;
    /* Set by the caller. */
    bool has_familiar; /* a given address is familiar, or was not given as a host name */
    bool has_own_learned;
    uint64_t heard_ms; /* the last response of the own cluster */
    uint64_t now_ms;
};

/* Successive surveys that have agreed, and have not found the own cluster. Begins as zero. */
struct survey_absence {
    char cluster[LEARNING_CLUSTER_DIGITS + 1];
    uint64_t first_ms, last_ms;
};

/* Counts a given address. `list` is used only with SURVEY_OTHER. */
void survey_count(struct survey *s, enum survey_finding finding, const struct learning_list *list);

/* Whether the learned endpoints must be asked too. */
bool survey_needs_learned(const struct survey *s);

/* `own` is the last list of the own cluster. Updates `absence`. */
enum survey_decision survey_decide(const struct survey *s, const struct learning_list *own,
                                   struct survey_absence *absence);

#endif
