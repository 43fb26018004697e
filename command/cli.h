/*
 * cli.h - runs the commands of callsign.
 *
 * Threads: one, and those of the library. Memory: a few answers.
 */
#ifndef CALLSIGN_COMMAND_CLI_H
#define CALLSIGN_COMMAND_CLI_H

#include "client/callsign.h"
#include "command/options/options.h"
#include "command/print.h"

/* For `callsign run`, before cli_run(): completes the environment of the job, and forks its
 * helpers. The process must have only one thread, and may have a second one afterwards. On failure,
 * returns false and sets errno. */
bool cli_lead_prepare(const struct options *o);

/* Runs the command, prints its result and returns the exit status. `c` was made from `config`. */
enum callsign_result cli_run(struct callsign *c, const struct callsign_config *config,
                             const struct options *o, enum print_form form);

#endif
