/*
 * spelling.h - finds words and environment variables that nearly match one of ours.
 *
 * Threads: pure functions. Memory: none.
 */
#ifndef CALLSIGN_BASE_SPELLING_H
#define CALLSIGN_BASE_SPELLING_H

#include <stddef.h>

/* Returns the number of letters to insert, remove, replace or swap with their neighbour, without
 * regard to case. Returns UINT_MAX if a word is longer than any of ours. */
unsigned spelling_count_edits(const char *from, size_t from_len, const char *to);

/* Returns the one of `names` that `entry` (NAME=VALUE) was probably meant to set, or NULL. The
 * names begin with CALLSIGN_, and end with NULL. These entries are no mistakes: an empty one, one
 * of Kubernetes, and one with a suffix of the user, such as CALLSIGN_ENDPOINTS_B. */
const char *spelling_find_variable(const char *entry, const char *const *names);

#endif
