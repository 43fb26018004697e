#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "client/c/call.h"
#include "client/c/local/local.h"
#include "client/callsign.h"

enum { RESERVED_N = 3 };

static bool parse_claimed(const struct json_doc *doc, struct callsign_claimed *ret_claimed)
{
    struct callsign_claimed claimed = {.expires_in_ms = 0};
    uint64_t number;

    /* The claim id may be a number or a string. */
    if (json_doc_u64(doc, 0, "claim_id", &number)) {
        (void)snprintf(claimed.id, sizeof(claimed.id), "%llu", (unsigned long long)number);
    } else if (!json_doc_string(doc, 0, "claim_id", claimed.id, sizeof(claimed.id)) ||
               claimed.id[0] == '\0') {
        return false;
    }
    if (!json_doc_u64(doc, 0, "expires_in_ms", &claimed.expires_in_ms)) {
        return false;
    }
    *ret_claimed = claimed;
    return true;
}

struct claiming {
    const struct callsign_claim *claim;
    struct callsign_claimed *ret_claimed;
};

/* Reads the claim, or the entry if a process is registered. */
static bool take_claim(struct call *call, const void *data)
{
    const struct claiming *wanted = data;

    if (call->from->status == 201) {
        return parse_claimed(&call->from->doc, wanted->ret_claimed);
    }
    return call_take_entry(call, wanted->claim->env_id, wanted->claim->name);
}

/* Subtracts the duration of the call, because the claim may have begun when the call did: a request
 * that is sent again after a lost response gets the first response. After a wait this does not
 * apply: the time in the response counts from the moment when the claim was given. */
static void count_from(uint64_t begun_ms, struct callsign_claimed *claimed)
{
    uint64_t spent_ms = clock_now_ms() - begun_ms;

    claimed->expires_in_ms -= MIN(spent_ms, claimed->expires_in_ms);
}

enum callsign_result callsign_claim(struct callsign *c, const struct callsign_claim *claim,
                                    struct callsign_claimed *ret_claimed,
                                    struct callsign_answer *ret_answer)
{
    const struct claiming wanted = {claim, ret_claimed};
    const uint64_t begun_ms = clock_now_ms();
    struct call call;

    if (!call_check(c, ret_answer, claim->reserved, RESERVED_N) ||
        !call_check_name(ret_answer, claim->name)) {
        return ret_answer->result;
    }
    if (claim->ttl_ms < CALLSIGN_TTL_MIN_MS || claim->ttl_ms > CALLSIGN_TTL_MAX_MS ||
        claim->wait_ms > CALLSIGN_WAIT_MAX_MS) {
        return call_finish(ret_answer, CALLSIGN_INVALID, "bad_request",
                           "a claim must last 1 s to 10 min, and a wait for it at most 30 s");
    }
    if (c->local != NULL) {
        return local_claim(c->local, c->cancel, claim, ret_claimed, ret_answer);
    }
    if (!call_begin(&call, c, claim->timeout_ms, ret_answer)) {
        return ret_answer->result;
    }
    text_put_string(call.target, "/api/claims");
    if (claim->wait_ms != 0) {
        call_wait(&call, claim->wait_ms);
    }
    call_put_incarnation(call.target, claim->incarnation);
    text_put_string(call.body, "{\"name\":");
    text_put_json(call.body, claim->name);
    call_put_number(call.body, ",\"env_id\":", claim->env_id);
    call_put_number(call.body, ",\"node_id\":", claim->node_id);
    call_put_number(call.body, ",\"ttl_ms\":", claim->ttl_ms);
    text_put_string(call.body, "}");
    if (call_send(&call, "POST", TRANSPORT_KEYED, take_claim, &wanted) == CALLSIGN_DONE &&
        !ret_answer->has_entry && claim->wait_ms == 0) {
        count_from(begun_ms, ret_claimed);
    }
    return call_end(&call);
}

static bool begin(struct call *call, struct callsign *c, const struct callsign_claimed *claimed,
                  const char *what, struct callsign_answer *a)
{
    if (!call_begin(call, c, 0, a)) {
        return false;
    }
    call_put_text(call->target, "/api/claims/", claimed->id);
    text_put_string(call->target, what);
    return true;
}

static bool take_confirmed(struct call *call, const void *data)
{
    const uint64_t *process_id = data;
    struct callsign_answer *a = call->answer;

    a->created = true;
    a->has_entry =
        call_parse_entry(&call->from->doc, 0, &a->entry) && a->entry.process_id == *process_id;
    return a->has_entry;
}

enum callsign_result callsign_claim_confirm(struct callsign *c,
                                            const struct callsign_claimed *claimed,
                                            uint64_t process_id, struct callsign_answer *ret_answer)
{
    struct call call;

    if (!call_check(c, ret_answer, NULL, 0)) {
        return ret_answer->result;
    }
    if (c->local != NULL) {
        return local_claim_confirm(c->local, claimed, process_id, ret_answer);
    }
    if (!begin(&call, c, claimed, "/confirm", ret_answer)) {
        return ret_answer->result;
    }
    call_put_number(call.body, "{\"process_id\":", process_id);
    text_put_string(call.body, "}");
    (void)call_send(&call, "POST", TRANSPORT_KEYED, take_confirmed, &process_id);
    return call_end(&call);
}

enum callsign_result callsign_claim_abort(struct callsign *c,
                                          const struct callsign_claimed *claimed,
                                          struct callsign_answer *ret_answer)
{
    struct call call;

    if (!call_check(c, ret_answer, NULL, 0)) {
        return ret_answer->result;
    }
    if (c->local != NULL) {
        return local_claim_abort(c->local, claimed, ret_answer);
    }
    if (!begin(&call, c, claimed, "/abort", ret_answer)) {
        return ret_answer->result;
    }
    (void)call_send(&call, "POST", TRANSPORT_KEYED, NULL, NULL);
    return call_end(&call);
}
