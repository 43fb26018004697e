/*
 *   set     u8 host_len, host, u8 reason_len, reason, u64 time_ms, u64 ttl_ms,
 *           u8 must_exist + 2 * check, then up to the end: u64 id, u8 state, u8 host_len, host
 *   end     u8 host_len, host, u8 reason_len, reason
 *   end all the same, with an empty reason
 *   expire  u64 the revision of the drain
 *   wake    nothing
 */
#include "raft_fsm/commands/command_drain.h"

#include "raft_fsm/commands/command.h"

bool command_drain_key_valid(const struct drain_key *key)
{
    if (key->host.len == 0 || !command_text_displayable(key->host, SINGLETON_HOST_MAX)) {
        return false;
    }
    return command_text_displayable(key->reason, SINGLETON_REASON_MAX);
}

static bool has_drain_key(const struct command *c)
{
    return c->op == COMMAND_DRAIN_SET || c->op == COMMAND_DRAIN_END ||
           c->op == COMMAND_DRAIN_END_ALL;
}

bool command_drain_needs_voters(const struct command *c)
{
    if (c->op != COMMAND_DRAIN_SET || c->drain.check == DRAIN_CHECK_NEVER) {
        return false;
    }
    return c->drain.check == DRAIN_CHECK_ALWAYS || !c->drain.must_exist;
}

void command_drain_code_voter(struct codec x, struct drain_voter *v)
{
    v->id = codec_u64(x, v->id);
    v->state = codec_u8(x, v->state);
    command_code_text(x, &v->host);
    if (x.in == NULL || x.in->bad) {
        return;
    }
    if (v->id == 0 || v->state >= DRAIN_VOTER_STATES ||
        !command_text_displayable(v->host, SINGLETON_HOST_MAX)) {
        x.in->bad = true;
    }
}

static bool are_voters_valid(struct drain_voters voters)
{
    struct drain_voter v = {.id = 0};
    struct cursor in;

    if (voters.len == 0) {
        return true;
    }
    cursor_init(&in, voters.bytes, voters.len);
    for (unsigned i = 0; i < DRAIN_VOTERS_MAX && !in.bad && cursor_left(&in) > 0; i++) {
        command_drain_code_voter(codec_reader(&in), &v);
    }
    return !in.bad && cursor_left(&in) == 0;
}

bool command_drain_valid(const struct command *c)
{
    const struct command_drain *d = &c->drain;

    if (c->env_id != 0 || (has_drain_key(c) && !command_drain_key_valid(&d->key))) {
        return false;
    }
    if (c->op != COMMAND_DRAIN_SET) {
        return c->op != COMMAND_DRAIN_END_ALL || d->key.reason.len == 0;
    }
    if (d->check > DRAIN_CHECK_NEVER || !are_voters_valid(d->voters)) {
        return false;
    }
    if (d->time_ms == 0 || d->time_ms > DRAIN_TIME_MAX_MS) {
        return false;
    }
    return d->ttl_ms >= DRAIN_TTL_MIN_MS && d->ttl_ms <= DRAIN_TTL_MAX_MS;
}

static void code_drain_terms(struct codec x, struct command_drain *d)
{
    unsigned conditions = (unsigned)d->check << 1 | d->must_exist;

    d->time_ms = codec_u64(x, d->time_ms);
    d->ttl_ms = codec_u64(x, d->ttl_ms);
    conditions = codec_u8(x, conditions);
    d->must_exist = (conditions & 1) != 0;
    d->check = conditions >> 1;
    d->voters.len = codec_rest(x, d->voters.len);
    if (d->voters.len > 0) {
        d->voters.bytes = codec_bytes(x, d->voters.bytes, d->voters.len);
    }
}

void command_drain_code(struct codec x, struct command *c)
{
    if (has_drain_key(c)) {
        command_code_text(x, &c->drain.key.host);
        command_code_text(x, &c->drain.key.reason);
    }
    if (c->op == COMMAND_DRAIN_SET) {
        code_drain_terms(x, &c->drain);
    } else if (c->op == COMMAND_DRAIN_EXPIRE) {
        c->drain_revision = codec_u64(x, c->drain_revision);
    }
}
