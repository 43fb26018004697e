/* Finds out why a cluster has no leader, may soon have none, or cannot commit. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/decimal.h"
#include "command/doctor/doctor.h"

static const char *missing_noun(const struct doctor_view *v)
{
    return v->many ? "replicas" : "replica";
}

static void say_missing(char ret_text[DOCTOR_TEXT_MAX], const struct doctor_view *v)
{
    doctor_say(ret_text, "%s %s %s not answer", missing_noun(v), v->missing,
               v->many ? "do" : "does");
}

/* Appends how to continue with one replica. `survivor` is its id, or 0 if there is a choice. */
static void advise_recovery(const struct doctor *d, const struct doctor_view *v, uint64_t survivor,
                            struct doctor_finding *f)
{
    char ordinal[DECIMAL_MAX] = "ORDINAL";

    if (!doctor_is_chart(d, v->source)) {
        doctor_add(f->advice, "callsignd recover (docs/operations/recovery.md, A lost majority)");
        return;
    }
    if (survivor != 0) {
        decimal_format(survivor - 1, ordinal);
    }
    doctor_add(f->advice,
               DOCTOR_HELM "--set-string recover.survivor=%s,recover.clusterId=", ordinal);
    doctor_add_word(f->advice, v->cluster->cluster_id);
    doctor_add(f->advice, " (docs/operations/kubernetes.md)");
}

static void judge_lost_majority(struct doctor *d, const struct doctor_view *v)
{
    struct doctor_finding *f = doctor_find(d, DOCTOR_BROKEN, "majority_lost");

    doctor_say(f->what, "the majority is lost: %u of %u voters answer, %u are needed", v->answering,
               v->voters, v->needed);
    say_missing(f->why, v);
    doctor_add(
        f->why,
        ", so no leader can be elected: all writes and reads are refused, except stale reads");
    doctor_say(f->advice,
               "start %s %s. Only if they and their data directories are lost permanently, "
               "continue with one replica: ",
               missing_noun(v), v->missing);
    advise_recovery(d, v, v->answering == 1 ? v->source->id : 0, f);
    doctor_add_jobs(d, v, DOCTOR_START, false, f->command);
}

/* Copies `address` to `ret_place`. A wildcard host is replaced by the host of `url`. */
static void find_place(const char *address, const char *url, char ret_place[DOCTOR_URL_MAX])
{
    struct callsign_member m = {.id = 0};
    char found[DOCTOR_URL_MAX];

    (void)snprintf(m.http_address, sizeof(m.http_address), "%s", address);
    (void)snprintf(m.peer_address, sizeof(m.peer_address), "%s:", doctor_host(url));
    if (doctor_member_url(&m, url, found)) {
        address = strstr(found, "://") + 3;
    }
    (void)snprintf(ret_place, DOCTOR_URL_MAX, "%s", address);
}

/* The reason why a replica is not ready. /readyz tells it without a token. */
static const char *why_of(const struct doctor_look *l)
{
    return l->first.known ? l->first.cluster.why : l->ready_why;
}

static const struct doctor_trouble *trouble_of(const struct doctor_look *l)
{
    return l->first.known ? &l->first.trouble : &l->ready_trouble;
}

/* The URL of a replica that has a leader, or NULL. */
static const char *find_led(const struct doctor *d)
{
    for (const struct doctor_look *l = d->looks; l < d->looks + d->looks_count; l++) {
        if (l->first.known && l->first.cluster.leader_id != 0) {
            return l->url;
        }
    }
    return NULL;
}

/* Advises to add the replica. The command must be sent to the cluster that the replica wants to
 * join. */
static void advise_membership(const struct doctor *d, const struct doctor_look *l,
                              struct doctor_finding *f)
{
    char words[DOCTOR_TEXT_MAX];
    char peer_place[DOCTOR_URL_MAX], http_place[DOCTOR_URL_MAX];
    const struct doctor_trouble *t = trouble_of(l);
    const char *peer = t->peer_address[0] != '\0' ? t->peer_address : "PEER_ADDRESS";
    const char *http = t->http_address[0] != '\0' ? t->http_address : "HTTP_ADDRESS";
    const char *cluster = find_led(d);

