#include "model_values.h"

#include "model.h"
#include "world.h"

enum { SIZE_BITS = 16, OVERHEAD_BYTES = 128 };

static const uint64_t shadow_bit = UINT64_C(1) << 63;

uint64_t model_values_shadow(uint64_t env_id)
{
    return env_id | shadow_bit;
}

bool model_values_is_shadow(uint64_t env_id)
{
    return (env_id & shadow_bit) != 0;
}

static struct owner owner_for(const void *bytes, size_t size, uint64_t revision)
{
    return (struct owner){UINT64_MAX, history_hash(bytes, size) << SIZE_BITS | size, revision};
}

struct entry model_values_entry(const struct value *v)
{
    return (struct entry){model_values_shadow(v->env_id), v->key, v->key_len,
                          owner_for(v->bytes, v->size, v->revision)};
}

static uint64_t cost_of(const struct history *h, size_t name)
{
    const struct history_change now = model_now(h, name);

    if (!now.held || !model_values_is_shadow(h->names[name].env_id)) {
        return 0;
    }
    return OVERHEAD_BYTES + h->names[name].len + now.owner.process_id % (1 << SIZE_BITS);
}

uint64_t model_values_bytes(const struct history *h)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < h->names_count; i++) {
        bytes += cost_of(h, i);
    }
    return bytes;
}

/* The values of a world are too few to fill the reserve. */
bool model_values_in_reserve(struct history *h, size_t name, uint64_t before)
{
    const struct command key = {.env_id = h->names[name].env_id,
                                .name = h->names[name].name,
                                .name_len = h->names[name].len};
    uint64_t own = 0;

    for (size_t i = 0; i < h->names_count; i++) {
        if (h->names[i].env_id == key.env_id) {
            own += cost_of(h, i);
        }
    }
    return model_state_at(h, &key, before).held || own <= MODEL_VALUES_QUOTA / 8;
}

static enum err refusal(struct history *h, const struct command *op, size_t name)
{
    const struct history_change now = model_now(h, name);
    const bool matches = now.held && now.owner.revision == op->if_revision;
    const bool wants_absence = (op->flags & COMMAND_IF_ABSENT) != 0;

    if (op->op == COMMAND_GUARD) {
        h->world->seen[SEEN_VALUE_GUARDED] += matches;
        h->world->seen[SEEN_VALUE_FENCED] += now.held && !matches;
        return matches ? ERR_OK : ERR_LOCK_NOT_HELD;
    }
    if (wants_absence && now.held) {
        return ERR_VALUE_EXISTS;
    }
    if (!wants_absence && !now.held && op->op != COMMAND_SET) {
        return ERR_VALUE_NOT_FOUND;
    }
    if ((op->flags & COMMAND_IF_REVISION) != 0 && !matches) {
        return ERR_PRECONDITION_FAILED;
    }
    return ERR_OK;
}

struct verdict model_values_apply(struct history *h, const struct command *op)
{
    const size_t name = model_name(h, op);
    const struct history_change now = model_now(h, name);
    struct history_change next = {.revision = h->revision + 1};
    struct verdict v = {.err = refusal(h, op, name), .has_owner = now.held};

    if (op->op == COMMAND_GUARD) {
        v.owner = now.owner;
        return v;
    }
    v.owner.revision = now.owner.revision;
    if (v.err != ERR_OK || op->op == COMMAND_CHECK) {
        return v;
    }
    if (op->op == COMMAND_SET) {
        next.held = true;
        next.owner = owner_for(op->value.bytes, op->value.size, next.revision);
        v.created = !now.held;
        v.has_owner = true;
        v.owner.revision = next.revision;
    }
    v.changed = true;
    model_change(h, name, next);
    return v;
}
