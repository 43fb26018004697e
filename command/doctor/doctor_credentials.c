/* Finds expiring certificates, failed reloads, and tokens that differ between replicas. */
#include <gnutls/x509.h>
#include <inttypes.h>
#include <string.h>
#include <time.h>

#include "base/issuer.h"
#include "command/doctor/doctor.h"

enum { CERTIFICATE_WARN_S = 14 * 86400 };

/* --- Certificates ------------------------------------------------------------------- */

int64_t doctor_authority_end(const char *ca_file, const char *pem)
{
    gnutls_x509_trust_list_t trusted = NULL;
    gnutls_x509_crt_t certificate = NULL;
    gnutls_datum_t text = {(unsigned char *)(uintptr_t)pem, 0};
    int64_t end = 0;

    if (ca_file == NULL || pem == NULL) {
        return 0;
    }
    text.size = (unsigned)strlen(pem);
    if (gnutls_x509_trust_list_init(&trusted, 0) != 0 || gnutls_x509_crt_init(&certificate) != 0) {
        goto free_both;
    }
    if (gnutls_x509_crt_import(certificate, &text, GNUTLS_X509_FMT_PEM) != 0) {
        goto free_both;
    }
    if (gnutls_x509_trust_list_add_trust_file(trusted, ca_file, NULL, GNUTLS_X509_FMT_PEM, 0, 0) >
        0) {
        end = issuer_expiry(trusted, certificate);
    }
free_both:
    gnutls_x509_crt_deinit(certificate);
    gnutls_x509_trust_list_deinit(trusted, 1);
    return end;
}

/* Checks for the issuer name that trust/ca.c uses. Any other test needs a token or a leader. */
bool doctor_is_managed_certificate(const char *pem)
{
    static const char prefix[] = "callsign CA ";
    gnutls_datum_t text = {(unsigned char *)(uintptr_t)pem, 0};
    gnutls_x509_crt_t certificate = NULL;
    char name[64] = "";
    size_t size = sizeof(name);

    if (pem == NULL || gnutls_x509_crt_init(&certificate) != 0) {
        return false;
    }
    text.size = (unsigned)strlen(pem);
    if (gnutls_x509_crt_import(certificate, &text, GNUTLS_X509_FMT_PEM) == 0) {
        (void)gnutls_x509_crt_get_issuer_dn_by_oid(certificate, GNUTLS_OID_X520_COMMON_NAME, 0, 0,
                                                   name, &size);
    }
    gnutls_x509_crt_deinit(certificate);
    return strncmp(name, prefix, strlen(prefix)) == 0;
}

/* Adds this machine's time, because a wrong clock looks the same as an expiring certificate. */
static void add_own_time(const struct doctor *d, char text[DOCTOR_TEXT_MAX])
{
    const time_t now = (time_t)d->now_s;
    char formatted[32] = "";
    struct tm utc;

    if (gmtime_r(&now, &utc) != NULL) {
        (void)strftime(formatted, sizeof(formatted), "%Y-%m-%dT%H:%M:%SZ", &utc);
        doctor_add(text, ". The clock of this machine has %s", formatted);
    }
}

static void advise_renewal(const struct doctor *d, const struct doctor_look *l,
                           struct doctor_finding *f)
{
    if (doctor_is_managed(d, l)) {
        doctor_say(f->advice,
                   "it renews its certificate after half of certificate-lifetime-s. If that is "
                   "overdue, check the clocks, and look for keystore_failed in its log; a restart "
                   "renews it too");
        doctor_add_job(d, f->command, DOCTOR_START, l->url);
        return;
    }
    doctor_say(
        f->advice,
        "make new certificates and copy them to the replicas (docs/operations/own-certificates.md, "
        "Renew certificates); then let it read them");
    doctor_add_job(d, f->command, DOCTOR_RELOAD, l->url);
}

