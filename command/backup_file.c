#include "command/backup_file.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/hex.h"
#include "raft_fsm/snapshots/snapshot_format.h"

enum {
    CLUSTER_BYTES = 20,
    PAUSE_HEAD_BYTES = 18, /* the length of the name, the environment and the time */
    LEVEL_RELEASED = 1,    /* backups of this level lack the section SNAPSHOT_ORIGIN */
};

static const char truncated[] = "the file ends too early";

struct backup_reader {
    int fd;
    uint8_t *piece; /* an owned buffer of SNAPSHOT_PIECE_MAX bytes */
    struct backup_file file;
    struct backup_pause **pauses_tail;
    char *why;
    size_t why_size;
};

static bool fail(struct backup_reader *in, const char *why)
{
    (void)snprintf(in->why, in->why_size, "%s", why);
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

/* Returns the number of bytes read, which is less than `n` only at the end of the file. After an
 * error, returns -1 and sets errno. */
static ssize_t read_some(struct backup_reader *in, uint8_t *bytes, size_t n)
{
    size_t have = 0;

    while (have < n) {
        ssize_t got = read(in->fd, bytes + have, n - have);

        if (got < 0 && errno != EINTR) {
            return -1;
        }
        if (got == 0) {
            break;
        }
        if (got > 0) {
            have += (size_t)got;
        }
    }
    in->file.bytes += have;
    return (ssize_t)have;
}

static bool read_all(struct backup_reader *in, uint8_t *bytes, size_t n)
{
    ssize_t got = read_some(in, bytes, n);

    if (got < 0) {
        return fail(in, strerror(errno));
    }
    if ((size_t)got != n) {
        return fail(in, truncated);
    }
    return true;
}

static bool read_head(struct backup_reader *in)
{
    uint8_t head[SNAPSHOT_HEAD_BYTES];

    if (!read_all(in, head, sizeof(head))) {
        return false;
    }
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

/* Reads one section. */
static bool read_section(struct backup_reader *in, uint32_t *ret_kind, uint64_t *ret_count)
{
    uint8_t head[SNAPSHOT_SECTION_HEAD_BYTES];
    uint64_t bytes;
    char why[64];
    uint64_t at = in->file.bytes;

    if (!read_all(in, head, sizeof(head))) {
        return false;
    }
    bytes = number(head + SNAPSHOT_SECTION_LENGTH_AT, 4);
    if (bytes <= SNAPSHOT_PIECE_MAX && !read_all(in, in->piece, bytes)) {
        return false;
    }
    if (bytes > SNAPSHOT_PIECE_MAX ||
        number(head + SNAPSHOT_SECTION_CRC_AT, 4) !=
            crc32c(crc32c(0, head, SNAPSHOT_SECTION_CRC_AT), in->piece, bytes)) {
        (void)snprintf(why, sizeof(why), "the section at byte %llu is damaged",
                       (unsigned long long)at);
        return fail(in, why);
    }
    *ret_kind = (uint32_t)number(head, 4);
    *ret_count = number(head + SNAPSHOT_SECTION_COUNT_AT, 4);
    if (*ret_kind == SNAPSHOT_ORIGIN) {
        take_cluster(in, bytes);
    } else if (*ret_kind == SNAPSHOT_VAULT) {
        in->file.has_credentials = true;
    } else if (*ret_kind == SNAPSHOT_PAUSES) {
        return take_pauses(in, (size_t)bytes);
    }
    return true;
}

static bool read_sections(struct backup_reader *in)
{
    uint32_t kind = 0, last = 0;
    uint64_t count = 0, names = 0;
    uint8_t more;

    while (kind != SNAPSHOT_END) {
        if (!read_section(in, &kind, &count)) {
            return false;
        }
        if ((kind == SNAPSHOT_END) != (count == 0) || (kind != SNAPSHOT_END && kind < last)) {
            return fail(in, "the sections are out of order");
        }
        last = kind;
        switch (kind) {
        case SNAPSHOT_ENTRIES:
            names += count;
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
        default:
            break;
        }
    }
    if (names != in->file.names) {
        return fail(in, "names are missing");
    }
    if (read_some(in, &more, 1) != 0) {
        return fail(in, "there is more data after the end");
    }
    return true;
}

bool backup_file_read(int fd, struct backup_file *ret_file, char *ret_why, size_t why_size)
{
    struct backup_reader in = {.fd = fd, .why_size = why_size, .file.level = LEVEL_RELEASED};
    bool whole;

    in.why = ret_why;
    in.pauses_tail = &in.file.pauses;
    in.piece = malloc(SNAPSHOT_PIECE_MAX);
    if (in.piece == NULL) {
        return fail(&in, "out of memory");
    }
    whole = read_head(&in);
    if (whole) {
        whole = read_sections(&in);
    }
    free(in.piece);
    if (whole) {
        *ret_file = in.file;
    } else {
        backup_file_fini(&in.file);
    }
    return whole;
}

void backup_file_fini(struct backup_file *file)
{
    while (file->pauses != NULL) {
        struct backup_pause *pause = file->pauses;

        file->pauses = pause->next;
        free(pause);
    }
}
