#include "command/backup_file.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/file.h"
#include "base/hex.h"
#include "raft_fsm/snapshots/snapshot_format.h"

enum {
    READ_BYTES = 64 << 10,
    CLUSTER_BYTES = 20,
    PAUSE_HEAD_BYTES = 18, /* the length of the name, the environment and the time */
    LEVEL_RELEASED = 1,    /* backups of this level lack the section SNAPSHOT_ORIGIN */
};

/* The part of the file that the next bytes belong to. */
enum backup_part { PART_HEAD, PART_SECTION_HEAD, PART_ITEMS, PART_BEHIND_END };

struct backup_reader {
    enum backup_part part;
    size_t wanted, have; /* the bytes of that part, and how many of them are in `piece` */
    uint8_t section_head[SNAPSHOT_SECTION_HEAD_BYTES];
    uint64_t section_at; /* the offset of the current section */
    uint32_t last_kind;
    uint64_t names; /* in the sections so far */
    struct backup_file file;
    struct backup_pause **pauses_tail;
    char why[BACKUP_WHY_MAX]; /* "" until a fault is found */
    uint8_t piece[];          /* SNAPSHOT_PIECE_MAX bytes */
};

static bool fail(struct backup_reader *in, const char *why)
{
    (void)snprintf(in->why, sizeof(in->why), "%s", why);
    return false;
}

static bool fail_section(struct backup_reader *in)
{
    (void)snprintf(in->why, sizeof(in->why), "the section at byte %" PRIu64 " is damaged",
                   in->section_at);
    return false;
}

static uint64_t number(const uint8_t *bytes, unsigned n)
{
    uint64_t value = 0;

    while (n-- > 0) {
        value = value << 8 | bytes[n];
    }
    return value;
}

static void expect(struct backup_reader *in, enum backup_part part, size_t bytes)
{
    in->part = part;
    in->wanted = bytes;
    in->have = 0;
}

static void expect_section(struct backup_reader *in)
{
    in->section_at = in->file.bytes;
    expect(in, PART_SECTION_HEAD, SNAPSHOT_SECTION_HEAD_BYTES);
}

static bool take_head(struct backup_reader *in)
{
    const uint8_t *head = in->piece;

    if (memcmp(head, SNAPSHOT_MAGIC, SNAPSHOT_MAGIC_BYTES) != 0) {
        return fail(in, "this is not a backup of callsign");
    }
    if (number(head + 8, 4) != SNAPSHOT_VERSION) {
        return fail(in, "another version of callsign made this backup");
    }
    if (number(head + SNAPSHOT_HEAD_CRC_AT, 4) != crc32c(0, head, SNAPSHOT_HEAD_CRC_AT)) {
        return fail(in, "the header is damaged");
    }
    in->file.revision = number(head + 16, 8);
    in->file.log_time_ms = number(head + 24, 8);
    in->file.names = number(head + 32, 8);
    in->file.digest = number(head + 40, 8);
    expect_section(in);
    return true;
}

/* The section begins with the level and the identity, which is 0 if there was none. Later versions
 * may add more. */
static void take_cluster(struct backup_reader *in, uint64_t bytes)
{
    static const uint8_t none[CLUSTER_BYTES - 4];
    const uint8_t *identity = in->piece + 4;

    if (bytes < CLUSTER_BYTES) {
        return;
    }
    in->file.level = number(in->piece, 4);
    if (memcmp(identity, none, sizeof(none)) != 0) {
        hex_format(identity, sizeof(none), in->file.identity);
    }
}

/* Reads the pause at *offset of a section (command_code_pause), and moves behind it. */
static bool take_pause(struct backup_reader *in, size_t *offset, size_t section_bytes)
{
    static const char damaged[] = "a pause is damaged";
    const size_t name_at = *offset + PAUSE_HEAD_BYTES;
    size_t by_at, reason_at, end;
    struct backup_pause *pause;

    if (name_at > section_bytes) {
        return fail(in, damaged);
    }
    by_at = name_at + (size_t)number(in->piece + *offset, 2);
    if (by_at >= section_bytes) {
        return fail(in, damaged);
    }
    reason_at = by_at + 1 + in->piece[by_at];
    if (reason_at >= section_bytes) {
        return fail(in, damaged);
    }
    end = reason_at + 1 + in->piece[reason_at];
    if (end > section_bytes) {
        return fail(in, damaged);
    }
    pause = calloc(1, sizeof(*pause) + end - name_at + 1);
    if (pause == NULL) {
        return fail(in, "out of memory");
    }

    /* The length of each text becomes the end of the one before it. */
    memcpy(pause->texts, in->piece + name_at, end - name_at);
    pause->texts[by_at - name_at] = '\0';
    pause->texts[reason_at - name_at] = '\0';
    pause->env_id = number(in->piece + *offset + 2, 8);
    pause->name = pause->texts;
    pause->by = &pause->texts[by_at - name_at + 1];
    pause->reason = &pause->texts[reason_at - name_at + 1];
    *in->pauses_tail = pause;
    in->pauses_tail = &pause->next;
    *offset = end;
    return true;
}

