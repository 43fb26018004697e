/*
 * Each item, all numbers little-endian:
 *
 *   key         u64 at_ms, u64 scope, u64 print twice, u8 key_len, u16 verdict_len, key, verdict
 *   claim       u16 name_len, u64 env_id, u64 id, u64 nonce, u64 node_id, u32 ttl_ms, name
 *   claim turn  u16 name_len, u64 env_id, u64 holder, u64 taken_by, name
 */
#include "snapshot_items.h"

#include "claims.h"
#include "keys.h"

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
