/*
 * Recognizes replicas in Kubernetes by their names, and writes commands for them. Managed pods have
 * the paths of deploy/helm/callsign, and the others those of deploy/kubernetes/callsign.yaml.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client/c/net/loopback.h"
#include "command/doctor/doctor.h"

#define DATA      "/var/lib/callsignd/data"
#define HTTP      "/etc/callsignd/http"
#define ALT_NAMES " | openssl x509 -noout -ext subjectAltName"

enum { LABEL_MAX = 64 }; /* bytes of a label in a DNS name, with NUL */

struct doctor_pod {
    char name[LABEL_MAX];
    char space[LABEL_MAX]; /* the namespace, or "" if the address has none */
    bool is_service;       /* `name` is a Service, and the pod behind it is not known */
};

/* "@" stands for kubectl with the namespace, and "#" for the pod. The image has few tools. */
static const char *const pod_jobs[DOCTOR_JOBS_N] = {
    [DOCTOR_START] = "{ @ logs --tail 5 #; @ delete pod #; }",
    [DOCTOR_AFRESH] = "@ exec # -- mv --backup=t -T " DATA " " DATA ".old && @ delete pod #",
    [DOCTOR_RELOAD] = "@ delete pod #", /* a mounted subPath does not follow its Secret */
    [DOCTOR_LOG] = "@ logs --tail 20 #",
    [DOCTOR_INSPECT] = "@ exec # -- callsignd inspect " DATA,
    [DOCTOR_SPACE] = "@ exec # -- df -h " DATA,
    [DOCTOR_NAMES] = "@ exec # -- cat " HTTP "/http.crt" ALT_NAMES,
    [DOCTOR_CA] = "@ exec # -- sh -c 'cat " HTTP "/ca.crt 2>/dev/null || cat " DATA "/ca.crt'",
    [DOCTOR_TOKEN] = "@ exec # -- cat " HTTP "/pods.token",
    [DOCTOR_TOKENS] = "@ exec # -- cat " HTTP "/tokens",
    [DOCTOR_TAKE_TOKENS] = "@ exec -i # -- cmp - " HTTP "/tokens", /* all pods share one Secret */
    [DOCTOR_LOAD] = "@ exec # -- sh -c 'grep . /proc/loadavg /proc/pressure/*'",
    [DOCTOR_CLIENTS] = "@ exec # -- cat /proc/net/tcp /proc/net/tcp6",
    [DOCTOR_LISTENERS] = "@ get services",
    [DOCTOR_CLOCK] = "@ exec # -- date -u",
    [DOCTOR_MANAGED_NAMES] =
        "@ exec # -- sed -n '/BEGIN CERT/,/END CERT/p' " DATA "/replica.pem" ALT_NAMES,
    [DOCTOR_MANAGED_TOKENS] = "@ exec # -- cat " DATA "/tokens",
};

void doctor_find_own_pod(struct doctor *d)
{
    const bool has_secret = access("/etc/callsignd/shared", F_OK) == 0 || access(HTTP, F_OK) == 0;

    d->is_in_kubernetes = getenv("KUBERNETES_SERVICE_HOST") != NULL;
    if (d->is_in_kubernetes && has_secret) {
        d->own_pod = getenv("HOSTNAME");
    }
}

/* Accepts SET-N.SET-peers[.NAMESPACE...] and SET-N.SERVICE.NAMESPACE.svc[...]. */
static bool parse_pod(const char *address, struct doctor_pod *ret_pod)
{
    char service[LABEL_MAX] = "", zone[LABEL_MAX] = "", peers[2 * LABEL_MAX];
    struct doctor_pod pod = {.is_service = false};
    const char *dash;

    (void)sscanf(doctor_host(address), "%63[^.].%63[^.].%63[^.].%63[^.]", pod.name, service,
                 pod.space, zone);
    dash = strrchr(pod.name, '-');
    if (dash == NULL || dash[1] == '\0' || strspn(dash + 1, "0123456789") != strlen(dash + 1)) {
        return false;
    }
    (void)snprintf(peers, sizeof(peers), "%.*s-peers", (int)(dash - pod.name), pod.name);
    if (strcmp(service, peers) != 0 && strcmp(zone, "svc") != 0) {
        return false;
    }
    *ret_pod = pod;
    return true;
}

