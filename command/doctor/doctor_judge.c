/* Finds problems of a whole cluster, from the states of its replicas. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "command/doctor/doctor.h"

enum {
    LAG_MAX = 1000, /* in log entries; a healthy follower lacks only those in flight */
};

/* --- Each member ----------------------------------------------------------------- */

/* Without a port, a URL means 80 or 443, where a proxy may listen, but no replica does by
 * default. */
static bool lacks_port(const char *url)
{
    const char *from = strchr(url, ']');

    if (from == NULL) {
        from = strstr(url, "://") + 3;
    }
    return strchr(from, ':') == NULL;
}

static void judge_silent(struct doctor *d, const struct doctor_look *l, const struct doctor_view *v,
                         const struct callsign_member *m)
{
    bool others = m != NULL && m->connected && v->source != l;
    struct doctor_finding *f =
        doctor_find(d, DOCTOR_WARNING, others ? "replica_hidden" : "replica_unreachable");

    if (others) {
        doctor_say(f->what, "%s cannot be reached from here", doctor_name(l));
        doctor_say(f->why, "%s; but %s is connected to it", l->why, doctor_name(v->source));
        if (doctor_advise_dns(d, l->url, l->is_unresolved, f)) {
            return;
        }
        doctor_say(f->advice, "check the firewall, and the option http in its configuration; its "
                              "log has the address");
        doctor_add_job(d, f->command, DOCTOR_LOG, l->url);
        return;
    }
    doctor_say(f->what, "%s does not answer", doctor_name(l));
    if (lacks_port(l->url)) {
        char url[DOCTOR_URL_MAX + 8];

        (void)snprintf(url, sizeof(url), "%s:8101", l->url);
        doctor_say(f->why, "the address has no port: %s", l->why);
        doctor_say(f->advice, "write the port of its option http, which is 8101 by default");
        doctor_add_call(d, f->command, "doctor", url);
        return;
    }
    doctor_say(f->why, "%s", l->why);
    if (v != NULL) {
        doctor_add(f->why, "; no other replica reaches it either");
    }
    doctor_say(f->advice, "start it; if that fails, the reason is shown");
    doctor_add_job(d, f->command, DOCTOR_START, l->url);
}

/* Writes the advice for a member that was added, but does not run. */
static void advise_start(const struct doctor *d, const struct doctor_view *v,
                         const struct callsign_member *m, struct doctor_finding *f)
{
    char join[DOCTOR_TEXT_MAX];

    doctor_say(f->why, "it was added but does not run: no replica has a connection to it");
    if (doctor_is_chart(d, v->source)) {
        doctor_say(f->advice, "restart its pod");
    } else if (v->managed) {
        doctor_say(f->advice,
                   "start it; or, if callsignd join did not finish on its host, repeat that with "
                   "callsign member invite --replace %" PRIu64,
                   m->id);
    } else {
        doctor_list_voters(v->cluster, join);
        doctor_say(f->advice,
                   "start it with id = %" PRIu64 ", cluster-id = %s and join = %s in its "
                   "configuration",
                   m->id, v->cluster->cluster_id, join);
    }
    doctor_add(f->advice, "; or, if it was added by mistake, callsign member remove %" PRIu64,
               m->id);
    doctor_add_job(d, f->command, DOCTOR_START, doctor_place(d, v, m));
}

static void judge_role(struct doctor *d, const struct doctor_view *v,
                       const struct callsign_member *m)
{
    struct doctor_finding *f;

    if (strcmp(m->role, "voter") == 0) {
        return;
    }
    f = doctor_find(d, DOCTOR_WARNING, "not_a_voter");
    doctor_say(f->what, "replica %" PRIu64 " is a %s and does not vote", m->id, m->role);
    if (!m->connected) {
        advise_start(d, v, m, f);
        return;
    }
    doctor_say(
        f->why,
        "it becomes a voter automatically when it has caught up and all voters answer; it is "
        "%" PRIu64 " log entries behind",
        m->lag);
    if (v->missing[0] != '\0') {
        doctor_add(f->why, ", and these voters do not answer: %s", v->missing);
        doctor_say(f->advice, "start these voters");
    } else {
        doctor_say(f->advice, "wait; its state is shown by");
    }
    doctor_add_jobs(d, v, DOCTOR_START, false, f->command);
    if (f->command[0] == '\0') {
        doctor_add_call(d, f->command, "member list", v->source->url);
    }
}

