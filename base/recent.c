#include "recent.h"

#include <pthread.h>
#include <stdbool.h>
#include <string.h>

#include "buf.h"
#include "check.h"

static struct {
    pthread_mutex_t mutex;
    char lines[RECENT_BYTES];
    size_t len;
} state = {.mutex = PTHREAD_MUTEX_INITIALIZER};

static bool is_about_request(const char *event)
{
    return strcmp(event, "request") == 0 || strcmp(event, "audit") == 0;
}

/* Drops whole lines from the beginning until n bytes are free. */
static void make_room(size_t n)
{
    const char *end;
    size_t dropped;

    if (state.len + n <= RECENT_BYTES) {
        return;
    }
    dropped = state.len + n - RECENT_BYTES;
    end = memchr(state.lines + dropped - 1, '\n', state.len - dropped + 1);
    CHECK(end != NULL);
    dropped = (size_t)(end + 1 - state.lines);
    state.len -= dropped;
    memmove(state.lines, end + 1, state.len);
}

void recent_keep(const char *event, const char *line, size_t len)
{
    CHECK(len > 0 && len <= RECENT_BYTES && line[len - 1] == '\n');
    if (is_about_request(event)) {
        return;
    }
    pthread_mutex_lock(&state.mutex);
    make_room(len);
    memcpy(state.lines + state.len, line, len);
    state.len += len;
    pthread_mutex_unlock(&state.mutex);
}

void recent_put(struct buf *out)
{
    pthread_mutex_lock(&state.mutex);
    buf_put(out, state.lines, state.len);
    pthread_mutex_unlock(&state.mutex);
}