static bool take_pauses(struct backup_reader *in, size_t section_bytes)
{
    size_t offset = 0;

    while (offset < section_bytes) {
        if (!take_pause(in, &offset, section_bytes)) {
            return false;
        }
    }
    return true;
}

static bool take_section_head(struct backup_reader *in)
{
    const uint64_t bytes = number(in->piece + SNAPSHOT_SECTION_LENGTH_AT, 4);

    if (bytes > SNAPSHOT_PIECE_MAX) {
        return fail_section(in);
    }
    memcpy(in->section_head, in->piece, sizeof(in->section_head));
    expect(in, PART_ITEMS, (size_t)bytes);
    return true;
}

/* Adds the section in `piece` to the summary. */
static bool summarize(struct backup_reader *in, uint32_t kind, uint64_t count)
{
    switch (kind) {
    case SNAPSHOT_ENTRIES:
        in->names += count;
        break;
    case SNAPSHOT_KEYS:
        in->file.keys += count;
        break;
    case SNAPSHOT_CLAIMS:
        in->file.claims += count;
        break;
    case SNAPSHOT_VALUES:
        in->file.values += count;
        break;
    case SNAPSHOT_NODES:
        in->file.nodes += count;
        break;
    case SNAPSHOT_ORIGIN:
        take_cluster(in, in->have);
        break;
    case SNAPSHOT_VAULT:
        in->file.has_credentials = true;
        break;
    case SNAPSHOT_PAUSES:
        return take_pauses(in, in->have);
    default:
        break;
    }
    return true;
}

static bool take_items(struct backup_reader *in)
{
    const uint8_t *head = in->section_head;
    const uint32_t crc = crc32c(crc32c(0, head, SNAPSHOT_SECTION_CRC_AT), in->piece, in->have);
    const uint32_t kind = (uint32_t)number(head, 4);
    const uint64_t count = number(head + SNAPSHOT_SECTION_COUNT_AT, 4);
    const bool is_end = kind == SNAPSHOT_END;

    if (number(head + SNAPSHOT_SECTION_CRC_AT, 4) != crc) {
        return fail_section(in);
    }
    if (is_end != (count == 0) || (!is_end && kind < in->last_kind)) {
        return fail(in, "the sections are out of order");
    }
    in->last_kind = kind;
    if (!summarize(in, kind, count)) {
        return false;
    }
    if (!is_end) {
        expect_section(in);
        return true;
    }
    if (in->names != in->file.names) {
        return fail(in, "names are missing");
    }
    expect(in, PART_BEHIND_END, 1);
    return true;
}

/* Judges the part that has just become complete. */
static bool take_part(struct backup_reader *in)
{
    switch (in->part) {
    case PART_HEAD:
        return take_head(in);
    case PART_SECTION_HEAD:
        return take_section_head(in);
    case PART_ITEMS:
        return take_items(in);
    case PART_BEHIND_END:
        break;
    }
    return fail(in, "there is more data after the end");
}

struct backup_reader *backup_reader_new(void)
{
    struct backup_reader *in = calloc(1, sizeof(*in) + SNAPSHOT_PIECE_MAX);

    if (in != NULL) {
        backup_reader_restart(in);
    }
    return in;
}

void backup_reader_restart(struct backup_reader *in)
{
    backup_file_fini(&in->file);
    memset(in, 0, sizeof(*in));
    in->file.level = LEVEL_RELEASED;
    in->pauses_tail = &in->file.pauses;
    expect(in, PART_HEAD, SNAPSHOT_HEAD_BYTES);
}

