/*
 * snapfile.h - snapshot files, snap-<term>-<index>, both in 16 hex digits.
 *
 *   offset  field
 *   0       sector (sector.h), magic "callsnap": generation, sequence,
 *           installed, term, index, index of the configuration, bytes of the
 *           configuration, bytes of the payload
 *   512     configuration: number of servers (4), then per server id (8),
 *           role (1), length of the address (2), address; CRC32C (4)
 *   ...     payload in sections of 1 MiB, the last one shorter, each followed
 *           by a CRC32C (4)
 *
 * Each CRC continues the one before it, and the first continues that of the sector. So no part can
 * come from another snapshot. The file ends with the last section.
 *
 * A snapshot that this replica took has the generation of its log. An installed one replaces the
 * log: it begins the next generation, and has the sequence of the first batch of that generation.
 *
 * A file is written with a temporary name, synced and renamed, and then the directory is synced. So
 * it exists completely or not at all.
 *
 * Threads: any; functions block. Memory: one section for writing and checking; loading needs the
 * payload once.
 */
#ifndef CALLSIGN_STORAGE_SNAPFILE_H
#define CALLSIGN_STORAGE_SNAPFILE_H

#include <raft.h>

#include "base/err.h"
#include "storage/sector.h"

enum {
    SNAPFILE_FIELDS = 8,
    SNAPFILE_SECTION_BYTES = 1024 * 1024,
    SNAPFILE_CONFIGURATION_BYTES_MAX = 1024 * 1024,
    SNAPFILE_WHY_MAX = 256,
};

/* A payload of more than 64 GiB counts as damage. */
#define SNAPFILE_PAYLOAD_BYTES_MAX (UINT64_C(1) << 36)

struct pace;

struct snapfile_head {
    uint64_t generation;
    uint64_t sequence; /* the number of the first batch of that generation */
    bool installed;    /* the snapshot came from the leader and begins a new generation */
    uint64_t term;
    uint64_t index;
    uint64_t configuration_index;
    uint64_t configuration_bytes;
    uint64_t payload_bytes;
};

/* The file to read, and the reason if that failed. */
struct snapfile_source {
    int dir;
    const char *name;
    const struct sector_owner *owner; /* NULL accepts any owner */
    struct pace *pace;                /* NULL reads at full speed */
    char why[SNAPFILE_WHY_MAX];
};

void snapfile_name(uint64_t term, uint64_t index, char *ret_name);
bool snapfile_parse(const char *name, uint64_t *ret_term, uint64_t *ret_index);

/* Writes `snapshot`; `head` gives generation, sequence and installed. Returns 0 or an errno. If
 * there is too little space, writes nothing, because the log needs the remaining space. If `pace`
 * is NULL, writes at full speed. */
int snapfile_write(int dir, const struct sector_owner *owner, const struct snapfile_head *head,
                   const struct raft_snapshot *snapshot, struct pace *pace);

/*
 * Reads the file and checks every byte of it.
 *
 * ret_snapshot  NULL: check only. Else configuration, bufs (one) and payload
 *               come from raft_malloc and are the caller's.
 * ERR_STORAGE   damaged or unreadable
 * ERR_VERSION   written by a newer release
 * ERR_IDENTITY  of another cluster or replica; each error leaves one line in source->why, which
 *               names the file
 */
enum err snapfile_load(struct snapfile_source *source, struct snapfile_head *ret_head,
                       struct raft_snapshot *ret_snapshot);

/* Frees what snapfile_load put into `snapshot`. */
void snapfile_free(struct raft_snapshot *snapshot);

/* Decodes a configuration in the format above. If the bytes are malformed, returns false and leaves
 * `ret` empty. */
bool snapfile_configuration_decode(const uint8_t *bytes, size_t n, struct raft_configuration *ret);

#endif
