#include "command/run/job_removal.h"

#include "base/thread.h"
#include "client/c/lock/candidate.h"

enum { LOOKUP_INTERVAL_MS = 500 }; /* adds to the grace period after a removal */

static bool is_entry_gone(struct callsign *c, const struct callsign_leadership *l)
{
    const struct callsign_lead *lead = &l->candidate->lead;
    const struct callsign_get get = {.env_id = lead->env_id, .name = lead->name};
    struct callsign_answer answer;

    if (callsign_get(c, &get, &answer) == CALLSIGN_DONE) {
        return answer.entry.revision != callsign_lead_token(l);
    }
    return answer.result == CALLSIGN_NOT_FOUND;
}

static void *follow_entry(void *data)
{
    struct job_removal *r = data;
    struct callsign c = call_detach(&r->leadership->candidate->c, &r->cancel);

    c.is_inner = true;
    while (!is_entry_gone(&c, r->leadership)) {
        if (!cancel_sleep(&r->cancel, LOOKUP_INTERVAL_MS)) {
            return NULL;
        }
    }
    atomic_store(&r->is_removed, true);
    return NULL;
}

bool job_removal_poll(struct job_removal *r, const struct callsign_leadership *l)
{
    if (r->leadership != NULL) {
        return atomic_load(&r->is_removed);
    }
    r->leadership = l;
    cancel_init(&r->cancel, NULL);
    if (thread_create(&r->thread, NULL, follow_entry, r) != 0) {
        cancel_fini(&r->cancel);
        r->leadership = NULL; /* the next call tries again */
    }
    return false;
}

void job_removal_fini(struct job_removal *r)
{
    if (r->leadership == NULL) {
        return;
    }
    cancel_set(&r->cancel);
    (void)pthread_join(r->thread, NULL);
    cancel_fini(&r->cancel);
    r->leadership = NULL;
}
