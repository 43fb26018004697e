/*
 * The timeline of `callsign sandbox run`: faults, outages, and changes of holders in the default
 * environment. It bypasses the proxy, so it records outages of the cluster itself, and not faults
 * between clients and the cluster.
 */
#include <inttypes.h>
#include <poll.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/thread.h"
#include "client/c/text.h"
#include "command/sandbox/sandbox_state.h"

enum {
    LINES_MAX = 10000,
    CHANGES_MAX = 1000, /* lines for changes of holders; the rest is for faults and outages */
    LINE_BYTES = 200,
    PROBE_MS = 20,
    /* A shorter gap is not an outage, because a client needs 200 ms to leave a silent replica. */
    OUTAGE_MIN_MS = 300,
};

struct sandbox_line {
    uint64_t at_ms;
    unsigned order;
    const char *kind;
    char text[LINE_BYTES];
};

struct sandbox_timeline {
    uint64_t began_ms;
    struct callsign *prober; /* a branch of the client, which can be cancelled */
    pthread_t thread;
    atomic_bool stops;
    struct callsign_watcher *watcher;
    uint64_t changes;     /* counted by the watcher's thread */
    pthread_mutex_t lock; /* protects `count` and `lines` */
    unsigned count;
    struct sandbox_line lines[LINES_MAX];
};

void sandbox_note(struct sandbox *s, uint64_t at_ms, const char *kind, const char *format, ...)
{
    struct sandbox_timeline *t = s->timeline;
    va_list args;

    if (t == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&t->lock);
    if (t->count < LINES_MAX) {
        struct sandbox_line *line = &t->lines[t->count];

        *line = (struct sandbox_line){.at_ms = at_ms, .order = t->count, .kind = kind};
        t->count++;
        va_start(args, format);
        (void)vsnprintf(line->text, sizeof(line->text), format, args);
        va_end(args);
    }
    (void)pthread_mutex_unlock(&t->lock);
}

static bool on_event(void *data, const struct callsign_event *e)
{
    struct sandbox *s = data;
    struct sandbox_timeline *t = s->timeline;
    const bool frees = e->kind == CALLSIGN_EVENT_NODE_DOWN && e->removed > 0;

    if (e->kind == CALLSIGN_EVENT_RESET) {
        sandbox_note(s, clock_now_ms(), "holder", "some changes are missing; the holders now:");
    }
    if (e->kind != CALLSIGN_EVENT_PUT && e->kind != CALLSIGN_EVENT_REMOVE && !frees) {
        return true;
    }
    t->changes++;
    if (t->changes > CHANGES_MAX) {
        return true;
    }
    if (frees) {
        sandbox_note(s, clock_now_ms(), "holder",
                     "node %" PRIu64 " is down, and its names are free", e->node_id);
    } else if (e->kind == CALLSIGN_EVENT_REMOVE) {
        sandbox_note(s, clock_now_ms(), "holder", "%.100s is free", e->entry.name);
    } else {
        sandbox_note(s, clock_now_ms(), "holder",
                     "%.100s: process %" PRIu64 " of node %" PRIu64 ", token %" PRIu64,
                     e->entry.name, e->entry.process_id, e->entry.node_id, e->entry.revision);
    }
    return true;
}

/* An outage is a time in which no linearizable read succeeds. */
static void *probe(void *data)
{
    const struct callsign_get get = {.env_id = CALLSIGN_ENV_DEFAULT, .name = "sandbox"};
    struct sandbox *s = data;
    struct sandbox_timeline *t = s->timeline;
    uint64_t served_ms = clock_now_ms();
    bool stops = false;

    while (!stops) {
        struct callsign_answer answer;
        const enum callsign_result result = callsign_get(t->prober, &get, &answer);
        const uint64_t now_ms = clock_now_ms();

        stops = atomic_load(&t->stops);
        if (result == CALLSIGN_DONE || result == CALLSIGN_NOT_FOUND || stops) {
            if (now_ms - served_ms >= OUTAGE_MIN_MS) {
                sandbox_note(s, served_ms, "outage", "%.1f s%s",
                             (double)(now_ms - served_ms) / 1000, stops ? ", until the end" : "");
            }
            served_ms = now_ms;
        }
        (void)poll(NULL, 0, PROBE_MS);
    }
    return NULL;
}

static bool start_observers(struct sandbox *s, const struct callsign_watch *watch)
{
    struct sandbox_timeline *t = s->timeline;

    if (callsign_branch(s->client, &t->prober) != CALLSIGN_DONE) {
        return false;
    }
    if (callsign_watcher_start(s->client, watch, on_event, s, &t->watcher) != CALLSIGN_DONE) {
        return false;
    }
    return thread_create(&t->thread, NULL, probe, s) == 0;
}

bool sandbox_record(struct sandbox *s)
{
    const struct callsign_watch watch = {.env_id = CALLSIGN_ENV_DEFAULT};
    struct sandbox_timeline *t = calloc(1, sizeof(*t));

    if (t == NULL) {
        return sandbox_fail(s, "out of memory");
    }
    t->began_ms = clock_now_ms();
    (void)pthread_mutex_init(&t->lock, NULL);
    s->timeline = t;
    if (start_observers(s, &watch)) {
        return true;
    }
    if (t->watcher != NULL) {
        (void)callsign_watcher_stop(t->watcher);
    }
    callsign_free(t->prober);
    s->timeline = NULL;
    free(t);
    return sandbox_fail(s, "cannot start the threads of the timeline");
}

static int compare_lines(const void *a, const void *b)
{
    const struct sandbox_line *x = a, *y = b;

    if (x->at_ms != y->at_ms) {
        return x->at_ms < y->at_ms ? -1 : 1;
    }
    return x->order < y->order ? -1 : 1;
}

void sandbox_report(struct sandbox *s)
{
    struct sandbox_timeline *t = s->timeline;
    struct text_buf visible;

    if (t == NULL) {
        return;
    }
    atomic_store(&t->stops, true);
    callsign_cancel(t->prober);
    (void)pthread_join(t->thread, NULL);
    (void)callsign_watcher_stop(t->watcher);
    callsign_free(t->prober);

    qsort(t->lines, t->count, sizeof(t->lines[0]), compare_lines);
    (void)fprintf(stderr, "\ncallsign sandbox: timeline of seed %" PRIu64 "\n", s->o->seed);
    text_init(&visible, (size_t)4 * LINE_BYTES);
    for (const struct sandbox_line *line = t->lines; line < t->lines + t->count; line++) {
        text_clear(&visible);
        text_put_visible(&visible, line->text);
        (void)fprintf(stderr, "%8.2f s  %-6s  %s\n", (double)(line->at_ms - t->began_ms) / 1000,
                      line->kind, text_string(&visible));
    }
    text_fini(&visible);
    if (t->changes > CHANGES_MAX || t->count == LINES_MAX) {
        (void)fprintf(stderr, "only the first %d changes and %d lines are shown\n", CHANGES_MAX,
                      LINES_MAX);
    }
    s->timeline = NULL;
    (void)pthread_mutex_destroy(&t->lock);
    free(t);
}
