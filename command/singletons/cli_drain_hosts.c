#include "command/singletons/cli_drain_hosts.h"

#include <string.h>

#include "base/clock.h"
#include "client/c/call.h"
#include "client/c/cancel.h"
#include "command/singletons/cli_spelling.h"

enum {
    HOSTS_SHOWN = 20,
    LIST_BYTES = 640,
    HEARD_WITHIN_MS = 3000, /* a replica that has just started then knows the hosts of the others */
};

struct host_search {
    const char *wanted;
    bool is_found;
    bool has_more;
    unsigned count;
    size_t bytes;
    char hosts[HOSTS_SHOWN][CLI_HOST_BYTES];
    char similar[CLI_HOST_BYTES];

    /* Only about the voters. */
    bool is_incomplete; /* one has no host */
    bool has_voter;
    char similar_voter[CLI_HOST_BYTES];
};

static void note_known_host(struct host_search *s, const char *host)
{
    if (strcmp(host, s->wanted) == 0) {
        s->is_found = true;
    } else if (cli_spelling_is_similar(host, s->wanted)) {
        (void)snprintf(s->similar, sizeof(s->similar), "%s", host);
    }
    for (unsigned i = 0; i < s->count; i++) {
        if (strcmp(s->hosts[i], host) == 0) {
            return;
        }
    }
    s->bytes += strlen(host) + strlen(", ");
    if (s->count == HOSTS_SHOWN || s->bytes > LIST_BYTES) {
        s->has_more = true;
        return;
    }
    (void)snprintf(s->hosts[s->count++], CLI_HOST_BYTES, "%s", host);
}

static void note_voter(struct host_search *s, const char *host)
{
    if (host[0] == '\0') {
        s->is_incomplete = true;
    } else if (strcmp(host, s->wanted) == 0) {
        s->has_voter = true;
    } else if (cli_spelling_is_similar(host, s->wanted)) {
        (void)snprintf(s->similar_voter, sizeof(s->similar_voter), "%s", host);
    }
}

/* Reads the hosts of the objects in that member of a response. Returns false if that fails. */
static bool search_list(struct cli_state *r, struct host_search *s, const char *path,
                        const char *member)
{
    struct cli_body body;

    s->is_incomplete = false;
    if (cli_fetch(r, path, &body)) {
        const struct json_doc *doc = &body.doc;
        const unsigned list = json_doc_member(doc, 0, member);

        if (list == JSON_DOC_NONE) {
            cli_refuse_body(r);
        }
        for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
             i = json_doc_after(doc, list, i)) {
            char host[CLI_HOST_BYTES] = "";

            if (json_doc_string(doc, i, "host", host, sizeof(host))) {
                note_known_host(s, host);
            }
            if (json_doc_equals(doc, i, "role", "voter")) {
                note_voter(s, host);
            }
        }
    }
    cli_free_body(&body);
    return r->answer.result == CALLSIGN_DONE;
}

/* Finds a host for which the list has no room. A query that the replica refuses finds nothing. */
static bool search_records(struct cli_state *r, struct host_search *s)
{
    struct text_buf path;

    text_init(&path, HANDOVER_TEXT_MAX);
    call_put_text(&path, "/api/hosts?host=", s->wanted);
    (void)search_list(r, s, text_string(&path), "hosts");
    text_fini(&path);
    return r->answer.result == CALLSIGN_DONE || strcmp(r->answer.code, "bad_query") == 0;
}

static bool search_members(struct cli_state *r, struct host_search *s)
{
    const uint64_t until_ms = clock_now_ms() + HEARD_WITHIN_MS;

    while (search_list(r, s, "/api/cluster", "members")) {
        if (s->is_found || !s->is_incomplete || clock_now_ms() >= until_ms) {
            return true;
        }
        (void)cancel_sleep(NULL, HANDOVER_POLL_MS);
    }
    return false;
}

static void refuse_host(struct cli_state *r, const struct host_search *s)
{
    struct text_buf message;

    text_init(&message, HANDOVER_TEXT_MAX);
    text_put_string(&message, s->is_incomplete
                                  ? "this host is unknown, unless it has a missing replica, or one "
                                    "that needs CALLSIGN_HOLDER_HOST"
                                  : "the cluster does not know this host");
    text_put_string(&message, ", so nothing was changed; ");
    if (s->similar[0] != '\0') {
        text_put_string(&message, "did you mean ");
        text_put_string(&message, s->similar);
        text_put_string(&message, "? ");
    }
    text_put_string(&message, "--any-host accepts it. Known hosts: ");
    for (unsigned i = 0; i < s->count; i++) {
        text_put_string(&message, i > 0 ? ", " : "");
        text_put_string(&message, s->hosts[i]);
    }
    text_put_string(&message, s->count == 0 ? "none" : "");
    text_put_string(&message, s->has_more ? ", and others" : "");
    (void)call_finish(&r->answer, s->is_incomplete ? CALLSIGN_UNAVAILABLE : CALLSIGN_NOT_FOUND,
                      "unknown_host", text_string(&message));
    text_fini(&message);
}

enum drain_host_verdict drain_hosts_judge(struct cli_state *r)
{
    struct host_search s = {.wanted = r->o->host};

    if (!search_list(r, &s, "/api/hosts", "hosts")) {
        return DRAIN_HOST_FAILED;
    }
    if (!s.is_found && !search_list(r, &s, "/api/drains", "drains")) {
        return DRAIN_HOST_FAILED;
    }
    if (!s.is_found && !search_records(r, &s)) {
        return DRAIN_HOST_FAILED;
    }
    if (!search_members(r, &s)) {
        return DRAIN_HOST_FAILED;
    }
    if (s.is_found && !s.has_voter && s.similar_voter[0] != '\0' && !r->o->force) {
        handover_refuse(r, "similar_host",
                        "a replica calls its host %s, so the majority cannot be checked. Give it "
                        "and the singletons the same CALLSIGN_HOLDER_HOST, or add --force",
                        s.similar_voter);
        return DRAIN_HOST_FAILED;
    }
    if (s.is_found) {
        return DRAIN_HOST_KNOWN;
    }
    if (r->o->any_host) {
        return DRAIN_HOST_ACCEPTED;
    }
    refuse_host(r, &s);
    return DRAIN_HOST_FAILED;
}
