#include "model_keys.h"

#include <stdlib.h>

#include "base/buf.h"
#include "base/mem.h"
#include "history.h"
#include "raft_fsm/commands/command.h"

enum { TTL_MS = 10 * 60 * 1000 };

void model_keys_forget(struct model_keys *k)
{
    for (size_t i = 0; i < k->count; i++) {
        verdict_clear(&k->rows[i].verdict);
    }
    k->count = 0;
}

void model_keys_fini(struct model_keys *k)
{
    model_keys_forget(k);
    free(k->rows);
}

void model_keys_advance(struct model_keys *k, uint64_t now_ms)
{
    if (now_ms > k->now_ms) {
        k->now_ms = now_ms;
    }
}

static uint64_t request_of(const struct command *c)
{
    struct command plain = *c;
    struct buf bytes;
    uint64_t hash;

    if (c->op == COMMAND_RESTORE_COMMIT) {
        return c->restore.digest; /* identifies the backup, not the attempt */
    }
    plain.flags &= ~(unsigned)(COMMAND_KEYED | COMMAND_AUTHORED);
    plain.key_len = 0;
    if (c->op == COMMAND_VALUES) {
        plain.flags &= ~(unsigned)COMMAND_ORDERED;
    }
    if (c->op == COMMAND_DRAIN_SET) {
        plain.drain.time_ms = 1; /* the replica sets it */
        plain.drain.check = DRAIN_CHECK_IF_NEW;
        plain.drain.voters.len = 0;
    }
    buf_init(&bytes, COMMAND_ENCODED_MAX);
    command_encode(&plain, &bytes);
    hash = history_hash(bytes.data, bytes.len);
    buf_fini(&bytes);
    return hash;
}

/* Returns the owner of the key in `c`. The simulation has no bound tokens. */
static struct model_owner owner_of(const struct model_keys *k, const struct command *c)
{
    struct command first = *c;
    const bool is_drain = command_family_of(c->op) == COMMAND_FAMILY_DRAIN;
    size_t at = 0;

    if (k->scoped && command_is_batch(c->op)) {
        command_ops_next(&c->ops, &at, &first);
    } else if (k->scoped && command_claims(c->op) && c->op != COMMAND_CLAIM) {
        return (struct model_owner){MODEL_CLAIMS, 0};
    } else if (k->scoped && (c->op == COMMAND_NODE_UP || c->op == COMMAND_NODE_DOWN ||
                             c->op == COMMAND_RUNTIME_REMOVE)) {
        return (struct model_owner){MODEL_NODE, c->node_id};
    } else if (k->scoped && (command_restores(c->op) || is_drain)) {
        return (struct model_owner){MODEL_RESTORES, 0};
    }
    return (struct model_owner){MODEL_ENV, first.env_id};
}

/* Returns the last use of the key by this owner. If `request` is not 0, only a use by this request
 * counts. */
static const struct model_key *find(const struct model_keys *k, const struct command *c,
                                    struct model_owner owner, uint64_t request)
{
    uint64_t key = history_hash(c->key, c->key_len);

    for (size_t i = k->count; i > 0; i--) {
        const struct model_key *row = &k->rows[i - 1];

        if (row->key == key && row->owner.kind == owner.kind && row->owner.id == owner.id &&
            (request == 0 || row->request == request)) {
            return k->now_ms < row->at_ms + TTL_MS ? row : NULL;
        }
    }
    return NULL;
}

static const struct model_key *find_any(const struct model_keys *k, const struct command *c)
{
    const struct model_key *row = find(k, c, owner_of(k, c), 0);
    const struct model_owner before = {MODEL_ENV, c->env_id};

    /* Keys from before FEATURE_KEY_SCOPES belong to the environment. */
    return row != NULL || !k->scoped ? row : find(k, c, before, request_of(c));
}

bool model_keys_decide(const struct model_keys *k, const struct command *c,
                       struct verdict *ret_verdict)
{
    const struct model_key *row = (c->flags & COMMAND_KEYED) != 0 ? find_any(k, c) : NULL;

    if (row == NULL) {
        return false;
    }
    if (row->request != request_of(c)) {
        *ret_verdict = (struct verdict){.err = ERR_IDEMPOTENCY_MISMATCH};
        return true;
    }
    verdict_copy(ret_verdict, &row->verdict);
    ret_verdict->replayed = true;
    return true;
}

void model_keys_add(struct model_keys *k, const struct command *c, const struct verdict *v)
{
    struct model_key *row;

    if ((c->flags & COMMAND_KEYED) == 0) {
        return;
    }
    if (k->count == k->capacity) {
        k->capacity = 2 * k->capacity + 64;
        k->rows = mem_resize(k->rows, k->capacity, sizeof *k->rows);
    }
    row = &k->rows[k->count++];
    *row = (struct model_key){.owner = owner_of(k, c),
                              .key = history_hash(c->key, c->key_len),
                              .request = request_of(c),
                              .at_ms = k->now_ms};
    verdict_copy(&row->verdict, v);
}
