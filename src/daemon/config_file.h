/*
 * config_file.h - reads a configuration file and its values. For config*.c and src/setup.
 */
#ifndef CALLSIGN_CONFIG_FILE_H
#define CALLSIGN_CONFIG_FILE_H

#include <stdbool.h>
#include <stddef.h>

#include "base/buf.h"

/* Returns the content with LF line ends; the caller frees it. On failure, returns NULL and writes
 * the path and the reason to `why`. */
char *config_file_read(const char *path, char *why, size_t why_len);

/* Whether `text` contains a no-break space or begins with a typographic quote. Both come from text
 * that was pasted from a word processor or web page. */
bool config_file_is_typeset(const char *text);

/* Appends the value so that plaintext_unquote() gives it back, with quotes only if necessary. */
void config_file_quote(const char *value, struct buf *out);

#endif