/* Accepts SERVICE.NAMESPACE.svc[.cluster.local] and, inside of Kubernetes, SERVICE. */
static bool parse_service(const struct doctor *d, const char *address, struct doctor_pod *ret_pod)
{
    struct doctor_pod pod = {.is_service = true};
    const char *host = doctor_host(address);
    const bool is_short = strpbrk(host, ".[") == NULL && strcmp(host, "localhost") != 0;
    char zone[LABEL_MAX] = "";
    bool is_full;

    (void)sscanf(host, "%63[^.].%63[^.].%63s", pod.name, pod.space, zone);
    is_full = strcmp(zone, "svc") == 0 || strcmp(zone, "svc.cluster.local") == 0;
    if (!is_full && !(is_short && d->is_in_kubernetes)) {
        return false;
    }
    *ret_pod = pod;
    return true;
}

/* Returns the peer address of the replica that has responded at `url`, or NULL. */
static const char *find_peer_address(const struct doctor *d, const char *url)
{
    for (const struct doctor_look *l = d->looks; l < d->looks + d->looks_count; l++) {
        const struct callsign_member *m = doctor_member(&l->first.cluster, l->id);

        if (l->first.known && m != NULL && strcmp(l->url, url) == 0) {
            return m->peer_address;
        }
    }
    return NULL;
}

static bool find_pod(const struct doctor *d, const char *address, struct doctor_pod *ret_pod)
{
    const char *peer = find_peer_address(d, address);

    if (parse_pod(address, ret_pod)) {
        return true;
    }
    if (peer != NULL) {
        return parse_pod(peer, ret_pod); /* through a Service or a forwarded port */
    }
    if (d->own_pod != NULL && loopback_judge_url(address) == LOOPBACK_YES) {
        *ret_pod = (struct doctor_pod){.is_service = false};
        (void)snprintf(ret_pod->name, sizeof(ret_pod->name), "%s", d->own_pod);
        return true;
    }
    return parse_service(d, address, ret_pod);
}

bool doctor_is_pod(const struct doctor *d, const char *address)
{
    struct doctor_pod pod;

    return find_pod(d, address, &pod);
}

bool doctor_is_chart(const struct doctor *d, const struct doctor_look *l)
{
    return doctor_is_managed(d, l) && doctor_is_pod(d, l->url);
}

static void add_kubectl(char command[DOCTOR_TEXT_MAX], const struct doctor_pod *pod)
{
    doctor_add(command, "kubectl");
    if (pod->space[0] != '\0') {
        doctor_add(command, " -n ");
        doctor_add_word(command, pod->space);
    }
}

bool doctor_add_pod_job(const struct doctor *d, char command[DOCTOR_TEXT_MAX], enum doctor_job job,
                        const char *address)
{
    const bool restarts = job == DOCTOR_START || job == DOCTOR_AFRESH || job == DOCTOR_RELOAD;
    const char *text = pod_jobs[job];
    struct doctor_pod pod;

    if (!find_pod(d, address, &pod)) {
        return false;
    }
    if (pod.is_service && restarts) {
        text = "@ get pods && @ logs --tail 5 #";
    }
    for (; *text != '\0'; text++) {
        if (*text == '@') {
            add_kubectl(command, &pod);
        } else if (*text == '#') {
            doctor_add(command, "%s", pod.is_service ? "service/" : "");
            doctor_add_word(command, pod.name);
        } else {
            doctor_add(command, "%c", *text);
        }
    }
    return true;
}
