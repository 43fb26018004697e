/*
 * token.h - bearer tokens: a file of hashes, and what each token permits.
 *
 * `callsignd token new` writes one line for each token:
 *
 *     NAME ROLE SHA256 [BINDING...]
 *
 * NAME identifies the client; several tokens may share it, for example in a rotation. ROLE is
 * metrics, read, write or admin, each of which includes those before it, or join or backup, which
 * only admin includes. SHA256 is the hash of the token's text in 64 hexadecimal digits. Empty lines
 * are ignored, and comments, which begin with #.
 *
 * Invariants
 *   1. Only the hash of a token is stored. Tokens are 256 random bits, which cannot be guessed, so
 *      a fast hash without salt is sufficient.
 *   2. Comparing a hash takes the same time wherever it differs. The first bytes of the hash select
 *      what it is compared with; they reveal nothing about any token.
 *   3. Tokens with the roles admin, join and backup are never bound.
 *
 * Threads: a struct tokens belongs to one thread at a time. Memory: some 250 bytes for each token,
 * at most TOKENS_MAX.
 */
#ifndef CALLSIGN_HTTP_TOKEN_H
#define CALLSIGN_HTTP_TOKEN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "base/err.h"

struct buf;

#define TOKEN_BINDINGS                                                                             \
    "[env=ID,ID...] [node=ID] [names=N] [bytes=N] [leases|own-leases] [own-names]"

/* In ascending order, except JOIN and BACKUP, which only ADMIN includes. Tokens have a role from
 * JOIN to ADMIN. */
enum role {
    ROLE_NOBODY, /* a route without a role, which is closed if there are tokens */
    ROLE_OPEN,   /* a route that needs no token */
    ROLE_ANY,    /* a route that takes every token */
    ROLE_JOIN,   /* lunatic nodes may register, which gives them a token of their own */
    ROLE_BACKUP, /* may make backups */
    ROLE_METRICS,
    ROLE_READ,
    ROLE_WRITE,
    ROLE_ADMIN,
    ROLE_NODE, /* a route that always needs the token of a lunatic node */
};

enum {
    TOKENS_MAX = 10000,
    TOKEN_NAME_MAX = 64,   /* bytes without the NUL; names have letters, digits and "._@-" */
    TOKEN_ENVS_MAX = 16,   /* environments a token may be bound to */
    TOKEN_DIGEST_LEN = 32, /* SHA-256 */
    TOKEN_SECRET_BYTES = 32,
    TOKEN_LINE_MAX = 1024,
};

struct token {
    uint8_t digest[TOKEN_DIGEST_LEN];
    enum role role;
    char name[TOKEN_NAME_MAX + 1];
    bool node_bound;
    uint64_t node_id;
    unsigned envs_count; /* 0: all environments */
    uint64_t envs[TOKEN_ENVS_MAX];
    uint64_t names_max; /* limit for the names in an environment, or 0 for no limit */
    uint64_t bytes_max; /* limit for the cost of an environment's values, or 0 for no limit */
    bool leases;        /* may take leases although it is bound to environments */
    bool own_leases;    /* like `leases`, but changes only those begun under its name */
    bool own_names;     /* replaces no name of another node; only with node_bound */
    bool is_replicated; /* from the vault (token_vault.h), not from the file */
    bool has_expired;   /* it had expired when tokens_combine() was called */
    /* Seconds since 1970, set only for replicated tokens. expires_s is 0 if the token never
     * expires. */
    uint64_t created_s, expires_s;
};

/* Reads NAME ROLE [BINDING...], and changes the line. Returns what is wrong with it, or NULL. */
const char *token_parse(char *line, struct token *ret_token);
/* Appends the text of the token with this secret. */
void token_put_text(const uint8_t secret[TOKEN_SECRET_BYTES], struct buf *out);
void token_hash(const char *text, size_t len, uint8_t ret_digest[TOKEN_DIGEST_LEN]);
const char *token_role(const struct token *t);

/* Whether the token is bound to environments or to a node. */
bool token_bound(const struct token *t);
/* Whether it has a binding that is part of struct command_context. */
bool token_binds_author(const struct token *t);
/* Whether the token permits access to this environment. */
bool token_has_env(const struct token *t, uint64_t env_id);

struct tokens;

/*
 * Reads the file of tokens, which must not be open to others (file.h). ERR_CONFIG: others have
 * access, or a line is malformed; errmsg names file and line. The caller must release the result.
 */
enum err tokens_load(const char *path, char *errmsg, size_t errmsg_len, struct tokens **ret_tokens);

/* Returns a set with the tokens of `file` and the `count` tokens in `more`. The caller must release
 * the result. */
struct tokens *tokens_combine(const struct tokens *file, const struct token *more, size_t count);

/* Tokens are freed with the last release. NULL-safe. */
struct tokens *tokens_hold(struct tokens *t);
void tokens_release(struct tokens *t);

size_t tokens_count(const struct tokens *t);
/* Returns a digest from 1 to 2^48. Files with the same tokens and rights have the same digest,
 * regardless of order, names and comments. */
uint64_t tokens_digest(const struct tokens *t);

/* Returns the token with this text, or NULL; valid while `t` is held. */
const struct token *tokens_find(const struct tokens *t, const char *text, size_t len);

/* Looks up a token from before a reload in `t`. Returns NULL if it is missing or has expired. */
const struct token *tokens_find_again(const struct tokens *t, const struct token *earlier);

/*
 * Creates a token from `words` (NAME ROLE [BINDING...]), appends its line to the file at `path`,
 * and prints the token to `out`. A missing file is created with mode 0600, or 0640 if it inherits a
 * different group from its directory. ERR_CONFIG: a word is malformed, or the file is not plain
 * text (for example UTF-16). ERR_SYSTEM: the file cannot be written. errmsg has the details.
 */
enum err token_new(const char *path, char *const *words, FILE *out, char *errmsg,
                   size_t errmsg_len);

#endif
