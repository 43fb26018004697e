/*
 * job_watchdog.h - stands between systemd's watchdog and the command of `callsign run`.
 *
 *     systemd <--pings, always-- callsign run <--pings, while it is healthy-- command
 *
 * If systemd watched the command, it would abort each standby. It would also kill `callsign run`
 * with a hung command, and the lock would stay taken until the lease expires.
 *
 * Invariants
 *   1. Without a watchdog for this process, there is no thread, and the environment is unchanged.
 *   2. Of the command's messages, systemd gets only READY=1 and EXTEND_TIMEOUT_USEC, and the text
 *      of STATUS. The others would end the unit, or take it away from this process.
 *   3. Any process can reach the socket. Only root, this user and descendants are heard.
 *
 * Threads: the main thread, and one of this module until the process ends. Memory: static.
 */
#ifndef CALLSIGN_COMMAND_RUN_JOB_WATCHDOG_H
#define CALLSIGN_COMMAND_RUN_JOB_WATCHDOG_H

#include <stdbool.h>
#include <stdint.h>

/* What the command has sent. */
struct job_watchdog_news {
    uint64_t period_ms;    /* the silence that counts as a failure; 0: there is no watchdog */
    uint64_t extension_ms; /* it asks for at least this much time */
    bool has_ping;
    bool knows_watchdog; /* the job has sent WATCHDOG=1 at any time */
    bool has_trigger;    /* it reports its own failure */
};

/* Opens the socket, and sets NOTIFY_SOCKET, unless `period_ms` is 0. The process must have only one
 * thread. On failure, these two functions return false and set errno. */
bool job_watchdog_init(uint64_t period_ms);
/* Begins to send and to receive pings. */
bool job_watchdog_start(void);

/* Forgets the messages of the last job. */
void job_watchdog_reset(void);
/* Returns the news since the last call. */
struct job_watchdog_news job_watchdog_take(void);

#endif
