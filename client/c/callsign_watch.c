#include <stdlib.h>
#include <string.h>

#include "base/thread.h"
#include "client/c/call.h"
#include "client/c/cancel.h"
#include "client/c/watch.h"
#include "client/callsign.h"

static void run_in_caller(struct watch *w, callsign_event_cb on_event, void *data)
{
    struct cancel_waiter waiter;

    if (!watch_check(w->c, w->wanted, w->answer)) {
        return;
    }
    w->on_event = on_event;
    w->data = data;
    cancel_enter(w->c->cancel, &waiter, watch_stop, w);
    if (!cancel_is_set(w->c->cancel)) {
        (void)watch_run(w);
    }
    cancel_leave(&waiter);
    if (w->answer->result == CALLSIGN_DONE && cancel_is_set(w->c->cancel)) {
        (void)call_finish_cancelled(w->answer);
    }
}

enum callsign_result callsign_watch(struct callsign *c, const struct callsign_watch *watch,
                                    callsign_event_cb on_event, void *data,
                                    struct callsign_answer *ret_answer)
{
    struct watch w;

    watch_init(&w, c, watch, ret_answer);
    run_in_caller(&w, on_event, data);
    watch_fini(&w);
    return ret_answer->result;
}

enum callsign_result callsign_watch_keys(struct callsign *c, const struct callsign_watch *watch,
                                         callsign_event_cb on_event, void *data,
                                         struct callsign_answer *ret_answer)
{
    struct watch w;

    watch_init(&w, c, watch, ret_answer);
    w.keys_only = true;
    run_in_caller(&w, on_event, data);
    watch_fini(&w);
    return ret_answer->result;
}

struct callsign_watcher {
    struct callsign c;
    struct watch watch;
    struct callsign_watch wanted;
    char *text; /* the copy of the name or prefix, or NULL */
    struct callsign_answer answer;
    pthread_t thread;
};

static void *run(void *data)
{
    struct callsign_watcher *w = data;

    if (watch_run(&w->watch) == CALLSIGN_DONE) {
        return NULL;
    }
    if (w->watch.trouble == &w->watch.own_trouble) {
        trouble_end(w->watch.trouble, w->answer.code, w->answer.message);
    } else {
        trouble_fail(w->watch.trouble, w->answer.code, w->answer.message);
    }
    return NULL;
}

static void free_watcher(struct callsign_watcher *w)
{
    watch_fini(&w->watch);
    free(w->text);
    free(w);
}

/* Copies the request with its name or prefix. Returns false if out of memory. */
static bool keep(struct callsign_watcher *w, const struct callsign_watch *watch)
{
    w->wanted = *watch;
    if (watch->name != NULL) {
        w->text = strdup(watch->name);
        w->wanted.name = w->text;
        return w->text != NULL;
    }
    if (watch->prefix != NULL) {
        w->text = strdup(watch->prefix);
        w->wanted.prefix = w->text;
        return w->text != NULL;
    }
    return true;
}

enum callsign_result watch_start(struct callsign *c, const struct callsign_watch *watch,
                                 const struct watch_owner *owner,
                                 struct callsign_watcher **ret_watcher)
{
    struct callsign_watcher *w = calloc(1, sizeof(*w));

    if (w == NULL) {
        return CALLSIGN_FAILED;
    }
    w->c = call_detach(c, NULL);
    watch_init(&w->watch, &w->c, &w->wanted, &w->answer);
    w->watch.on_event = owner->on_event;
    w->watch.data = owner->data;
    if (owner->trouble != NULL) {
        w->watch.trouble = owner->trouble;
    }
    if (!watch_check(&w->c, watch, &w->answer)) {
        free_watcher(w);
        return CALLSIGN_INVALID;
    }
    if (!keep(w, watch) || thread_create(&w->thread, NULL, run, w) != 0) {
        free_watcher(w);
        return CALLSIGN_FAILED;
    }
    *ret_watcher = w;
    return CALLSIGN_DONE;
}

enum callsign_result callsign_watcher_start(struct callsign *c, const struct callsign_watch *watch,
                                            callsign_event_cb on_event, void *data,
                                            struct callsign_watcher **ret_watcher)
{
    const struct watch_owner owner = {.on_event = on_event, .data = data};

    return watch_start(c, watch, &owner, ret_watcher);
}

enum callsign_result callsign_watcher_stop(struct callsign_watcher *w)
{
    enum callsign_result result;

    if (w == NULL) {
        return CALLSIGN_DONE;
    }
    if (call_is_inherited(&w->c)) {
        return CALLSIGN_INVALID;
    }
    watch_stop(&w->watch);
    (void)pthread_join(w->thread, NULL);
    result = w->answer.result;
    free_watcher(w);
    return result;
}
