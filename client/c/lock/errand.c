#include "client/c/lock/errand.h"

#include "base/thread.h"
#include "client/c/lock/candidate.h"

enum { ATTEMPT_INTERVAL_MS = 500 }; /* adds to the grace period after a removal */

/* Returns false if it must be sent again. A cluster that takes no reports does not await one. */
static bool send_report(struct callsign *c, const struct callsign_leadership *l)
{
    const struct callsign_lead *lead = &l->candidate->lead;
    struct callsign_answer answer = {.result = CALLSIGN_DONE};
    struct call call;

    if (!call_begin(&call, c, 0, &answer)) {
        return false;
    }
    text_put_string(call.target, "/api/singletons/report");
    text_put_string(call.body, "{\"name\":");
    text_put_json(call.body, lead->name);
    call_put_number(call.body, ",\"env_id\":", lead->env_id);
    call_put_number(call.body, ",\"node_id\":", l->node_id);
    call_put_number(call.body, ",\"token\":", callsign_lead_token(l));
    text_put_string(call.body, "}");
    (void)call_send(&call, "POST", TRANSPORT_IDEMPOTENT, NULL, NULL);
    return call_end(&call) == CALLSIGN_DONE || call_is_unsupported(&answer);
}

static void *run_errand(void *data)
{
    struct errand *e = data;
    struct callsign c = call_detach(&e->leadership->candidate->c, &e->cancel);

    c.is_inner = true;
    c.ending = e->ending;
    while (!e->attempt(&c, e->leadership)) {
        if (!cancel_sleep(&e->cancel, ATTEMPT_INTERVAL_MS)) {
            return NULL;
        }
    }
    atomic_store(&e->is_done, true);
    return NULL;
}

static void start_errand(struct errand *e)
{
    cancel_init(&e->cancel, NULL);
    if (thread_create(&e->thread, NULL, run_errand, e) != 0) {
        cancel_fini(&e->cancel);
        e->leadership = NULL;
    }
}

bool errand_pursue(struct errand *e, const struct callsign_leadership *l, errand_attempt_cb attempt)
{
    if (e->leadership == NULL) {
        *e = (struct errand){.leadership = l, .attempt = attempt};
        start_errand(e);
    }
    return errand_is_done(e);
}

bool errand_is_done(const struct errand *e)
{
    return atomic_load(&e->is_done);
}

void errand_report(struct errand *e, const struct callsign_leadership *l,
                   const struct channel_ending *ending)
{
    if (e->leadership == NULL && l->lock != NULL) {
        *e = (struct errand){.leadership = l, .ending = ending, .attempt = send_report};
        start_errand(e);
    }
}

void errand_fini(struct errand *e)
{
    if (e->leadership == NULL) {
        return;
    }
    cancel_set(&e->cancel);
    (void)pthread_join(e->thread, NULL);
    cancel_fini(&e->cancel);
    e->leadership = NULL;
}
