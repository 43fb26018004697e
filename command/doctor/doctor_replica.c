/* Finds problems of one replica, from its own state. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "client/c/net/loopback.h"
#include "command/doctor/doctor.h"

enum {
    NAMES_N = 4,
    /* A snapshot is overdue after this many log entries, which is about twelve missed snapshots.
     * The monitoring alert uses the same limit. */
    SNAPSHOT_OVERDUE = 200000,
    /* A large snapshot is due after one entry for each 4 KiB of it, and overdue after two. */
    SNAPSHOT_BYTES_PER_ENTRY = 2048,
    WRITES_MIN = 100, /* fewer writes are not enough to judge the speed of the disk */
};

struct doctor_finding *doctor_find(struct doctor *d, enum doctor_severity severity,
                                   const char *code)
{
    struct doctor_finding *f;

    if (d->findings_count < DOCTOR_FINDINGS_MAX) {
        d->findings_count++;
    }
    f = &d->findings[d->findings_count - 1];
    *f = (struct doctor_finding){.severity = severity, .code = code};
    return f;
}

const char *doctor_name(const struct doctor_look *l)
{
    static char names[NAMES_N][DOCTOR_URL_MAX + 32];
    static unsigned next;
    char *name = names[next++ % NAMES_N];

    if (l->id != 0) {
        (void)snprintf(name, sizeof(names[0]), "replica %" PRIu64 " (%s)", l->id, l->url);
    } else {
        (void)snprintf(name, sizeof(names[0]), "%s", l->url);
    }
    return name;
}

const char *doctor_host(const char *url)
{
    static char hosts[NAMES_N][DOCTOR_URL_MAX];
    static unsigned next;
    char *host = hosts[next++ % NAMES_N];
    const char *begin = strstr(url, "://");
    const char *end = strrchr(url, ':');

    begin = begin != NULL ? begin + 3 : url;
    if (end == NULL || end < begin) {
        end = url + strlen(url);
    }
    (void)snprintf(host, sizeof(hosts[0]), "%.*s", (int)(end - begin), begin);
    return host;
}

/* --- Connections ------------------------------------------------------------------- */

static void advise_name(const struct doctor *d, const struct doctor_look *l,
                        struct doctor_finding *f)
{
    doctor_say(f->why, "its certificate is not valid for %s: %s", doctor_host(l->url), l->why);
    if (doctor_is_managed(d, l)) {
        doctor_say(f->advice,
                   "use a name of the certificate in --endpoint, or add this one to "
                   "http-name in its configuration and restart it; the valid names are shown by");
        doctor_add_job(d, f->command, DOCTOR_MANAGED_NAMES, l->url);
        return;
    }
    doctor_say(f->advice,
               "use a name of the certificate in --endpoint, or make a certificate with this "
               "one (docs/operations/own-certificates.md, Renew certificates); the valid names are "
               "shown by");
    doctor_add_job(d, f->command, DOCTOR_NAMES, l->url);
}

static void judge_untrusted(struct doctor *d, const struct doctor_look *l)
{
    /* libcurl reports a wrong host name with these words of OpenSSL and GnuTLS. */
    bool named = strstr(l->why, "subject name") == NULL && strstr(l->why, "does not match") == NULL;
    struct doctor_access access = d->access;
    struct doctor_finding *f;

    if (l->certificate_end != 0 && l->certificate_end <= d->now_s) {
        return; /* doctor_judge_credentials() reports it */
    }
    for (const struct doctor_look *o = d->looks; o < l; o++) {
        if (o->reach == DOCTOR_UNTRUSTED && strcmp(o->why, l->why) == 0) {
            return; /* an earlier finding has the same cause and the same command */
        }
    }
    f = doctor_find(d, DOCTOR_WARNING, "certificate_refused");
    doctor_say(f->what, "the certificate of %s is refused", doctor_name(l));
    if (strstr(l->why, CHANNEL_CLOCKS) != NULL) {
        doctor_say(f->why, "%s", l->why);
        doctor_say(f->advice, "set the clock that is wrong; both times are shown by");
        doctor_say(f->command, "date -u");
        doctor_add_job(d, f->command, DOCTOR_CLOCK, l->url);
        return;
    }
    if (!named) {
        advise_name(d, l, f);
        return;
    }
    if (d->access.ca_file != NULL) {
        doctor_say(f->why, "the CA that signed it is not in the file of --ca: %s", l->why);
    } else {
        doctor_say(f->why,
                   "--ca is missing, and the system does not know the CA that signed it: %s",
                   l->why);
    }
    doctor_say(f->advice, "get the CA certificate from the replica, and use it");
    doctor_add_job(d, f->command, DOCTOR_CA, l->url);
    doctor_add(f->command, " >callsign-ca.crt");
    access.ca_file = "callsign-ca.crt";
    doctor_add_retry(d, f->command, &access);
}

