#include "command/run/cli_notify.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/notify.h"
#include "base/thread.h"
#include "client/c/call.h"
#include "client/c/cancel.h"
#include "client/c/trouble.h"
#include "command/cli_state.h"
#include "command/run/job_ending.h"
#include "command/run/run_pause.h"

enum {
    LINE_BYTES = 500, /* fits into NOTIFY_STATUS_MAX even if each byte is escaped */
    HOLDER_BYTES = 200,
    CAUSE_BYTES = 400,
    POLL_MS = 5000,  /* a silent outage is noticed after this time and the timeout */
    RETRY_MS = 1000, /* the pause after a failure */
    SETTLE_MS = 100, /* limits the requests for a name that changes constantly */
};

static struct {
    const struct cli_state *command;
    struct cancel cancel; /* ends the thread */
    struct trouble_queue *troubles;
    pthread_t thread;
    bool has_thread;
    pthread_mutex_t mutex; /* protects the following members */
    struct notify notify;
    enum cli_notify_phase phase;
    char holder[HOLDER_BYTES]; /* the end of a waiter's line, or "" */
    struct run_pause pause;    /* its phrase replaces `holder` */
    bool has_told_drain;       /* since the last grant */
    char cause[CAUSE_BYTES];   /* why the cluster cannot be used, or "" */
    char failure[CLI_NOTIFY_DETAIL_BYTES];
    char quote[CLI_NOTIFY_DETAIL_BYTES];
    char sent[LINE_BYTES];
} shown = {.mutex = PTHREAD_MUTEX_INITIALIZER, .notify.fd = -1};

static void format_phase(char *ret_line)
{
    const char *name = shown.command->o->name;

    if (shown.phase == CLI_NOTIFY_STOPS) {
        (void)snprintf(ret_line, LINE_BYTES, "Stopping");
    } else if (shown.cause[0] != '\0') {
        (void)snprintf(ret_line, LINE_BYTES, "Cannot reach the cluster: %s", shown.cause);
    } else if (shown.phase == CLI_NOTIFY_HOLDS) {
        (void)snprintf(ret_line, LINE_BYTES, "Holds the lock %.255s", name);
    } else if (shown.phase == CLI_NOTIFY_RESTS) {
        (void)snprintf(ret_line, LINE_BYTES, "Rests before it waits for the lock %.255s", name);
    } else if (shown.pause.phrase[0] != '\0') {
        (void)snprintf(ret_line, LINE_BYTES, "Waits for the lock %.220s, %s", name,
                       shown.pause.phrase);
    } else {
        (void)snprintf(ret_line, LINE_BYTES, "Waits for the lock %.255s%s", name, shown.holder);
    }
}

static void append_to_line(char *line, const char *text)
{
    const size_t len = strlen(line);

    (void)text_copy(line + len, LINE_BYTES - len, text, strnlen(text, LINE_BYTES - len - 1));
}

static void format_status(char *ret_line)
{
    format_phase(ret_line);
    if (shown.failure[0] != '\0') {
        append_to_line(ret_line, shown.phase == CLI_NOTIFY_WAITS ? "; earlier, " : "; ");
        append_to_line(ret_line, shown.failure);
    } else if (shown.phase == CLI_NOTIFY_HOLDS && shown.quote[0] != '\0') {
        append_to_line(ret_line, "; ");
        append_to_line(ret_line, shown.quote);
    }
}

/* Needs the mutex. */
static void publish_status(void)
{
    char line[LINE_BYTES];
    struct text_buf visible;

    if (shown.command == NULL) {
        return;
    }
    format_status(line);
    if (strcmp(line, shown.sent) == 0) {
        notify_beat(&shown.notify, clock_now_ms()); /* a busy manager may have refused the line */
        return;
    }
    /* A newline in another node's attribute would begin an order to the service manager. */
    text_init(&visible, NOTIFY_STATUS_MAX);
    text_put_visible(&visible, line);
    if (!visible.failed) {
        notify_status(&shown.notify, text_string(&visible));
        (void)snprintf(shown.sent, sizeof(shown.sent), "%s", line);
    }
    text_fini(&visible);
}

/* A `holder` of NULL keeps the last one. */
static void note_cluster(const char *holder, const char *cause)
{
    (void)pthread_mutex_lock(&shown.mutex);
    if (holder != NULL) {
        (void)snprintf(shown.holder, sizeof(shown.holder), "%s", holder);
    }
    (void)snprintf(shown.cause, sizeof(shown.cause), "%.*s", CAUSE_BYTES - 1, cause);
    publish_status();
    (void)pthread_mutex_unlock(&shown.mutex);
}

