#include "model_vault.h"

enum err model_vault_apply(struct model_vault *m, const struct command *c)
{
    uint64_t *version = &m->versions[c->record.key[0]];

    if (!m->enabled || *version != c->record.version) {
        return ERR_PRECONDITION_FAILED;
    }
    m->changes++;
    *version = c->record.value_len > 0 ? m->changes : 0;
    return ERR_OK;
}

bool model_vault_matches(const struct model_vault *m, const struct vault *v)
{
    for (uint8_t key = 0; key < MODEL_VAULT_KEYS; key++) {
        struct vault_record record = {.kind = VAULT_TOKEN, .key = &key, .key_len = 1};

        (void)vault_find(v, &record);
        if (record.version != m->versions[key]) {
            return false;
        }
    }
    return v->version == m->changes;
}
