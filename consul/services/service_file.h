/*
 * service_file.h - the file that keeps registrations across restarts. service_table.h has its text.
 *
 * It is replaced atomically. A lock on FILE.lock keeps other gateways from using it.
 *
 * Threads: one at a time; the functions block. Memory: that of the task.
 */
#ifndef CALLSIGN_CONSUL_SERVICE_FILE_H
#define CALLSIGN_CONSUL_SERVICE_FILE_H

#include <stdbool.h>

struct service_table;
struct task;
struct text_buf;

struct service_file {
    const char *path; /* borrowed; NULL: nothing is stored */
    int lock_fd;
};

/* Locks and reads the file. If it is missing or empty, *ret_table is unchanged. Fails with 500.
 * Call service_file_close() in either case. */
bool service_file_open(struct service_file *file, struct task *t, const char *path,
                       struct service_table *ret_table);
void service_file_close(struct service_file *file);

/* Fails with 500. The file then has the old text, unless only the sync of its directory failed. */
bool service_file_write(const struct service_file *file, struct task *t,
                        const struct text_buf *text);

#endif