    find_place(peer, l->url, peer_place);
    find_place(http, l->url, http_place);
    if (doctor_is_managed(d, l)) {
        const struct doctor_rejoin rejoin = {peer_place, http_place, cluster, 0};

        doctor_say(f->why, "the cluster does not count this replica as a member");
        doctor_say(f->advice, "let its host join again; this needs an admin token");
        doctor_add_rejoin(d, f->command, &rejoin);
    } else {
        doctor_say(words, "member add %" PRIu64 " ", l->id);
        doctor_add_word(words, peer_place);
        doctor_add(words, " ");
        doctor_add_word(words, http_place);
        doctor_say(f->advice, "add it");
        doctor_add_call(d, f->command, words, cluster);
    }
    if (cluster == NULL) {
        doctor_add(f->advice, "; CALLSIGN_ENDPOINTS must name replicas of the cluster");
    }
}

void doctor_judge_outsider(struct doctor *d, const struct doctor_look *l, bool led)
{
    const char *why = why_of(l);
    struct doctor_finding *f;

    if (led) {
        f = doctor_find(d, DOCTOR_WARNING, "not_a_member");
    } else {
        f = doctor_find(d, DOCTOR_BROKEN, "no_leader");
    }
    doctor_say(f->what, "%s belongs to no cluster yet", doctor_name(l));
    doctor_say(f->why, "%s", why);
    if (strcmp(trouble_of(l)->code, "not_a_member") == 0) {
        advise_membership(d, l, f);
        return;
    }
    doctor_say(f->advice, "start the replicas in its option join, or name running members of the "
                          "cluster there; then restart it");
    doctor_add_job(d, f->command, DOCTOR_START, l->url);
}

bool doctor_judge_mute_outsider(struct doctor *d, const struct doctor_look *l)
{
    if (strcmp(l->ready_trouble.code, "not_a_member") != 0) {
        return false;
    }
    doctor_judge_outsider(d, l, find_led(d) != NULL);
    return true;
}

