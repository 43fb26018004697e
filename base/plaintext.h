/*
 * plaintext.h - reads hand-edited text files from any operating system.
 *
 * Threads: any. Memory: none.
 */
#ifndef CALLSIGN_BASE_PLAINTEXT_H
#define CALLSIGN_BASE_PLAINTEXT_H

#include <stdbool.h>
#include <stddef.h>

/*
 * Cleans a file or a line in place: *len bytes at `text`, followed by a NUL. Removes a
 * byte-order mark, and CR where a line ends. Returns NULL, or what is wrong with the file, to be
 * shown after its name: it is UTF-16, has a NUL byte, or its lines end with CR alone. These are
 * refused, as such a file would otherwise be one long line, perhaps a comment. Then the text is
 * unchanged.
 */
const char *plaintext_clean(char *text, size_t *len);

/* Removes blanks and tabs at both ends; returns the new beginning. */
char *plaintext_trim(char *text);

/*
 * Changes the value of a line NAME = VALUE, which has no blanks at either end: removes its comment
 * and its quotes. A comment begins with # or ; at the beginning or after a blank. The value may
 * have quotes of either kind; in double ones, \" and \\ are a quote and a backslash. Returns NULL,
 * or what is wrong.
 *
 * In a list, only # begins a comment: otherwise `1=a:1 ; 2=b:1` would lose an item.
 */
const char *plaintext_unquote(char *value, bool is_list);

/* Reads yes, true, on or 1, or their opposites, in any case. Returns false for anything else. */
bool plaintext_read_switch(const char *value, bool *ret_on);

#endif
