/* What a waiting pod tells the others about its volume. pod_survey.c reads it. */
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/file.h"
#include "daemon/keystore.h"
#include "http/server/notice.h"
#include "setup/pod_internal.h"

/* The address shows who responds, because DNS may still lead to a pod of another set. */
static void describe_volume(const struct pod *p, char ret_text[POD_REPORT_MAX])
{
    char address[ADDRESS_TEXT_MAX];

    pod_options_address(p, p->id, p->given.http, address);
    if (!p->state.is_known) {
        (void)snprintf(ret_text, POD_REPORT_MAX, "%s " POD_REPORT_UNREADABLE, address);
    } else if (p->state.has_data) {
        (void)snprintf(ret_text, POD_REPORT_MAX, "%s " POD_REPORT_DATA "%s", address,
                       p->state.cluster);
    } else {
        (void)snprintf(ret_text, POD_REPORT_MAX, "%s " POD_REPORT_EMPTY, address);
    }
}

/* Before the first bootstrap there is no CA, so the pod makes one that nobody trusts. */
static bool issue_identity(const struct pod *p, struct buf *identity)
{
    struct config config = p->given; /* its id matters only on the peer port */
    struct ca ca = p->shared.ca;
    char address[ADDRESS_TEXT_MAX];
    bool is_issued;

    if (!pod_secret_has_ca(p)) {
        ca_init(&ca, SETUP_CLUSTER_PREFIX "none");
    }
    pod_options_address(p, p->id, p->given.http, address);
    config.advertise_http = address;
    is_issued = keystore_issue(&config, &ca, time(NULL), identity);
    buf_put_char(identity, '\0');
    ca_fini(&ca);
    return is_issued;
}

static void start_server(struct pod *p)
{
    const bool is_empty = p->state.is_known && !p->state.has_data;
    struct notice_config config = {
        .address = p->given.http, .replica_id = p->id, .report = p->report.text};
    char why[LISTEN_WHY_MAX] = "the CA cannot sign a certificate";
    struct buf identity;

    if (pod_secret_has_ca(p) || !is_empty) {
        config.token = p->shared.token;
    }
    buf_init(&identity, FILE_BYTES_MAX);
    if (issue_identity(p, &identity)) {
        config.identity = (const char *)identity.data;
        p->notice = notice_start(&config, why);
    }
    explicit_bzero(identity.data, identity.len);
    buf_fini(&identity);
    if (p->notice == NULL) {
        (void)setup_fail(&p->setup, "this pod cannot respond to the others: %s", why);
    }
}

static bool is_same_report(const struct pod_report *a, const struct pod_report *b)
{
    return strcmp(a->text, b->text) == 0 && strcmp(a->token, b->token) == 0 &&
           strcmp(a->ca, b->ca) == 0 && a->period == b->period;
}

void pod_report_serve(struct pod *p)
{
    struct pod_report next = {.period = 2 * time(NULL) / p->given.certificate_lifetime_s};

    describe_volume(p, next.text);
    memcpy(next.token, p->shared.token, sizeof next.token);
    memcpy(next.ca, p->shared.ca.signer.certificate, sizeof next.ca);
    if (p->notice != NULL && is_same_report(&next, &p->report)) {
        return;
    }
    pod_report_stop(p);
    p->report = next;
    start_server(p);
}

void pod_report_stop(struct pod *p)
{
    notice_stop(p->notice);
    p->notice = NULL;
}
