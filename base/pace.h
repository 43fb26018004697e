/*
 * pace.h - moves a large file to or from the disk in small pieces with pauses.
 *
 * A disk that serves requests in order makes a write to the log wait for everything before it: 2 ms
 * for a piece at 125 MB/s, but 67 ms for 8 MiB. A pause is proportional to the time that its piece
 * took, so the rate of the disk need not be known.
 *
 * The transfer is left to the kernel, without pauses:
 *   1. while the caller says that it is urgent;
 *   2. after a minute;
 *   3. if the disk has a high latency, which each piece would cost again.
 *
 * Threads: one for each struct pace; functions block. Memory: that of the caller.
 */
#ifndef CALLSIGN_BASE_PACE_H
#define CALLSIGN_BASE_PACE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { PACE_PIECE_BYTES = 128 * 1024 };

/* Whether a transfer that has reached `offset` must hurry. It is also called during pauses. */
typedef bool (*pace_urgent_cb)(void *data, uint64_t offset);

struct pace {
    unsigned pause_percent; /* of the time that a piece took */
    pace_urgent_cb is_urgent;
    void *data;
    uint64_t end_us;     /* no pauses from then on */
    uint64_t pushed;     /* the bytes before this offset were sent to the disk */
    uint64_t began_us;   /* when the current piece began */
    long blocks_read;    /* by this thread, when the current piece began */
    unsigned pieces;     /* that used the disk */
    uint64_t fastest_us; /* the least time that one of them took */
};

void pace_init(struct pace *p, unsigned pause_percent, void *data, pace_urgent_cb is_urgent);

/* The following functions do nothing if `p` is NULL. */

/* Call it when the file is written up to `offset`. Once there is a whole piece, sends it to the
 * disk and pauses. This does not make it durable. Returns 0, or the errno of a failed write, which
 * a later sync does not report again. */
int pace_push(struct pace *p, int fd, uint64_t offset);

/* Call these before and after reading at most a piece, which ends at `offset`. There is no pause
 * if it was in the page cache. */
void pace_begin_read(struct pace *p, int fd, uint64_t offset);
void pace_end_read(struct pace *p, uint64_t offset);

#endif