static void judge_other_server(struct doctor *d, const struct doctor_look *l)
{
    const struct callsign_member *m = doctor_peer_port(d, l->url);
    struct doctor_finding *f = doctor_find(d, DOCTOR_WARNING, "not_a_replica");

    doctor_say(f->what, "%s is not the HTTP address of a replica", l->url);
    if (m != NULL) {
        char url[DOCTOR_URL_MAX] = "";

        doctor_say(f->why, "it is the port for the other replicas of replica %" PRIu64, m->id);
        doctor_say(f->advice, "use its HTTP address");
        if (doctor_member_url(m, l->url, url)) {
            doctor_add_call(d, f->command, "doctor", url);
            return;
        }
    } else {
        doctor_say(f->why, "%s", l->why);
        doctor_say(f->advice, "use the address of the option http of a replica, not that of peer; "
                              "the programs that listen on its machine are shown by");
    }
    doctor_add_job(d, f->command, DOCTOR_LISTENERS, l->url);
}

static void judge_reach(struct doctor *d, const struct doctor_look *l)
{
    struct doctor_finding *f;

    switch (l->reach) {
    case DOCTOR_UNTRUSTED:
        judge_untrusted(d, l);
        break;
    case DOCTOR_GUARDED:
        f = doctor_find(d, DOCTOR_WARNING, "insecure_token");
        doctor_say(f->what, "%s was not asked", doctor_name(l));
        doctor_say(f->why, "%s", l->why);
        doctor_say(f->advice, "use https");
        doctor_add_retry(d, f->command, &d->access);
        break;
    case DOCTOR_STUCK:
        f = doctor_find(d, DOCTOR_WARNING, "replica_stuck");
        doctor_say(f->what, "%s accepts connections but does not answer", doctor_name(l));
        doctor_say(f->why, "%s", l->why);
        doctor_say(f->advice, "restart it");
        doctor_add_job(d, f->command, DOCTOR_START, l->url);
        break;
    case DOCTOR_WAITING:
        f = doctor_find(d, DOCTOR_WARNING, "pod_waits");
        doctor_say(f->what, "%s waits, and does not serve yet", doctor_name(l));
        doctor_say(f->why, "its pod needs the other pods, or a decision of the operator");
        doctor_say(f->advice, "keep its volume; the event pod_waits in its log says what it needs");
        doctor_add_job(d, f->command, DOCTOR_LOG, l->url);
        break;
    case DOCTOR_STRANGER:
        judge_other_server(d, l);
        break;
    case DOCTOR_ANSWERS:
    case DOCTOR_SILENT: /* doctor_judge() reports it, with what other replicas know */
    case DOCTOR_SCHEME: /* doctor_judge_scheme() reports it */
        break;
    }
}

/* All endpoints with a wrong scheme share one finding, because they usually come from one list. */
void doctor_judge_scheme(struct doctor *d)
{
    struct doctor_access access = d->access;
    struct doctor_finding *f = NULL;

    for (unsigned i = 0; i < d->looks_count; i++) {
        const char *url = d->looks[i].url;
        bool plain = strncmp(url, "http:", 5) == 0;
        const char *scheme = plain ? "https" : "http";

        if (d->looks[i].reach != DOCTOR_SCHEME) {
            continue;
        }
        if (f != NULL) {
            doctor_add(f->what, ", %s", url);
            continue;
        }
        f = doctor_find(d, DOCTOR_WARNING, "wrong_scheme");
        doctor_say(f->what, "the scheme must be %s: %s", scheme, url);
        doctor_say(f->why, "the server at this address %s TLS", plain ? "uses" : "does not use");
        if (plain || access.token_file == NULL || loopback_judge_url(url) == LOOPBACK_YES) {
            doctor_say(f->advice, "write %s:// in --endpoint and CALLSIGN_ENDPOINTS", scheme);
        } else {
            doctor_say(f->advice,
                       "switch TLS on (docs/operations/own-certificates.md, Certificates); or, "
                       "in a private network");
            access.insecure_token = true;
        }
    }
    if (f != NULL) {
        doctor_add_retry(d, f->command, &access);
    }
}

