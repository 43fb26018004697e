/*
 * standard.h - the standard file descriptors 0, 1 and 2.
 *
 * Threads: to be called before other threads start.
 */
#ifndef CALLSIGN_BASE_STANDARD_H
#define CALLSIGN_BASE_STANDARD_H

/* Opens /dev/null on each closed standard descriptor, so that no socket or file gets its number.
 * Otherwise output would go to that file, and libuv would abort when closing it. Reads and writes
 * on these descriptors still fail. */
void standard_occupy(void);

#endif
