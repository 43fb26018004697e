/*
 * turns.h - recognizes a waiter of a job that has missed or skipped its turn.
 *
 * The other hosts of a scheduled job wait while one runs it, and then give up. If one cannot take
 * back its ticket, it gets the lock later, and its lease expires. That is no failure of the job.
 *
 * Threads: the one that applies commands. Memory: none.
 */
#ifndef CALLSIGN_RAFT_FSM_TURNS_H
#define CALLSIGN_RAFT_FSM_TURNS_H

#include <stdbool.h>

struct singleton;
struct singleton_holder;

/* In the first two functions, `h` is the holder at `index` in `s`, or is about to replace it. */

/* Whether `h` is a job, and only missed turns are between it and an earlier success. */
bool turns_follows_success(const struct singleton *s, unsigned index,
                           const struct singleton_holder *h);

/* Whether `h` is awaited and follows a success, and its lease has expired without a sign of life
 * since its grant. */
bool turns_is_missed(const struct singleton *s, unsigned index, const struct singleton_holder *h);

/* Whether `h` has given back its grant without any work, as `callsign run --hold` does if the job
 * has already run. */
bool turns_is_skipped(const struct singleton_holder *h);

#endif