/* With a short lease, the candidate notices an outage before the long poll does. */
static void on_candidate_trouble(void *data, const struct callsign_trouble *trouble)
{
    shown.command->config->on_trouble(data, trouble);
    if (trouble->source != CALLSIGN_TROUBLE_LEAD) {
        return;
    }
    if (trouble->state == CALLSIGN_TROUBLE_RECOVERED) {
        note_cluster(NULL, "");
    } else {
        note_cluster(NULL, trouble->message);
    }
}

static void log_pause(const char *pause)
{
    char what[LINE_BYTES];

    (void)snprintf(what, sizeof(what), "waiting for the lock '%.80s', which is %s",
                   shown.command->o->name, pause);
    cli_warn(what, "");
}

void cli_notify_drain(const char *name, const char *phrase)
{
    char what[LINE_BYTES];
    bool is_news;

    (void)pthread_mutex_lock(&shown.mutex);
    is_news = !shown.has_told_drain;
    shown.has_told_drain = true;
    (void)pthread_mutex_unlock(&shown.mutex);
    if (is_news) {
        (void)snprintf(what, sizeof(what), "the lock '%.80s' is %s", name, phrase);
        cli_warn(what, "");
    }
}

/* A response that arrives after the grant is outdated. */
static void note_pause(const struct run_pause *pause)
{
    const bool is_paused = pause->phrase[0] != '\0' && !pause->is_drain;
    bool is_news, was_paused;

    (void)pthread_mutex_lock(&shown.mutex);
    is_news = shown.phase == CLI_NOTIFY_WAITS && strcmp(pause->phrase, shown.pause.phrase) != 0;
    was_paused = shown.pause.phrase[0] != '\0' && !shown.pause.is_drain;
    if (is_news) {
        shown.pause = *pause;
        publish_status();
    }
    (void)pthread_mutex_unlock(&shown.mutex);
    if (!is_news || !job_ending_wants_log()) {
        return;
    }
    if (is_paused) {
        log_pause(pause->phrase);
    } else if (was_paused) {
        log_pause("no longer paused");
    }
    if (pause->is_drain) {
        cli_notify_drain(shown.command->o->name, pause->phrase);
    }
}

static void look_for_pause(struct callsign *c)
{
    struct run_pause pause;
    bool is_waiting;

    (void)pthread_mutex_lock(&shown.mutex);
    is_waiting = shown.phase == CLI_NOTIFY_WAITS;
    (void)pthread_mutex_unlock(&shown.mutex);
    if (is_waiting && run_pause_describe(c, shown.command->o, &pause)) {
        note_pause(&pause);
    }
}

static void note_holder(const struct callsign_node_info *node)
{
    const char *host = callsign_node_attribute(node, "callsign.host");
    const char *pid = callsign_node_attribute(node, "callsign.pid");
    char holder[HOLDER_BYTES];

    if (host != NULL && pid != NULL) {
        (void)snprintf(holder, sizeof(holder), ", held by host %.128s, pid %.20s", host, pid);
    } else {
        (void)snprintf(holder, sizeof(holder), ", held by node %" PRIu64, node->node_id);
    }
    note_cluster(holder, "");
}

/* Shows the holder, and waits until it changes or POLL_MS have passed. Each round looks it up
 * again, because a node may get its attributes after its lock. Returns false after a failure. */
static bool follow_once(struct callsign *c, struct callsign_answer *a)
{
    const struct options *o = shown.command->o;
    struct callsign_get get = {.env_id = o->env_id, .name = o->name};
    struct callsign_node_info node;

    if (callsign_locate(c, &get, &node, a) == CALLSIGN_DONE) {
        note_holder(&node);
        note_pause(&(struct run_pause){.phrase = ""});
        get.has_after = true;
        get.after = a->revision;
    } else if (a->result == CALLSIGN_NOT_FOUND) {
        note_cluster("", "");
        look_for_pause(c);
        get.until_registered = true;
    } else {
        return false;
    }
    get.wait_ms = POLL_MS;
    (void)callsign_get(c, &get, a);
    return a->result == CALLSIGN_DONE || a->result == CALLSIGN_NOT_FOUND ||
           a->result == CALLSIGN_UNCHANGED;
}

