/*
 * Each item, all numbers little-endian:
 *
 *   key         u64 at_ms, u64 scope, u64 print twice, u8 key_len, u16 verdict_len, key, verdict
 *   claim       u16 name_len, u64 env_id, u64 id, u64 nonce, u64 node_id, u32 ttl_ms, name
 *   claim turn  u16 name_len, u64 env_id, u64 holder, u64 taken_by, name
 *   session     u64 node_id, u64 number, u64 incarnation, u64 news, u32 ttl_ms, u8 state, u8 away.
 *               If the highest bit of the state is set (FEATURE_CLIENTS), u64 client follows the
 *               state; it is not 0
 *   lock        u16 name_len, u64 env_id, u64 number, u64 version, u64 session, u64 node_id,
 *               u64 process_id, u64 token, u8 stage, name. If the highest bit of the stage is set
 *               (FEATURE_SEQUENCES), u64 sequence precedes the name; it is not 0
 */
#include "raft_fsm/snapshots/snapshot_items.h"

#include "raft_fsm/locks/claims.h"
#include "raft_fsm/locks/locks.h"
#include "raft_fsm/state/keys.h"

enum { HAS_NUMBER = 0x80, HAS_LOSS = 0x80, IS_CHOSEN = 0x40 };
enum { STAGE_MASK = 0x07, TRAITS_MASK = 0x38, TRAITS_SHIFT = 3 };

_Static_assert(LOCK_STAGES <= STAGE_MASK + 1, "a stage fits its bits");

void snapshot_code_key(struct codec x, struct keys_entry *e)
{
    e->at_ms = codec_u64(x, e->at_ms);
    e->scope = codec_u64(x, e->scope);
    e->print.words[0] = codec_u64(x, e->print.words[0]);
    e->print.words[1] = codec_u64(x, e->print.words[1]);
    e->key_len = codec_u8(x, e->key_len);
    e->verdict_len = codec_u16(x, e->verdict_len);
    e->key = codec_bytes(x, e->key, e->key_len);
    e->verdict = codec_bytes(x, e->verdict, e->verdict_len);
}

void snapshot_code_claim(struct codec x, struct claim_info *i)
{
    i->name_len = codec_u16(x, i->name_len);
    i->env_id = codec_u64(x, i->env_id);
    i->id = codec_u64(x, i->id);
    i->nonce = codec_u64(x, i->nonce);
    i->node_id = codec_u64(x, i->node_id);
    i->ttl_ms = codec_u32(x, i->ttl_ms);
    i->name = codec_bytes(x, i->name, i->name_len);
}

void snapshot_code_claim_turn(struct codec x, struct claim_turn *t)
{
    t->name_len = codec_u16(x, t->name_len);
    t->env_id = codec_u64(x, t->env_id);
    t->holder = codec_u64(x, t->holder);
    t->taken_by = codec_u64(x, t->taken_by);
    t->name = codec_bytes(x, t->name, t->name_len);
}

/* Writes or reads a byte, and *number unless that is 0. */
static unsigned code_byte_with_number(struct codec x, unsigned byte, uint64_t *number)
{
    if (*number != 0) {
        byte |= HAS_NUMBER;
    }
    byte = codec_u8(x, byte);
    if ((byte & HAS_NUMBER) == 0) {
        *number = 0;
        return byte;
    }
    *number = codec_u64(x, *number);
    if (*number == 0 && x.in != NULL) {
        x.in->bad = true;
    }
    return byte & ~(unsigned)HAS_NUMBER;
}

/* With HAS_LOSS in the byte of the presence (FEATURE_SINGLETONS), a loss with a cause follows. */
static void code_presence_and_loss(struct codec x, struct lock_session_terms *t)
{
    unsigned byte = t->presence;

    if (t->loss.cause != SINGLETON_NO_CAUSE) {
        byte |= HAS_LOSS;
    }
    byte = codec_u8(x, byte);
    t->presence = (enum lock_presence)(byte & ~(unsigned)HAS_LOSS);
    if ((byte & HAS_LOSS) == 0) {
        return;
    }
    command_code_loss(x, &t->loss);
    if (t->loss.cause == SINGLETON_NO_CAUSE && x.in != NULL) {
        x.in->bad = true;
    }
}

void snapshot_code_lock_session(struct codec x, struct lock_session_terms *t)
{
    t->node_id = codec_u64(x, t->node_id);
    t->number = codec_u64(x, t->number);
    t->incarnation = codec_u64(x, t->incarnation);
    t->news = codec_u64(x, t->news);
    t->ttl_ms = codec_u32(x, t->ttl_ms);
    t->state = (enum lock_session_state)code_byte_with_number(x, t->state, &t->client);
    code_presence_and_loss(x, t);
}

/* The byte of the stage also has IS_CHOSEN (FEATURE_STEERING), and the traits
 * (FEATURE_TICKET_TRAITS). */
static void code_stage(struct codec x, struct lock_terms *t)
{
    unsigned byte = t->stage | ticket_traits_pack(t->traits) << TRAITS_SHIFT;

    if (t->is_chosen) {
        byte |= IS_CHOSEN;
    }
    byte = code_byte_with_number(x, byte, &t->sequence);
    t->stage = (enum lock_stage)(byte & STAGE_MASK);
    t->traits = ticket_traits_unpack((byte & TRAITS_MASK) >> TRAITS_SHIFT);
    t->is_chosen = (byte & IS_CHOSEN) != 0;
}

void snapshot_code_lock(struct codec x, struct lock_terms *t)
{
    t->name.name_len = codec_u16(x, t->name.name_len);
    t->name.env_id = codec_u64(x, t->name.env_id);
    t->number = codec_u64(x, t->number);
    t->version = codec_u64(x, t->version);
    t->session = codec_u64(x, t->session);
    t->node_id = codec_u64(x, t->node_id);
    t->process_id = codec_u64(x, t->process_id);
    t->token = codec_u64(x, t->token);
    code_stage(x, t);
    t->name.name = codec_bytes(x, t->name.name, t->name.name_len);
}
