/*
 * config_file.h - reads a configuration file and its values. For config*.c and src/setup.
 */
#ifndef CALLSIGN_CONFIG_FILE_H
#define CALLSIGN_CONFIG_FILE_H

#include <stdbool.h>
#include <stddef.h>

#include "base/buf.h"

/* Returns the content, whose lines end with LF, for free(). NULL: `why` says, with the path, what
 * is wrong with the file. */
char *config_file_read(const char *path, char *why, size_t why_len);

/* Whether a name or value has what word processors and web pages write instead of blanks and
 * quotes: a no-break space, or a typographic quote at the beginning. */
bool config_file_is_typeset(const char *text);

/* Appends the value so that plaintext_unquote() gives it back, with quotes only if necessary. */
void config_file_quote(const char *value, struct buf *out);

#endif
