/*
 * options_suggest.h - what a misspelt command or option was probably meant to be.
 *
 * It also knows the words of similar programs, such as "rm" for remove.
 *
 * Threads: one. Memory: static, until the next call.
 */
#ifndef CALLSIGN_COMMAND_OPTIONS_SUGGEST_H
#define CALLSIGN_COMMAND_OPTIONS_SUGGEST_H

/* Both return a question such as "did you mean 'list'?", or NULL if nothing is similar. */
const char *suggest_command(const char *word);

/* `word` may begin with dashes, and end with "=VALUE". */
const char *suggest_option(const char *word);

#endif
