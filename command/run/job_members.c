#include "command/run/job_members.h"

#include "client/c/lock/candidate.h"
#include "client/c/net/members/endpoints.h"
#include "command/run/job_variables.h"

static pthread_mutex_t sharing = PTHREAD_MUTEX_INITIALIZER; /* keeps the updates in order */
static atomic_uint job_switches; /* those of the handle before it got the lock */

void job_members_begin(const struct callsign_leadership *leadership)
{
    struct transport *t = leadership->candidate->c.transport;
    struct endpoints *set = transport_endpoints(t);

    if (callsign_lead_left_ms(leadership) > 0) { /* so there was no move since the grant */
        atomic_store(&job_switches, set->switches);
    }
    endpoints_release(set);
    job_members_update(t);
}

void job_members_update(struct transport *t)
{
    struct endpoints *set;
    struct text_buf text;

    text_init(&text, LEARNING_SAVED_MAX - 1);
    (void)pthread_mutex_lock(&sharing);
    set = transport_endpoints(t);
    learning_save(&set->learning, &text);
    if (!text.failed && set->switches == atomic_load(&job_switches)) {
        job_variables_share_members(text_string(&text));
    }
    (void)pthread_mutex_unlock(&sharing);
    endpoints_release(set);
    text_fini(&text);
}
