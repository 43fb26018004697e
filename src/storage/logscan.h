/*
 * logscan.h - reads the batches of one segment in order and judges the bytes after the last intact
 * one.
 *
 * A batch is written only after the one before it is on the disk. So if a damaged batch is followed
 * by an intact one of the same segment, it was acknowledged and damaged later. If nothing follows,
 * it is the last write, which may have been interrupted. In that case some of its sectors still
 * contain the zeros from before:
 *
 *   LOGSCAN_CLEAN      zeros to the end of the segment
 *   LOGSCAN_TORN       some sectors of the last write were not written, so it was never
 *                      acknowledged
 *   LOGSCAN_DOUBTFUL   every sector was written, but the checksum is wrong: the write was
 *                      interrupted within a sector, or was acknowledged and damaged later. (If a
 *                      sector of an acknowledged batch turned to zeros, the result is TORN. The
 *                      durable watermark (writer.h) detects that, except for the batches after it.)
 *   LOGSCAN_DAMAGED    intact batches follow, or there is an intact batch that belongs elsewhere
 *
 * Pure: no I/O. Threads: any. Memory: the caller's bytes.
 */
#ifndef CALLSIGN_STORAGE_LOGSCAN_H
#define CALLSIGN_STORAGE_LOGSCAN_H

#include "storage/logfmt.h"

enum logscan_end { LOGSCAN_CLEAN, LOGSCAN_TORN, LOGSCAN_DOUBTFUL, LOGSCAN_DAMAGED };

struct logscan {
    const uint8_t *bytes; /* the whole segment, borrowed */
    size_t n;
    uint64_t nonce;
    size_t offset; /* the end of the last intact batch */
    struct logfmt_position position;
};

/* Begins before the first batch, where the log is at `position`. */
void logscan_init(struct logscan *s, const uint8_t *bytes, size_t n, uint64_t nonce,
                  const struct logfmt_position *position);

/* Reads the next intact batch; its records begin at *ret_records. Returns false if there is
 * none. */
bool logscan_next(struct logscan *s, struct logfmt_batch *ret, const uint8_t **ret_records);

/* Classifies the bytes after the last intact batch. Call it after logscan_next() returned false. */
enum logscan_end logscan_judge(const struct logscan *s);

/* Reads the head of the first batch. Use it when the position of the log is not known yet. */
bool logscan_first(const uint8_t *bytes, size_t n, uint64_t nonce, struct logfmt_batch *ret);

/* Whether there is an intact head of a batch at `offset` or later. */
bool logscan_any(const uint8_t *bytes, size_t n, uint64_t nonce, size_t offset);

#endif
