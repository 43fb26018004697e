#include "command/run/job_errand.h"

#include "client/c/lock/candidate.h"
#include "client/c/lock/errand.h"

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

bool job_errand_find_removal(struct errand *e, const struct callsign_leadership *l)
{
    return errand_pursue(e, l, is_entry_gone);
}
