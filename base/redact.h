/*
 * redact.h - removes secrets from texts for logs and messages.
 *
 * Each secret is replaced by "***":
 *
 *     callsign_ and 43 characters        a token of callsign, anywhere
 *     https://USER:PASSWORD@host         everything before the last '@', unless the URL is a path
 *     ?access_token=SECRET               the value of a parameter whose name contains "token",
 *                                        "pass", "key" or another word of the list in redact.c
 *
 * Threads: any. Memory: the caller's.
 */
#ifndef CALLSIGN_BASE_REDACT_H
#define CALLSIGN_BASE_REDACT_H

#include <stddef.h>

enum { REDACT_URL_MAX = 1280 }; /* the longest value that a log line shows */

/* Masks the secrets in a URL, endpoint or request target, which need not be well-formed. Returns
 * `ret_text`, which has `size` > 3 bytes. A longer result is truncated at a character boundary. */
const char *redact_url(const char *url, char *ret_text, size_t size);

/* Replaces only tokens of callsign, in place. */
void redact_tokens(char *text);

#endif