static bool refuses_token(const struct doctor_look *l)
{
    return l->reach == DOCTOR_ANSWERS && !l->first.known &&
           (strcmp(l->refused, "unauthorized") == 0 || strcmp(l->refused, "forbidden") == 0);
}

/* The tokens of a managed cluster are valid on all replicas. */
static void advise_new_token(const struct doctor *d, const struct doctor_look *l,
                             struct doctor_finding *f)
{
    doctor_say(f->advice, "give a token with the role read in --token-file. To create one, set "
                          "ADMIN_TOKEN_FILE to the file of an admin token (if there is none: "
                          "docs/operations/security.md, A lost admin token)");
    if (doctor_is_chart(d, l)) {
        doctor_add(f->advice, "; each pod has one in " DOCTOR_ADMIN_TOKEN);
    }
    doctor_say(f->command, "install -m 600 /dev/null doctor.token");
    doctor_add_new_token(d, f->command, l->url);
    doctor_add(f->command, " >doctor.token");
}

static const char *explain_refused_token(const struct doctor *d, const struct doctor_look *l,
                                         bool is_valid_elsewhere)
{
    if (strcmp(l->refused, "forbidden") == 0) {
        return "the token lacks the role read";
    }
    if (d->access.token_file == NULL) {
        return "there is no --token-file";
    }
    if (is_valid_elsewhere) {
        return "the token is valid only for other replicas";
    }
    return "the token is not valid for this replica";
}

/* With token files, a new token is made on the first replica, unless another one accepts the
 * present token. The others get the same file, so that the token is valid on all. */
void doctor_judge_tokens(struct doctor *d)
{
    struct doctor_access access = d->access;
    struct doctor_finding *f = NULL;
    const struct doctor_look *from = NULL;

    for (unsigned i = 0; i < d->looks_count && d->access.token_file != NULL; i++) {
        if (d->looks[i].first.known && !d->looks[i].open) {
            from = &d->looks[i];
        }
    }
    for (unsigned i = 0; i < d->looks_count; i++) {
        const struct doctor_look *l = &d->looks[i];

        if (!refuses_token(l) || doctor_is_catching_up(d, l)) {
            continue;
        }
        if (f == NULL) {
            f = doctor_find(d, DOCTOR_BROKEN, "token_refused");
            doctor_say(f->what, "the state can be read only with a valid token: %s",
                       doctor_name(l));
            doctor_say(f->why, "%s", explain_refused_token(d, l, from != NULL));
            if (from != NULL) {
                doctor_say(f->advice, "copy the file of tokens from a replica that accepts it");
            } else {
                doctor_say(f->advice,
                           "give a token with the role read in --token-file; to make one");
            }
        } else {
            doctor_add(f->what, ", %s", doctor_name(l));
        }
        if (doctor_is_managed(d, l)) {
            advise_new_token(d, l, f);
            access.token_file = "doctor.token";
            continue;
        }
        if (from != NULL) {
            doctor_add_tokens(d, f->command, from->url, l->url);
            continue;
        }
        doctor_say(f->command, "install -m 600 /dev/null doctor.token");
        doctor_add_job(d, f->command, DOCTOR_TOKEN, l->url);
        doctor_add(f->command, " >doctor.token");
        access.token_file = "doctor.token";
        from = l;
    }
    if (f != NULL) {
        doctor_add(f->command, " && sleep 1"); /* wait until all replicas have the token */
        doctor_add_retry(d, f->command, &access);
    }
}

static void judge_access(struct doctor *d, const struct doctor_look *l)
{
    struct doctor_finding *f;

    if (l->reach != DOCTOR_ANSWERS || l->first.known || refuses_token(l)) {
        return;
    }
    if (doctor_is_catching_up(d, l)) {
        return;
    }
    if (doctor_judge_mute_outsider(d, l)) {
        return;
    }
    f = doctor_find(d, DOCTOR_BROKEN, "state_not_told");
    doctor_say(f->what, "%s does not return its state: %s", doctor_name(l),
               l->refused[0] != '\0' ? l->refused : "no answer");
    doctor_say(f->why, "the status request failed or timed out; according to /readyz, it is %s",
               l->ready ? "ready" : "not ready");
    if (l->ready_why[0] != '\0') {
        doctor_add(f->why, ": %s", l->ready_why);
    }
    doctor_say(f->advice, "look for the reason in its log");
    doctor_add_job(d, f->command, DOCTOR_LOG, l->url);
}

