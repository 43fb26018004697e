/* The requests of a pod to the others. The token goes only to servers that have the shared CA. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/hex.h"
#include "http/json.h"
#include "http/server/notice.h"
#include "setup/pod_internal.h"

enum pod_reply {
    POD_SILENT,   /* there is no connection */
    POD_UNUSABLE, /* for example, a proxy has closed it */
    POD_STRANGER, /* the server has another CA, or refuses the token */
    POD_WAITS_EMPTY,
    POD_WAITS_WITH_DATA,
    POD_REPLIED, /* status 200 */
};

struct pod_cluster_body {
    uint64_t id, term;
    struct json_text cluster_id, state;
    bool ready;
    struct json_list members;
    uint64_t member_id; /* the current item of `members` */
    uint32_t member_bits;
};

static bool has_status(const struct buf *response, const char *status)
{
    const size_t at = strlen("HTTP/1.x ");

    return response->len > at + 3 && memcmp(response->data + at, status, 3) == 0;
}

/* Gives "" unless the response has the report of the waiting pod at `address`. */
static void read_report(const struct buf *response, const char *address, char ret[POD_LINE_MAX])
{
    char start[POD_REPORT_MAX];
    const int len = snprintf(start, sizeof start, "\r\n" NOTICE_HEADER ": %s ", address);
    const uint8_t *at = memmem(response->data, response->len, start, (size_t)len);
    const uint8_t *end;

    ret[0] = '\0';
    if (at == NULL) {
        return;
    }
    at += len;
    end = memchr(at, '\r', response->len - (size_t)(at - response->data));
    if (end != NULL) {
        (void)snprintf(ret, POD_LINE_MAX, "%.*s", (int)(end - at), (const char *)at);
    }
}

static enum pod_reply read_refusal(struct pod *p, const char *address, const char *route,
                                   const struct buf *response)
{
    char report[POD_LINE_MAX], why[SETUP_WHY_MAX] = "";

    read_report(response, address, report);
    if (report[0] != '\0') {
        (void)setup_fail(&p->setup, "%s waits, and reports: %s", address, report);
        return strcmp(report, POD_REPORT_EMPTY) == 0 ? POD_WAITS_EMPTY : POD_WAITS_WITH_DATA;
    }
    if (pod_secret_has_ca(p)) {
        (void)setup_read_response((const char *)response->data, response->len, &p->setup.welcome,
                                  why);
        (void)setup_fail(&p->setup, "%s at %s: %s", route, address, why);
    } else {
        (void)setup_fail(&p->setup, "%s has credentials that are not in %s yet", address,
                         p->shared_dir);
    }
    return has_status(response, "401") ? POD_STRANGER : POD_UNUSABLE;
}

/* Sends a request to replica `id`; `route` has the method and the path. */
static enum pod_reply ask_pod(struct pod *p, uint64_t id, const char *route, const char *body,
                              struct buf *response)
{
    char address[ADDRESS_TEXT_MAX];
    enum setup_outcome outcome;
    struct buf request;

    pod_options_address(p, id, p->given.http, address);
    buf_init(&request, SETUP_RESPONSE_MAX);
    buf_printf(&request,
               "%s HTTP/1.0\r\nHost: %s\r\nAuthorization: Bearer %s\r\n"
               "Content-Type: application/json\r\nContent-Length: %zu\r\n\r\n%s",
               route, address, p->shared.token, strlen(body), body);
    buf_reset(response);
    if (pod_secret_has_ca(p)) {
        outcome = setup_request(&p->setup, address, &request, response);
    } else {
        CHECK(p->shared.token[0] == '\0');
        outcome = setup_request_anyone(&p->setup, address, &request, response);
    }
    buf_fini(&request);
    if (outcome < SETUP_NO_TLS) {
        return POD_SILENT;
    }
    if (outcome == SETUP_OTHER_CA) {
        (void)setup_fail(&p->setup, "%s has another CA than %s/vault, which may be out of date",
                         address, p->shared_dir);
        return POD_STRANGER;
    }
    if (outcome != SETUP_RESPONDED) {
        return POD_UNUSABLE;
    }
    if (!has_status(response, "200") || !pod_secret_has_ca(p)) {
        return read_refusal(p, address, route, response);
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

/* Returns true if the pod says that it is empty. */
static bool survey_pod(struct pod *p, uint64_t id, struct pod_survey *survey)
{
    struct pod_view view = {.id = 0};

    switch (ask_for_view(p, id, &view)) {
    case POD_SILENT:
        return false;
    case POD_STRANGER:
        survey->has_stranger = true;
        survey->has_unknown = true;
        return false;
    case POD_UNUSABLE:
        survey->has_unknown = true;
        return false;
    case POD_WAITS_EMPTY:
        return true;
    case POD_WAITS_WITH_DATA:
        survey->has_data = true;
        return false;
    case POD_REPLIED:
        break;
    }
    if (view.cluster[0] == '\0') {
        return true;
    }
    survey->has_data = true;
    if (is_better_view(&view, &survey->best)) {
        survey->best = view;
    }
    return setup_fail(&p->setup, "pod %" PRIu64 " has " POD_REPORT_DATA "%s", id - 1, view.cluster);
}

void pod_survey_take(struct pod *p, bool is_running, struct pod_survey *ret)
{
    char why[SETUP_WHY_MAX] = "";

    *ret = (struct pod_survey){.is_empty = true};
    for (uint64_t id = 1; id <= CONFIG_MEMBERS_MAX; id++) {
        const bool exists = id <= p->shared.replicas || pod_survey_lists(&ret->best, id);
        const bool keeps_reason = ret->has_unknown;

        if (!exists || (id == p->id && !is_running)) {
            continue;
        }
        if (survey_pod(p, id, ret)) {
            continue;
        }
        ret->is_empty = false;
        if (!keeps_reason) {
            memcpy(why, p->setup.why, sizeof why);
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
