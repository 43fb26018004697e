/*
 * condition.h - recognizes what looks like a condition of a write.
 *
 * Unknown members and headers are ignored, but a misspelt condition must not be: the write would
 * replace what the condition was meant to protect. So a request is refused if it has something that
 * looks like a condition and is not supported.
 *
 * Threads: pure functions. Memory: none.
 */
#ifndef CALLSIGN_WEB_CONDITION_H
#define CALLSIGN_WEB_CONDITION_H

#include <stdbool.h>

#include "base/json_token.h"

/*
 * Whether the name of a JSON member looks like a condition:
 *   - "if", alone or before '_', '-' or a capital letter: if_match, if-absent, ifAbsent;
 *   - the name of a condition, with or without "if", in any case and with any separators:
 *     ifabsent, IF_REVISION, absent, Revision, incarnation.
 * Others, such as "iface", do not.
 */
bool condition_is_member(const struct json_text *key);

/* Whether the name of a member looks like a limit of the access that a request grants: expires,
 * ttl_s, validUntil, env_id, bindings. */
bool condition_is_limit(const struct json_text *key);
/* Whether the member is only a remark for human readers: comment, description, label, labels,
 * note. */
bool condition_is_remark(const struct json_text *key);

/* Whether the name of a header looks like a condition: it is "Incarnation" or "If", or begins with
 * "If-" or "If_"; also after "X-" and "Callsign-". */
bool condition_is_header(const char *name);

#endif