/* Reports a member that lags in both readings of the leader's state. */
static void judge_lag(struct doctor *d, const struct doctor_view *v,
                      const struct callsign_member *m)
{
    const struct doctor_state *last = &v->source->last;
    const struct callsign_member *later;
    const char *trend = "it does not catch up";
    struct doctor_finding *f;

    if (!last->known || !m->lag_known || m->lag < LAG_MAX) {
        return;
    }
    later = doctor_member(&last->cluster, m->id);
    if (later == NULL || !later->lag_known || later->lag < LAG_MAX) {
        return;
    }
    if (later->lag < m->lag) {
        trend = "it catches up";
    } else if (later->lag > m->lag) {
        trend = "it falls further behind";
    }
    f = doctor_find(d, DOCTOR_WARNING, "replica_lags");
    doctor_say(f->what, "replica %" PRIu64 " is %" PRIu64 " log entries behind", m->id, later->lag);
    doctor_say(f->why, "%s: its disk or network is too slow for the load, or it hangs", trend);
    doctor_say(f->advice, "look for what keeps its CPUs and disks busy, or restart it");
    doctor_add_job(d, f->command, DOCTOR_LOAD, doctor_place(d, v, m));
}

static void judge_member(struct doctor *d, const struct doctor_view *v,
                         const struct callsign_member *m)
{
    const struct doctor_look *l = doctor_look_of(d, v, m->id);
    struct doctor_finding *f;

    if (l == NULL && !m->connected && strcmp(m->role, "voter") == 0) {
        f = doctor_find(d, DOCTOR_WARNING, "replica_unreachable");
        doctor_say(f->what, "replica %" PRIu64 " (peer address %s) does not answer", m->id,
                   m->peer_address);
        doctor_say(f->why, "%s has no connection to it, and its HTTP address is not known",
                   doctor_name(v->source));
        doctor_say(f->advice, "start it; if that fails, the reason is shown");
        doctor_add_job(d, f->command, DOCTOR_START, m->peer_address);
    } else if (l != NULL && l->reach == DOCTOR_SILENT) {
        judge_silent(d, l, v, m);
    }
    if (doctor_judge_catchup(d, v, m)) {
        return;
    }
    judge_role(d, v, m);
    judge_lag(d, v, m);
}

static void judge_stale(struct doctor *d, const struct doctor_look *l)
{
    struct doctor_finding *f = doctor_find(d, DOCTOR_WARNING, "replica_stale");

    doctor_say(f->what, "%s is not up to date, and has closed its event streams", doctor_name(l));
    doctor_say(f->why, "%s", l->first.cluster.why);
    doctor_say(f->advice, "check its disk and its links to the leader, or restart it");
    doctor_add_job(d, f->command, DOCTOR_LOAD, l->url);
}

static void judge_restore_due(struct doctor *d, const struct doctor_look *l)
{
    struct doctor_finding *f = doctor_find(d, DOCTOR_BROKEN, "restore_due");

    doctor_say(f->what, "%s refuses all requests about names", doctor_name(l));
    doctor_say(f->why, "%s", l->first.cluster.why);
    if (doctor_is_chart(d, l)) {
        doctor_say(f->advice,
                   "run " DOCTOR_HELM "--set-string restore.id=NEW_WORD,restore.clusterId=");
        doctor_add_word(f->advice, l->first.cluster.cluster_id);
        doctor_add(f->advice, "; or ");
    }
    doctor_add(f->advice, "restore the newest backup, with its name in place of FILE");
    doctor_add_call(d, f->command, "snapshot restore FILE", l->url);
}

