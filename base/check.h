/*
 * check.h - assertions that stay on in production.
 *
 *   CHECK   checks an invariant of the program. If it does not hold, the process prints the
 *           expression with its file and line and aborts, because a replica with a broken invariant
 *           must not vote. Never used for input from outside, which gets an error instead
 *   DCHECK  the same, but only with --enable-debug, for checks that are too slow for every request
 */
#ifndef CALLSIGN_BASE_CHECK_H
#define CALLSIGN_BASE_CHECK_H

/* Prints one line to standard error and aborts. Safe in any thread. */
_Noreturn void check_failed(const char *expression, const char *file, int line);

#define CHECK(expression)                                                                          \
    (__builtin_expect(!!(expression), 1) ? (void)0 : check_failed(#expression, __FILE__, __LINE__))

#ifdef CALLSIGN_DEBUG
#define DCHECK(expression) CHECK(expression)
#else
#define DCHECK(expression) ((void)sizeof(!(expression)))
#endif

#endif
