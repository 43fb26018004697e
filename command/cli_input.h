/*
 * cli_input.h - the operations of a file, for `batch` and `value import`.
 *
 * Invariants
 *   1. Each operation is checked when it is added, so nothing of an invalid file is sent.
 *   2. With r->o->chunk, each group of operations is within all limits of a request.
 *
 * A function that returns false has set r->answer, and has not printed it.
 *
 * Threads: one. Memory: the whole file, up to 1 GiB, and its operations.
 */
#ifndef CALLSIGN_COMMAND_CLI_INPUT_H
#define CALLSIGN_COMMAND_CLI_INPUT_H

#include "command/cli_state.h"

enum { CLI_INPUT_BYTES_MAX = 1 << 30 };

struct cli_input {
    struct text_buf text; /* the input; the names and values in `ops` point into it */
    struct callsign_op *ops;
    unsigned *numbers; /* the line number of each operation */
    size_t count;
    size_t cap;
    struct callsign_op guard; /* the first operation of each request, unless its name is NULL */
    /* Only for an import: an operation whose flags are not NULL sets a key of the gateway. */
    const uint64_t **flags;
    struct whole *whole;
};

/* Finds the guard of --if-held, and reads the file r->o->name or standard input. A terminal gets
 * `prompt` first. Always call cli_input_fini() afterwards. */
bool cli_input_read(struct cli_state *r, struct cli_input *f, const char *prompt);
void cli_input_fini(struct cli_input *f);

/* Sets r->answer to a failure, and returns false. The message names `line`, unless that is 0. */
bool cli_input_refuse(struct cli_state *r, enum callsign_result result, unsigned line,
                      const char *what);

/* Checks and appends the operation of a line. If that needs a default guard, the file gets it. */
bool cli_input_add(struct cli_state *r, struct cli_input *f, const struct callsign_op *op,
                   unsigned line);

/* Applies the operations. Prints a failure and, for `batch`, the results. */
enum callsign_result cli_input_apply(struct cli_state *r, const struct cli_input *f);

#endif
