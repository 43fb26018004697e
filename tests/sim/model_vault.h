/*
 * model_vault.h - the vault in the model (model.h): the versions of a few tokens.
 */
#ifndef CALLSIGN_TESTS_SIM_MODEL_VAULT_H
#define CALLSIGN_TESTS_SIM_MODEL_VAULT_H

#include <stdbool.h>
#include <stdint.h>

#include "raft_fsm/commands/command.h"

enum { MODEL_VAULT_KEYS = 4 }; /* a key is one byte below this */

struct model_vault {
    bool enabled;
    uint64_t changes;
    uint64_t versions[MODEL_VAULT_KEYS]; /* 0: there is no record */
};

enum err model_vault_apply(struct model_vault *m, const struct command *c);

/* Whether the vault of a replica has exactly these records. */
bool model_vault_matches(const struct model_vault *m, const struct vault *v);

#endif
