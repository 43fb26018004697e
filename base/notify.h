/*
 * notify.h - reports the state of the process to the service manager, with the protocol of
 * sd_notify(3): one datagram per message to the socket in NOTIFY_SOCKET.
 *
 * Invariants
 *   1. Without a service manager nothing is sent.
 *   2. No message can block or fail the caller.
 *   3. A message that a busy manager cannot take is sent again by notify_beat(), unless a newer one
 *      of its kind replaces it. systemd kills a service whose READY=1 it never received.
 *
 * Threads: one. Memory: one descriptor.
 */
#ifndef CALLSIGN_NOTIFY_H
#define CALLSIGN_NOTIFY_H

#include <stdint.h>

/* Bytes of a line with newline and NUL. */
enum { NOTIFY_STATE_MAX = 48, NOTIFY_STATUS_MAX = 2048 };

struct notify {
    int fd;               /* the socket to the service manager, or -1 if there is none */
    uint64_t period_ms;   /* the silence after which the service manager acts, or 0 */
    uint64_t watchdog_ms; /* the interval of watchdog messages, or 0 without a watchdog */
    uint64_t last_ms;     /* when the last watchdog message was sent */
    /* Lines that were not delivered yet, or "". */
    char state[NOTIFY_STATE_MAX];
    char status[NOTIFY_STATUS_MAX];
};

/* `environment` returns the value of a variable or NULL, like getenv(); `pid` is this process. A
 * watchdog for another process is ignored. */
void notify_init(struct notify *n, char *(*environment)(const char *name), int pid);
void notify_fini(struct notify *n);

/* Sends `state`, such as "READY=1" or "STOPPING=1"; see sd_notify(3). */
void notify_state(struct notify *n, const char *state);
/* Sends one line of text, which `systemctl status` shows. */
void notify_status(struct notify *n, const char *text);

/* Sends a watchdog message if one is due, and retries undelivered messages. The loop that the
 * watchdog monitors calls this several times a second. `now_ms` may come from any monotonic
 * clock. */
void notify_beat(struct notify *n, uint64_t now_ms);

#endif