/* --- Access from the network ---------------------------------------------------------- */

enum { NO_TOKENS = 1, NO_TLS = 2 };

static unsigned exposure(const struct doctor_look *l)
{
    unsigned how = 0;

    if (l->reach != DOCTOR_ANSWERS || loopback_judge_url(l->url) == LOOPBACK_YES) {
        return 0;
    }
    if (l->open) {
        how |= NO_TOKENS;
    }
    if (strncmp(l->url, "http://", 7) == 0) {
        how |= NO_TLS;
    }
    return how;
}

/* Adds one finding for all replicas with the same problem. */
static void judge_exposed(struct doctor *d, unsigned how, const char *lacks)
{
    char urls[DOCTOR_TEXT_MAX / 2] = "";
    char hosts[DOCTOR_TEXT_MAX] = "";
    struct doctor_finding *f;

    for (unsigned i = 0; i < d->looks_count; i++) {
        const char *url = d->looks[i].url;
        size_t used = strlen(urls);

        if (exposure(&d->looks[i]) == how) {
            (void)snprintf(urls + used, sizeof(urls) - used, "%s%s", used > 0 ? ", " : "", url);
            doctor_add(hosts, " ");
            doctor_add_word(hosts, doctor_host(url));
        }
    }
    if (urls[0] == '\0') {
        return;
    }
    f = doctor_find(d, DOCTOR_WARNING, "insecure");
    doctor_say(f->what, "open to the network without %s: %s", lacks, urls);
    doctor_say(f->why, "anyone on the network can %s",
               (how & NO_TOKENS) != 0 ? "read and change every name" : "read the tokens");
    doctor_say(f->advice,
               "set http-cert, http-key and tokens in place of insecure, on one replica after the "
               "other (docs/operations/own-certificates.md); a certificate is made by");
    doctor_say(f->command, "%s certs http%s",
               d->certifier != NULL ? d->certifier : "deploy/make-certificates", hosts);
}

void doctor_judge_exposure(struct doctor *d)
{
    judge_exposed(d, NO_TOKENS | NO_TLS, "tokens and TLS");
    judge_exposed(d, NO_TOKENS, "tokens");
    judge_exposed(d, NO_TLS, "TLS");
}

/* --- Metrics ------------------------------------------------------------------------ */

/* The increase of a counter between the two states. */
static uint64_t growth(const struct doctor_look *l, enum doctor_metric m)
{
    uint64_t before = l->first.metrics[m];
    uint64_t after = l->last.metrics[m];

    if (!l->last.counted || after <= before) {
        return 0;
    }
    return after - before;
}

static void judge_disk(struct doctor *d, const struct doctor_look *l)
{
    const uint64_t *m = l->first.metrics;
    uint64_t slow = m[DOCTOR_WRITES] - m[DOCTOR_WRITES_FAST];
    uint64_t overdue = MAX(SNAPSHOT_OVERDUE, m[DOCTOR_SNAPSHOT_BYTES] / SNAPSHOT_BYTES_PER_ENTRY);
    struct doctor_finding *f;

    if (m[DOCTOR_STORAGE_SPACE] > 0) {
        bool full = m[DOCTOR_STORAGE_SPACE] > 1;

        if (full) {
            f = doctor_find(d, DOCTOR_WARNING, "disk_full");
            doctor_say(f->what, "the disk of %s is full", doctor_name(l));
            doctor_say(f->why, "its log stops when the reserved space is used up; writes then need "
                               "a majority without this replica");
        } else {
            f = doctor_find(d, DOCTOR_WARNING, "disk_low");
            doctor_say(f->what, "the disk of %s has little space left", doctor_name(l));
            doctor_say(f->why, "the free space is below --disk-low-mib, so the replica gives up "
                               "leadership and refuses writes");
        }
        doctor_say(f->advice, "free some space, and it recovers automatically");
        doctor_add_job(d, f->command, DOCTOR_SPACE, l->url);
    }
    if (m[DOCTOR_WRITES] >= WRITES_MIN && slow * 100 > m[DOCTOR_WRITES]) {
        f = doctor_find(d, DOCTOR_WARNING, "disk_slow");
        doctor_say(f->what, "the disk of %s is slow", doctor_name(l));
        doctor_say(f->why,
                   "%" PRIu64 " of its %" PRIu64
                   " synced writes took more than 50 ms; every write waits for the disk of the "
                   "leader and those of a majority",
                   slow, m[DOCTOR_WRITES]);
        doctor_say(f->advice, "find other programs that use the disk");
        doctor_add_job(d, f->command, DOCTOR_LOAD, l->url);
    }
    if (m[DOCTOR_APPLIED] > m[DOCTOR_SNAPSHOT] + overdue) {
        f = doctor_find(d, DOCTOR_NOTE, "snapshot_overdue");
        doctor_say(f->what, "%s has made no snapshot for %" PRIu64 " log entries", doctor_name(l),
                   m[DOCTOR_APPLIED] - m[DOCTOR_SNAPSHOT]);
        doctor_say(f->why, "%s", "its log grows, and a restart takes longer");
        doctor_say(
            f->advice,
            "look for snapshot_failed in its log, and check the free space and snapshot-threshold");
        doctor_add_job(d, f->command, DOCTOR_LOG, l->url);
    }
}

