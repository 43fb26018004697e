/*
 * command_input.h - the operations of a file, for `batch` and `value import`.
 *
 * Invariants
 *   1. Each operation is checked when it is added, so nothing of an invalid file is sent.
 *   2. With r->o->chunk, each group of operations is within all limits of a request.
 *
 * A function that returns false has set r->answer, and has not printed it.
 *
 * Threads: one. Memory: the whole file, up to 1 GiB, and its operations.
 */
#ifndef CALLSIGN_COMMAND_INPUT_H
#define CALLSIGN_COMMAND_INPUT_H

#include "command/command_state.h"

enum { COMMAND_INPUT_BYTES_MAX = 1 << 30 };

struct command_input {
    struct text_buf text; /* the input; the names and values in `ops` point into it */
    struct callsign_op *ops;
    unsigned *numbers; /* the line number of each operation */
    size_t count;
    size_t cap;
    struct callsign_op guard; /* with --if-held: the first operation of each request */
    /* Only for an import: an operation whose flags are not NULL sets a key of the gateway. */
    const uint64_t **flags;
    struct whole *whole;
};

/* Finds the guard, and reads the file r->o->name or standard input. A terminal gets `prompt` first.
 * Always call command_input_fini() afterwards. */
bool command_input_read(struct command_state *r, struct command_input *f, const char *prompt);
void command_input_fini(struct command_input *f);

/* Sets r->answer to a failure, and returns false. The message names `line`, unless that is 0. */
bool command_input_refuse(struct command_state *r, enum callsign_result result, unsigned line,
                          const char *what);

/* Checks and appends the operation of a line. */
bool command_input_add(struct command_state *r, struct command_input *f,
                       const struct callsign_op *op, unsigned line);

/* Applies the operations. Prints a failure and, for `batch`, the results. */
enum callsign_result command_input_apply(struct command_state *r, const struct command_input *f);

#endif
