/* The requests of a pod to the others. The token goes only to servers that have the shared CA. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/hex.h"
#include "http/json.h"
#include "setup/pod_internal.h"

enum pod_reply { POD_SILENT, POD_UNUSABLE, POD_REPLIED };

struct pod_cluster_body {
    uint64_t id, term;
    struct json_text cluster_id, state;
    bool ready;
    struct json_list members;
    uint64_t member_id; /* the current item of `members` */
    uint32_t member_bits;
};

static bool has_status_ok(const struct buf *response)
{
    const size_t at = strlen("HTTP/1.x ");

    return response->len > at + 3 && memcmp(response->data + at, "200", 3) == 0;
}

/* Sends a request to replica `id`; `route` has the method and the path. POD_REPLIED stands for
 * status 200. */
static enum pod_reply ask_pod(struct pod *p, uint64_t id, const char *route, const char *body,
                              struct buf *response)
{
    char address[ADDRESS_TEXT_MAX], why[SETUP_WHY_MAX] = "";
    enum setup_outcome outcome;
    struct buf request;

    pod_options_address(p, id, p->given.http, address);
    buf_init(&request, SETUP_RESPONSE_MAX);
    buf_printf(&request,
               "%s HTTP/1.0\r\nHost: %s\r\nAuthorization: Bearer %s\r\n"
               "Content-Type: application/json\r\nContent-Length: %zu\r\n\r\n%s",
               route, address, p->shared.token, strlen(body), body);
    buf_reset(response);
    outcome = setup_request(&p->setup, address, &request, response);
    buf_fini(&request);
    if (outcome < SETUP_NO_TLS) {
        return POD_SILENT;
    }
    if (outcome == SETUP_OTHER_CA) {
        (void)setup_fail(&p->setup, "%s has another CA than %s/vault, which may be out of date",
                         address, p->shared_dir);
    }
    if (outcome != SETUP_RESPONDED) {
        return POD_UNUSABLE;
    }
    if (!has_status_ok(response)) {
        (void)setup_read_response((const char *)response->data, response->len, &p->setup.welcome,
                                  why);
        (void)setup_fail(&p->setup, "%s at %s: %s", route, address, why);
        return POD_UNUSABLE;
    }
    return POD_REPLIED;
}

static enum err on_listed_member(void *data, uint32_t seen, const char **ret_why)
{
    struct pod_cluster_body *body = data;

    (void)ret_why;
    if (seen != 0 && body->member_id <= CONFIG_MEMBERS_MAX) {
        body->member_bits |= 1U << body->member_id;
    }
    return ERR_OK;
}

/* Reads the response to GET /api/cluster. A replica without data gives no cluster id. */
static bool read_view(const struct buf *response, struct pod_view *ret)
{
    static const struct json_member fields[] = {
        {"id", JSON_ID, offsetof(struct pod_cluster_body, id)},
        {"term", JSON_ID, offsetof(struct pod_cluster_body, term)},
        {"cluster_id", JSON_TEXT, offsetof(struct pod_cluster_body, cluster_id)},
        {"state", JSON_TEXT, offsetof(struct pod_cluster_body, state)},
        {"ready", JSON_BOOL, offsetof(struct pod_cluster_body, ready)},
        {"members", JSON_LIST, offsetof(struct pod_cluster_body, members)},
        {"revision", JSON_ANY, 0}, /* json_read() would refuse it as an unknown condition */
    };
    static const struct json_schema schema = {fields, sizeof fields / sizeof fields[0]};
    static const struct json_member member_fields[] = {{"id", JSON_ID, 0}};
    static const struct json_schema member_schema = {member_fields, 1};
    const char *bytes = (const char *)response->data;
    const char *text = memmem(bytes, response->len, "\r\n\r\n", 4);
    struct pod_cluster_body body = {.id = 0};
    char cluster[POD_ID_MAX] = "", state[POD_LINE_MAX] = "";
    uint8_t id[DATADIR_CLUSTER_ID_BYTES];
    struct json_result result;
    size_t len;

    if (text == NULL) {
        return false;
    }
    body.members = (struct json_list){&member_schema, &body.member_id, on_listed_member, &body};
    (void)json_read(text, response->len - (size_t)(text - bytes), &schema, &body, &result);
    if (result.err != ERR_OK || result.seen != (1U << schema.count) - 1) {
        return false;
    }
    (void)json_text_copy(&body.state, state, sizeof state - 1, &len);
    (void)json_text_copy(&body.cluster_id, cluster, sizeof cluster - 1, &len);
    if (!hex_parse(cluster, sizeof id, id)) {
        return false;
    }
    *ret = (struct pod_view){.id = body.id, .members = body.member_bits};
    ret->leads = body.ready && strcmp(state, "leader") == 0;
    if (body.term != 0) {
        hex_format(id, sizeof id, ret->cluster);
    }
    return true;
}

