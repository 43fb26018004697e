/*
 * The identity is a text file, so that an operator can read it:
 *
 *   callsign data directory, version 2
 *   cluster 9f86d081884c7d659a2feaa0c55ad015     from the configuration
 *   replica 3
 *   created 2026-01-31T12:00:00Z
 *   identity 5c1b0a3d7e9f42618b7a6c5d4e3f2a1b    given to the cluster at its bootstrap
 *   crc32c 1a2b3c4d                              of all bytes above this line
 *
 * Version 1 has no line `identity`, and is written until the cluster has one. The cluster gets
 * it together with a feature level that release 0.1.0 does not support. That program
 * refuses version 2, so it never reads a log that it does not understand.
 *
 * Every version ends with the crc32c line, to distinguish a newer version from a damaged file.
 */
#include "daemon/datadir_identity.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/buf.h"
#include "base/crc32c.h"
#include "base/hex.h"
#include "base/log.h"
#include "daemon/datadir_file.h"

enum {
    VERSION_UNFOUNDED = 1,
    VERSION = 2,
    HEX_MAX = 2 * DATADIR_CLUSTER_ID_BYTES + 1,
};

static const char TITLE[] = "callsign data directory, version ";
static const char CRC_LABEL[] = "crc32c ";

/* --- Writing --------------------------------------------------------------- */

enum err datadir_identity_write(struct datadir *d)
{
    char hex[HEX_MAX];
    struct buf b;
    enum err err;

    if (d->created[0] == '\0') {
        (void)snprintf(d->created, sizeof d->created, "%s", log_utc(time(NULL)));
    }
    buf_init(&b, DATADIR_IDENTITY_BYTES_MAX);
    buf_printf(&b, "%s%d\n", TITLE, d->founded ? VERSION : VERSION_UNFOUNDED);
    hex_format(d->identity.cluster_id, DATADIR_CLUSTER_ID_BYTES, hex);
    buf_printf(&b, "cluster %s\nreplica %" PRIu64 "\ncreated %s\n", hex, d->identity.replica_id,
               d->created);
    if (d->founded) {
        hex_format(d->cluster_identity, DATADIR_CLUSTER_ID_BYTES, hex);
        buf_printf(&b, "identity %s\n", hex);
    }
    buf_printf(&b, "%s%08" PRIx32 "\n", CRC_LABEL, crc32c(0, b.data, b.len));
    err = datadir_file_replace(d, "identity", &b);
    buf_fini(&b);
    return err;
}

/* --- Reading --------------------------------------------------------------- */

/* Whether `text` ends with a correct crc32c line. */
static bool has_valid_checksum(const char *text, size_t len)
{
    size_t last_len = strlen(CRC_LABEL) + 8 + 1;
    char expected[32];

    if (len < last_len) {
        return false;
    }
    (void)snprintf(expected, sizeof expected, "%s%08" PRIx32 "\n", CRC_LABEL,
                   crc32c(0, text, len - last_len));
    return memcmp(text + len - last_len, expected, last_len) == 0;
}

/* Advances *at past `label`. Returns false if *at does not begin with `label`. */
static bool skip(const char **at, const char *label)
{
    size_t len = strlen(label);

    if (strncmp(*at, label, len) != 0) {
        return false;
    }
    *at += len;
    return true;
}

/* Reads an id that ends the line. */
static bool take_hex(const char **at, uint8_t ret_id[DATADIR_CLUSTER_ID_BYTES])
{
    if (!hex_parse(*at, DATADIR_CLUSTER_ID_BYTES, ret_id) || (*at)[HEX_MAX - 1] != '\n') {
        return false;
    }
    *at += HEX_MAX - 1;
    return true;
}

/* Parses the lines after the title. The owner goes to *ret_found; the creation date and the
 * identity of the cluster go to `d`. */
static bool parse(struct datadir *d, const char *at, long version,
                  struct datadir_identity *ret_found)
{
    size_t len;
    char *end;

    if (!skip(&at, "\ncluster ") || !take_hex(&at, ret_found->cluster_id)) {
        return false;
    }
    if (!skip(&at, "\nreplica ")) {
        return false;
    }
    ret_found->replica_id = strtoull(at, &end, 10);
    if (end == at) {
        return false;
    }
    at = end;
    if (!skip(&at, "\ncreated ")) {
        return false;
    }
    len = strcspn(at, "\n");
    if (len >= sizeof d->created) {
        return false;
    }
    memcpy(d->created, at, len);
    d->created[len] = '\0';
    at += len;
    d->founded = version >= VERSION;
    if (!d->founded) {
        return true;
    }
    if (!skip(&at, "\nidentity ")) {
        return false;
    }
    return take_hex(&at, d->cluster_identity);
}

/* Compares an undamaged identity of a known version with d->identity. */
static enum err compare(struct datadir *d, const char *body, long version)
{
    struct datadir_identity found;
    char ours[HEX_MAX], theirs[HEX_MAX];

    if (!parse(d, body, version, &found)) {
        return datadir_file_fail_lost(d, "identity", "is damaged");
    }
    if (memcmp(found.cluster_id, d->identity.cluster_id, sizeof found.cluster_id) == 0 &&
        found.replica_id == d->identity.replica_id) {
        return ERR_OK;
    }
    hex_format(d->identity.cluster_id, DATADIR_CLUSTER_ID_BYTES, ours);
    hex_format(found.cluster_id, DATADIR_CLUSTER_ID_BYTES, theirs);
    (void)datadir_file_fail(
        d,
        "%s/identity says replica %" PRIu64 " of cluster %s, but this is replica %" PRIu64
        " of cluster %s: correct --id, --cluster-name and the ids of --initial-cluster, or "
        "use another data directory",
        d->path, found.replica_id, theirs, d->identity.replica_id, ours);
    return ERR_IDENTITY;
}

enum err datadir_identity_judge(struct datadir *d, const char *text, size_t len)
{
    size_t title_len = strlen(TITLE);
    char *end;
    long version;

    if (!has_valid_checksum(text, len) || strncmp(text, TITLE, title_len) != 0) {
        return datadir_file_fail_lost(d, "identity", "is damaged");
    }
    version = strtol(text + title_len, &end, 10);
    if (*end != '\n' || version < 1) {
        return datadir_file_fail_lost(d, "identity", "is damaged");
    }
    if (version > VERSION) {
        (void)datadir_file_fail(
            d,
            "%s/identity has version %ld, this program knows %d: use the newer program that "
            "wrote it",
            d->path, version, VERSION);
        return ERR_VERSION;
    }
    return compare(d, end, version);
}

enum err datadir_identity_read(struct datadir *d, bool *ret_found)
{
    char text[DATADIR_IDENTITY_BYTES_MAX + 1];
    ssize_t len = -1;
    enum err err = datadir_file_read(d, "identity", text, sizeof text - 1, &len);

    *ret_found = err == ERR_OK && len >= 0;
    if (!*ret_found) {
        return err;
    }
    text[len] = '\0';
    return datadir_identity_judge(d, text, (size_t)len);
}