static void judge_end(struct doctor *d, const struct doctor_look *l, int64_t end_s, bool of_links)
{
    const char *purpose = of_links ? "the links" : "HTTPS";
    int64_t left_s = end_s - d->now_s;
    struct doctor_finding *f;

    if (end_s == 0 || left_s > CERTIFICATE_WARN_S) {
        return;
    }
    if (left_s > 0) {
        f = doctor_find(d, DOCTOR_WARNING, "certificate_ends");
        doctor_say(f->what, "the certificate of %s for %s expires in %" PRIi64 " days",
                   doctor_name(l), purpose, left_s / 86400);
    } else {
        f = doctor_find(d, DOCTOR_BROKEN, "certificate_ended");
        doctor_say(f->what, "the certificate of %s for %s has expired", doctor_name(l), purpose);
    }
    doctor_say(f->why, "this is the earliest expiry among the certificate and its CAs; %s",
               of_links ? "then the other replicas close their connections to this one"
                        : "then clients refuse to connect");
    add_own_time(d, f->why);
    advise_renewal(d, l, f);
}

/* --- Reloads and tokens --------------------------------------------------------------- */

static void judge_reload(struct doctor *d, const struct doctor_look *l)
{
    const uint64_t *m = l->first.metrics;
    struct doctor_finding *f;

    if (m[DOCTOR_HTTP_RELOAD] == 0 && m[DOCTOR_PEER_RELOAD] == 0) {
        return;
    }
    f = doctor_find(d, DOCTOR_WARNING, "reload_failed");
    doctor_say(f->what, "%s could not reload a file", doctor_name(l));
    doctor_say(f->why, "it still uses the previous %s",
               m[DOCTOR_HTTP_RELOAD] == 0
                   ? "certificates for the links"
                   : "tokens, certificate for HTTPS or key for lunatic nodes");
    doctor_say(f->advice, "correct the file; its log names the file");
    doctor_add_job(d, f->command, DOCTOR_LOG, l->url);
}

static uint64_t tokens_of(const struct doctor_look *l)
{
    return l->first.counted ? l->first.metrics[DOCTOR_TOKENS_DIGEST] : 0;
}

/* Counts the replicas in the cluster of `l` that have the same tokens as `l`. */
static unsigned count_alike(const struct doctor *d, const struct doctor_look *l)
{
    unsigned count = 0;

    for (const struct doctor_look *o = d->looks; o < d->looks + d->looks_count; o++) {
        if (tokens_of(o) == tokens_of(l) && doctor_same_cluster(d, l, o)) {
            count++;
        }
    }
    return count;
}

/* Compares the tokens of a replica with the most common ones in its cluster. Only the operator
 * knows which file is right, so the command shows both. */
static void judge_own_tokens(struct doctor *d, const struct doctor_look *l)
{
    const struct doctor_look *usual = NULL;
    struct doctor_finding *f;

    for (const struct doctor_look *o = d->looks; o < d->looks + d->looks_count; o++) {
        if (tokens_of(o) != 0 && doctor_same_cluster(d, l, o) &&
            (usual == NULL || count_alike(d, o) > count_alike(d, usual))) {
            usual = o;
        }
    }
    if (tokens_of(l) == 0 || usual == NULL || tokens_of(usual) == tokens_of(l)) {
        return;
    }
    f = doctor_find(d, DOCTOR_WARNING, "tokens_differ");
    doctor_say(f->what, "%s has other tokens than %s", doctor_name(l), doctor_name(usual));
    if (doctor_is_managed(d, l)) {
        doctor_say(f->why, "a replica accepts the tokens in its own file in addition to those of "
                           "the cluster, and callsign token revoke does not revoke them");
        doctor_say(f->advice,
                   "replace them with callsign token create, empty the files, and send SIGHUP "
                   "(docs/operations/security.md, A lost admin token); the two files are shown by");
        doctor_add_job(d, f->command, DOCTOR_MANAGED_TOKENS, l->url);
        doctor_add_job(d, f->command, DOCTOR_MANAGED_TOKENS, usual->url);
        return;
    }
    doctor_say(f->why, "a revoked token may still be accepted, or a new one refused");
    doctor_say(f->advice,
               "copy the right file to all replicas, and send them SIGHUP; the two files "
               "are shown by");
    doctor_add_job(d, f->command, DOCTOR_TOKENS, l->url);
    doctor_add_job(d, f->command, DOCTOR_TOKENS, usual->url);
}

void doctor_judge_credentials(struct doctor *d, const struct doctor_look *l)
{
    judge_end(d, l, l->certificate_end, false);
    if (l->first.counted) {
        judge_end(d, l, (int64_t)l->first.metrics[DOCTOR_PEER_CERTIFICATE], true);
        judge_reload(d, l);
        judge_own_tokens(d, l);
    }
}
