/*
 * log.h - one event, one line, key=value.
 *
 * One thread writes the lines to standard error from a ring of limited size, so a full pipe never
 * blocks an event loop. Lines that do not fit are dropped, and their number is logged once there is
 * room. Before log_start() and after log_stop() lines are written directly.
 *
 * Threads: log_event() may be called from any. Values are escaped; a line is
 * at most LOG_LINE_MAX bytes.
 */
#ifndef CALLSIGN_BASE_LOG_H
#define CALLSIGN_BASE_LOG_H

#include <stdbool.h>
#include <stdint.h>

enum log_level { LOG_ERROR, LOG_WARN, LOG_INFO, LOG_DEBUG };

enum { LOG_LINE_MAX = 2048 };

/* Lines above `level` are dropped. Default LOG_INFO. */
void log_set_level(enum log_level level);
enum log_level log_get_level(void);

void log_start(void);
/* Writes what is queued and ends the writer thread. */
void log_stop(void);

/* Number of lines dropped so far because standard error was not read. */
uint64_t log_dropped(void);

/*
 * event   snake_case, says what happened: "leader_elected"
 * format  printf format of `key=value` pairs: "peer=%s why=%s". Values that may contain
 *         spaces or come from outside are passed through LOG_Q()
 */
void log_event(enum log_level level, const char *event, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Limits how often an event is logged. Returns true, and updates *logged_ms, if the event was last
 * logged at least `pause_ms` ago. *logged_ms is 0 before the first call. */
bool log_due(uint64_t *logged_ms, uint64_t now_ms, unsigned pause_ms);

/* Quotes and escapes `text` as a log value, and masks tokens (redact.h). Each thread uses four
 * buffers in rotation, so the result stays valid during the next three calls. */
const char *log_quote(const char *text);
#define LOG_Q(text) log_quote(text)

/* Formats seconds since 1970 as "2026-12-17T20:00:00Z", or 0 as "none". The result is valid until
 * the next call in the same thread. */
const char *log_utc(int64_t seconds);

#endif