static void judge_low_level(struct doctor *d, const struct doctor_look *l)
{
    struct doctor_finding *f = doctor_find(d, DOCTOR_BROKEN, "level_too_low");

    doctor_say(f->what, "%s refuses all requests about names", doctor_name(l));
    doctor_say(f->why, "%s", l->first.cluster.why);
    doctor_say(f->advice, "start, upgrade or remove the members that keep the level low; they have "
                          "no level, or a low one, in");
    doctor_add_call(d, f->command, "member list", l->url);
}

/* Reports a replica that is not ready, although there is a leader. */
static void judge_readiness(struct doctor *d, const struct doctor_view *v,
                            const struct doctor_look *l)
{
    const struct callsign_cluster *c = &l->first.cluster;
    bool doubt = strcmp(c->state, "without_a_past") == 0;
    struct doctor_finding *f;

    if (doctor_is_catching_up(d, l)) {
        return;
    }
    if (c->members_count == 0 && v->led) {
        doctor_judge_outsider(d, l, true);
        return;
    }
    if (strcmp(l->first.trouble.code, "restore_due") == 0) {
        judge_restore_due(d, l);
        return;
    }
    if (strcmp(l->first.trouble.code, "level_too_low") == 0) {
        judge_low_level(d, l);
        return;
    }
    if (v->cannot_commit) {
        return; /* that finding has the cause, and this replica does not recover before it ends */
    }
    if (c->ready || !v->led || (l->first.counted && l->first.metrics[DOCTOR_STORAGE_SPACE] > 0)) {
        return;
    }
    if (strcmp(l->first.trouble.code, "stale") == 0) {
        judge_stale(d, l);
        return;
    }
    if (doubt) {
        f = doctor_find(d, DOCTOR_WARNING, "replica_in_doubt");
        doctor_say(f->what, "%s does not vote: its log is in doubt, or lost", doctor_name(l));
    } else {
        f = doctor_find(d, DOCTOR_WARNING, "replica_not_ready");
        doctor_say(f->what, "%s is not ready", doctor_name(l));
    }
    doctor_say(f->why, "%s", l->ready_why[0] != '\0' ? l->ready_why : "it is catching up");
    if (doubt && v->missing[0] != '\0') {
        doctor_say(f->advice,
                   "it has to hear from every voter once: start those that do not answer");
    } else {
        doctor_say(f->advice, "it recovers automatically; run doctor again");
    }
    if (doubt) {
        doctor_add_jobs(d, v, DOCTOR_START, false, f->command);
    }
    if (f->command[0] == '\0') {
        doctor_add_retry(d, f->command, &d->access);
    }
}

/* --- Differences between replicas --------------------------------------------------- */

static bool differ(const struct doctor_state *a, const struct doctor_state *b)
{
    return a->known && b->known && a->cluster.applied_index == b->cluster.applied_index &&
           a->digest[0] != '\0' && b->digest[0] != '\0' && strcmp(a->digest, b->digest) != 0;
}

static void judge_pair(struct doctor *d, const struct doctor_look *a, const struct doctor_look *b)
{
    struct doctor_finding *f;

    if (differ(&a->first, &b->first) || differ(&a->last, &b->last)) {
        f = doctor_find(d, DOCTOR_BROKEN, "replicas_differ");
        doctor_say(f->what, "%s and %s have different registries", doctor_name(a), doctor_name(b));
        doctor_say(f->why,
                   "their digests differ after the same log entry, which is a bug in callsign");
        doctor_say(f->advice,
                   "copy the data directories of all replicas and report the error; then ");
        if (doctor_is_chart(d, a)) {
            doctor_add(f->advice,
                       "find the replica that differs from the majority, and " DOCTOR_NEW_VOLUME);
        } else if (doctor_is_managed(d, a)) {
            doctor_add(f->advice, "stop the replica that differs from the majority, and replace it "
                                  "with callsign member invite --replace ID");
        } else {
            doctor_add(f->advice,
                       "start the replica that differs from the majority with an empty directory");
        }
        doctor_add(f->advice, ". To compare them");
        doctor_add_call(d, f->command, "status --json", a->url);
        doctor_add_call(d, f->command, "status --json", b->url);
    }
    if (a->version[0] != '\0' && b->version[0] != '\0' && strcmp(a->version, b->version) != 0) {
        f = doctor_find(d, DOCTOR_NOTE, "versions_differ");
        doctor_say(f->what, "%s has version %s, and %s has version %s", doctor_name(a), a->version,
                   doctor_name(b), b->version);
        doctor_say(f->why, "this is normal during an upgrade");
        doctor_say(f->advice, "install the newer version on both; the feature levels are shown by");
        doctor_add_call(d, f->command, "member list", a->url);
    }
}

