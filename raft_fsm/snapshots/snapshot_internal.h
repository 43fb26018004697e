/*
 * snapshot_internal.h - shared by snapshot.c, which writes a snapshot, snapshot_read.c, which reads
 * one from memory, and snapshot_scan.c, which reads one section after the other.
 */
#ifndef CALLSIGN_RAFT_FSM_SNAPSHOT_INTERNAL_H
#define CALLSIGN_RAFT_FSM_SNAPSHOT_INTERNAL_H

#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "raft_fsm/snapshots/snapshot_format.h"

struct cursor;
struct registry;

/* The checksum of a section of n bytes, with its head. */
uint32_t snapshot_section_crc(const uint8_t *section, size_t n);

struct snapshot_head {
    uint64_t revision;
    uint64_t log_time_ms;
    uint64_t count;
    uint64_t digest;
};

/* The state of reading a snapshot into a registry. */
struct snapshot_reader {
    struct registry *registry;
    struct snapshot_head head;
    uint32_t kind; /* kind of the last section; 0 before the first section */
    uint64_t claims_made;
};

/* Reads and checks the head of a snapshot. Errors: ERR_MALFORMED, ERR_VERSION. */
enum err snapshot_read_head(struct cursor *in, struct snapshot_head *ret_head);

/* Takes one section off the cursor and loads its items. Returns ERR_MALFORMED if the section is not
 * valid. */
enum err snapshot_read_section(struct snapshot_reader *r, struct cursor *in);

#endif
