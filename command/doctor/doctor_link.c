/* Finds out why replicas that should form one cluster do not find each other. */
#include <inttypes.h>
#include <string.h>

#include "command/doctor/doctor.h"

/* --- Replicas with the options of another cluster ------------------------------------------ */

static bool is_led(const struct doctor_look *l)
{
    return l->first.cluster.leader_id != 0;
}

/* Rates the cluster of `l` by its size. A larger cluster is more likely to have the right
 * options. */
static unsigned weight(const struct doctor *d, const struct doctor_look *l)
{
    unsigned alike = 0;

    for (unsigned i = 0; i < d->looks_count; i++) {
        if (doctor_same_cluster(d, l, &d->looks[i])) {
            alike++;
        }
    }
    return alike * (CALLSIGN_MEMBERS_MAX + 1) + l->first.cluster.members_count;
}

/* Whether `l` should be in the cluster of `home`, because they name the same addresses. A cluster
 * that has a leader, and names or values, is never reported as a stray. */
static bool is_stray(const struct doctor *d, const struct doctor_look *l,
                     const struct doctor_look *home)
{
    unsigned shared;

    if (!l->first.known || !home->first.known || doctor_same_cluster(d, l, home)) {
        return false;
    }
    shared = doctor_shared_addresses(&l->first.cluster, &home->first.cluster);
    if (is_led(home)) {
        return !is_led(l) && shared > 1;
    }
    if (is_led(l)) {
        const bool is_empty = l->first.cluster.names == 0 && l->first.levels.values == 0 &&
                              l->first.metrics[DOCTOR_VALUES_BYTES] == 0;

        return shared > 0 && l->first.cluster.members_count == 1 && is_empty &&
               home->first.cluster.commit_index <= 1;
    }
    return shared > 0 &&
           (weight(d, home) > weight(d, l) || (weight(d, home) == weight(d, l) && home < l));
}

static bool has_same_ids(const struct callsign_cluster *a, const struct callsign_cluster *b)
{
    bool same = a->members_count == b->members_count;

    for (unsigned i = 0; i < a->members_count; i++) {
        same = same && doctor_member(b, a->members[i].id) != NULL;
    }
    return same;
}

/* Returns the id of the member of the cluster of `home` that has the peer address of `l`, or 0. */
static uint64_t id_at(const struct doctor_look *home, const struct doctor_look *l)
{
    const struct callsign_member *own = doctor_member(&l->first.cluster, l->id);
    const struct callsign_cluster *c = &home->first.cluster;

    for (unsigned i = 0; own != NULL && i < c->members_count; i++) {
        if (strcmp(c->members[i].peer_address, own->peer_address) == 0) {
            return c->members[i].id;
        }
    }
    return 0;
}

/* A managed replica does not start with an empty directory, and its options are not the cause. */
static void advise_managed_stray(const struct doctor *d, const struct doctor_look *l,
                                 struct doctor_finding *f)
{
    const struct callsign_member *own = doctor_member(&l->first.cluster, l->id);
    const struct doctor_rejoin rejoin = {.peer_address = own != NULL ? own->peer_address : l->url,
                                         .http_address = l->url,
                                         .cluster_url = l->home->url,
                                         .replaces = id_at(l->home, l)};

    doctor_say(f->why, "its data directory is that of another cluster");
    doctor_say(f->advice, "mount the right disk; or, with an admin token, let its host join again");
    doctor_add_rejoin(d, f->command, &rejoin);
}

static void judge_stray(struct doctor *d, const struct doctor_look *l)
{
    const struct callsign_cluster *c = &l->first.cluster;
    const struct callsign_cluster *home = &l->home->first.cluster;
    struct doctor_finding *f = doctor_find(d, DOCTOR_BROKEN, "stray_replica");
    char has[DOCTOR_TEXT_MAX], needs[DOCTOR_TEXT_MAX];

    doctor_say(f->what, "%s is not in one cluster with %s, but should be", doctor_name(l),
               doctor_name(l->home));
    if (doctor_is_managed(d, l->home)) {
        advise_managed_stray(d, l, f);
        return;
    }
    if (strcmp(c->cluster_id, home->cluster_id) == 0) {
        doctor_say(f->why, "its data directory is that of another cluster");
        doctor_say(f->advice, "mount the right disk; or, to start it with an empty directory");
    } else if (has_same_ids(c, home)) {
        doctor_say(f->why, "they have different values of cluster-name, or cluster-id");
        doctor_say(f->advice,
                   "correct this option in the configuration of %s, then start it with "
                   "an empty data directory",
                   doctor_name(l));
    } else {
        doctor_list_voters(c, has);
        doctor_list_voters(home, needs);
        doctor_say(f->why, "they have different values of initial-cluster: %.*s and %.*s",
                   DOCTOR_LIST_MAX, has, DOCTOR_LIST_MAX, needs);
        doctor_say(f->advice,
                   "set id = %" PRIu64 " and initial-cluster = %s in the configuration of %s, then "
                   "start it with an empty data directory",
                   id_at(l->home, l), needs, doctor_name(l));
    }
    doctor_add_job(d, f->command, DOCTOR_AFRESH, l->url);
}