static enum pod_reply ask_for_view(struct pod *p, uint64_t id, struct pod_view *ret)
{
    enum pod_reply reply;
    struct buf response;

    buf_init(&response, SETUP_RESPONSE_MAX);
    reply = ask_pod(p, id, "GET /api/cluster", "", &response);
    if (reply == POD_REPLIED && (!read_view(&response, ret) || ret->id != id)) {
        (void)setup_fail(&p->setup, "pod %" PRIu64 " does not respond as replica %" PRIu64, id - 1,
                         id);
        reply = POD_UNUSABLE;
    }
    buf_fini(&response);
    return reply;
}

static bool is_better_view(const struct pod_view *view, const struct pod_view *best)
{
    const int order = strcmp(view->cluster, best->cluster);

    return order > 0 || (order == 0 && view->leads);
}

void pod_survey_take(struct pod *p, bool is_running, struct pod_survey *ret)
{
    char why[SETUP_WHY_MAX] = "";

    memset(ret, 0, sizeof *ret);
    for (uint64_t id = 1; id <= CONFIG_MEMBERS_MAX; id++) {
        const bool exists = id <= p->shared.replicas || pod_survey_lists(&ret->best, id);
        struct pod_view view = {.id = 0};

        if (!exists || (id == p->id && !is_running)) {
            continue;
        }
        switch (ask_for_view(p, id, &view)) {
        case POD_SILENT:
            break;
        case POD_UNUSABLE:
            ret->has_unknown = true;
            memcpy(why, p->setup.why, sizeof why);
            break;
        case POD_REPLIED:
            if (is_better_view(&view, &ret->best)) {
                ret->best = view;
            }
            break;
        }
    }
    memcpy(p->setup.why, why, sizeof why);
}

bool pod_survey_add_self(struct pod *p, const struct pod_view *view)
{
    char peer[ADDRESS_TEXT_MAX], http[ADDRESS_TEXT_MAX], body[3 * ADDRESS_TEXT_MAX];
    enum pod_reply reply;
    struct buf response;

    pod_options_address(p, p->id, p->given.peer, peer);
    pod_options_address(p, p->id, p->given.http, http);
    (void)snprintf(body, sizeof body,
                   "{\"id\":%" PRIu64 ",\"peer_address\":\"%s\",\"http_address\":\"%s\"}", p->id,
                   peer, http);
    buf_init(&response, SETUP_RESPONSE_MAX);
    /* This succeeds once the vault is in the log. Until then, a new member would not learn that a
     * restore is due. */
    reply = ask_pod(p, view->id, "GET /api/cluster/ca", "", &response);
    if (reply == POD_REPLIED) {
        reply = ask_pod(p, view->id, "POST /api/cluster/members", body, &response);
    }
    buf_fini(&response);
    return reply == POD_REPLIED;
}

bool pod_survey_lists(const struct pod_view *view, uint64_t id)
{
    return (view->members & (1U << id)) != 0;
}