static void judge_load(struct doctor *d, const struct doctor_look *l)
{
    const uint64_t *m = l->first.metrics;
    uint64_t refused = growth(l, DOCTOR_OVERLOADED);
    uint64_t pushed = growth(l, DOCTOR_PUSHED);
    struct doctor_finding *f;

    if (refused + pushed > 0) {
        f = doctor_find(d, DOCTOR_WARNING, "overloaded");
        doctor_say(f->what, "%s is overloaded", doctor_name(l));
        doctor_say(f->why,
                   "during the check it refused %" PRIu64 " requests and closed %" PRIu64
                   " connections",
                   refused, pushed);
        doctor_say(
            f->advice,
            "find the clients with most connections; --http-connections-per-client limits each");
        doctor_add_job(d, f->command, DOCTOR_CLIENTS, l->url);
    }
    if (m[DOCTOR_MAX_FILES] > 0 && m[DOCTOR_OPEN_FILES] * 10 > m[DOCTOR_MAX_FILES] * 8) {
        f = doctor_find(d, DOCTOR_WARNING, "files_short");
        doctor_say(f->what, "%s has %" PRIu64 " open files; its limit is %" PRIu64, doctor_name(l),
                   m[DOCTOR_OPEN_FILES], m[DOCTOR_MAX_FILES]);
        doctor_say(f->why, "at the limit it accepts no more connections");
        if (doctor_is_pod(d, l->url)) {
            doctor_say(f->advice, "raise the limit of the container runtime");
        } else if (doctor_find_compose_id(d, l->url) != 0) {
            doctor_say(f->advice, "raise nofile in compose.yaml, and run docker compose up for it");
        } else {
            doctor_say(f->advice, "raise LimitNOFILE of the service (systemctl edit callsignd)");
        }
        doctor_add(f->advice, ", or lower http-connections; then restart it");
        doctor_add_job(d, f->command, DOCTOR_START, l->url);
    }
    if (growth(l, DOCTOR_LINES_DROPPED) > 0) {
        f = doctor_find(d, DOCTOR_WARNING, "log_lost");
        doctor_say(f->what, "%s loses lines of its log", doctor_name(l));
        doctor_say(f->why, "its standard error is not read fast enough");
        doctor_say(f->advice, "its log shows whether the journal is slow");
        doctor_add_job(d, f->command, DOCTOR_LOG, l->url);
    }
}

static void judge_own_host(struct doctor *d, const struct doctor_look *l)
{
    struct doctor_finding *f;

    if (!l->first.lacks_host) {
        return;
    }
    f = doctor_find(d, DOCTOR_NOTE, "host_unknown");
    doctor_say(f->what, "%s reports no host, so callsign drain cannot count on it", doctor_name(l));
    doctor_say(f->why, "its CALLSIGN_HOLDER_HOST is empty, as in the container image, or invalid");
    doctor_say(f->advice, "start it with the name of its machine in CALLSIGN_HOLDER_HOST, and then "
                          "check again");
    doctor_add_retry(d, f->command, &d->access);
}

void doctor_judge_replica(struct doctor *d, const struct doctor_look *l)
{
    judge_reach(d, l);
    judge_access(d, l);
    judge_own_host(d, l);
    doctor_judge_credentials(d, l);
    if (l->first.counted) {
        judge_disk(d, l);
        judge_load(d, l);
    }
}
