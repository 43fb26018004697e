#include "client/c/call.h"
#include "client/callsign.h"

enum callsign_result callsign_status(struct callsign *c, struct callsign_cluster *ret_cluster,
                                     struct callsign_answer *ret_answer)
{
    struct call_levels levels;

    if (call_status(c, ret_cluster, &levels, ret_answer) != CALLSIGN_DONE) {
        return ret_answer->result;
    }
    for (unsigned i = 0; i < ret_cluster->members_count; i++) {
        const struct callsign_member *m = &ret_cluster->members[i];

        if (m->leader) {
            transport_note_address(c->transport, m->id, m->http_address);
            transport_note_leader(c->transport, m->id);
        }
    }
    return CALLSIGN_DONE;
}

/* Time limit for finding a replica that accepts the backup. */
enum { RESTORE_BEGIN_MS = 10000 };

/* The path is sent unchanged, so a blank or a line feed could begin another request. */
static bool is_path(const char *path)
{
    const char *at = path;

    while (*at > ' ' && *at < 0x7f) {
        at++;
    }
    return path[0] == '/' && *at == '\0';
}

enum callsign_result callsign_fetch(struct callsign *c, const char *path, callsign_bytes_cb sink,
                                    void *data, struct callsign_answer *ret_answer)
{
    struct call call;

    if (!call_check(c, ret_answer, NULL, 0)) {
        return ret_answer->result;
    }
    if (!is_path(path)) {
        return call_finish(ret_answer, CALLSIGN_INVALID, "bad_request",
                           "a path must begin with / and be percent-encoded");
    }
    if (!call_begin(&call, c, 0, ret_answer)) {
        return ret_answer->result;
    }
    text_put_string(call.target, path);
    call.request.http.sink = sink;
    call.request.http.data = data;
    (void)call_send(&call, "GET", TRANSPORT_READ, NULL, NULL);
    return call_end(&call);
}

enum callsign_result callsign_restore(struct callsign *c, const struct callsign_restore *r,
                                      struct callsign_answer *ret_answer)
{
    struct call call;

    if (!call_check(c, ret_answer, NULL, 0)) {
        return ret_answer->result;
    }
    if (!call_begin(&call, c, RESTORE_BEGIN_MS, ret_answer)) {
        return ret_answer->result;
    }
    /* One replica gets nearly all the time, because another attempt would end the first one. */
    call_hold(&call, c->timeout_ms);
    text_put_string(call.target, r->replace ? "/api/snapshot?replace=true" : "/api/snapshot");
    call.request.http.source = r->source;
    call.request.http.source_bytes = r->bytes;
    call.request.http.data = r->data;
    (void)call_send(&call, "PUT", TRANSPORT_KEYED, NULL, NULL);
    return call_end(&call);
}
