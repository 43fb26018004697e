/* Finds replicas that are catching up, or cannot. */
#include <inttypes.h>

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

bool doctor_judge_catchup(struct doctor *d, const struct doctor_view *v,
                          const struct callsign_member *m)
{
    const struct call_catchup *k = find_catchup(&v->source->first, m->id);
    char progress[PRINT_CATCHUP_MAX];
    struct doctor_finding *f;

    if (k == NULL) {
        return false;
    }
    print_describe_catchup(k, progress);
    if (k->is_too_slow) {
        f = doctor_find(d, DOCTOR_WARNING, "replica_too_slow");
        doctor_say(f->what, "replica %" PRIu64 " cannot catch up", m->id);
        doctor_say(f->why, "it does not receive faster than the cluster writes; it %s", progress);
        doctor_say(f->advice, "give it a faster link or disk, or reduce the writes; the clients "
                              "with most writes are shown by");
        doctor_add_call(d, f->command, "top", v->source->url);
        return true;
    }
    f = doctor_find(d, DOCTOR_WARNING, "replica_catching_up");
    doctor_say(f->what, "replica %" PRIu64 " is catching up", m->id);
    doctor_say(f->why, "it %s", progress);
    doctor_say(f->advice, "wait, and stop no replica meanwhile; the progress is shown by");
    doctor_add_call(d, f->command, "status", v->source->url);
    return true;
}
