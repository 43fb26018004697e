/*
 * catchup_report.h - how far a replica has caught up with its leader, for operators.
 *
 * Threads: any; a report is a copy.
 */
#ifndef CALLSIGN_CATCHUP_REPORT_H
#define CALLSIGN_CATCHUP_REPORT_H

#include <stdbool.h>
#include <stdint.h>

enum catchup_phase {
    CATCHUP_NONE,       /* the replica is not far behind */
    CATCHUP_SEARCHING,  /* the leader waits to learn where its log ends; it may be down */
    CATCHUP_READING,    /* the leader reads its snapshot */
    CATCHUP_SENDING,    /* the snapshot is in transfer */
    CATCHUP_INSTALLING, /* the replica stores and loads the snapshot */
    CATCHUP_ENTRIES,    /* the missed entries are in transfer */
};

/* Why a replica cannot catch up. */
enum catchup_cause {
    /* The remaining bytes have not decreased for 10 s, a disk has not finished a step in 60 s, or
     * the leader had to drop entries that the replica still needed. */
    CATCHUP_SLOW,
    CATCHUP_RESTARTS,   /* the transfer of the snapshot has begun three times */
    CATCHUP_UNREADABLE, /* the leader has failed three times to read its snapshot */
};

struct catchup_report {
    enum catchup_phase phase;
    uint64_t done_bytes; /* what the replica has received */
    /* The snapshot and the entries after it, so it grows with each write. The replica itself knows
     * only the size of the snapshot. 0 while it is unknown. */
    uint64_t total_bytes;
    uint64_t elapsed_ms;      /* since the first of these bytes was sent */
    bool is_too_slow;         /* the replica cannot catch up; only the leader knows this */
    enum catchup_cause cause; /* if `is_too_slow` */
};

#endif
