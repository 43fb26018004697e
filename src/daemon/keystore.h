/*
 * keystore.h - the files with secrets in a data directory.
 *
 *     vault        the last vault (raft_fsm/vault.h) that this replica has known. The log has it
 *                  too, but cannot be applied without a leader, and links need the CA before that
 *     replica.pem  of a managed replica: its key and certificate
 *     ca.crt       of a managed replica: the CAs to trust
 *     tokens       of a managed replica: tokens that only it accepts, for --tokens
 *
 * Errors are ERR_STORAGE, with one line in `why` (KEYSTORE_WHY_MAX bytes).
 *
 * Threads: any, one at a time; calls wait for the disk. Memory: a vault during a call.
 */
#ifndef CALLSIGN_KEYSTORE_H
#define CALLSIGN_KEYSTORE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

struct buf;
struct ca;
struct config;
struct vault;

#define KEYSTORE_VAULT    "vault"
#define KEYSTORE_IDENTITY "replica.pem"
#define KEYSTORE_TRUSTED  "ca.crt"
#define KEYSTORE_TOKENS   "tokens"

enum { KEYSTORE_WHY_MAX = 1280 };

/* Sets the paths of certificates, keys and tokens if the replica is managed. */
void keystore_name_files(struct config *c);

/* Reads into an empty vault, which stays empty if there is no file. */
enum err keystore_read(const char *dir, struct vault *ret_vault, char *why);
/* Parses the content of the file `vault` into an empty vault. ERR_MALFORMED: it is damaged. */
enum err keystore_parse(const void *bytes, size_t n, struct vault *ret_vault);
enum err keystore_write(const char *dir, const struct vault *vault, char *why);

/* Appends a new key and certificate for the addresses and names of `c`, as ca_issue() does. */
bool keystore_issue(const struct config *c, const struct ca *ca, int64_t now_s, struct buf *out);
/* Writes the CAs to trust, and the result of keystore_issue(). */
enum err keystore_install(const struct config *c, const struct ca *ca, int64_t now_s, char *why);

#endif
