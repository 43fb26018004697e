/* Finds replicas that are catching up, or cannot. */
#include <inttypes.h>
#include <string.h>

#include "command/doctor/doctor.h"
#include "command/print.h"

static const struct call_catchup *find_catchup(const struct doctor_state *s, uint64_t id)
{
    if (!s->known) {
        return NULL;
    }
    for (unsigned i = 0; i < s->levels.catchups_count; i++) {
        if (s->levels.catchups[i].id == id) {
            return &s->levels.catchups[i];
        }
    }
    return NULL;
}

bool doctor_is_catching_up(const struct doctor *d, const struct doctor_look *l)
{
    for (const struct doctor_look *o = d->looks; o < d->looks + d->looks_count; o++) {
        const bool may_be_peer = !l->first.known || doctor_same_cluster(d, l, o);

        if (o != l && may_be_peer && find_catchup(&o->first, l->id) != NULL) {
            return true;
        }
    }
    return false;
}

static void explain_cause(struct doctor *d, struct doctor_finding *f, const struct doctor_view *v,
                          const struct call_catchup *k)
{
    char progress[PRINT_CATCHUP_MAX];

    if (strcmp(k->cause, "snapshot_unreadable") == 0) {
        doctor_say(f->why, "the leader cannot read its snapshot");
        doctor_say(f->advice, "check the leader's disk, or let another replica lead; the leader's "
                              "log has the reason");
        doctor_add_job(d, f->command, DOCTOR_LOG, v->source->url);
        return;
    }
    if (strcmp(k->cause, "restarts") == 0) {
        doctor_say(f->why, "the transfer of the snapshot has begun at least three times");
        doctor_say(f->advice, "look for lost connections, restarts and disk errors in its log and "
                              "in that of the leader");
        doctor_add_job(d, f->command, DOCTOR_LOG, v->source->url);
        return;
    }
    print_describe_catchup(k, progress);
    doctor_say(f->why, "it does not receive faster than the cluster writes; it %s", progress);
    doctor_say(f->advice, "give it a faster link or disk, or reduce the writes; the clients with "
                          "most writes are shown by");
    doctor_add_call(d, f->command, "top", v->source->url);
}

bool doctor_judge_catchup(struct doctor *d, const struct doctor_view *v,
                          const struct callsign_member *m)
{
    const struct call_catchup *k = find_catchup(&v->source->first, m->id);
    char progress[PRINT_CATCHUP_MAX];
    struct doctor_finding *f;

    if (k == NULL) {
        return false;
    }
    if (k->is_too_slow) {
        f = doctor_find(d, DOCTOR_WARNING, "replica_too_slow");
        doctor_say(f->what, "replica %" PRIu64 " cannot catch up", m->id);
        explain_cause(d, f, v, k);
        return true;
    }
    print_describe_catchup(k, progress);
    f = doctor_find(d, DOCTOR_WARNING, "replica_catching_up");
    doctor_say(f->what, "replica %" PRIu64 " is catching up", m->id);
    doctor_say(f->why, "it %s", progress);
    doctor_say(f->advice, "wait, and stop no replica meanwhile; the progress is shown by");
    doctor_add_call(d, f->command, "status", v->source->url);
    return true;
}
