/*
 * snapshot_format.h - the sizes and offsets of a snapshot, whose format snapshot.c describes.
 *
 * The command also uses them, to verify a backup without loading it.
 */
#ifndef CALLSIGN_RAFT_FSM_SNAPSHOT_FORMAT_H
#define CALLSIGN_RAFT_FSM_SNAPSHOT_FORMAT_H

#include "raft_fsm/snapshots/snapshot.h" /* SNAPSHOT_PIECE_MAX and enum snapshot_kind */

#define SNAPSHOT_MAGIC "CSREGSNP"

enum {
    SNAPSHOT_VERSION = 2,
    SNAPSHOT_MAGIC_BYTES = 8,
    SNAPSHOT_HEAD_CRC_AT = 52,
    SNAPSHOT_HEAD_BYTES = 56,
    SNAPSHOT_SECTION_COUNT_AT = 4,
    SNAPSHOT_SECTION_LENGTH_AT = 8,
    SNAPSHOT_SECTION_CRC_AT = 12,
    SNAPSHOT_SECTION_HEAD_BYTES = 16,
};

#endif