void doctor_judge_strays(struct doctor *d)
{
    for (unsigned i = 0; i < d->looks_count; i++) {
        struct doctor_look *l = &d->looks[i];

        for (unsigned k = 0; k < d->looks_count; k++) {
            const struct doctor_look *other = &d->looks[k];

            if (is_stray(d, l, other) &&
                (l->home == NULL || weight(d, other) > weight(d, l->home))) {
                l->home = other;
            }
        }
        if (l->home != NULL) {
            judge_stray(d, l);
        }
    }
}

bool doctor_has_stray(const struct doctor *d, const struct doctor_look *l, uint64_t id)
{
    for (unsigned i = 0; i < d->looks_count; i++) {
        const struct doctor_look *stray = &d->looks[i];

        if (stray->home != NULL && doctor_same_cluster(d, stray->home, l) &&
            (id == 0 || id_at(l, stray) == id)) {
            return true;
        }
    }
    return false;
}

/* --- Replicas that refuse each other --------------------------------------------------------- */

#define FOREIGN_FILES "its configuration or data directory is not of this cluster, or too old"
#define COPIED_FILES  "two replicas have the same id, as after a copy of a disk"
#define DISTRUST                                                                                   \
    "one of them refuses the certificate of the other: a clock is wrong, or its data directory "   \
    "has another CA"

/* The faults that show that the other replica is running. For all others, `cause` is NULL. */
static const struct link_cause {
    const char *cause, *advice;
    /* In a managed cluster, this replaces `cause`, and the advice is to replace the replica. If it
     * is NULL, `cause` and `advice` apply to managed clusters too. */
    const char *managed_cause;
} causes[LINK_FAULTS] = {
    [LINK_FAULT_OTHER_CLUSTER_ID] =
        {"they have different values of cluster-name or cluster-id, or other ids in "
         "initial-cluster",
         "make these options equal", FOREIGN_FILES},
    [LINK_FAULT_OTHER_IDENTITY] =
        {"they belong to different clusters",
         "correct the address, or give it the data directory of this cluster", FOREIGN_FILES},
    [LINK_FAULT_FOREIGN_DATA] =
        {"its data directory is that of another cluster, or too old",
         "give it the right data directory; or move this one aside, and keep it", FOREIGN_FILES},
    /* Advise_id() writes the advice. */
    [LINK_FAULT_OTHER_ID] = {"the replica at this address has another id", NULL,
                             "the replica at this address has another id"},
    [LINK_FAULT_SAME_ID] = {"both have the same id", "give each replica an id of its own",
                            COPIED_FILES},
    [LINK_FAULT_ID_IN_USE] = {"another process with the same id is connected",
                              "stop one of the two, and give each replica an id of its own",
                              COPIED_FILES},
    [LINK_FAULT_CERTIFICATE_ID] = {"a certificate for the links is that of another replica",
                                   "set peer-cert and peer-key to the files of its own id",
                                   "the replica at this address has another id"},
    [LINK_FAULT_NOT_A_MEMBER] = {"it is not a member of this cluster",
                                 "add it with callsign member add",
                                 "it is not a member of this cluster"},
    [LINK_FAULT_TOO_OLD] = {"its program is too old for this cluster",
                            "install the version of the others", NULL},
    [LINK_FAULT_CERTIFICATE_DATES] =
        {"a clock is wrong, or a certificate for the links has expired",
         "check the clocks of both machines, and the expiry of their certificates", NULL},
    [LINK_FAULT_TLS_MISMATCH] = {"only one of them uses TLS for the links",
                                 "set peer-cert, peer-key and peer-ca on all replicas, or on none",
                                 FOREIGN_FILES},
    [LINK_FAULT_CLOSED] = {"only one of them uses TLS for the links, or does not trust the "
                           "certificate of the other one",
                           "use peer-cert, peer-key and peer-ca of the same CA on all replicas",
                           DISTRUST},
    [LINK_FAULT_CERTIFICATE_REFUSED] =
        {"they do not trust each other's certificates for the links",
         "use peer-cert, peer-key and peer-ca of the same CA on all replicas", DISTRUST},
};

