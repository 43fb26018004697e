/*
 * vault.h - the replicated secrets of a cluster: hashes of tokens, invitations, and its CA.
 *
 * The state machine does not interpret them. It keeps a small table of records, which a command
 * changes only if the record still has the version that its sender has read.
 * docs/internals/protocol.md describes the values.
 *
 * Invariants
 *   1. Records are sorted by (kind, key length, key), and are stored in encoded form.
 *   2. Each change raises the version of the vault by one, and gives it to the record. So a version
 *      is never used twice. The revision of the registry does not change.
 *   3. Backups do not contain the vault, except for its credentials on request. A restore does not
 *      change it, except that it removes VAULT_RESTORE_DUE.
 *
 * Threads: none of its own. Memory: at most VAULT_BYTES_MAX. Each call takes linear time.
 */
#ifndef CALLSIGN_RAFT_FSM_VAULT_H
#define CALLSIGN_RAFT_FSM_VAULT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/codec.h"
#include "base/err.h"

struct findings;

/* The numbers are part of the format. */
enum vault_kind {
    VAULT_TOKEN = 1,
    VAULT_INVITATION = 2,
    VAULT_CA = 3,
    VAULT_CA_STEP = 4, /* how far a replica has followed a rotation of the CA */
    /* The cluster has the credentials of a lost cluster, but not yet its names. This record has no
     * key. */
    VAULT_RESTORE_DUE = 5,
};

enum {
    VAULT_KEY_MAX = 32,
    VAULT_VALUE_MAX = 4096,
    VAULT_BYTES_MAX = 1000 << 10, /* fits one section of a snapshot */
    /* The limit for tokens leaves room for the other records, so that hosts can always be
     * replaced. */
    VAULT_TOKENS_BYTES_MAX = 768 << 10,
};

/* `key` and `value` are borrowed. */
struct vault_record {
    enum vault_kind kind;
    const uint8_t *key;
    size_t key_len;
    const uint8_t *value;
    size_t value_len; /* in a command, 0 removes the record */
    /* In a command, this is the version that the record must have, or 0 if the record must not
     * exist. */
    uint64_t version;
    uint64_t expires_s; /* seconds since 1970; 0 if the record never expires */
};

/* All zero is an empty vault that never changed. */
struct vault {
    uint64_t version;
    uint64_t digest; /* part of the digest of the registry; 0 at version 0 */
    uint8_t *bytes;  /* owned */
    size_t len;
    bool is_restore_due; /* caches whether VAULT_RESTORE_DUE exists; each request checks it */
};

/* Overwrites and frees the records; the vault is all zero afterwards. */
void vault_fini(struct vault *v);
/* Replaces the content of `to` by a copy of `from`. */
void vault_copy(struct vault *to, const struct vault *from);
/* Replaces the content of `to` by the tokens and the CA: what clients need of a cluster. */
void vault_copy_credentials(struct vault *to, const struct vault *from);

/* Writes or reads a record, without validating the input. */
void vault_code_record(struct codec x, struct vault_record *record);
bool vault_record_valid(const struct vault_record *record);

/* Applies a valid change. Returns ERR_PRECONDITION_FAILED if the record has another version, and
 * ERR_VAULT_FULL if it does not fit. */
enum err vault_set(struct vault *v, const struct vault_record *change);
/* Removes the record VAULT_RESTORE_DUE, if there is one. */
void vault_note_restore(struct vault *v);

/* Reads the next record of that kind from offset `*at`. Start with offset 0. Returns false if there
 * is none. The record is valid until the vault changes. */
bool vault_next(const struct vault *v, enum vault_kind kind, size_t *at,
                struct vault_record *ret_record);
/* Looks up a record by its kind and key, and fills in the other fields. Returns false and leaves it
 * unchanged if there is none. */
bool vault_find(const struct vault *v, struct vault_record *record);
/* Finds the first record of that kind in `v` whose key `other` lacks. Returns false if there is
 * none. */
bool vault_find_missing(const struct vault *v, const struct vault *other, enum vault_kind kind,
                        struct vault_record *ret_record);

/* Records about replicas have the id as their key, big-endian so that they rise by id. */
enum { VAULT_ID_BYTES = 8 };
void vault_put_id(uint64_t id, uint8_t ret_key[VAULT_ID_BYTES]);
/* Returns the id in the key of the record, or 0 if the key is not an id. */
uint64_t vault_get_id(const struct vault_record *record);

/* Writes the vault, or reads the rest of `in` into an empty one. Reading returns ERR_MALFORMED if
 * the bytes are not valid or have version 0. */
void vault_write(const struct vault *v, struct buf *out);
enum err vault_read(struct cursor *in, struct vault *ret_vault);

/* Compares all derived data with the records, for invariants.h. */
void vault_verify(const struct vault *vault, struct findings *f);

#endif
