/*
 * datadir_marker.c - small durable values in a data directory; see datadir.h.
 *
 * A marker file, little-endian:
 *
 *   bytes  field
 *   8      "callsmrk"
 *   4      version, 1
 *   4      n, the number of content bytes
 *   n      content
 *   4      CRC32C of cluster id, replica id (8), name, and the bytes above
 *
 * Every version begins with magic and version and ends with the checksum, to distinguish a
 * newer version from a damaged file. The checksum covers the cluster, the replica and the name,
 * which are not in the file. So a marker that was copied from elsewhere is reported as damaged.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "daemon/datadir.h"
#include "daemon/datadir_file.h"

enum {
    VERSION = 1,
    MAGIC_BYTES = 8,
    HEAD_BYTES = MAGIC_BYTES + 4 + 4,
    CRC_BYTES = 4,
    FILE_BYTES_MAX = HEAD_BYTES + DATADIR_MARKER_BYTES_MAX + CRC_BYTES,
};

static const char DAMAGED[] = "is damaged or was written for another replica";
static const char MAGIC[MAGIC_BYTES + 1] = "callsmrk";

static void name_file(const char *name, char file[DATADIR_FILE_NAME_MAX])
{
    size_t len = strlen(name);

    CHECK(len >= 1 && len <= DATADIR_MARKER_NAME_MAX);
    CHECK(strspn(name, "abcdefghijklmnopqrstuvwxyz") == len);
    (void)snprintf(file, DATADIR_FILE_NAME_MAX, "%s.marker", name);
}

/* Computes the checksum that follows the first `len` bytes of a marker file. */
static uint32_t checksum(const struct datadir *d, const char *name, const void *file, size_t len)
{
    uint8_t replica_id[8];
    uint32_t crc = crc32c(0, d->identity.cluster_id, DATADIR_CLUSTER_ID_BYTES);

    for (size_t i = 0; i < sizeof replica_id; i++) {
        replica_id[i] = (uint8_t)(d->identity.replica_id >> (8 * i));
    }
    crc = crc32c(crc, replica_id, sizeof replica_id);
    crc = crc32c(crc, name, strlen(name));
    return crc32c(crc, file, len);
}

enum err datadir_marker_write(struct datadir *d, const char *name, const void *bytes, size_t len)
{
    char file[DATADIR_FILE_NAME_MAX];
    struct buf b;
    enum err err;

    CHECK(len <= DATADIR_MARKER_BYTES_MAX);
    CHECK(!d->fresh);
    name_file(name, file);
    buf_init(&b, FILE_BYTES_MAX);
    buf_put(&b, MAGIC, MAGIC_BYTES);
    buf_put_u32(&b, VERSION);
    buf_put_u32(&b, (uint32_t)len);
    if (len > 0) {
        buf_put(&b, bytes, len);
    }
    buf_put_u32(&b, checksum(d, name, b.data, b.len));
    err = datadir_file_replace(d, file, &b);
    buf_fini(&b);
    return err;
}

/* Whether the file begins with the magic and ends with a correct checksum. */
static bool is_intact(const struct datadir *d, const char *name, const uint8_t *bytes, size_t n)
{
    struct cursor c;

    if (n < HEAD_BYTES + CRC_BYTES || n > FILE_BYTES_MAX ||
        memcmp(bytes, MAGIC, MAGIC_BYTES) != 0) {
        return false;
    }
    cursor_init(&c, bytes + n - CRC_BYTES, CRC_BYTES);
    return cursor_u32(&c) == checksum(d, name, bytes, n - CRC_BYTES);
}

enum err datadir_marker_read(struct datadir *d, const char *name, struct datadir_marker *ret)
{
    uint8_t bytes[FILE_BYTES_MAX + 1]; /* one more byte, to detect a longer file */
    char file[DATADIR_FILE_NAME_MAX];
    struct cursor c;
    ssize_t n = -1;
    uint32_t version;
    uint32_t len;
    enum err err;

    name_file(name, file);
    err = datadir_file_read(d, file, bytes, sizeof bytes, &n);
    if (err != ERR_OK) {
        return err;
    }
    if (n < 0) {
        memset(ret, 0, sizeof *ret);
        return ERR_OK;
    }
    if (!is_intact(d, name, bytes, (size_t)n)) {
        return datadir_file_fail_lost(d, file, DAMAGED);
    }
    cursor_init(&c, bytes + MAGIC_BYTES, (size_t)n - MAGIC_BYTES - CRC_BYTES);
    version = cursor_u32(&c);
    len = cursor_u32(&c);
    if (version != VERSION) {
        (void)datadir_file_fail(d,
                                "%s/%s has version %" PRIu32 ", this program knows %d: use the "
                                "newer program that wrote it",
                                d->path, file, version, VERSION);
        return ERR_VERSION;
    }
    if (len != cursor_left(&c)) {
        return datadir_file_fail_lost(d, file, DAMAGED);
    }
    memset(ret, 0, sizeof *ret);
    ret->found = true;
    ret->len = len;
    memcpy(ret->bytes, bytes + HEAD_BYTES, len);
    return ERR_OK;
}

enum err datadir_marker_remove(struct datadir *d, const char *name)
{
    char file[DATADIR_FILE_NAME_MAX];

    name_file(name, file);
    if (unlinkat(d->fd, file, 0) != 0 && errno != ENOENT) {
        return datadir_file_fail_errno(d, "remove", file);
    }
    return datadir_file_sync(d);
}

void datadir_marker_reserve(struct datadir *d, const char *name)
{
    char file[DATADIR_FILE_NAME_MAX];

    name_file(name, file);
    datadir_file_reserve(d, file);
}
