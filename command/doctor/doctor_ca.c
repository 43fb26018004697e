/* Finds problems of the CA of a managed cluster. */
#include <inttypes.h>

#include "command/doctor/doctor.h"

/* Adds "replica 3", or "replicas 3, 4". */
static void add_ids(char text[DOCTOR_TEXT_MAX], const struct doctor_ids *ids)
{
    doctor_add(text, "replica%s", ids->count > 1 ? "s" : "");
    for (unsigned i = 0; i < ids->count; i++) {
        doctor_add(text, "%s%" PRIu64, i > 0 ? ", " : " ", ids->at[i]);
    }
}

static void judge_former_members(struct doctor *d, const struct doctor_look *l)
{
    struct doctor_finding *f;

    if (l->ca.former.count == 0) {
        return;
    }
    f = doctor_find(d, DOCTOR_WARNING, "former_member_trusted");
    doctor_say(f->what, "the cluster trusts a key that a former member has: ");
    add_ids(f->what, &l->ca.former);
    doctor_say(f->why, "every member gets the key of the CA; with its disk, anyone can pose as a "
                       "replica");
    if (l->ca.is_rotating) {
        doctor_say(f->advice, "finish the rotation (docs/operations/security.md, Rotate the CA); "
                              "its state is shown by");
        doctor_add_call(d, f->command, "ca status", l->url);
        return;
    }
    doctor_say(f->advice, "replace the CA (docs/operations/security.md, Rotate the CA); the first "
                          "step, with an admin token, is");
    doctor_add_call(d, f->command, "ca rotate", l->url);
}

/* Reports a member that the rotation waits for, unless it is connected: a connected member installs
 * the step within seconds. */
static void judge_awaited(struct doctor *d, const struct doctor_view *v, uint64_t id)
{
    const struct callsign_member *m = doctor_member(v->cluster, id);
    struct doctor_finding *f;

    if (m == NULL || m->connected || id == v->cluster->replica_id) {
        return;
    }
    f = doctor_find(d, DOCTOR_WARNING, "rotation_waits");
    doctor_say(f->what, "the rotation of the CA waits for replica %" PRIu64, id);
    doctor_say(f->why,
               "every member has to install each step, but %s has no connection to it; until then "
               "the old CA stays trusted",
               doctor_name(v->source));
    doctor_say(f->advice,
               "if it is lost permanently, callsign member remove %" PRIu64 "; otherwise start it",
               id);
    doctor_add_job(d, f->command, DOCTOR_START, doctor_place(d, v, m));
}

void doctor_judge_ca(struct doctor *d, const struct doctor_view *v)
{
    const struct doctor_ids *awaited = &v->source->ca.waits_for;

    judge_former_members(d, v->source);
    for (unsigned i = 0; i < awaited->count; i++) {
        judge_awaited(d, v, awaited->at[i]);
    }
}
