/*
 * crc32c.h - the Castagnoli checksum (RFC 3720, appendix B.4) that frames,
 * snapshots and files carry. Uses the SSE 4.2 instruction where the CPU
 * has it, a table elsewhere; both give the same value.
 */
#ifndef CALLSIGN_BASE_CRC32C_H
#define CALLSIGN_BASE_CRC32C_H

#include <stddef.h>
#include <stdint.h>

/* Continues the checksum `crc` over `n` more bytes. Pass 0 to begin a new checksum. */
uint32_t crc32c(uint32_t crc, const void *bytes, size_t n);

/* Like crc32c(), but without the SSE 4.2 instruction, for CPUs that lack it. Exported so that a
 * test can compare both. */
uint32_t crc32c_by_table(uint32_t crc, const void *bytes, size_t n);

#endif
