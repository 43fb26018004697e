#include "client/c/trouble.h"

#include <poll.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/thread.h"
#include "client/c/text.h"

enum {
    REPORT_BYTES_MAX = TROUBLE_SUBJECT_MAX + CALLSIGN_MESSAGE_MAX + 64,
    ESCAPE_BYTES_MAX = 4, /* length of the escape for one byte of a control character */
};

struct trouble_report {
    struct trouble_report *next;
    enum callsign_trouble_source source;
    enum callsign_trouble_state state;
    char code[CALLSIGN_CODE_MAX];
    char text[REPORT_BYTES_MAX];
};

struct trouble_queue {
    callsign_trouble_cb on_trouble;
    void *data;
    pthread_mutex_t lock; /* protects all members below; not held during the callback */
    pthread_cond_t wake;
    struct trouble_report *first;
    struct trouble_report **end; /* where the next report is linked */
    size_t count;
    pthread_t thread;
    bool has_thread;
    bool stopping;
};

/* --- Delivery ------------------------------------------------------------------------- */

/* One write(), so that lines of other threads stay whole. The lock of `stderr` is not taken,
 * because the program may hold it. */
void trouble_print(void *data, const struct callsign_trouble *report)
{
    struct pollfd out = {.fd = STDERR_FILENO, .events = POLLOUT};
    const bool is_warning = report->state != CALLSIGN_TROUBLE_RECOVERED;
    struct text_buf line;

    (void)data;
    text_init(&line, (size_t)ESCAPE_BYTES_MAX * REPORT_BYTES_MAX);
    text_put_string(&line, "callsign: ");
    if (is_warning) {
        text_put_string(&line, "warning: ");
    }
    text_put_visible(&line, report->message);
    text_put_string(&line, "\n");
    if (!line.failed && poll(&out, 1, 0) == 1) {
        const ssize_t written = write(STDERR_FILENO, line.data, line.len);

        (void)written; /* there is no other place to report a failure */
    }
    text_fini(&line);
}

/* Waits for the next report. Returns NULL if none is left, and the queue has to stop. */
static struct trouble_report *take_report(struct trouble_queue *q)
{
    struct trouble_report *r;

    (void)pthread_mutex_lock(&q->lock);
    while (q->first == NULL && !q->stopping) {
        (void)pthread_cond_wait(&q->wake, &q->lock);
    }
    r = q->first;
    if (r != NULL) {
        q->first = r->next;
        q->count--;
    }
    if (q->first == NULL) {
        q->end = &q->first;
    }
    (void)pthread_mutex_unlock(&q->lock);
    return r;
}

static void *deliver_reports(void *data)
{
    struct trouble_queue *q = data;

    for (struct trouble_report *r = take_report(q); r != NULL; r = take_report(q)) {
        const struct callsign_trouble report = {
            .source = r->source, .state = r->state, .code = r->code, .message = r->text};

        q->on_trouble(q->data, &report);
        free(r);
    }
    return NULL;
}

/* Takes the report. If the thread cannot be started, the next report tries again. */
static void add_report(struct trouble_queue *q, struct trouble_report *r)
{
    (void)pthread_mutex_lock(&q->lock);
    if (q->count < TROUBLE_WAITING_MAX) {
        *q->end = r;
        q->end = &r->next;
        q->count++;
    } else {
        free(r);
    }
    if (!q->has_thread) {
        q->has_thread = thread_create(&q->thread, NULL, deliver_reports, q) == 0;
    }
    (void)pthread_cond_signal(&q->wake);
    (void)pthread_mutex_unlock(&q->lock);
}

struct trouble_queue *trouble_queue_new(callsign_trouble_cb on_trouble, void *data)
{
    struct trouble_queue *q = calloc(1, sizeof(*q));

    if (q == NULL) {
        return NULL;
    }
    q->on_trouble = on_trouble != NULL ? on_trouble : trouble_print;
    q->data = data;
    q->end = &q->first;
    (void)pthread_mutex_init(&q->lock, NULL);
    thread_cond_init(&q->wake);
    return q;
}

void trouble_queue_free(struct trouble_queue *q)
{
    if (q == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&q->lock);
    q->stopping = true;
    (void)pthread_cond_signal(&q->wake);
    (void)pthread_mutex_unlock(&q->lock);
    if (q->has_thread) {
        (void)pthread_join(q->thread, NULL);
    }
    while (q->first != NULL) {
        free(take_report(q));
    }
    (void)pthread_cond_destroy(&q->wake);
    (void)pthread_mutex_destroy(&q->lock);
    free(q);
}

/* --- Reports -------------------------------------------------------------------------- */

void trouble_warn_of_cluster(void *data, const char *code, const char *message)
{
    struct trouble_report *r = calloc(1, sizeof(*r));

    if (r == NULL) {
        return;
    }
    r->source = CALLSIGN_TROUBLE_CLUSTER;
    r->state = CALLSIGN_TROUBLE_WARNING;
    (void)snprintf(r->code, sizeof(r->code), "%s", code);
    (void)snprintf(r->text, sizeof(r->text), "%s", message);
    add_report(data, r);
}

void trouble_init(struct trouble *t, struct trouble_queue *queue,
                  enum callsign_trouble_source source, const char *format, ...)
{
    va_list args;

    *t = (struct trouble){.queue = queue, .source = source};
    va_start(args, format);
    (void)vsnprintf(t->subject, sizeof(t->subject), format, args);
    va_end(args);
}

static void report_state(const struct trouble *t, enum callsign_trouble_state state,
                         const char *code, const char *cause)
{
    static const char *const verbs[] = {
        [CALLSIGN_TROUBLE_FAILING] = "cannot work, and keeps trying: ",
        [CALLSIGN_TROUBLE_RECOVERED] = "works again",
        [CALLSIGN_TROUBLE_ENDED] = "has ended: ",
    };
    struct trouble_report *r;

    if (t->queue == NULL) {
        return;
    }
    r = calloc(1, sizeof(*r));
    if (r == NULL) {
        return;
    }
    r->source = t->source;
    r->state = state;
    (void)snprintf(r->code, sizeof(r->code), "%s", code);
    (void)snprintf(r->text, sizeof(r->text), "%s %s%s", t->subject, verbs[state], cause);
    add_report(t->queue, r);
}

void trouble_fail(struct trouble *t, const char *code, const char *cause)
{
    if (!t->is_failing) {
        t->is_failing = true;
        report_state(t, CALLSIGN_TROUBLE_FAILING, code, cause);
    }
}

void trouble_recover(struct trouble *t)
{
    if (t->is_failing) {
        t->is_failing = false;
        report_state(t, CALLSIGN_TROUBLE_RECOVERED, "", "");
    }
}

void trouble_end(struct trouble *t, const char *code, const char *cause)
{
    report_state(t, CALLSIGN_TROUBLE_ENDED, code, cause);
}
