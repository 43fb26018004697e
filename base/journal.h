/*
 * journal.h - finds out whether standard error is systemd's journal.
 */
#ifndef CALLSIGN_BASE_JOURNAL_H
#define CALLSIGN_BASE_JOURNAL_H

#include <stdbool.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

/* systemd sets JOURNAL_STREAM to device:inode of the stream it connected. A child that was given
 * another standard error inherits the variable too, so the two have to match. */
static inline bool journal_is_stderr(void)
{
    const char *stream = getenv("JOURNAL_STREAM");
    struct stat st;
    char *end;

    if (stream == NULL || fstat(STDERR_FILENO, &st) != 0) {
        return false;
    }
    if (strtoull(stream, &end, 10) != st.st_dev || *end != ':') {
        return false;
    }
    return strtoull(end + 1, NULL, 10) == st.st_ino;
}

#endif
