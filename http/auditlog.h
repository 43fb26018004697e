/*
 * auditlog.h - appends every change of the history to a file, one line of JSON each.
 *
 * A thread of its own follows the history, so a file that is slow, full or hung does not delay the
 * replica. If the history has dropped changes meanwhile, a line with the event "gap" says which.
 * After a start it continues behind the last line of the file.
 *
 * Threads: one calls these functions. Memory: 2 MiB.
 */
#ifndef CALLSIGN_HTTP_AUDITLOG_H
#define CALLSIGN_HTTP_AUDITLOG_H

#include <stddef.h>

#include "base/err.h"

struct auditlog;
struct service;

/* The service is borrowed until auditlog_stop(). ERR_CONFIG: the file cannot be opened; errmsg says
 * why. */
enum err auditlog_start(const char *path, struct service *service, char *errmsg, size_t errmsg_len,
                        struct auditlog **ret_log);

/* Opens the file again, which may have been renamed. Returns immediately. NULL-safe. */
void auditlog_reopen(struct auditlog *a);

/* Writes the last changes, but waits only briefly for a file that hangs. NULL-safe. */
void auditlog_stop(struct auditlog *a);

#endif
