/*
 * member_cache.h - the file in which the command remembers the members for a list of endpoints.
 *
 * It is in callsign/members below $CACHE_DIRECTORY, $XDG_CACHE_HOME or ~/.cache.
 *
 * Invariants
 *   1. No failure is reported: the command works without its cache.
 *   2. A reader finds the old content or the new.
 *   3. The content decides where a token is sent, so a file or directory that another user owns or
 *      may change is not used.
 *   4. Only the MEMBER_CACHE_FILES_MAX files that were used last are kept.
 *
 * Threads: one at a time; functions block. Memory: only the struct.
 */
#ifndef CALLSIGN_COMMAND_MEMBER_CACHE_H
#define CALLSIGN_COMMAND_MEMBER_CACHE_H

#include <limits.h>

#include "base/hex.h"
#include "client/c/net/members/learning.h"

enum { MEMBER_CACHE_FILES_MAX = 128 };

struct member_cache {
    char directory[PATH_MAX]; /* "" if there is none */
    char name[HEX_U64_DIGITS + 1];
};

/* Chooses the file for the given endpoints of `l`. */
void member_cache_init(struct member_cache *cache, const struct learning *l);

/* Copies the content, or "" if there is no usable file. */
void member_cache_load(const struct member_cache *cache, char ret_text[LEARNING_SAVED_MAX]);

/* Replaces the content. "" removes the file. */
void member_cache_store(const struct member_cache *cache, const char *text);

#endif
