/*
 * token_vault.h - tokens of the whole cluster, as records of the vault (raft_fsm/vault.h).
 *
 * The key is the hash of the token. The value is u64 created_s, and NAME ROLE [BINDING...] as text.
 * From level 10 on, a NUL and the fingerprint and name of the token that created it may follow.
 *
 * Threads: pure functions. Memory: that of the caller.
 */
#ifndef CALLSIGN_HTTP_TOKEN_VAULT_H
#define CALLSIGN_HTTP_TOKEN_VAULT_H

#include <stdbool.h>
#include <stdint.h>

#include "http/token.h"
#include "raft_fsm/vault.h"

enum { TOKEN_FINGERPRINT_MAX = 17 }; /* bytes with NUL */

/* A period during which no token expires, in seconds since 1970. */
struct token_period {
    uint64_t from_s;
    uint64_t until_s; /* the first second after the period, or UINT64_MAX if it has no end */
};

/* The token with which another one was created. */
struct token_creator {
    char fingerprint[TOKEN_FINGERPRINT_MAX];
    char name[TOKEN_NAME_MAX + 1];
};

/* The first digits of the hash, by which operators tell tokens apart. */
void token_vault_fingerprint(const uint8_t digest[TOKEN_DIGEST_LEN],
                             char ret_fingerprint[TOKEN_FINGERPRINT_MAX]);

/* Whether the vault has the token with this hash, expired or not. */
bool token_vault_has(const struct vault *v, const uint8_t digest[TOKEN_DIGEST_LEN]);

/* The command that stores a new token. `value` is overwritten; the result points to it and to `t`.
 */
struct vault_record token_vault_change(const struct token *t, struct buf *value);

/* Adds the creator to the result of token_vault_change(), whose value is in `value`. */
void token_vault_add_creator(struct vault_record *change, const struct token *creator,
                             struct buf *value);
/* Reads the creator from the record of a token. Both strings are empty if it has none. */
void token_vault_read_creator(const struct vault_record *record, struct token_creator *ret_creator);

/* Reads a token from its record. Returns false if this version cannot read the record, in which
 * case the token is not valid. */
bool token_vault_read(const struct vault_record *record, struct token *ret_token);

/* Appends the bindings, with blanks between them. */
void token_vault_put_bindings(const struct token *t, struct buf *out);

/* The tokens of `file` and of the vault, as of `now_s`. The caller must release the result. */
struct tokens *token_vault_combine(const struct tokens *file, const struct vault *v, uint64_t now_s,
                                   struct token_period *ret_period);

#endif
