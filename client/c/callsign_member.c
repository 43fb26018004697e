#include <string.h>

#include "base/utf8.h"
#include "client/c/call.h"
#include "client/c/text.h"
#include "client/callsign.h"

enum { RESERVED_N = 4 };

enum callsign_result callsign_member_add(struct callsign *c,
                                         const struct callsign_new_member *member,
                                         struct callsign_answer *ret_answer)
{
    struct call call;

    if (!call_check(c, ret_answer, member->reserved, RESERVED_N)) {
        return ret_answer->result;
    }
    if (member->peer_address == NULL || member->http_address == NULL ||
        !utf8_valid(member->peer_address, strlen(member->peer_address)) ||
        !utf8_valid(member->http_address, strlen(member->http_address))) {
        return call_finish(ret_answer, CALLSIGN_INVALID, "bad_request",
                           "a member needs a peer address and an HTTP address");
    }
    if (!call_begin(&call, c, member->timeout_ms, ret_answer)) {
        return ret_answer->result;
    }
    text_put_string(call.target, "/api/cluster/members");
    call_put_number(call.body, "{\"id\":", member->id);
    text_put_string(call.body, ",\"peer_address\":");
    text_put_json(call.body, member->peer_address);
    text_put_string(call.body, ",\"http_address\":");
    text_put_json(call.body, member->http_address);
    text_put_string(call.body, "}");
    (void)call_send(&call, "POST", TRANSPORT_ONCE, NULL, NULL);
    return call_end(&call);
}

enum callsign_result callsign_member_remove(struct callsign *c, uint64_t id,
                                            struct callsign_answer *ret_answer)
{
    struct call call;

    if (!call_check(c, ret_answer, NULL, 0)) {
        return ret_answer->result;
    }
    if (!call_begin(&call, c, 0, ret_answer)) {
        return ret_answer->result;
    }
    call_put_number(call.target, "/api/cluster/members/", id);
    (void)call_send(&call, "DELETE", TRANSPORT_ONCE, NULL, NULL);
    return call_end(&call);
}

enum callsign_result callsign_transfer_leader(struct callsign *c, uint64_t to,
                                              struct callsign_answer *ret_answer)
{
    struct call call;

    if (!call_check(c, ret_answer, NULL, 0)) {
        return ret_answer->result;
    }
    if (!call_begin(&call, c, 0, ret_answer)) {
        return ret_answer->result;
    }
    text_put_string(call.target, "/api/cluster/transfer-leader");
    call_put_number(call.body, "{\"to\":", to);
    text_put_string(call.body, "}");
    if (call_send(&call, "POST", TRANSPORT_ONCE, NULL, NULL) == CALLSIGN_DONE) {
        transport_note_leader(c->transport, to);
    }
    return call_end(&call);
}
