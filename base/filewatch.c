#include "base/filewatch.h"

#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/file.h"
#include "base/mem.h"
#include "base/thread.h"

struct filewatch_state {
    struct filewatch_version version;
    uint64_t polls;
    uint64_t quiet_polls; /* since `version` last changed */
    bool is_released;     /* the thread frees the watch */
};

struct filewatch {
    char *paths[FILEWATCH_FILES_MAX];
    int poll_ms;
    pthread_mutex_t lock; /* protects `state`; never held while a file is accessed */
    struct filewatch_state state;
};

static struct filewatch_version stat_files(const struct filewatch *w)
{
    struct filewatch_version version = {0};

    for (unsigned i = 0; i < FILEWATCH_FILES_MAX; i++) {
        struct filewatch_stamp *stamp = &version.files[i];
        struct stat st;

        if (w->paths[i] == NULL || stat(w->paths[i], &st) != 0) {
            continue;
        }
        stamp->device = st.st_dev;
        stamp->inode = st.st_ino;
        stamp->size = (uint64_t)st.st_size;
        stamp->changed_ns = (uint64_t)st.st_ctim.tv_sec * 1000000000 + (uint64_t)st.st_ctim.tv_nsec;
    }
    return version;
}

static bool is_same_version(const struct filewatch_version *a, const struct filewatch_version *b)
{
    return memcmp(a, b, sizeof *a) == 0;
}

static bool is_same_file(const struct filewatch_stamp *a, const struct filewatch_stamp *b)
{
    return a->device == b->device && a->inode == b->inode;
}

static struct filewatch_state copy_state(struct filewatch *w)
{
    struct filewatch_state state;

    (void)pthread_mutex_lock(&w->lock);
    state = w->state;
    (void)pthread_mutex_unlock(&w->lock);
    return state;
}

/* --- The thread ---------------------------------------------------------------------- */

/* Errors are left to the readers. */
static void read_ahead(const struct filewatch *w)
{
    for (unsigned i = 0; i < FILEWATCH_FILES_MAX; i++) {
        struct file_content content = {NULL, 0};
        char why[1];

        if (w->paths[i] != NULL) {
            (void)file_read(w->paths[i], false, &content, why, sizeof why);
            file_free(&content);
        }
    }
}

static void poll_files(struct filewatch *w)
{
    const struct filewatch_state before = copy_state(w);
    const struct filewatch_version version = stat_files(w);
    uint64_t quiet_polls = 0;

    if (is_same_version(&version, &before.version)) {
        quiet_polls = before.quiet_polls + 1;
    } else if (before.polls > 0) {
        read_ahead(w);
    }
    (void)pthread_mutex_lock(&w->lock);
    w->state.version = version;
    w->state.quiet_polls = quiet_polls;
    w->state.polls++;
    (void)pthread_mutex_unlock(&w->lock);
}

static void *watch_files(void *data)
{
    struct filewatch *w = data;

    while (!copy_state(w).is_released) {
        poll_files(w);
        (void)poll(NULL, 0, w->poll_ms);
    }
    for (unsigned i = 0; i < FILEWATCH_FILES_MAX; i++) {
        free(w->paths[i]);
    }
    (void)pthread_mutex_destroy(&w->lock);
    free(w);
    return NULL;
}

struct filewatch *filewatch_new(const char *const paths[FILEWATCH_FILES_MAX], int poll_ms)
{
    struct filewatch *w;
    pthread_t thread;

    if (paths[0] == NULL) {
        return NULL;
    }
    w = mem_zalloc(1, sizeof *w);
    w->poll_ms = poll_ms;
    for (unsigned i = 0; i < FILEWATCH_FILES_MAX; i++) {
        if (paths[i] != NULL) {
            w->paths[i] = mem_string(paths[i]);
        }
    }
    (void)pthread_mutex_init(&w->lock, NULL);
    thread_start(&thread, watch_files, w);
    (void)pthread_detach(thread);
    return w;
}

void filewatch_free(struct filewatch *w)
{
    if (w == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&w->lock);
    w->state.is_released = true;
    (void)pthread_mutex_unlock(&w->lock);
}

/* --- Readers ------------------------------------------------------------------------- */

static bool was_shortened(const struct filewatch_reader *r)
{
    for (unsigned i = 0; i < FILEWATCH_FILES_MAX; i++) {
        const struct filewatch_stamp *due = &r->due.files[i];
        const struct filewatch_stamp *used = &r->used.files[i];

        if (is_same_file(due, used) && due->size < used->size) {
            return true;
        }
    }
    return false;
}

bool filewatch_is_due(struct filewatch_reader *r)
{
    struct filewatch_state state;

    if (r->watch == NULL) {
        return false;
    }
    state = copy_state(r->watch);
    if (state.polls < r->polls + 2) {
        return false; /* the last poll may have begun before the last attempt */
    }
    r->due = state.version;
    if (is_same_version(&r->due, &r->tried)) {
        return r->failures > 0 && state.polls >= r->polls + FILEWATCH_PATIENCE;
    }
    if (was_shortened(r)) {
        return state.quiet_polls >= FILEWATCH_PATIENCE;
    }
    return state.quiet_polls > 0;
}

bool filewatch_is_settled(const struct filewatch_reader *r)
{
    const struct filewatch_version version = stat_files(r->watch);

    return is_same_version(&version, &r->due);
}

void filewatch_begin(struct filewatch_reader *r)
{
    struct filewatch_version version;

    if (r->watch == NULL) {
        return;
    }
    version = stat_files(r->watch);
    if (!is_same_version(&version, &r->tried)) {
        r->failures = 0;
    }
    r->tried = version;
    r->polls = copy_state(r->watch).polls;
}

bool filewatch_is_in_place(const struct filewatch_reader *r, unsigned i)
{
    return is_same_file(&r->tried.files[i], &r->used.files[i]);
}

void filewatch_end(struct filewatch_reader *r, bool is_used)
{
    if (is_used) {
        r->used = r->tried;
        r->failures = 0;
    } else {
        r->failures++;
    }
}
