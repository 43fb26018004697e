/*
 * options_run.h - finds a misplaced "--" in "callsign run NAME -- PROGRAM".
 *
 * The first "--" ends the options wherever it is, and scripts rely on that. So a line that may work
 * as intended gets a warning, and keeps its meaning.
 *
 * Threads: one. Memory: none.
 */
#ifndef CALLSIGN_COMMAND_OPTIONS_RUN_H
#define CALLSIGN_COMMAND_OPTIONS_RUN_H

#include <stdbool.h>

struct options_run_doubt {
    const char *why; /* NULL if the line is clear */
    bool is_refused;
};

/* `arguments` has the name, the program and its arguments, and ends with NULL. The "--" stood after
 * `before` of them. Looks for programs in PATH. */
struct options_run_doubt options_run_check_separator(char *const *arguments, int before);

#endif
