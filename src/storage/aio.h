/*
 * aio.h - one write at a time through the kernel's io_submit.
 *
 * The call returns immediately, and a descriptor becomes readable when the write has ended. This
 * needs a file that was opened with O_DIRECT. With others, io_submit returns after the write.
 *
 * The system calls are made directly, because libaio would add only wrappers for these four, and
 * libraft does not export its own.
 *
 * Threads: one at a time. Memory: the object, and a page of the kernel's.
 */
#ifndef CALLSIGN_STORAGE_AIO_H
#define CALLSIGN_STORAGE_AIO_H

#include <linux/aio_abi.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct aio {
    int fd; /* readable once the write has ended; -1: the kernel refuses io_submit */
    aio_context_t context;
    struct iocb iocb;
    bool busy;
};

/* Sets fd to -1 if the kernel refuses: the system call is missing or forbidden, or there are too
 * many contexts (fs.aio-max-nr). */
void aio_open(struct aio *a);
/* Requires that no write is in progress. */
void aio_close(struct aio *a);

/* Begins a write. The caller must not change the bytes until the write has ended. Returns 0, or an
 * errno if the write was not begun. */
int aio_write(struct aio *a, int fd, const void *bytes, size_t n, uint64_t offset);

/* To be called when fd is readable. Returns true if the write has ended; the result is the number
 * of written bytes or a negative errno. */
bool aio_end(struct aio *a, int64_t *ret_result);

#endif
