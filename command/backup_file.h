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

enum { BACKUP_IDENTITY_MAX = 33, BACKUP_WHY_MAX = 256 };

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
    uint64_t level; /* feature level of its cluster */
    /* The cluster's identity as 32 hex digits, or "" if it had none. */
    char identity[BACKUP_IDENTITY_MAX];
    bool has_credentials; /* the backup contains the CA and the tokens of its cluster */
};

/* Checks a backup whose bytes arrive in pieces of any size. */
struct backup_reader;

/* Returns NULL if there is no memory. */
struct backup_reader *backup_reader_new(void);
/* Forgets all bytes so far. */
void backup_reader_restart(struct backup_reader *in);
void backup_reader_free(struct backup_reader *in);
/* Takes the next bytes. Returns false if the bytes so far cannot be the beginning of a backup. */
bool backup_reader_take(struct backup_reader *in, const void *bytes, size_t n);
/* Ends the input. Returns false with the reason if it was not a complete backup. After a success,
 * call backup_file_fini(). */
bool backup_reader_end(struct backup_reader *in, struct backup_file *ret_file,
                       char ret_why[BACKUP_WHY_MAX]);

/* Reads `fd` to its end, and also writes the bytes to `copy_fd` unless that is -1. Returns like
 * backup_reader_end(), and also fails if a read or a write does. */
bool backup_file_read(int fd, int copy_fd, struct backup_file *ret_file,
                      char ret_why[BACKUP_WHY_MAX]);
/* Seeks to the identity of the backup in a regular file, and checks only what it reads on its way.
 * Returns false with the reason if it cannot tell the identity, or that there is none. */
bool backup_file_identify(int fd, char ret_identity[BACKUP_IDENTITY_MAX],
                          char ret_why[BACKUP_WHY_MAX]);
/* Frees the pauses. The other members stay valid. */
void backup_file_fini(struct backup_file *file);

#endif
