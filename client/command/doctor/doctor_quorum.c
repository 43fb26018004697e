/* Finds out why a cluster has no leader, or may soon have none. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "client/command/doctor/doctor.h"

static void judge_lost_majority(struct doctor *d, const struct doctor_view *v)
{
    struct doctor_finding *f = doctor_find(d, DOCTOR_BROKEN, "majority_lost");

    doctor_say(f->what, "the majority is lost: %u of %u voters answer, %u are needed", v->answering,
               v->voters, v->needed);
    doctor_say(f->why,
               "replica%s %s %s not answer, so no leader can be elected: all writes and reads are "
               "refused, except stale reads",
               v->many ? "s" : "", v->missing, v->many ? "do" : "does");
    doctor_say(f->advice,
               "start replica%s %s. Only if they and their data directories are lost permanently, "
               "continue with one replica: callsignd recover (docs/operations/troubleshooting.md, "
               "A lost majority)",
               v->many ? "s" : "", v->missing);
    doctor_add_jobs(d, v, DOCTOR_START, false, f->command);
}

/* The address in `why`, or, if it is that of all interfaces, the same port on the host of `url`. */
static void add_place(char text[DOCTOR_TEXT_MAX], const char *address, const char *url)
{
    struct callsign_member m = {.id = 0};
    char place[DOCTOR_URL_MAX];

    (void)snprintf(m.http_address, sizeof(m.http_address), "%s", address);
    (void)snprintf(m.peer_address, sizeof(m.peer_address), "%s:", doctor_host(url));
    doctor_add(text, " ");
    doctor_add_word(text, doctor_member_url(&m, url, place) ? strstr(place, "://") + 3 : address);
}

/* Advises to add the replica. The command must be sent to the cluster that the replica wants to
 * join. */
static void judge_stranger(const struct doctor *d, const struct doctor_look *l,
                           struct doctor_finding *f)
{
    char words[DOCTOR_TEXT_MAX];
    char peer[CALLSIGN_ADDRESS_MAX] = "PEER_ADDRESS", http[CALLSIGN_ADDRESS_MAX] = "HTTP_ADDRESS";
    const char *add = strstr(l->first.cluster.why, "member add ");
    const char *cluster = NULL;

    for (unsigned i = 0; i < d->looks_count && cluster == NULL; i++) {
        cluster = d->looks[i].first.known && d->looks[i].first.cluster.leader_id != 0
                      ? d->looks[i].url
                      : NULL;
    }
    if (add != NULL) {
        (void)sscanf(add, "member add %*u %255s %255s", peer, http);
    }
    doctor_say(words, "member add %" PRIu64, l->id);
    add_place(words, peer, l->url);
    add_place(words, http, l->url);
    doctor_say(f->advice, "add it%s",
               cluster != NULL ? "" : "; CALLSIGN_ENDPOINTS must name replicas of the cluster");
    doctor_add_call(d, f->command, words, cluster);
}

void doctor_judge_outsider(struct doctor *d, const struct doctor_look *l, bool led)
{
    const char *why = l->first.cluster.why;
    struct doctor_finding *f =
        doctor_find(d, led ? DOCTOR_WARNING : DOCTOR_BROKEN, led ? "not_a_member" : "no_leader");

    doctor_say(f->what, "%s belongs to no cluster yet", doctor_name(l));
    doctor_say(f->why, "%s", why);
    if (strstr(why, "member add ") != NULL) {
        judge_stranger(d, l, f);
        return;
    }
    doctor_say(f->advice, "start the replicas in its option join, or name running members of the "
                          "cluster there; then restart it");
    doctor_add_job(d, f->command, DOCTOR_START, l->url);
}

/* A replica without data that does not vote until it has heard from all other voters, or NULL. */
static const struct doctor_look *find_waiting(const struct doctor *d, const struct doctor_view *v)
{
    for (unsigned i = 0; i < d->looks_count; i++) {
        const struct doctor_look *l = &d->looks[i];

        if (doctor_same_cluster(d, l, v->source) &&
            strcmp(l->first.trouble, "waits_for_replicas") == 0) {
            return l;
        }
    }
    return NULL;
}

