/*
 * auditlog.h - appends every change of the history to a file, one line of JSON each.
 *
 * A separate thread follows the history, so a file that is slow, full or hung does not delay the
 * replica. The history keeps the unwritten changes within the limits of history_park(). Beyond
 * them, a line with the event "gap" says which changes were missed.
 *
 * Invariants
 *   1. After a start it continues after the last line of the file. If there is none, as after a
 *      rotation, it continues after the position. That is the last revision that it has written,
 *      which the file audit-position in the data directory has as 20 digits.
 *   2. The position advances only when the file has a line on the disk. So a power failure cannot
 *      leave an empty file and a position after its lost lines.
 *   3. While the file has only a part of a revision, its last line lacks the line break. So the
 *      next start writes that revision again.
 *   4. The cursor is parked whenever the thread uses a file or waits.
 *
 * Threads: call these functions from one thread. Memory: 2 MiB, and the unwritten changes.
 */
#ifndef CALLSIGN_HTTP_AUDITLOG_H
#define CALLSIGN_HTTP_AUDITLOG_H

#include <stddef.h>

#include "base/err.h"

struct auditlog;
struct http_config;
struct service;

/* Uses `audit_log` and `data_dir` of the configuration. The service is borrowed until
 * auditlog_stop(). If its history has a parked cursor, that must be at revision 0, and is used.
 * ERR_CONFIG: the file cannot be opened; errmsg says why. */
enum err auditlog_start(const struct http_config *config, struct service *service, char *errmsg,
                        size_t errmsg_len, struct auditlog **ret_log);

/* Opens the file again, which may have been renamed. Returns immediately. NULL-safe. */
void auditlog_reopen(struct auditlog *a);

/* Writes the last changes for up to 10 s, but gives up sooner on a file that hangs. NULL-safe. */
void auditlog_stop(struct auditlog *a);

#endif
