/*
 * backup_file.h - reads the summary of a backup, and checks that it is complete.
 *
 * Reads the format of docs/internals/protocol.md ("Snapshot") without a replica. It checks the
 * header, the order of the sections, all checksums and the number of names. Replicas check the
 * contents.
 *
 * Threads: one. Memory: 1 MiB while it reads, and the pauses.
 */
#ifndef CALLSIGN_COMMAND_BACKUP_FILE_H
#define CALLSIGN_COMMAND_BACKUP_FILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct backup_pause {
    struct backup_pause *next; /* owned */
    uint64_t env_id;
    const char *name, *by, *reason; /* in `texts`; the last two may be empty */
    char texts[];
};

struct backup_file {
    struct backup_pause *pauses; /* owned */
    uint64_t bytes;
    uint64_t revision;
    uint64_t log_time_ms; /* the time of the last change in the backup, since 1970 */
    uint64_t names;
    uint64_t values;
    uint64_t keys; /* idempotency keys */
    uint64_t claims;
    uint64_t nodes; /* the number of node leases */
    uint64_t digest;
    uint64_t level;       /* feature level of its cluster */
    char identity[33];    /* the cluster's identity as 32 hex digits, or "" if it had none */
    bool has_credentials; /* the backup contains the CA and the tokens of its cluster */
};

/* Reads `fd` to its end. Returns false if the file cannot be read or is not a complete backup, and
 * writes the reason to `ret_why`. After a success, call backup_file_fini(). */
bool backup_file_read(int fd, struct backup_file *ret_file, char *ret_why, size_t why_size);
/* Frees the pauses. The other members stay valid. */
void backup_file_fini(struct backup_file *file);

#endif
