/* Finds members that are too old for this release, or prevent the use of new features. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "command/doctor/doctor.h"
#include "raft_fsm/feature.h"

enum { LIST_MAX = 256 };

/* The feature level of a member, as reported by itself (`own`) and by the leader (`heard`). An
 * unknown level is 0. */
struct standing {
    const struct callsign_member *member;
    const struct doctor_look *look; /* NULL if the member's state is not known */
    uint64_t own, heard;
};

/* The newest state. */
static const struct doctor_state *state_of(const struct doctor_look *l)
{
    return l->last.known ? &l->last : &l->first;
}

static uint64_t own_level(const struct doctor_look *l)
{
    const struct doctor_state *s = state_of(l);
    const struct callsign_member *own = doctor_member(&s->cluster, s->cluster.replica_id);

    if (own == NULL) {
        return 0;
    }
    return s->levels.members[own - s->cluster.members];
}

static void fill_standing(const struct doctor *d, const struct doctor_look *source, unsigned at,
                          struct standing *ret)
{
    const struct doctor_state *s = state_of(source);

    *ret = (struct standing){.member = &s->cluster.members[at], .heard = s->levels.members[at]};
    for (unsigned i = 0; i < d->looks_count; i++) {
        const struct doctor_look *l = &d->looks[i];

        if (l->id == ret->member->id && doctor_same_cluster(d, l, source)) {
            ret->look = l;
            ret->own = own_level(l);
        }
    }
}

static uint64_t level_of(const struct standing *s)
{
    return s->own != 0 ? s->own : s->heard;
}

static uint64_t cluster_level(const struct doctor *d, const struct doctor_look *source)
{
    uint64_t level = 0;

    for (unsigned i = 0; i < d->looks_count; i++) {
        const struct doctor_look *l = &d->looks[i];

        if (doctor_same_cluster(d, l, source) && state_of(l)->levels.cluster > level) {
            level = state_of(l)->levels.cluster;
        }
    }
    return level;
}

/* Adds a finding if this member prevents a higher level. */
static void judge_standing(struct doctor *d, const struct standing *s,
                           const struct doctor_look *source, uint64_t level)
{
    const char *place = s->look != NULL ? s->look->url : s->member->peer_address;
    bool old = level_of(s) != 0 && level_of(s) <= level;
    bool silent = s->heard == 0 && own_level(source) > FEATURE_LEVEL_RELEASED;
    bool lacks_identity = s->look != NULL && state_of(source)->levels.identity[0] != '\0' &&
                          state_of(s->look)->levels.identity[0] == '\0';
    struct doctor_finding *f;

    if (!old && !silent && !lacks_identity) {
        return;
    }
    f = doctor_find(d, DOCTOR_NOTE, "level_held");
    doctor_say(f->what,
               "replica %" PRIu64 " keeps the cluster at feature level %" PRIu64
               ", so new features of the other replicas cannot be used",
               s->member->id, level);
    if (old) {
        doctor_say(f->why, "its program is too old and understands level %" PRIu64 " only",
                   level_of(s));
        doctor_say(f->advice, "install the version of the others, then restart it");
        doctor_add_job(d, f->command, DOCTOR_START, place);
    } else if (silent) {
        doctor_say(f->why, "%s is the leader, and has not heard from it since it started",
                   doctor_name(source));
        doctor_say(f->advice,
                   "start it; or, if it is lost permanently, callsign member remove %" PRIu64,
                   s->member->id);
        doctor_add_job(d, f->command, DOCTOR_START, place);
    } else {
        doctor_say(f->why, "it does not have the identity of the cluster on its disk yet");
        doctor_say(f->advice, "wait until it has caught up, and run doctor again");
        doctor_add_retry(d, f->command, &d->access);
    }
}

/* Whether one of `source` and member `at` has refused the other for being below
 * FEATURE_LEVEL_OLDEST. Both ends of the link report this fault. */
static bool has_refusal(const struct doctor_look *source, unsigned at)
{
    const struct doctor_state *s = state_of(source);

    return !s->cluster.members[at].connected && s->links[at].fault == LINK_FAULT_TOO_OLD &&
           s->levels.cluster <= FEATURE_LEVEL_OLDEST;
}

static bool is_refused(const struct doctor_look *source, unsigned at)
{
    return has_refusal(source, at) && own_level(source) >= FEATURE_LEVEL_OLDEST;
}

static bool is_too_old(const struct standing *s)
{
    return level_of(s) != 0 && level_of(s) < FEATURE_LEVEL_OLDEST;
}

static void advise_upgrade(struct doctor_finding *f, bool is_split)
{
    if (is_split) {
        doctor_say(f->why, "other replicas run a later release, and refuse older ones");
        doctor_say(f->advice, "install this release on all replicas, and restart them");
    } else {
        doctor_say(f->why, "the clients and replicas of this release need 0.12.0 or later");
        doctor_say(f->advice,
                   "upgrade one replica at a time to 0.12.0 (from before 0.11.0, first to that), "
                   "and continue at feature level %d. Or accept a short outage, and replace all "
                   "replicas together",
                   FEATURE_LEVEL_OLDEST);
    }
    doctor_add(f->advice, "; the levels are shown by");
}

bool doctor_judge_releases(struct doctor *d, const struct doctor_look *source, bool has_leader)
{
    char ids[LIST_MAX] = "";
    unsigned too_old = 0;
    bool has_newer = false;
    struct doctor_finding *f;

    for (unsigned i = 0; i < state_of(source)->cluster.members_count; i++) {
        struct standing s;
        size_t len = strlen(ids);

        fill_standing(d, source, i, &s);
        /* A release that adds no level shows only by its refusal. */
        has_newer |= level_of(&s) > FEATURE_LEVEL_OLDEST || has_refusal(source, i);
        if (is_too_old(&s) || (s.own == 0 && is_refused(source, i))) {
            (void)snprintf(ids + len, sizeof(ids) - len, "%s%" PRIu64, too_old > 0 ? ", " : "",
                           s.member->id);
            too_old++;
        }
    }
    if (too_old == 0) {
        return false;
    }
    f = doctor_find(d, has_newer && !has_leader ? DOCTOR_BROKEN : DOCTOR_WARNING,
                    "release_too_old");
    doctor_say(f->what, "replica%s %s run%s a release before 0.12.0", too_old > 1 ? "s" : "", ids,
               too_old > 1 ? "" : "s");
    advise_upgrade(f, has_newer);
    doctor_add_call(d, f->command, "member list", source->url);
    return has_newer;
}

void doctor_judge_levels(struct doctor *d, const struct doctor_look *source)
{
    const struct callsign_cluster *c = &state_of(source)->cluster;
    uint64_t level = cluster_level(d, source);
    uint64_t highest = 0;

    for (unsigned i = 0; i < c->members_count; i++) {
        struct standing s;

        fill_standing(d, source, i, &s);
        highest = MAX(highest, level_of(&s));
    }
    /* Only a leader raises the level. Other findings report a missing leader. */
    for (unsigned i = 0; level < highest && c->leader_id == c->replica_id && i < c->members_count;
         i++) {
        struct standing s;

        fill_standing(d, source, i, &s);
        if (!is_too_old(&s)) {
            judge_standing(d, &s, source, level);
        }
    }
}
