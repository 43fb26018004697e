/*
 * keyholders.h - which replicas have a key of the CA, also after they have left the cluster.
 *
 * Each member has a record VAULT_CA_STEP before it gets a key. When it is no longer a member, the
 * record gets the step at which that was noticed: it has the keys up to that step, and no later
 * ones. The record is removed when the cluster trusts none of them.
 *
 * Invariants
 *   1. A former member whose record has no such step counts as having every key.
 *   2. A new key is made only while keyholders_find_change() finds nothing.
 *
 * The records exist from FEATURE_KEY_HOLDERS on.
 *
 * Threads: pure functions. Memory: that of the caller.
 */
#ifndef CALLSIGN_TRUST_KEYHOLDERS_H
#define CALLSIGN_TRUST_KEYHOLDERS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft_fsm/vault.h"
#include "trust/ca.h"

enum { KEYHOLDERS_MEMBERS_MAX = 16 };

struct keyholders {
    const struct vault *vault; /* borrowed */
    const struct ca *ca;       /* borrowed; the CA stored in `vault` */
    uint64_t members[KEYHOLDERS_MEMBERS_MAX];
    unsigned count;
};

/* A change of the vault with its buffers: `record` points into `key` and `value`. */
struct keyholders_change {
    struct vault_record record;
    uint8_t key[VAULT_ID_BYTES];
    uint8_t value[2 * sizeof(uint64_t)];
};

/* Finds the next change that makes the records match the members. Returns false if they already
 * match. */
bool keyholders_find_change(const struct keyholders *k, struct keyholders_change *ret_change);

/* Finds the next former member that has a key which the cluster trusts. Set *at to 0 before the
 * first call. Returns false if there are no more. */
bool keyholders_next_former(const struct keyholders *k, size_t *at, uint64_t *ret_id);
/* Whether a former member has the newest key, so that completing a rotation would not help. */
bool keyholders_former_has_newest(const struct keyholders *k);

#endif
