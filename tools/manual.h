/*
 * manual.h - the manual page and the completions of the command, out of the
 * tables of options.h.
 *
 * They are committed (docs/callsign.1, deploy/completions), so that a build
 * needs nothing to run; tests/unit/tools/test_manual compares them.
 *
 * Threads: none. Memory: none.
 */
#ifndef CALLSIGN_TOOLS_MANUAL_H
#define CALLSIGN_TOOLS_MANUAL_H

#include <stdio.h>

void manual_page(FILE *out);
void manual_bash(FILE *out);
void manual_zsh(FILE *out);

/* Writes the function _callsign_sandbox, which works in both shells. */
void manual_sandbox(FILE *out);

/* Writes a manual page as Markdown, for docs/man. Changes `roff`. Returns 0, or the number of the
 * first line with a macro or escape that it cannot convert. */
unsigned manual_markdown(FILE *out, char *roff);

#endif