/* A replica without data that does not vote until it has heard from all other voters, or NULL. */
static const struct doctor_look *find_waiting(const struct doctor *d, const struct doctor_view *v)
{
    for (unsigned i = 0; i < d->looks_count; i++) {
        const struct doctor_look *l = &d->looks[i];

        if (doctor_same_cluster(d, l, v->source) &&
            strcmp(l->first.trouble.code, "waits_for_replicas") == 0) {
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
        "once. Only if it and its data directory are lost permanently, continue with another one: ",
        v->missing[0] != '\0' ? v->missing : "that it waits for");
    advise_recovery(d, v, 0, f);
    doctor_add_jobs(d, v, DOCTOR_START, false, f->command);
    if (f->command[0] == '\0') {
        doctor_add_job(d, f->command, DOCTOR_LOG, l->url);
    }
}

/* Only the replicas that lost data report the loss; a survivor just sees elections fail. An empty
 * replica may not know the token, so /readyz counts too. */
static const struct doctor_look *find_loss(const struct doctor *d, const struct doctor_view *v)
{
    const struct doctor_look *in_doubt = NULL;

    for (const struct doctor_look *l = d->looks; l < d->looks + d->looks_count; l++) {
        if (l->first.known && !doctor_same_cluster(d, l, v->source)) {
            continue;
        }
        if (trouble_of(l)->recover_on != 0) {
            return l;
        }
        if (strcmp(l->first.trouble.code, "data_lost") == 0) {
            in_doubt = l;
        }
    }
    return in_doubt;
}

static void judge_lost_volumes(struct doctor *d, const struct doctor_view *v,
                               const struct doctor_look *l)
{
    const uint64_t survivor = trouble_of(l)->recover_on;
    const struct callsign_member *m = doctor_member(v->cluster, survivor);
    struct doctor_finding *f = doctor_find(d, DOCTOR_BROKEN, "majority_lost");

    doctor_say(f->what, "the data of the majority is lost, so no election can succeed");
    doctor_say(f->why, "%s says: %s", doctor_name(l), why_of(l));
    doctor_say(f->advice,
               "mount the right volumes. Only if they are lost permanently, continue with replica "
               "%" PRIu64 ": ",
               survivor);
    advise_recovery(d, v, survivor, f);
    doctor_add(f->advice, "; to see what is left");
    if (m != NULL) {
        doctor_add_job(d, f->command, DOCTOR_INSPECT, doctor_place(d, v, m));
    } else {
        doctor_add_job(d, f->command, DOCTOR_LOG, l->url);
    }
}

/* Reports that there is no leader, although a majority responds. */
static void judge_leaderless(struct doctor *d, const struct doctor_view *v)
{
    const struct doctor_look *loss = find_loss(d, v);
    const char *why = why_of(loss != NULL ? loss : v->source);
    struct doctor_finding *f =
        doctor_find(d, DOCTOR_BROKEN, loss != NULL ? "cluster_in_doubt" : "no_leader");

    doctor_say(f->what, "there is no leader, although %u of %u voters answer", v->answering,
               v->voters);
    doctor_say(f->why, "%s", why[0] != '\0' ? why : "an election is in progress");
    if (loss != NULL) {
        doctor_say(f->advice, "restore the right files, or restart every replica in doubt once "
                              "with --accept-data-loss (docs/operations/recovery.md, All "
                              "replicas in doubt); to see what each one has");
        doctor_add_jobs(d, v, DOCTOR_INSPECT, true, f->command);
    } else {
        doctor_say(f->advice, "an election takes a second; run doctor again");
        doctor_add_retry(d, f->command, &d->access);
    }
}

static bool has_waiting_pod(const struct doctor *d)
{
    for (unsigned i = 0; i < d->looks_count; i++) {
        if (d->looks[i].reach == DOCTOR_WAITING) {
            return true;
        }
    }
    return false;
}

static void judge_few_left(struct doctor *d, const struct doctor_view *v)
{
    const char *id = v->many ? "ID" : v->missing;
    struct doctor_finding *f = doctor_find(d, DOCTOR_WARNING, "no_failure_left");

    doctor_say(
        f->what,
        "the cluster does not survive another failure: %u of %u voters answer, %u are needed",
        v->answering, v->voters, v->needed);
    say_missing(f->why, v);
    if (has_waiting_pod(d)) {
        /* Its volume may be the only copy of another cluster. */
        doctor_say(f->advice, "look for the reason in the logs");
        doctor_add_jobs(d, v, DOCTOR_LOG, false, f->command);
        return;
    }
    doctor_say(f->advice, "start %s %s. If it is lost permanently, replace it: ", missing_noun(v),
               v->missing);
    if (doctor_is_pod(d, v->source->url)) {
        doctor_add(f->advice, DOCTOR_NEW_VOLUME);
    } else if (v->managed) {
        doctor_add(f->advice,
                   "callsign member invite --replace %s, then callsignd join on the new host", id);
    } else {
        doctor_add(f->advice, "callsign member remove %s, then callsign member add with a new id",
                   id);
    }
    doctor_add_jobs(d, v, DOCTOR_START, false, f->command);
}

/* Reports a single voter or an even number of voters, which is allowed but seldom intended. */
static void judge_count(struct doctor *d, const struct doctor_view *v)
{
    struct doctor_finding *f;

    if (v->voters != 1 && v->voters % 2 != 0) {
        return;
    }
    if (v->voters == 1) {
        f = doctor_find(d, DOCTOR_NOTE, "single_voter");
        doctor_say(f->what, "the cluster has only one voter, and does not survive its failure");
        doctor_say(f->why, "three voters survive one failure, five survive two");
    } else {
        f = doctor_find(d, DOCTOR_NOTE, "even_voters");
        doctor_say(f->what, "the cluster stops if %u of its %u voters fail%s", v->voters / 2,
                   v->voters, v->voters == 2 ? "s" : ", as with one voter less");
        doctor_say(f->why, "the majority of %u is %u", v->voters, v->needed);
    }
    if (doctor_is_chart(d, v->source)) {
        doctor_say(f->advice,
                   "the voters follow the value replicas of the chart, so wait for the pods. After "
                   "kubectl scale, run " DOCTOR_HELM
                   "--set replicas=NUMBER; the present ones are shown by");
        doctor_add_call(d, f->command, "member list", v->source->url);
        return;
    }
    if (v->managed) {
        doctor_say(f->advice, "add a replica (docs/operations/members.md, Add a replica); with an "
                              "admin token, the command for the new host is printed by");
        doctor_add_call(d, f->command, "member invite", v->source->url);
        return;
    }
    doctor_say(
        f->advice,
        "add a replica (docs/operations/members.md, Add a replica); the present ones are shown by");
    doctor_add_call(d, f->command, "member list", v->source->url);
}

/* Returns a replica that waits for the file of --confirm-bootstrap, or NULL. */
static const struct doctor_look *find_unconfirmed(const struct doctor *d,
                                                  const struct doctor_view *v)
{
    for (const struct doctor_look *l = d->looks; l < d->looks + d->looks_count; l++) {
        if (doctor_same_cluster(d, l, v->source) && trouble_of(l)->is_unconfirmed) {
            return l;
        }
    }
    return NULL;
}

/* The command does not confirm the bootstrap, because users paste it without a decision. */
static void judge_unconfirmed(struct doctor *d, const struct doctor_look *l)
{
    struct doctor_finding *f = doctor_find(d, DOCTOR_BROKEN, "bootstrap_unconfirmed");

    doctor_say(f->what, "there is no cluster: it is new, or all its data is lost");
    doctor_say(f->why, "%s says: %s", doctor_name(l), why_of(l));
    doctor_say(f->advice, "if a cluster has existed, mount its disks, or first read "
                          "docs/operations/recovery.md, Locks after a loss of data. To start a new "
                          "one, create that file on each replica; its path is shown by");
    doctor_add_job(d, f->command, DOCTOR_LOG, l->url);
}

static void judge_no_leader(struct doctor *d, const struct doctor_view *v)
{
    const struct doctor_look *waits = find_waiting(d, v);
    const struct doctor_look *unconfirmed = find_unconfirmed(d, v);

    if (unconfirmed != NULL) {
        judge_unconfirmed(d, unconfirmed);
    } else if (waits != NULL) {
        judge_waiting(d, v, waits);
    } else if (v->answering < v->needed) {
        judge_lost_majority(d, v);
    } else {
        judge_leaderless(d, v);
    }
}

/* A lack of space also makes a replica unready. */
static bool is_behind(const struct doctor_look *l)
{
    if (l == NULL || !l->first.known) {
        return false;
    }
    return !l->first.cluster.ready && l->first.metrics[DOCTOR_STORAGE_SPACE] == 0;
}

/* A replica whose disk hangs still responds, but falls behind. */
static void add_laggards(const struct doctor *d, const struct doctor_view *v,
                         char why[DOCTOR_TEXT_MAX])
{
    for (unsigned i = 0; i < v->cluster->members_count; i++) {
        const struct callsign_member *m = &v->cluster->members[i];
        const struct doctor_look *l = doctor_look_of(d, v, m->id);

        if (is_behind(l) || (m->lag_known && m->lag > 0)) {
            doctor_add(why, "; replica %" PRIu64 " is not up to date", m->id);
        }
    }
}

static void judge_cannot_commit(struct doctor *d, const struct doctor_view *v)
{
    struct doctor_finding *f = doctor_find(d, DOCTOR_BROKEN, "cannot_commit");

    doctor_say(f->what, "there is a leader, but all writes fail, and no lock changes its holder");
    doctor_say(f->why, "%s", v->cluster->why);
    if (v->missing[0] != '\0') {
        doctor_add(f->why, "; no response from %s %s", missing_noun(v), v->missing);
    }
    add_laggards(d, v, f->why);
    for (const struct doctor_look *l = d->looks; l < d->looks + d->looks_count; l++) {
        if (doctor_same_cluster(d, l, v->source) && l->first.metrics[DOCTOR_STORAGE_SPACE] > 0) {
            doctor_add_job(d, f->command, DOCTOR_SPACE, l->url);
        }
    }
    if (f->command[0] != '\0') {
        doctor_say(f->advice, "free some space; the replicas then need no restart. If writes still "
                              "fail, look for disks that hang");
        return;
    }
    doctor_say(f->advice, "look for disks that are full or hang, and for slow links");
    doctor_add_jobs(d, v, DOCTOR_LOAD, true, f->command);
}

void doctor_judge_quorum(struct doctor *d, const struct doctor_view *v, bool links)
{
    const struct doctor_look *loss = find_loss(d, v);

    if (!v->led && loss != NULL && trouble_of(loss)->recover_on != 0) {
        judge_lost_volumes(d, v, loss);
        return;
    }
    if (v->voters == 0) {
        doctor_judge_outsider(d, v->source, false);
        return;
    }
    if (doctor_has_stray(d, v->source, 0)) {
        return; /* the other replicas wait for the stray, which is already reported */
    }
    if (!v->led && !links) {
        judge_no_leader(d, v);
    } else if (v->cannot_commit) {
        judge_cannot_commit(d, v);
    } else if (v->led && v->voters > 2 && v->answering <= v->needed && v->answering < v->voters) {
        judge_few_left(d, v);
    }
    if (v->led) {
        judge_count(d, v);
    }
}
