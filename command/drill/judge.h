/*
 * judge.h - the safety rules of a drill, applied to the lines that its two instances print.
 *
 * A term consists of the lines with one name and token. Lines are read in rounds, and those of
 * neighbouring rounds may have been written in either order. A line is late if it certainly follows
 * the first line of a higher token. docs/drill-rules.md states the rules.
 *
 * Invariants
 *   1. No rule depends on a duration.
 *   2. A name keeps its first finding.
 *
 * Threads: one. Memory: about 40 KiB for a name, which forgets all but its JUDGE_TERMS_MAX highest
 * tokens.
 */
#ifndef CALLSIGN_COMMAND_DRILL_JUDGE_H
#define CALLSIGN_COMMAND_DRILL_JUDGE_H

#include <stdbool.h>
#include <stdint.h>

enum {
    JUDGE_INSTANCES = 2,
    JUDGE_TERMS_MAX = 64,
    JUDGE_LATE_MAX = 3,    /* late lines that a term may have */
    JUDGE_DOUBLED_MAX = 2, /* consecutive steps that a term may do twice, as retries */
    JUDGE_PROOF_MAX = JUDGE_LATE_MAX + 2,
    JUDGE_MESSAGE_MAX = 2048,
    JUDGE_NO_POSITION = -1,
};

enum judge_verb { JUDGE_NO_LINE, JUDGE_TRY, JUDGE_WORK, JUDGE_SEES };

/* The drill itself applies the rules from JUDGE_STALL on. */
enum judge_rule {
    JUDGE_NO_RULE,
    JUDGE_OVERLAP,
    JUDGE_ZOMBIE,
    JUDGE_POSITION,
    JUDGE_STALL,
    JUDGE_VIEW,
    JUDGE_EXIT,
    JUDGE_STOP,
    JUDGE_REMOVAL,
    JUDGE_ORPHAN,
};

struct judge_line {
    enum judge_verb verb;
    unsigned instance; /* 0 is A, and 1 is B */
    uint64_t token;
    int64_t position;
    uint64_t round, at_ms;  /* when it was read */
    uint64_t after_ms;      /* it was printed after this time */
    uint64_t blocked_round; /* when its instance was last frozen, or lost a response to a write */
    uint64_t lossy_round;   /* when a fault last may have destroyed lines of either instance */
    uint64_t write_rounds[JUDGE_INSTANCES]; /* when each instance last had an open write */
    bool is_quoted;                         /* it was found in JSON or logfmt */
};

struct judge_term {
    struct judge_line first, last, first_work, last_work;
    struct judge_line late[JUDGE_LATE_MAX + 1];
    unsigned late_count;
    bool has_copy; /* `last` was printed again in the other form */
    uint64_t steps, tries;
    int64_t reach;    /* the highest position that was tried or done, without a gap before it */
    int64_t highest;  /* the highest position that was done */
    bool has_repeat;  /* a step was done again since `highest` rose */
    unsigned doubled; /* consecutive values of `highest` for which that happened */
};

struct judge_finding {
    enum judge_rule rule;
    char message[JUDGE_MESSAGE_MAX];
    struct judge_line proof[JUDGE_PROOF_MAX];
    unsigned proof_count;
};

/* The state of one name. It begins as zeros, except for `repeat`. */
struct judge {
    int64_t repeat;                /* steps that may be done again */
    bool has_tries, has_positions; /* `try` and `work` come with positions, which rise */
    bool has_doubtful_skip;        /* steps are missing whose lines may have been destroyed */
    bool has_worked[JUDGE_INSTANCES];
    struct judge_finding finding;
    unsigned count;
    struct judge_term terms[JUDGE_TERMS_MAX]; /* by ascending token */
};

/* Reads the end of a line of output, or else of a string in double quotes, as in JSON and logfmt.
 * Sets verb, token, position and is_quoted. Returns the name, which is part of the changed
 * `text`, or NULL for any other line. */
const char *judge_parse(char *text, struct judge_line *ret_line);
const char *judge_verb_name(enum judge_verb verb);
const char *judge_instance_name(unsigned instance);

/* Takes a line with `try` or `work`. Pointers to terms become invalid. */
void judge_take(struct judge *j, const struct judge_line *line);

/* Compares the positions of consecutive terms. Call it when no late line is outstanding. */
void judge_check_handovers(struct judge *j);

/* Return the term of a token, or the highest one with `work`. NULL if there is none. */
const struct judge_term *judge_find(const struct judge *j, uint64_t token);
const struct judge_term *judge_newest(const struct judge *j);

/* Whether both instances have `work`. Without that, an overlap cannot show. */
bool judge_has_handover(const struct judge *j);

/* Appends a line to the proof, unless that is full, or the verb is JUDGE_NO_LINE. */
void judge_cite(struct judge_finding *finding, const struct judge_line *line);

#endif
