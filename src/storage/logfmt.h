/*
 * logfmt.h - the format of the log.
 *
 * The log is one sequence of batches in numbered segment files. It is only appended to: truncating
 * the log is a record too, so acknowledged data is never overwritten.
 *
 * A segment, file log-<number in 16 hex digits>, has its full length from the beginning, and zeros
 * where nothing was written yet:
 *
 *   offset  field
 *   0       sector (sector.h), magic "callslog": number, nonce, bytes of the file
 *   4096    batches, each at a multiple of 4096
 *
 * A batch is written by one synced write, and the next one only after it is on the disk. So an
 * intact batch proves that all batches before it were written.
 *
 *   offset  bytes  field
 *   0       4      "BTCH"
 *   4       4      CRC32C of the 56 bytes that follow
 *   8       8      nonce of the segment, so that old or copied bytes are not accepted
 *   16      8      sequence: 1, 2, 3, ... since the directory was created
 *   24      8      generation: how often a snapshot replaced the log
 *   32      8      next index before the batch
 *   40      8      counter of the ballot (pair.h) when it was written
 *   48      4      bytes of the records
 *   52      4      chain before the batch: the checksum of the record before
 *   56      4      chain after it: the checksum of its last record
 *   60      4      number of records
 *   64             records, then zeros up to the next multiple of 4096
 *
 * A record:
 *
 *   offset  bytes  field
 *   0       4      chain: CRC32C of what follows, continued from the record before
 *   4       4      n, bytes of the payload
 *   8       8      index; of a truncation the first index that it removes
 *   16      8      term; of a truncation 0
 *   24      1      type: 1 command, 2 barrier, 3 change, 16 truncation
 *   25      7      zero
 *   32      n      payload, then zeros up to a multiple of 8
 *
 * All numbers are little-endian. Pure: no I/O. Threads: any.
 */
#ifndef CALLSIGN_STORAGE_LOGFMT_H
#define CALLSIGN_STORAGE_LOGFMT_H

#include "storage/sector.h"

enum {
    LOGFMT_SEGMENT_FIELDS = 3,
    LOGFMT_BATCH_HEAD_BYTES = 64,
    LOGFMT_RECORD_HEAD_BYTES = 32,
    /* Limit for the records of one batch, so that each sum of their sizes fits in 32 bits. */
    LOGFMT_RECORDS_BYTES_MAX = 1 << 30,
};

#define LOGFMT_SEGMENT_MAGIC "callslog"

enum logfmt_type {
    LOGFMT_COMMAND = 1,
    LOGFMT_BARRIER = 2,
    LOGFMT_CHANGE = 3,
    LOGFMT_TRUNCATE = 16,
};

struct logfmt_segment {
    uint64_t number;
    uint64_t nonce;
    uint64_t bytes;
};

/* The position of the log between two batches. */
struct logfmt_position {
    uint64_t sequence; /* the number of the next batch */
    uint64_t generation;
    uint64_t next_index; /* the index of the next entry */
    uint64_t last_term;  /* the term of the last entry, or 0 if unknown */
    uint32_t chain;
};

struct logfmt_batch {
    uint64_t nonce;
    uint64_t sequence;
    uint64_t generation;
    uint64_t next_index;
    uint64_t ballot;
    uint32_t records_bytes;
    uint32_t chain_before;
    uint32_t chain_after;
    uint32_t n_records;
};

struct logfmt_record {
    uint64_t index;
    uint64_t term;
    enum logfmt_type type;
    uint32_t len;
    const uint8_t *payload; /* borrowed from the batch */
};

void logfmt_segment_encode(uint8_t *sector, const struct sector_owner *owner,
                           const struct logfmt_segment *segment);
enum sector_state logfmt_segment_decode(const uint8_t *sector, const struct sector_owner *owner,
                                        struct logfmt_segment *ret);

/* Bytes of a record with a payload of `len` bytes. */
uint64_t logfmt_record_bytes(uint64_t len);

/* Bytes of a batch in the file, padding included. */
uint64_t logfmt_batch_bytes(uint64_t records_bytes);

/* Writes one record at `at` and moves `position` after it. A truncation has no payload. Returns the
 * number of bytes. */
size_t logfmt_record_encode(uint8_t *at, struct logfmt_position *position,
                            const struct logfmt_record *record);

/* Writes the head of a batch, after its records were written. `before` and `after` are the
 * positions before and after the records; `after` gets the next sequence. The caller writes the
 * padding. */
void logfmt_batch_encode(uint8_t *at, const struct logfmt_position *before,
                         struct logfmt_position *after, struct logfmt_batch *batch);

/* Reads the head only. Returns false if no batch of a segment with this nonce begins here. */
bool logfmt_batch_decode(const uint8_t *at, size_t n, uint64_t nonce, struct logfmt_batch *ret);

/* The result of checking a batch. */
enum logfmt_verdict {
    LOGFMT_INTACT,
    LOGFMT_NO_BATCH,   /* there is no intact head of a batch */
    LOGFMT_MISPLACED,  /* the head is intact, but does not follow `position` */
    LOGFMT_INCOMPLETE, /* the head is intact, but records are missing or damaged */
};

/* Checks the whole batch at `at`, where `n` bytes are left. LOGFMT_INTACT: `ret` has the head, and
 * `position` was moved after the batch; otherwise `position` is unchanged. */
enum logfmt_verdict logfmt_batch_check(const uint8_t *at, size_t n, uint64_t nonce,
                                       struct logfmt_position *position, struct logfmt_batch *ret);

/* The position before a batch, from its intact head, for the first batch that is read. */
struct logfmt_position logfmt_batch_position(const struct logfmt_batch *batch);

/* Reads the record at `*offset` of an intact batch and moves `*offset` to the next. False at the
 * end. */
bool logfmt_record_next(const uint8_t *records, uint32_t records_bytes, uint32_t *offset,
                        struct logfmt_record *ret);

#endif