enum {
    OTHER_ID_WEIGHT = 1000, /* greater than any possible number of connections */
};

static bool lacks_in(const struct doctor_state *s, uint64_t id, struct doctor_link *ret_link)
{
    const struct callsign_member *m = doctor_member(&s->cluster, id);

    if (m == NULL || m->connected || s->cluster.replica_id == id) {
        return false;
    }
    *ret_link = s->links[m - s->cluster.members];
    return true;
}

/* Whether `l` has no connection to member `id`. `ret_link` gets the reason that `l` reports. */
static bool lacks(const struct doctor_look *l, uint64_t id, struct doctor_link *ret_link)
{
    return lacks_in(&l->first, id, ret_link) &&
           (!l->last.known || lacks_in(&l->last, id, ret_link));
}

/* Returns a replica that has no connection to member `id`, or NULL. If the cluster has a leader,
 * only v->source is considered. */
static const struct doctor_look *find_source(const struct doctor *d, const struct doctor_view *v,
                                             uint64_t id, struct doctor_link *ret_link)
{
    for (unsigned i = 0; i < d->looks_count; i++) {
        const struct doctor_look *l = &d->looks[i];

        if ((!v->led || l == v->source) && doctor_same_cluster(d, l, v->source) &&
            lacks(l, id, ret_link)) {
            return l;
        }
    }
    return NULL;
}

/* Writes the advice for a configuration that was copied from another machine without changing `id`.
 * A data directory belongs to one id, but in a new cluster it has no data and can be replaced. */
static void advise_id(const struct doctor *d, const struct doctor_view *v,
                      const struct callsign_member *m, struct doctor_finding *f)
{
    const bool fresh = !v->led && v->cluster->commit_index <= 1;

    doctor_say(f->advice,
               "set id = %" PRIu64 " in its configuration, or correct its address in "
               "initial-cluster; then start it",
               m->id);
    if (fresh) {
        doctor_add(f->advice, " with an empty data directory");
        doctor_add_job(d, f->command, DOCTOR_AFRESH, doctor_place(d, v, m));
    } else {
        doctor_add_job(d, f->command, DOCTOR_START, doctor_place(d, v, m));
    }
}

static void advise_link(const struct doctor *d, const struct doctor_view *v,
                        const struct callsign_member *m, const struct link_cause *cause,
                        struct doctor_finding *f)
{
    if (v->managed && cause->managed_cause != NULL) {
        doctor_say(f->why, "%s", cause->managed_cause);
        doctor_say(f->advice, "remove the cause, and restart it; ");
        if (doctor_is_chart(d, v->source) || !v->led) {
            doctor_add(f->advice, "keep its data, which may be the only copy");
        } else {
            doctor_add(f->advice,
                       "or replace it with callsign member invite --replace %" PRIu64
                       " (docs/operations/members.md, Replace a dead replica)",
                       m->id);
        }
        doctor_add(f->advice, ". Its log has the details");
        doctor_add_job(d, f->command, DOCTOR_LOG, doctor_place(d, v, m));
        return;
    }
    doctor_say(f->why, "%s", cause->cause);
    if (cause->advice == NULL) {
        advise_id(d, v, m, f);
        return;
    }
    doctor_say(f->advice, "%s; then restart replica %" PRIu64, cause->advice, m->id);
    doctor_add_job(d, f->command, DOCTOR_START, doctor_place(d, v, m));
}

bool doctor_advise_dns(const struct doctor *d, const char *address, bool is_unresolved,
                       struct doctor_finding *f)
{
    if (doctor_is_pod(d, address)) {
        /* The cache may also have the previous address of the pod, so any error is possible. */
        doctor_say(f->advice,
                   "the cache of DNS can hide a new pod, usually for 30 seconds. If this lasts "
                   "longer, check %s. Run doctor again, inside of Kubernetes",
                   is_unresolved ? "DNS and the headless Service" : "the network policies");
    } else if (is_unresolved) {
        doctor_say(f->advice, "add %s to DNS, or correct that name; then run doctor again",
                   doctor_host(address));
    } else {
        return false;
    }
    doctor_add_retry(d, f->command, &d->access);
    return true;
}