/* A replica may refuse the lookup although the lock works, for example during an upgrade. */
static void note_failed_lookup(const struct callsign_answer *a)
{
    const bool is_refused = strcmp(a->code, "forbidden") == 0 ||
                            strcmp(a->code, "bad_request") == 0 || call_is_unsupported(a);

    if (is_refused) {
        note_cluster("", "");
    } else {
        note_cluster("", a->message);
    }
}

static void *follow_holder(void *data)
{
    struct callsign c = call_detach(shown.command->c, &shown.cancel);
    struct callsign_answer a;
    uint64_t pause_ms = 0;

    (void)data;
    c.is_inner = true;
    while (cancel_sleep(&shown.cancel, pause_ms)) {
        if (follow_once(&c, &a)) {
            pause_ms = SETTLE_MS;
        } else if (!cancel_is_set(&shown.cancel)) {
            note_failed_lookup(&a);
            pause_ms = RETRY_MS;
        }
    }
    return NULL;
}

/* Replaces follow_holder() if there is only a log. A short wait costs no request. */
static void *follow_pause(void *data)
{
    struct callsign c = call_detach(shown.command->c, &shown.cancel);
    uint64_t delay_ms = RETRY_MS;

    (void)data;
    c.is_inner = true;
    while (cancel_sleep(&shown.cancel, delay_ms)) {
        look_for_pause(&c);
        delay_ms = POLL_MS;
    }
    return NULL;
}

uint64_t cli_notify_init(void)
{
    notify_init(&shown.notify, getenv, (int)getpid());
    return shown.notify.period_ms;
}

void cli_notify_start(const struct cli_state *r, struct callsign *candidate)
{
    const bool has_manager = shown.notify.fd >= 0;

    if (!has_manager && !job_ending_wants_log()) {
        return;
    }
    (void)pthread_mutex_lock(&shown.mutex);
    shown.command = r;
    publish_status();
    (void)pthread_mutex_unlock(&shown.mutex);

    cancel_init(&shown.cancel, NULL);
    if (!has_manager) {
        shown.has_thread = thread_create(&shown.thread, NULL, follow_pause, NULL) == 0;
        return;
    }
    shown.troubles = trouble_queue_new(on_candidate_trouble, NULL);
    if (shown.troubles != NULL) {
        candidate->troubles = shown.troubles;
    }
    shown.has_thread = thread_create(&shown.thread, NULL, follow_holder, NULL) == 0;
}

void cli_notify_set(enum cli_notify_phase phase)
{
    (void)pthread_mutex_lock(&shown.mutex);
    shown.phase = phase;
    if (phase == CLI_NOTIFY_HOLDS) {
        shown.cause[0] = '\0'; /* the grant has come from the cluster */
        shown.pause = (struct run_pause){.phrase = ""};
        shown.has_told_drain = false;
    }
    publish_status();
    (void)pthread_mutex_unlock(&shown.mutex);
}

static void set_detail(char detail[CLI_NOTIFY_DETAIL_BYTES], const char *text)
{
    (void)pthread_mutex_lock(&shown.mutex);
    (void)snprintf(detail, CLI_NOTIFY_DETAIL_BYTES, "%s", text);
    publish_status();
    (void)pthread_mutex_unlock(&shown.mutex);
}

void cli_notify_explain(const char *failure)
{
    set_detail(shown.failure, failure);
}

void cli_notify_quote(const char *status)
{
    set_detail(shown.quote, status);
}

void cli_notify_pass(const char *assignment)
{
    (void)pthread_mutex_lock(&shown.mutex);
    /* A READY=1 that a busy manager has refused must not be replaced. */
    if (strcmp(shown.notify.state, "READY=1\n") != 0) {
        notify_state(&shown.notify, assignment);
    }
    (void)pthread_mutex_unlock(&shown.mutex);
}

void cli_notify_ping(void)
{
    (void)pthread_mutex_lock(&shown.mutex);
    notify_beat(&shown.notify, clock_now_ms());
    (void)pthread_mutex_unlock(&shown.mutex);
}

void cli_notify_stop(void)
{
    if (shown.command == NULL) {
        return;
    }
    cancel_set(&shown.cancel);
    if (shown.has_thread) {
        (void)pthread_join(shown.thread, NULL);
    }
    cancel_fini(&shown.cancel);
    trouble_queue_free(shown.troubles);
    (void)pthread_mutex_lock(&shown.mutex);
    shown.command = NULL;
    (void)pthread_mutex_unlock(&shown.mutex);
}
