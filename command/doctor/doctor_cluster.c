/* Finds which replicas belong to the same cluster, and which of them answer. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "command/doctor/doctor.h"

const struct callsign_member *doctor_member(const struct callsign_cluster *c, uint64_t id)
{
    for (unsigned i = 0; i < c->members_count; i++) {
        if (c->members[i].id == id) {
            return &c->members[i];
        }
    }
    return NULL;
}

unsigned doctor_shared_addresses(const struct callsign_cluster *a, const struct callsign_cluster *b)
{
    unsigned shared = 0;

    for (unsigned i = 0; i < a->members_count; i++) {
        for (unsigned k = 0; k < b->members_count; k++) {
            if (a->members[i].peer_address[0] != '\0' &&
                strcmp(a->members[i].peer_address, b->members[k].peer_address) == 0) {
                shared++;
                break;
            }
        }
    }
    return shared;
}

static bool same_cluster_id(const struct doctor_look *a, const struct doctor_look *b)
{
    return a->first.known && b->first.known &&
           strcmp(a->first.cluster.cluster_id, b->first.cluster.cluster_id) == 0;
}

static bool has_no_addresses(const struct doctor_look *l)
{
    return l->first.cluster.members_count == 0 ||
           l->first.cluster.members[0].peer_address[0] == '\0';
}

/* Whether the member addresses allow that both replicas belong to one cluster. */
static bool may_be_related(const struct doctor_look *a, const struct doctor_look *b)
{
    return has_no_addresses(a) || has_no_addresses(b) ||
           doctor_shared_addresses(&a->first.cluster, &b->first.cluster) > 0;
}

/* A replica without an identity is old, has no data, or its cluster has just begun. It belongs to
 * the cluster with its cluster id and, if there are several, to the one that shares most addresses.
 */
const char *doctor_identity(const struct doctor *d, const struct doctor_look *l)
{
    const char *identity = l->first.levels.identity;
    unsigned most = 0;

    if (identity[0] != '\0') {
        return identity;
    }
    for (unsigned i = 0; i < d->looks_count; i++) {
        const struct doctor_look *other = &d->looks[i];
        unsigned shared;

        if (!same_cluster_id(l, other) || other->first.levels.identity[0] == '\0' ||
            !may_be_related(l, other)) {
            continue;
        }
        shared = doctor_shared_addresses(&l->first.cluster, &other->first.cluster);
        if (identity[0] == '\0' || shared > most) {
            identity = other->first.levels.identity;
            most = shared;
        }
    }
    return identity;
}

/* Clusters of release 0.1.0 have no identities, and often the same id. */
bool doctor_same_cluster(const struct doctor *d, const struct doctor_look *a,
                         const struct doctor_look *b)
{
    return same_cluster_id(a, b) && strcmp(doctor_identity(d, a), doctor_identity(d, b)) == 0 &&
           (doctor_identity(d, a)[0] != '\0' || may_be_related(a, b));
}

bool doctor_is_managed(const struct doctor *d, const struct doctor_look *l)
{
    for (const struct doctor_look *o = d->looks; o < d->looks + d->looks_count; o++) {
        const bool may_be_peer = !l->first.known || doctor_same_cluster(d, l, o);

        if (o->managed && may_be_peer) {
            return true;
        }
    }
    return false;
}

void doctor_list_voters(const struct callsign_cluster *c, char ret_list[DOCTOR_TEXT_MAX])
{
    ret_list[0] = '\0';
    for (unsigned i = 0; i < c->members_count; i++) {
        if (strcmp(c->members[i].role, "voter") == 0) {
            doctor_add(ret_list, "%s%" PRIu64 "=%s", ret_list[0] != '\0' ? "," : "",
                       c->members[i].id, c->members[i].peer_address);
        }
    }
}

/* --- The view of a cluster ---------------------------------------------------------------- */

static bool leads(const struct doctor_look *l)
{
    return l->first.known && l->first.cluster.leader_id == l->first.cluster.replica_id;
}

const struct doctor_look *doctor_look_of(const struct doctor *d, const struct doctor_view *v,
                                         uint64_t id)
{
    for (unsigned i = 0; i < d->looks_count; i++) {
        const struct doctor_look *l = &d->looks[i];

        if (l->id == id && (!l->first.known || doctor_same_cluster(d, l, v->source))) {
            return l;
        }
    }
    return NULL;
}

/* If the replica cannot be reached from here, the other replicas show whether it answers. */
static bool answers(const struct doctor *d, const struct doctor_view *v,
                    const struct callsign_member *m)
{
    const struct doctor_look *l = doctor_look_of(d, v, m->id);

    if (l != NULL && l->reach == DOCTOR_ANSWERS) {
        return true;
    }
    if (l != NULL && l->reach == DOCTOR_STUCK) {
        return false;
    }
    return m->connected;
}

static void count_voters(const struct doctor *d, struct doctor_view *v)
{
    for (unsigned i = 0; i < v->cluster->members_count; i++) {
        const struct callsign_member *m = &v->cluster->members[i];
        size_t len = strlen(v->missing);

        if (strcmp(m->role, "voter") != 0) {
            continue;
        }
        v->voters++;
        if (answers(d, v, m)) {
            v->answering++;
            continue;
        }
        v->many = len > 0;
        (void)snprintf(v->missing + len, sizeof(v->missing) - len, "%s%" PRIu64,
                       len > 0 ? ", " : "", m->id);
    }
    v->needed = v->voters / 2 + 1;
}

/* Prefers the state of the leader, then that with the highest term. */
static bool is_better_source(const struct doctor_look *l, const struct doctor_look *best)
{
    if (leads(l) != leads(best)) {
        return leads(l);
    }
    return l->first.cluster.term > best->first.cluster.term;
}

void doctor_fill_view(const struct doctor *d, const struct doctor_look *first,
                      struct doctor_view *ret)
{
    *ret = (struct doctor_view){.source = first, .managed = doctor_is_managed(d, first)};
    for (unsigned i = 0; i < d->looks_count; i++) {
        const struct doctor_look *l = &d->looks[i];

        if (!doctor_same_cluster(d, l, first)) {
            continue;
        }
        ret->led = ret->led || l->first.cluster.leader_id != 0;
        if (is_better_source(l, ret->source)) {
            ret->source = l;
        }
    }
    ret->cluster = &ret->source->first.cluster;
    ret->cannot_commit = strcmp(ret->source->first.trouble.code, "cannot_commit") == 0;
    count_voters(d, ret);
}

/* The address of a member, for commands on its machine. */
const char *doctor_place(const struct doctor *d, const struct doctor_view *v,
                         const struct callsign_member *m)
{
    const struct doctor_look *l = doctor_look_of(d, v, m->id);

    return l != NULL ? l->url : m->peer_address;
}

/* Adds the command for `job` on the machine of each voter that answers, or does not. */
void doctor_add_jobs(const struct doctor *d, const struct doctor_view *v, enum doctor_job job,
                     bool answer, char command[DOCTOR_TEXT_MAX])
{
    for (unsigned i = 0; i < v->cluster->members_count; i++) {
        const struct callsign_member *m = &v->cluster->members[i];

        if (strcmp(m->role, "voter") == 0 && answers(d, v, m) == answer) {
            doctor_add_job(d, command, job, doctor_place(d, v, m));
        }
    }
}
