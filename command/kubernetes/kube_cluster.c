#include "command/kubernetes/kube_cluster.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { WORD_MAX = 32 };

static void read_members(const struct json_doc *doc, struct kube_cluster *cluster)
{
    const unsigned list = json_doc_member(doc, 0, "members");

    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        uint64_t id = UINT64_MAX;
        bool is_connected = false;

        (void)json_doc_u64(doc, i, "id", &id);
        (void)json_doc_bool(doc, i, "connected", &is_connected);
        if (id > KUBE_CLUSTER_PODS_MAX) {
            continue;
        }
        cluster->members |= 1U << id;
        if (is_connected) {
            cluster->connected |= 1U << id;
        }
    }
}

bool kube_cluster_read(struct cli_state *r, struct kube_cluster *ret)
{
    char state[WORD_MAX] = "", code[WORD_MAX] = "";
    struct cli_body body;
    const bool is_read = cli_fetch(r, "/api/cluster", &body);

    memset(ret, 0, sizeof(*ret));
    if (is_read) {
        (void)json_doc_string(&body.doc, 0, "cluster_id", ret->id, sizeof(ret->id));
        (void)json_doc_u64(&body.doc, 0, "revision", &ret->revision);
        (void)json_doc_bool(&body.doc, 0, "ready", &ret->is_ready);
        (void)json_doc_string(&body.doc, 0, "state", state, sizeof(state));
        (void)json_doc_string(&body.doc, 0, "code", code, sizeof(code));
        read_members(&body.doc, ret);
    }
    cli_free_body(&body);
    ret->leads = ret->is_ready && strcmp(state, "leader") == 0;
    ret->is_due = strcmp(code, "restore_due") == 0;
    return is_read;
}

bool kube_cluster_confirm(struct cli_state *r, struct kube_cluster *cluster)
{
    struct cli_body body;

    if (cli_fetch(r, "/api/environments?limit=1", &body) &&
        !json_doc_u64(&body.doc, 0, "revision", &cluster->revision)) {
        cli_refuse_body(r);
    }
    cli_free_body(&body);
    cluster->serves = r->answer.result == CALLSIGN_DONE;
    return cluster->serves;
}

bool kube_cluster_remove(struct cli_state *r, uint64_t id)
{
    const enum callsign_result result = callsign_member_remove(r->c, id, &r->answer);

    if (result != CALLSIGN_DONE && strcmp(r->answer.code, "member_not_found") != 0) {
        return false;
    }
    (void)printf("replica %" PRIu64 " is no longer a member\n", id);
    return true;
}