static void judge_elections(struct doctor *d, const struct doctor_view *v)
{
    const struct doctor_state *last = &v->source->last;
    struct doctor_finding *f;

    if (!last->known || last->cluster.term <= v->cluster->term) {
        return;
    }
    f = doctor_find(d, DOCTOR_WARNING, "elections");
    doctor_say(f->what,
               "the leader changes often: term %" PRIu64 " became %" PRIu64 " during the check",
               v->cluster->term, last->cluster.term);
    doctor_say(f->why,
               "--election-timeout-ms is too short for the network, the disks or the load, or "
               "replicas were restarted");
    doctor_say(f->advice, "use a longer --election-timeout-ms on every replica; the log of the "
                          "leader has the reasons");
    doctor_add_job(d, f->command, DOCTOR_LOG, v->source->url);
}

static void judge_unleased(struct doctor *d, const struct doctor_look *l)
{
    struct doctor_finding *f;

    if (l->unleased == 0) {
        return;
    }
    f = doctor_find(d, DOCTOR_NOTE, "names_unleased");
    doctor_say(f->what, "names remain registered if their node dies: %" PRIu64, l->unleased);
    doctor_say(f->why, "their nodes never took a lease");
    doctor_say(f->advice,
               "let these nodes take a lease, or remove the names if their processes have exited; "
               "the option require-leases of the replicas refuses new ones. To list them");
    doctor_add_call(d, f->command, "list --unleased", l->url);
}

/* Returns a string that distinguishes the cluster of `l` from others with the same cluster id. */
static const char *name_cluster(const struct doctor *d, const struct doctor_look *l)
{
    const char *identity = doctor_identity(d, l);

    if (identity[0] == '\0' && l->first.cluster.members_count > 0) {
        return l->first.cluster.members[0].peer_address;
    }
    return identity;
}

/* Reports that two endpoints belong to different clusters. */
static void judge_two_clusters(struct doctor *d, const struct doctor_look *a,
                               const struct doctor_look *b)
{
    const bool alike = strcmp(a->first.cluster.cluster_id, b->first.cluster.cluster_id) == 0;
    const bool alone = a->first.cluster.members_count == 1 && b->first.cluster.members_count == 1;
    struct doctor_finding *f = doctor_find(d, DOCTOR_BROKEN, "two_clusters");

    doctor_say(f->what, "%s and %s belong to different clusters", doctor_name(a), doctor_name(b));
    if (alike) {
        doctor_say(f->why, "%s and %s", name_cluster(d, a), name_cluster(d, b));
    } else {
        doctor_say(f->why, "%s and %s", a->first.cluster.cluster_id, b->first.cluster.cluster_id);
    }
    doctor_add(f->why, ": names that are registered in one cluster are not in the other");
    if (doctor_is_chart(d, a) && doctor_is_chart(d, b)) {
        doctor_add(f->why, "; each release of the chart is a cluster");
    } else if (doctor_is_managed(d, a) && doctor_is_managed(d, b)) {
        doctor_add(f->why, "; each callsignd init creates a cluster");
        doctor_say(
            f->advice,
            "if they should be one cluster, move the data directory of one host aside (it "
            "may be the only copy of its names), and add the host with callsign member invite "
            "(docs/operations/members.md, Add a replica); otherwise ");
    } else if (alone) {
        doctor_add(f->why,
                   "; each has one replica, as after a first start without initial-cluster");
        doctor_say(f->advice,
                   "if they should be one cluster, set the same initial-cluster on both, and start "
                   "them with new data directories; only the old ones have their names and values "
                   "(docs/operations/own-certificates.md); otherwise ");
    }
    doctor_add(f->advice, "give every client the replicas of only one cluster in --endpoint and "
                          "CALLSIGN_ENDPOINTS; to compare the clusters");
    doctor_add_call(d, f->command, "status", a->url);
    doctor_add_call(d, f->command, "status", b->url);
}