/* Gives general advice, for a reason that is not in `causes`. */
static void advise_address(const struct doctor *d, const struct doctor_view *v,
                           const struct callsign_member *m, struct doctor_finding *f)
{
    doctor_say(f->why,
               "the peer port is closed, the address is wrong, or the certificates do not match");
    doctor_say(f->advice,
               "open the peer port in the firewall, or correct the address in %s; then restart "
               "replica %" PRIu64,
               v->managed ? "its option peer" : "initial-cluster", m->id);
    doctor_add_job(d, f->command, DOCTOR_START, doctor_place(d, v, m));
}

/* Reports a missing connection to the member. Returns false without a report if no connection is
 * missing, or if the member is not known to run. */
static bool judge_link(struct doctor *d, const struct doctor_view *v,
                       const struct callsign_member *m)
{
    const struct doctor_look *look = doctor_look_of(d, v, m->id);
    struct doctor_link link = {.fault = LINK_FAULT_NONE};
    const struct doctor_look *from = find_source(d, v, m->id, &link);
    struct doctor_finding *f;
    const struct link_cause *cause = &causes[link.fault];
    bool runs;

    if (look != NULL) {
        runs = look->reach == DOCTOR_ANSWERS;
    } else {
        runs = cause->cause != NULL;
    }
    if (from == NULL || !runs) {
        return false;
    }
    f = doctor_find(d, v->led ? DOCTOR_WARNING : DOCTOR_BROKEN, "link_down");
    if (look != NULL) {
        doctor_say(f->what, "%s runs, but %s has no connection to it", doctor_name(look),
                   doctor_name(from));
    } else {
        doctor_say(f->what, "replica %" PRIu64 " at %s runs, but %s has no connection to it", m->id,
                   m->peer_address, doctor_name(from));
    }
    if (cause->cause != NULL) {
        advise_link(d, v, m, cause, f);
    } else if (doctor_advise_dns(d, m->peer_address, link.fault == LINK_FAULT_UNRESOLVED, f)) {
        doctor_say(f->why, "the address %s does not lead to it", m->peer_address);
    } else {
        advise_address(d, v, m, f);
    }
    if (link.why[0] != '\0') {
        doctor_add(f->why, " (%s)", link.why);
    }
    return true;
}

/* The number of missing connections from and to a member that runs. A replica with wrong options
 * has more of them than those that refuse it. A replica with a wrong id gets the highest count: it
 * displaces the member whose id it uses, and so causes the other failures. */
static unsigned count_missing(const struct doctor *d, const struct doctor_view *v, uint64_t id)
{
    struct doctor_link link;
    unsigned missing = 0;

    for (unsigned i = 0; i < d->looks_count; i++) {
        const struct doctor_look *l = &d->looks[i];

        for (unsigned k = 0; doctor_same_cluster(d, l, v->source) && k < v->cluster->members_count;
             k++) {
            uint64_t other = v->cluster->members[k].id;

            if ((l->id == id || other == id) && lacks(l, other, &link)) {
                missing += other == id && link.fault == LINK_FAULT_OTHER_ID ? OTHER_ID_WEIGHT : 1;
            }
        }
    }
    return missing;
}

unsigned doctor_judge_links(struct doctor *d, const struct doctor_view *v)
{
    const struct callsign_cluster *c = v->cluster;
    unsigned found = 0;
    unsigned tried = 0;

    for (unsigned n = 0; n < c->members_count; n++) {
        unsigned worst = 0;
        unsigned most = 0;

        for (unsigned i = 0; i < c->members_count; i++) {
            unsigned missing = count_missing(d, v, c->members[i].id);

            if ((tried & (1u << i)) == 0 && missing >= most) {
                worst = i;
                most = missing;
            }
        }
        if (!v->led && found != 0 && most < OTHER_ID_WEIGHT) {
            break; /* the remaining failures probably follow from the reported one */
        }
        tried |= 1u << worst;
        if (!doctor_has_stray(d, v->source, c->members[worst].id) &&
            judge_link(d, v, &c->members[worst])) {
            found |= 1u << worst;
        }
    }
    return found;
}
