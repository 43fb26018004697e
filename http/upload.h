/*
 * upload.h - restores a backup into the cluster, for PUT /api/snapshot.
 *
 *     new --write...--> start --thread--> done --finish--> free
 *
 * The body is written to a file without a name. A separate thread reads the file twice: first to
 * check it, which changes nothing, then to send it through the log in parts
 * (raft_fsm/snapshots/restore.h).
 * It sends one part at a time, as an ordinary client of the core, so other writes continue.
 *
 * Threads: the HTTP thread, and the restore thread. Memory: 3 MiB while the thread runs. The file
 * takes as much disk space as the body, and there is at most one for each HTTP thread.
 */
#ifndef CALLSIGN_HTTP_UPLOAD_H
#define CALLSIGN_HTTP_UPLOAD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "raft_fsm/commands/command.h"

struct service;
struct upload;
struct wakeup;

enum {
    /* Bytes of a backup; no state of a registry is larger (raft_fsm/fsm.c). */
    UPLOAD_BYTES_MAX = 1536 << 20,
    UPLOAD_WHY_MAX = 256,
};

/* Creates an upload. Returns NULL and sets *ret_errno if no file can be created in `directory`. */
struct upload *upload_new(const char *directory, int *ret_errno);

/* Appends bytes to the file. Returns 0 or an errno. */
int upload_write(struct upload *u, const void *bytes, size_t n);

/* How to restore the backup. */
struct upload_options {
    struct service *service;        /* borrowed until the thread is done */
    const struct wakeup *wake;      /* signalled when the thread is done */
    bool replace;                   /* registered names are removed first */
    uint64_t above;                 /* a revision that is known to be used, or 0 */
    const char *key;                /* the idempotency key, which is copied; or NULL */
    size_t key_len;                 /* at most COMMAND_KEY_MAX */
    struct command_context context; /* borrowed until the thread is done */
};

/* Begins to restore the complete file. Returns 0, or an errno if nothing began. */
int upload_start(struct upload *u, const struct upload_options *options);

/* Ends the thread soon, whether the restore is complete or not. */
void upload_cancel(struct upload *u);

bool upload_done(const struct upload *u);

struct upload_result {
    enum err err;
    char why[UPLOAD_WHY_MAX]; /* details of `err`, or "" to use the text in err.def */
    /* The revision of the registry after the last command, or 0 if no command was applied. */
    uint64_t revision;
    uint64_t names;
    uint64_t values;
    uint64_t leader_id;
    bool replayed; /* an earlier request with this key restored the backup */
};

/* Call once, after upload_done(). */
void upload_finish(struct upload *u, struct upload_result *ret_result);

/* Call after upload_finish() if the restore was started. NULL-safe. */
void upload_free(struct upload *u);

#endif