/* --- All findings --------------------------------------------------------------------- */

static void judge_cluster(struct doctor *d, const struct doctor_look *first)
{
    struct doctor_view v;
    unsigned links;

    doctor_fill_view(d, first, &v);
    if (doctor_judge_releases(d, v.source, v.led)) {
        return;
    }
    links = doctor_judge_links(d, &v);
    for (unsigned i = 0; i < v.cluster->members_count; i++) {
        const struct callsign_member *m = &v.cluster->members[i];

        if ((links & (1u << i)) == 0 && !doctor_has_stray(d, v.source, m->id)) {
            judge_member(d, &v, m);
        }
    }
    doctor_judge_quorum(d, &v, links != 0);
    for (unsigned i = 0; i < d->looks_count; i++) {
        if (doctor_same_cluster(d, &d->looks[i], first)) {
            judge_readiness(d, &v, &d->looks[i]);
            if (&d->looks[i] != first) {
                judge_pair(d, first, &d->looks[i]);
            }
        }
    }
    judge_elections(d, &v);
    judge_unleased(d, v.source);
    doctor_judge_levels(d, v.source);
    doctor_judge_ca(d, &v);
    doctor_judge_capacity(d, &v);
}

/* Whether the replica `l` is a member of a known cluster. */
static bool is_member(const struct doctor *d, const struct doctor_look *l)
{
    for (unsigned i = 0; l->id != 0 && i < d->looks_count; i++) {
        const struct doctor_look *other = &d->looks[i];

        if (other->first.known && doctor_member(&other->first.cluster, l->id) != NULL) {
            return true;
        }
    }
    return false;
}

/* Judges each cluster once. Returns the number of replicas whose state is known. */
static unsigned judge_clusters(struct doctor *d)
{
    const struct doctor_look *before = NULL;
    unsigned known = 0;

    for (unsigned i = 0; i < d->looks_count; i++) {
        const struct doctor_look *l = &d->looks[i];
        bool seen = l->home != NULL;

        for (unsigned k = 0; k < i; k++) {
            seen = seen || doctor_same_cluster(d, &d->looks[k], l);
        }
        if (l->first.known) {
            known++;
        }
        if (l->first.known && !seen) {
            if (before != NULL) {
                judge_two_clusters(d, before, l);
            }
            judge_cluster(d, l);
            before = l;
        }
    }
    return known;
}

void doctor_judge(struct doctor *d)
{
    unsigned known;

    d->findings_count = 0;
    doctor_judge_strays(d);
    known = judge_clusters(d);
    for (unsigned i = 0; i < d->looks_count; i++) {
        const struct doctor_look *l = &d->looks[i];

        if (l->reach == DOCTOR_SILENT && !is_member(d, l)) {
            judge_silent(d, l, NULL, NULL);
        }
        doctor_judge_replica(d, l);
    }
    doctor_judge_clocks(d);
    doctor_judge_scheme(d);
    doctor_judge_tokens(d);
    doctor_judge_exposure(d);
    /* If no replica reports its state, the whole cluster counts as broken. */
    for (unsigned i = 0; known == 0 && i < d->findings_count; i++) {
        d->findings[i].severity = DOCTOR_BROKEN;
    }
}
