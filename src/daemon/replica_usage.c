/*
 * Exchanges with the other members what the clients use (usage.h), and the condition and
 * the host of this replica (core_condition.h, core_survey.h).
 *
 *   USAGE   u8 is_truncated, u8 count, and for each client: u8 name_len, name, u64 requests,
 *           u64 refusals, u64 streams, u64 connections; then u8 condition, u8 host_len, host
 */
#include "daemon/replica_internal.h"
#include "peer/frame.h"
#include "usage.h"

enum err replica_on_usage(struct replica *r, uint64_t from, const struct frame *f)
{
    struct usage usage = {.count = 0};
    struct singleton_text host = {.len = 0};
    uint8_t condition;
    struct cursor in;

    cursor_init(&in, f->payload, f->payload_len);
    usage_code(codec_reader(&in), &usage);
    condition = cursor_u8(&in);
    command_code_text(codec_reader(&in), &host);
    if (in.bad) {
        return ERR_MALFORMED;
    }
    core_condition_note(&r->core, from, condition);
    core_survey_note_host(&r->core, from, host);
    if (r->state == RUNNING) {
        usage_post(service_usage(r->service), USAGE_PEER, from, &usage);
    }
    return ERR_OK;
}

static void tell_members(struct replica *r, const struct buf *payload)
{
    const struct frame f = {
        .type = FRAME_USAGE, .payload = payload->data, .payload_len = payload->len};
    const struct consensus *c = &r->core.consensus;

    for (unsigned i = 0; i < consensus_members(c); i++) {
        int role;
        const uint64_t id = consensus_member(c, i, &role);

        if (replica_can_tell(r, id)) {
            (void)peers_send(r->peers, id, &f); /* the next one replaces a lost frame */
        }
    }
}

static void send_usage(struct replica *r)
{
    struct usage usage = {.count = 0};
    struct singleton_text host = core_survey_host_of(&r->core, r->config->id);
    struct buf payload;

    (void)usage_collect(service_usage(r->service), USAGE_THREAD, &usage);
    buf_init(&payload, sizeof usage + sizeof r->sent_condition + 1 + host.len);
    usage_code(codec_writer(&payload), &usage);
    buf_put_u8(&payload, r->sent_condition);
    command_code_text(codec_writer(&payload), &host);
    tell_members(r, &payload);
    buf_fini(&payload);
}

void replica_usage_beat(struct replica *r)
{
    const uint64_t now_ms = clock_now_ms();
    const uint8_t condition = core_condition_of(&r->core, r->config->id);
    const bool is_due = r->usage_sent_ms == 0 || now_ms - r->usage_sent_ms >= USAGE_PERIOD_MS;

    if (r->state == RUNNING && (is_due || condition != r->sent_condition)) {
        r->usage_sent_ms = now_ms;
        r->sent_condition = condition;
        send_usage(r);
    }
}
