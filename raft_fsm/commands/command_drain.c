/*
 *   set     u8 host_len, host, u8 reason_len, reason, u64 time_ms, u64 ttl_ms, u8 must_exist
 *   end     u8 host_len, host, u8 reason_len, reason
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
    return c->op == COMMAND_DRAIN_SET || c->op == COMMAND_DRAIN_END;
}

bool command_drain_valid(const struct command *c)
{
    const struct command_drain *d = &c->drain;

    if (c->env_id != 0 || (has_drain_key(c) && !command_drain_key_valid(&d->key))) {
        return false;
    }
    if (c->op != COMMAND_DRAIN_SET) {
        return true;
    }
    if (d->time_ms == 0 || d->time_ms > DRAIN_TIME_MAX_MS) {
        return false;
    }
    return d->ttl_ms >= DRAIN_TTL_MIN_MS && d->ttl_ms <= DRAIN_TTL_MAX_MS;
}

void command_drain_code(struct codec x, struct command *c)
{
    if (has_drain_key(c)) {
        command_code_text(x, &c->drain.key.host);
        command_code_text(x, &c->drain.key.reason);
    }
    if (c->op == COMMAND_DRAIN_SET) {
        c->drain.time_ms = codec_u64(x, c->drain.time_ms);
        c->drain.ttl_ms = codec_u64(x, c->drain.ttl_ms);
        c->drain.must_exist = codec_bool(x, c->drain.must_exist);
    } else if (c->op == COMMAND_DRAIN_EXPIRE) {
        c->drain_revision = codec_u64(x, c->drain_revision);
    }
}
