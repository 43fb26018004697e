/*
 * credentials.h - follows the files of a client: its CAs, certificate, key and token.
 *
 * Each connection reads the files again, so nothing has to be reloaded. This module covers the
 * moment of a replacement, in which a file may be missing or half written, or a certificate may not
 * match its key.
 *
 * Threads: any number. Memory: one token.
 */
#ifndef CALLSIGN_CLIENT_NET_CREDENTIALS_H
#define CALLSIGN_CLIENT_NET_CREDENTIALS_H

#include <stdbool.h>

#include "client/c/token_file.h"

struct channel_answer;
struct channel_config;
struct credentials;

/* A file that was changed within this time may still be incomplete. */
enum { CREDENTIALS_SETTLE_MS = 5000 };

/* `config` is borrowed. Returns NULL if out of memory. */
struct credentials *credentials_new(const struct channel_config *config);
void credentials_free(struct credentials *k);

/* Copies the token in config->token_file or, if that has none now, the last one that it had. */
void credentials_read_token(struct credentials *k, char ret_token[TOKEN_FILE_MAX]);

/* Whether the attempt may have failed because a file is being replaced, so that a retry may
 * succeed. Changes from before credentials_new() do not count. */
bool credentials_are_changing(const struct credentials *k, const struct channel_answer *failed);

#endif
