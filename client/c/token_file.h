/*
 * token_file.h - reads the bearer token in a file.
 *
 * Threads: any.
 */
#ifndef CALLSIGN_CLIENT_TOKEN_FILE_H
#define CALLSIGN_CLIENT_TOKEN_FILE_H

enum { TOKEN_FILE_MAX = 4096 }; /* bytes of a token with its NUL */

/* Copies the token, which is in the first line that is neither empty nor a comment. Returns NULL,
 * or what is wrong (text of strerror(), or static), to be shown after the name of the file; then
 * ret_token is undefined. */
const char *token_file_read(const char *path, char ret_token[TOKEN_FILE_MAX]);

#endif