void backup_reader_free(struct backup_reader *in)
{
    if (in != NULL) {
        backup_file_fini(&in->file);
        free(in);
    }
}

bool backup_reader_take(struct backup_reader *in, const void *bytes, size_t n)
{
    const uint8_t *at = bytes;

    while (in->why[0] == '\0') {
        const size_t step = MIN(n, in->wanted - in->have);

        memcpy(in->piece + in->have, at, step);
        in->have += step;
        in->file.bytes += step;
        at += step;
        n -= step;
        if (in->have < in->wanted) {
            return true;
        }
        (void)take_part(in);
    }
    return false;
}

bool backup_reader_end(struct backup_reader *in, struct backup_file *ret_file,
                       char ret_why[BACKUP_WHY_MAX])
{
    if (in->why[0] == '\0' && in->part != PART_BEHIND_END) {
        (void)fail(in, "the file ends too early");
    }
    if (in->why[0] != '\0') {
        memcpy(ret_why, in->why, BACKUP_WHY_MAX);
        return false;
    }
    *ret_file = in->file;
    in->file.pauses = NULL;
    return true;
}

/* Returns at the end of the file, or after the first fault. */
static void take_file(struct backup_reader *in, int fd, int copy_fd)
{
    uint8_t bytes[READ_BYTES];
    ssize_t got;

    while ((got = read(fd, bytes, sizeof(bytes))) != 0) {
        if (got < 0 && errno == EINTR) {
            continue;
        }
        if (got < 0) {
            (void)fail(in, strerror(errno));
            return;
        }
        if (!backup_reader_take(in, bytes, (size_t)got)) {
            return;
        }
        if (copy_fd >= 0 && !file_write_all(copy_fd, bytes, (size_t)got)) {
            (void)snprintf(in->why, sizeof(in->why), "it cannot be copied: %s", strerror(errno));
            return;
        }
    }
}

bool backup_file_read(int fd, int copy_fd, struct backup_file *ret_file,
                      char ret_why[BACKUP_WHY_MAX])
{
    struct backup_reader *in = backup_reader_new();
    bool is_complete;

    if (in == NULL) {
        (void)snprintf(ret_why, BACKUP_WHY_MAX, "out of memory");
        return false;
    }
    take_file(in, fd, copy_fd);
    is_complete = backup_reader_end(in, ret_file, ret_why);
    backup_reader_free(in);
    return is_complete;
}

/* Reads and judges the expected part, at the offset that the reader has reached. */
static bool read_part(struct backup_reader *in, int fd)
{
    const ssize_t got = pread(fd, in->piece, in->wanted, (off_t)in->file.bytes);

    if (got < 0) {
        return fail(in, strerror(errno));
    }
    if ((size_t)got < in->wanted) {
        return fail(in, "the file ends too early");
    }
    in->have = in->wanted;
    in->file.bytes += in->wanted;
    return take_part(in);
}

static bool seek_identity(struct backup_reader *in, int fd)
{
    if (!read_part(in, fd)) {
        return false;
    }
    while (read_part(in, fd)) {
        const uint64_t kind = number(in->section_head, 4);

        if (number(in->section_head + SNAPSHOT_SECTION_COUNT_AT, 4) == 0) {
            return kind == SNAPSHOT_END || fail_section(in);
        }
        if (kind >= SNAPSHOT_ORIGIN) {
            return read_part(in, fd);
        }
        in->file.bytes += in->wanted;
        expect_section(in);
    }
    return false;
}

bool backup_file_identify(int fd, char ret_identity[BACKUP_IDENTITY_MAX],
                          char ret_why[BACKUP_WHY_MAX])
{
    struct backup_reader *in = backup_reader_new();
    bool is_known;

    if (in == NULL) {
        (void)snprintf(ret_why, BACKUP_WHY_MAX, "out of memory");
        return false;
    }
    is_known = seek_identity(in, fd);
    if (is_known) {
        memcpy(ret_identity, in->file.identity, BACKUP_IDENTITY_MAX);
    } else {
        memcpy(ret_why, in->why, BACKUP_WHY_MAX);
    }
    backup_reader_free(in);
    return is_known;
}

void backup_file_fini(struct backup_file *file)
{
    while (file->pauses != NULL) {
        struct backup_pause *pause = file->pauses;

        file->pauses = pause->next;
        free(pause);
    }
}