static void judge_waiting(struct doctor *d, const struct doctor_view *v,
                          const struct doctor_look *l)
{
    struct doctor_finding *f = doctor_find(d, DOCTOR_BROKEN, "no_leader");

    doctor_say(f->what, "there is no leader: %s answers, but does not vote yet", doctor_name(l));
    doctor_say(f->why, "%s", l->first.cluster.why);
    doctor_say(
        f->advice,
        "start replica %s: a new cluster, and a replica that lost its data, need all replicas "
        "once. Only if it and its data directory are lost permanently, continue with another one: "
        "callsignd recover (docs/operations/troubleshooting.md, A lost majority)",
        v->missing[0] != '\0' ? v->missing : "that it waits for");
    doctor_add_jobs(d, v, DOCTOR_START, false, f->command);
    if (f->command[0] == '\0') {
        doctor_add_job(d, f->command, DOCTOR_LOG, l->url);
    }
}

/* A majority answers, but there is no leader. */
static void judge_leaderless(struct doctor *d, const struct doctor_view *v)
{
    const char *why = v->cluster->why;
    bool lost = strcmp(v->source->first.trouble, "data_lost") == 0;
    struct doctor_finding *f =
        doctor_find(d, DOCTOR_BROKEN, lost ? "cluster_in_doubt" : "no_leader");
    doctor_say(f->what, "there is no leader, although %u of %u voters answer", v->answering,
               v->voters);
    doctor_say(f->why, "%s", why[0] != '\0' ? why : "an election is in progress");
    if (lost) {
        doctor_say(f->advice, "restore the right files, or restart every replica in doubt once "
                              "with --accept-data-loss (docs/operations/troubleshooting.md, All "
                              "replicas in doubt); to see what each one has");
        doctor_add_jobs(d, v, DOCTOR_INSPECT, true, f->command);
    } else {
        doctor_say(f->advice, "an election takes a second: look again");
        doctor_add_retry(d, f->command, &d->access);
    }
}

static void judge_few_left(struct doctor *d, const struct doctor_view *v)
{
    struct doctor_finding *f = doctor_find(d, DOCTOR_WARNING, "no_failure_left");

    doctor_say(
        f->what,
        "the cluster does not survive another failure: %u of %u voters answer, %u are needed",
        v->answering, v->voters, v->needed);
    doctor_say(f->why, "replica%s %s %s not answer", v->many ? "s" : "", v->missing,
               v->many ? "do" : "does");
    doctor_say(f->advice,
               "start replica%s %s. If it is lost permanently, replace it: callsign member remove "
               "%s, then callsign member add with a new id",
               v->many ? "s" : "", v->missing, v->many ? "ID" : v->missing);
    doctor_add_jobs(d, v, DOCTOR_START, false, f->command);
}

/* The number of voters is allowed, but seldom intended. */
static void judge_count(struct doctor *d, const struct doctor_view *v)
{
    struct doctor_finding *f;

    if (v->voters != 1 && v->voters % 2 != 0) {
        return;
    }
    f = doctor_find(d, DOCTOR_NOTE, v->voters == 1 ? "single_voter" : "even_voters");
    if (v->voters == 1) {
        doctor_say(f->what, "the cluster has only one voter, and does not survive its failure");
        doctor_say(f->why, "three voters survive one failure, five survive two");
    } else {
        doctor_say(f->what, "the cluster stops if %u of its %u voters fail%s", v->voters / 2,
                   v->voters, v->voters == 2 ? "s" : ", as with one voter less");
        doctor_say(f->why, "the majority of %u is %u", v->voters, v->needed);
    }
    doctor_say(
        f->advice,
        "add a replica (docs/operations/members.md, Add a replica); the present ones are shown by");
    doctor_add_call(d, f->command, "member list", v->source->url);
}

static void judge_no_leader(struct doctor *d, const struct doctor_view *v)
{
    const struct doctor_look *waits = find_waiting(d, v);

    if (waits != NULL) {
        judge_waiting(d, v, waits);
    } else if (v->answering < v->needed) {
        judge_lost_majority(d, v);
    } else {
        judge_leaderless(d, v);
    }
}

void doctor_judge_quorum(struct doctor *d, const struct doctor_view *v, bool links)
{
    if (v->voters == 0) {
        doctor_judge_outsider(d, v->source, false);
        return;
    }
    if (doctor_has_stray(d, v->source, 0)) {
        return; /* the other replicas wait for it */
    }
    if (!v->led && !links) {
        judge_no_leader(d, v);
    } else if (v->led && v->voters > 2 && v->answering <= v->needed && v->answering < v->voters) {
        judge_few_left(d, v);
    }
    if (v->led) {
        judge_count(d, v);
    }
}
